//! How long something that failed rests before it is tried again: twice as long each time.

use std::time::Duration;

/// The first pause.
const FIRST: Duration = Duration::from_secs(1);

/// The longest pause, and how long something has to run to begin with the first again.
const LONGEST: Duration = Duration::from_secs(60);

/// See the module's documentation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Restarts {
    /// Failures since it last ran for long enough.
    failures: u32,
}

impl Restarts {
    /// It has failed after running for so long: how long it rests now.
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
        let mut restarts = Restarts::default();
        let pauses: Vec<u64> = (0..8).map(|_| restarts.failed(Duration::ZERO).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(restarts.failed(Duration::from_secs(61)).as_secs(), 1);
    }
}
