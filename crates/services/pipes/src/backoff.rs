//! Exponential backoff for restarts and retries.

use std::time::Duration;

/// The initial backoff.
const FIRST: Duration = Duration::from_secs(1);

/// The maximum backoff. Running this long without a failure resets the backoff.
const LONGEST: Duration = Duration::from_secs(60);

/// Exponential backoff from 1 to 60 seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestartBackoff {
    /// Failures since the last reset.
    failures: u32,
}

impl RestartBackoff {
    /// Records a failure after running for `ran`, and returns how long to wait.
    pub fn failed(&mut self, ran: Duration) -> Duration {
        if ran >= LONGEST {
            self.failures = 0;
        }
        let pause = FIRST.saturating_mul(1 << self.failures.min(10)).min(LONGEST);
        self.failures = self.failures.saturating_add(1);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_and_begin_anew_after_a_good_run() {
        let mut restarts = RestartBackoff::default();
        let pauses: Vec<u64> = (0..8).map(|_| restarts.failed(Duration::ZERO).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(restarts.failed(Duration::from_secs(61)).as_secs(), 1);
    }
}
