//! Counts the records in which each transform of a running pipe matches nothing.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Action, Transform};
use crate::pipe_activity::StepCounts;
use crate::pipe_record::Item;

/// How many records a transform must miss before it is reported. A field may be optional, so one
/// record says little.
const MISSES_MIN: u64 = 10;

/// The same for a `filter`, which may be looking for rare records.
const FILTER_MISSES_MIN: u64 = 100;

/// The matches and misses of each transform of a pipe. The default tracks no transform.
#[derive(Debug, Default)]
pub struct MatchCounts {
    steps: Vec<StepCounter>,
    /// The first warning from decoding the input.
    input_warning: OnceLock<&'static str>,
}

#[derive(Debug, Default)]
struct StepCounter {
    matches: AtomicU64,
    misses: AtomicU64,
    warning: OnceLock<String>,
}

impl MatchCounts {
    /// Starts counting for `steps`.
    pub fn new(steps: &[Transform]) -> Self {
        Self { steps: steps.iter().map(|_| StepCounter::default()).collect(), ..Self::default() }
    }

    /// Counts a record that the transform at `index` has received.
    pub(crate) fn record(&self, index: usize, is_match: bool) {
        let Some(step) = self.steps.get(index) else { return };
        let counter = if is_match { &step.matches } else { &step.misses };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Takes the warning from decoding `item`, and keeps it if it is the first.
    pub fn take_warning(&self, item: &mut Item) {
        if let Some(warning) = item.warning.take() {
            self.input_warning.get_or_init(|| warning);
        }
    }

    /// Keeps the first `warning` of the transform at `index`.
    pub fn warn(&self, index: usize, warning: &str) {
        if let Some(step) = self.steps.get(index) {
            step.warning.get_or_init(|| warning.to_owned());
        }
    }

    /// The counts of each transform, in order.
    pub fn counts(&self) -> Vec<StepCounts> {
        let counts = self.steps.iter().map(|step| {
            let misses = step.misses.load(Ordering::Relaxed);
            StepCounts { records: step.matches.load(Ordering::Relaxed) + misses, misses }
        });
        counts.collect()
    }

    /// A warning for each of `steps` that has received records and matched none, and their own.
    pub fn warnings(&self, steps: &[Transform]) -> Vec<String> {
        let counted = steps.iter().zip(self.counts());
        let unmatched =
            counted.filter(|(_, it)| it.misses == it.records && it.misses >= MISSES_MIN);
        let warnings = unmatched.filter_map(|(step, counts)| {
            let (outcome, advice) = match step.action {
                Action::Hide(_) => {
                    ("hidden nothing", "its field name, which is case-sensitive, and its pattern")
                }
                Action::Rename { .. } | Action::Key(_) => {
                    ("found no such field", "its name, which is case-sensitive")
                }
                Action::Enrich { .. } => ("found no key", "its field, and the keys of its topic"),
                Action::Parse(_) => ("matched no line", "it with `keld pipe test`"),
                Action::Filter(_) if counts.misses >= FILTER_MISSES_MIN => {
                    ("dropped every record", "it with `keld pipe test`")
                }
                _ => return None,
            };
            Some(format!("`{}` has {outcome} since the pipe started: check {advice}", step.text))
        });
        let warnings = warnings.chain(self.input_warning.get().copied().map(str::to_owned));
        warnings.chain(self.steps.iter().filter_map(|step| step.warning.get().cloned())).collect()
    }
}
