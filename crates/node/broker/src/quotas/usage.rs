//! How much somebody took of a quota lately.
//!
//! A [`Rate`] is Kafka's: what was counted in a window of samples, over the time since the oldest of
//! them began, and at least over all samples but the last. [`Tokens`] fill up at the limit's pace, to
//! a window's worth; whoever takes more than there are owes them.

use keld_config::QuotaWindow;
use std::collections::VecDeque;
use std::time::Duration;

/// So many windows later nobody owes anything.
const DEBT_WINDOWS_MAX: i64 = 100;

/// How long somebody is to wait, and for which limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Pause {
    pub(crate) wait: Duration,
    /// Kafka's name of the quota, or the option of the topic that has it.
    pub(crate) quota: &'static str,
    /// What it allows, in whole numbers.
    pub(crate) limit: u64,
}

/// Counted over a window.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Rate {
    /// Oldest first.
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
    /// Whether nothing counts any more.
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

    /// So much a second with `more` on top of what was counted, and over how many milliseconds.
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

    /// How much of the limit is used: 1 at the limit, more beyond it.
    pub(super) fn ratio(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) -> f64 {
        self.over(0.0, window, now_ms).0 / limit
    }

    /// How long to wait until the rate is the limit again, with `more` on top of what was counted.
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

/// What may be taken at once.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Tokens {
    left: f64,
    /// Before the first use there are as many as can be.
    filled_ms: Option<i64>,
}

impl Tokens {
    fn fill(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) {
        let most = limit * f64::from(window.samples) * f64::from(window.sample_seconds);
        let came = match self.filled_ms {
            None => most,
            Some(before) => limit * (now_ms - before).max(0) as f64 / 1000.0,
        };
        self.filled_ms = Some(now_ms);
        self.left = (self.left + came).min(most);
    }

    /// Whether they are as good as unused. A debt is forgotten in the end.
    pub(super) fn is_idle(&self, window: QuotaWindow, now_ms: i64) -> bool {
        let Some(filled_ms) = self.filled_ms else { return true };
        let windows = (now_ms - filled_ms) / (i64::from(window.samples) * sample_ms(window));
        windows >= if self.left < 0.0 { DEBT_WINDOWS_MAX } else { 1 }
    }

    /// How many are gone, as a part of all that can be; more than 1 while some are owed.
    pub(super) fn ratio(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) -> f64 {
        self.fill(limit, window, now_ms);
        let most = limit * f64::from(window.samples) * f64::from(window.sample_seconds);
        1.0 - self.left / most
    }

    pub(super) fn take(&mut self, count: f64, limit: f64, window: QuotaWindow, now_ms: i64) {
        self.fill(limit, window, now_ms);
        self.left -= count;
    }

    /// How long until nothing is owed.
    pub(super) fn debt(&mut self, limit: f64, window: QuotaWindow, now_ms: i64) -> Duration {
        self.fill(limit, window, now_ms);
        wait(-self.left / limit * 1000.0)
    }
}

/// Milliseconds to wait, rounded as Kafka does; none for what is not above the limit.
fn wait(ms: f64) -> Duration {
    if ms < 0.5 {
        Duration::ZERO
    } else {
        Duration::from_millis(ms.round().min(WAIT_MS_MAX) as u64)
    }
}

/// An answer cannot tell of a longer wait.
const WAIT_MS_MAX: f64 = i32::MAX as f64;

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: QuotaWindow = QuotaWindow { samples: 11, sample_seconds: 1 };

    #[test]
    fn waits_are_kafkas() {
        let mut rate = Rate::default();
        let ms = Duration::from_millis;
        rate.record(1000.0, WINDOW, 0);
        assert_eq!(rate.excess(0.0, 100.0, WINDOW, 0), ms(0));
        rate.record(500.0, WINDOW, 500);
        // 1500 in 10.5 s are 142.86 a second: (142.86 - 100) / 100 of the 10.5 s.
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
    fn more_may_be_taken_once_than_there_are() {
        let mut tokens = Tokens::default();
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
