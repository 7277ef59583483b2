//! The figures that show whether a pipe is doing its work: input files, transforms and rate.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The shortest time over which a rate is measured.
const RATE_WINDOW: Duration = Duration::from_secs(4);

/// A pipe's activity on one node, since the node started it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// The input records per minute, over the last few seconds. `None` just after the start.
    pub records_per_minute: Option<u64>,
    /// The input of a `file` source.
    pub files: Option<FileActivity>,
    /// The counts of each transform, in order.
    pub steps: Vec<StepCounts>,
}

/// The input of a `file` source.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FileActivity {
    /// The number of files that the source follows.
    pub matched: usize,
    /// The bytes of those files that are not in a topic yet.
    pub lag_bytes: u64,
    /// The number of log lines in which neither a time nor a level was found.
    pub unparsed: u64,
}

/// The records of one transform.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepCounts {
    /// The records that the transform has processed without an error.
    pub records: u64,
    /// Those in which its field, pattern, key or condition matched nothing.
    pub misses: u64,
}

/// Computes a rate from a growing total.
#[derive(Debug)]
pub struct RateMeter {
    since: Duration,
    total: u64,
    per_minute: Option<u64>,
}

impl RateMeter {
    /// A meter whose total is zero at the monotonic time `now`.
    pub fn new(now: Duration) -> Self {
        Self { since: now, total: 0, per_minute: None }
    }

    /// The rate in the last complete window.
    pub fn per_minute(&mut self, total: u64, now: Duration) -> Option<u64> {
        let elapsed = now.saturating_sub(self.since);
        if elapsed >= RATE_WINDOW {
            let rate = (u128::from(total.saturating_sub(self.total)) * 60_000)
                .div_ceil(elapsed.as_millis());
            *self = Self { since: now, total, per_minute: u64::try_from(rate).ok() };
        }
        self.per_minute
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_unknown_at_first_and_falls_to_zero() {
        let mut meter = RateMeter::new(Duration::ZERO);
        let rates = [1, 5, 6, 10].map(|second| meter.per_minute(10, Duration::from_secs(second)));
        assert_eq!(rates, [None, Some(120), Some(120), Some(0)]);
    }
}
