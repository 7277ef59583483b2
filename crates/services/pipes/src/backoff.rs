//! Exponential backoff for restarts and retries.

use std::time::Duration;

use keld_types::Backoff;

/// The maximum delay before a failed pipe is restarted. The backoff is reset once the pipe has run
/// this long without a failure.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Exponential backoff from 1 to 60 seconds.
#[derive(Clone, Copy, Debug)]
pub struct RestartBackoff(Backoff);

impl Default for RestartBackoff {
    fn default() -> Self {
        Self(Backoff::new(Duration::from_secs(1), DELAY_MAX))
    }
}

impl RestartBackoff {
    /// Records that a pipe failed after running for the time `ran`, and returns how long to wait
    /// before restarting it.
    pub fn failed(&mut self, ran: Duration) -> Duration {
        if ran >= DELAY_MAX {
            self.0.reset();
        }
        self.0.next_delay()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_and_resets_after_a_long_run() {
        let mut restarts = RestartBackoff::default();
        let pauses: Vec<u64> = (0..8).map(|_| restarts.failed(Duration::ZERO).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(restarts.failed(Duration::from_secs(61)).as_secs(), 1);
    }
}
