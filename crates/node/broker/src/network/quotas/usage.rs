//! Measures quota usage.
//!
//! [`Rate`] follows Kafka: the sum of a window of samples, divided by the age of the oldest sample
//! but by at least all samples except one. [`TokenBucket`] is a token bucket that refills at the limit,
//! holds one window's worth and may go into debt.

use keld_config::QuotaWindow;
use std::collections::VecDeque;
use std::time::Duration;

/// The number of idle quota windows after which a token bucket with a negative balance is evicted,
/// which forgives its debt.
const DEBT_WINDOWS_MAX: i64 = 100;

/// A throttle time and the limit that caused it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct QuotaDelay {
    pub(crate) wait: Duration,
    /// The name of the quota that caused the throttling: Kafka's name for a client quota, or the
    /// config name for a topic quota.
    pub(crate) quota: &'static str,
    /// The quota limit that caused the throttling, truncated to an integer.
    pub(crate) limit: u64,
}

/// A rate over a sliding window of samples.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Rate {
    /// The samples of quota usage in the sliding window, oldest first.
    samples: VecDeque<Sample>,
}

#[derive(Clone, PartialEq, Debug)]
struct Sample {
    began_ms: i64,
    last_ms: i64,
    amount: f64,
}

fn sample_ms(window: QuotaWindow) -> i64 {
    i64::from(window.sample_seconds) * 1000
}

impl Rate {
    /// Drops the quota usage samples that have left the sliding window, and returns whether none
    /// remain.
    pub(super) fn is_empty(&mut self, window: QuotaWindow, now_ms: i64) -> bool {
        let memory_ms = i64::from(window.samples) * sample_ms(window);
        while self.samples.front().is_some_and(|oldest| now_ms - oldest.last_ms >= memory_ms) {
            self.samples.pop_front();
        }
        self.samples.is_empty()
    }

    pub(super) fn record(&mut self, amount: f64, window: QuotaWindow, now_ms: i64) {
        self.is_empty(window, now_ms);
        let is_open = |sample: &&mut Sample| now_ms - sample.began_ms < sample_ms(window);
        match self.samples.back_mut().filter(is_open) {
            Some(sample) => {
                sample.amount += amount;
                sample.last_ms = now_ms;
            }
            None => {
                self.samples.push_back(Sample { began_ms: now_ms, last_ms: now_ms, amount });
            }
        }
    }

    /// The usage rate per second if the amount `more` were added, and the time span in milliseconds
    /// over which it is measured.
    fn over(&mut self, more: f64, window: QuotaWindow, now_ms: i64) -> (f64, f64) {
        self.is_empty(window, now_ms);
        let began_ms = self.samples.front().map_or(now_ms, |oldest| oldest.began_ms);
        let (mut elapsed_ms, sample_ms) = (now_ms - began_ms, sample_ms(window));
        let missing = i64::from(window.samples) - 1 - elapsed_ms / sample_ms;
        elapsed_ms += missing.max(0) * sample_ms;
        let elapsed_ms = elapsed_ms.max(1) as f64;
        let amount: f64 = self.samples.iter().map(|sample| sample.amount).sum();
        ((amount + more) / (elapsed_ms / 1000.0), elapsed_ms)
    }

    /// Returns the current usage rate divided by the quota `limit`: 1 at the limit, and greater
    /// than 1 above it.
    pub(super) fn ratio(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) -> f64 {
        self.over(0.0, window, now_ms).0 / limit
    }

    /// The throttle time: how long until the usage rate, with the amount `more` added, falls back
    /// to `limit`.
    pub(super) fn excess(
        &mut self,
        more: f64,
        limit: f64,
        window: QuotaWindow,
        now_ms: i64,
    ) -> Duration {
        let (rate, elapsed_ms) = self.over(more, window, now_ms);
        wait((rate - limit) / limit * elapsed_ms)
    }
}

/// A token bucket.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct TokenBucket {
    left: f64,
    /// The time of the token bucket's last refill, in milliseconds. `None` if the bucket has never
    /// been used and is therefore full.
    filled_ms: Option<i64>,
}

impl TokenBucket {
    fn fill(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) {
        let most = limit * f64::from(window.samples) * f64::from(window.sample_seconds);
        let came = match self.filled_ms {
            None => most,
            Some(before) => limit * (now_ms - before).max(0) as f64 / 1000.0,
        };
        self.filled_ms = Some(now_ms);
        self.left = (self.left + came).min(most);
    }

    /// Whether the token bucket has been unused long enough to be evicted. A negative balance
    /// delays eviction but does not prevent it.
    pub(super) fn is_idle(&self, window: QuotaWindow, now_ms: i64) -> bool {
        let Some(filled_ms) = self.filled_ms else { return true };
        let windows = (now_ms - filled_ms) / (i64::from(window.samples) * sample_ms(window));
        windows >= if self.left < 0.0 { DEBT_WINDOWS_MAX } else { 1 }
    }

    /// The used fraction of the token bucket's capacity. Above 1 while its balance is negative.
    pub(super) fn ratio(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) -> f64 {
        self.fill(limit, window, now_ms);
        let most = limit * f64::from(window.samples) * f64::from(window.sample_seconds);
        1.0 - self.left / most
    }

    pub(super) fn take(&mut self, count: f64, limit: f64, window: QuotaWindow, now_ms: i64) {
        self.fill(limit, window, now_ms);
        self.left -= count;
    }

    /// The time until the token bucket's negative balance has been refilled to zero.
    pub(super) fn debt(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) -> Duration {
        self.fill(limit, window, now_ms);
        wait(-self.left / limit * 1000.0)
    }
}

/// Rounds a throttle time as Kafka does. Negative values become zero.
fn wait(ms: f64) -> Duration {
    if ms < 0.5 {
        Duration::ZERO
    } else {
        Duration::from_millis(ms.round().min(WAIT_MS_MAX) as u64)
    }
}

/// The largest `throttle_time_ms` that a response can carry.
const WAIT_MS_MAX: f64 = i32::MAX as f64;

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: QuotaWindow = QuotaWindow { samples: 11, sample_seconds: 1 };

    #[test]
    fn throttle_times_match_kafka() {
        let mut rate = Rate::default();
        let ms = Duration::from_millis;
        rate.record(1000.0, WINDOW, 0);
        assert_eq!(rate.excess(0.0, 100.0, WINDOW, 0), ms(0));
        rate.record(500.0, WINDOW, 500);
        // 1500 in 10.5 s is 142.86 per second: (142.86 - 100) / 100 of the 10.5 s.
        assert_eq!(rate.excess(0.0, 100.0, WINDOW, 500), ms(4500));
        assert_eq!(rate.excess(0.0, 100.0, WINDOW, 5000), ms(5000));
        assert_eq!(rate.excess(600.0, 200.0, WINDOW, 500), ms(0));
        assert!((rate.ratio(100.0, WINDOW, 500) - 1.4286).abs() < 0.001);
        assert!(!rate.is_empty(WINDOW, 11_499));
        assert!(rate.is_empty(WINDOW, 11_500));
        assert_eq!(rate.excess(0.0, 1e-9, WINDOW, 11_500), ms(0));
        rate.record(1.0, WINDOW, 20_000);
        assert_eq!(rate.excess(0.0, f64::MIN_POSITIVE, WINDOW, 20_000), ms(i32::MAX as u64));
    }

    #[test]
    fn a_token_bucket_can_be_overdrawn_and_repays_the_debt_at_its_rate() {
        let mut tokens = TokenBucket::default();
        assert_eq!(tokens.debt(2.0, WINDOW, 5), Duration::ZERO);
        tokens.take(26.0, 2.0, WINDOW, 5);
        assert_eq!(tokens.debt(2.0, WINDOW, 5), Duration::from_secs(2));
        assert_eq!(tokens.debt(2.0, WINDOW, 1005), Duration::from_secs(1));
        assert_eq!(tokens.debt(2.0, WINDOW, 2005), Duration::ZERO);
        assert!((tokens.ratio(2.0, WINDOW, 2005) - 1.0).abs() < 0.001);
        assert!(!tokens.is_idle(WINDOW, 13_000));
        assert!(tokens.is_idle(WINDOW, 13_005));
        tokens.take(30.0, 2.0, WINDOW, 13_005);
        assert!(!tokens.is_idle(WINDOW, 60_000));
    }
}
