//! Finds the `mask` and `remove` transforms of a running pipe that hide nothing.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use super::Transform;

/// How many records a transform must leave unchanged before it is reported. A field may be optional,
/// so one record says little.
const MISSES_MIN: u32 = 10;

/// For each transform of a pipe, whether it has hidden anything. The default tracks no transform.
#[derive(Debug, Default)]
pub struct MatchCounts(Vec<StepCount>);

#[derive(Debug, Default)]
struct StepCount {
    has_matched: AtomicBool,
    misses: AtomicU32,
}

impl MatchCounts {
    /// Starts counting for `steps`.
    pub fn new(steps: &[Transform]) -> Self {
        Self(steps.iter().map(|_| StepCount::default()).collect())
    }

    /// Counts a record that the transform at `index` has received.
    pub(crate) fn record(&self, index: usize, is_match: bool) {
        let Some(count) = self.0.get(index) else { return };
        if is_match {
            count.has_matched.store(true, Ordering::Relaxed);
        } else if count.misses.load(Ordering::Relaxed) < MISSES_MIN {
            count.misses.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A warning for each of `steps` that has received records and hidden nothing.
    pub fn warnings(&self, steps: &[Transform]) -> Vec<String> {
        let unmatched = steps.iter().zip(&self.0).filter(|(_, count)| {
            !count.has_matched.load(Ordering::Relaxed)
                && count.misses.load(Ordering::Relaxed) >= MISSES_MIN
        });
        let warning = |(step, _): (&Transform, _)| {
            format!(
                "`{}` has hidden nothing since the pipe started: check its field name, which is \
                 case-sensitive, and its pattern",
                step.text
            )
        };
        unmatched.map(warning).collect()
    }
}
