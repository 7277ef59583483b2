//! Exponential backoff, without a clock: the caller does the waiting.

use std::time::Duration;

/// Retry delays that double from an initial value up to a maximum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// A backoff whose first delay is `initial` and whose delays never exceed `max`.
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max, failures: 0 }
    }

    /// Records a failure, and returns how long to wait before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay_after(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Returns the delay before the next retry, given the number of failures before the latest one.
    /// It is for callers that count attempts themselves.
    pub fn delay_after(&self, earlier_failures: u32) -> Duration {
        self.initial.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(self.max)
    }

    /// Starts again from the initial delay, typically after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
        let delays: Vec<u64> = (0..8).map(|_| backoff.next_delay().as_secs()).collect();
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(backoff.delay_after(u32::MAX).as_secs(), 60);
        backoff.reset();
        assert_eq!(backoff.next_delay().as_secs(), 1);
    }
}
