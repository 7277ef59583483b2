//! Kafka's replication quotas, as a pure state machine that is given the time.
//!
//! The rate is the bytes in a window of samples, divided by the age of the oldest sample or at
//! least one sample length (Kafka's `SimpleRate`). Data may be sent while the rate is within the
//! limit. Kafka then allows a full response, which can be many seconds' worth of a low limit. Keld
//! allows the remaining quota or a tenth of a second's worth, whichever is larger.

use keld_env::Monotonic;
use keld_types::PartitionIndex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Sets the smallest replication transfer while the quota is not exceeded: `limit /
/// QUANTUM_DIVISOR` bytes, where `limit` is the quota in bytes per second.
const QUANTUM_DIVISOR: u64 = 10;

/// The sampling window of a replication quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ThrottleWindow {
    /// Number of samples (`replication.quota.window.num`).
    pub samples: u32,
    /// Length of one sample (`replication.quota.window.size.seconds`).
    pub sample: Duration,
}

/// The number of bytes that a throttle currently allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Allowance {
    /// The replication throttle has no limit.
    Unlimited,
    /// The replication throttle allows up to this many bytes now.
    Bytes(u64),
    /// The replication quota is exhausted: no bytes may be transferred for this duration.
    Nothing(Duration),
}

/// A byte rate measured over a sliding window of samples.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RateWindow {
    window: ThrottleWindow,
    /// The byte counts of the rate's sampling intervals, oldest first. There can be one more than
    /// the configured number, because the oldest extends beyond the window.
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Sample {
    began: Monotonic,
    last: Monotonic,
    bytes: u64,
}

/// The partitions of a topic that are throttled on this node
/// (`leader.replication.throttled.replicas`, `follower.replication.throttled.replicas`).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum ThrottledPartitions {
    /// The replication throttle applies to none of the topic's partitions.
    #[default]
    None,
    /// The replication throttle applies to all of the topic's partitions.
    All,
    /// The replication throttle applies to the listed partitions of the topic.
    Some(Arc<BTreeSet<PartitionIndex>>),
}

/// The effect of the replication throttle on one read or append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Throttled {
    /// The replication throttle does not apply to this replica.
    No,
    /// The replica is throttled, and the transferred bytes count towards the replication quota.
    Counted,
    /// The follower's fetch returned no data because the replication quota is exhausted.
    HeldBack,
}

impl ThrottledPartitions {
    /// Whether the partition is throttled.
    pub fn contains(&self, partition: PartitionIndex) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Some(partitions) => partitions.contains(&partition),
        }
    }
}

impl Allowance {
    /// Returns the replication throttle's remaining allowance after `bytes` more bytes have been
    /// sent.
    pub fn less(self, bytes: u64) -> Self {
        match self {
            Self::Bytes(left) if left > bytes => Self::Bytes(left - bytes),
            // Used up. The caller must request a new allowance.
            Self::Bytes(_) => Self::Nothing(Duration::ZERO),
            Self::Unlimited | Self::Nothing(_) => self,
        }
    }

    /// Returns the number of bytes that the replication throttle allows to be sent now: 0 if the
    /// quota is exhausted, and `usize::MAX` if there is no limit.
    pub fn bytes_max(self) -> usize {
        match self {
            Self::Unlimited => usize::MAX,
            Self::Bytes(bytes) => usize::try_from(bytes).unwrap_or(usize::MAX),
            Self::Nothing(_) => 0,
        }
    }

    /// How long to wait before sending replication data, or `None` if the replication quota is not
    /// exhausted.
    pub fn pause(self) -> Option<Duration> {
        match self {
            Self::Nothing(pause) => Some(pause),
            Self::Unlimited | Self::Bytes(_) => None,
        }
    }
}

impl RateWindow {
    /// Creates a byte rate measurement with the given sampling window. No bytes are recorded yet.
    pub fn new(window: ThrottleWindow) -> Self {
        Self { window, samples: VecDeque::new() }
    }

    /// Restarts the byte rate measurement by discarding all recorded samples.
    pub fn restart(&mut self) {
        self.samples.clear();
    }

    /// Returns the length of the whole sampling window. A sample stops counting towards the
    /// measured byte rate this long after its last update.
    fn memory(&self) -> Duration {
        self.window.sample.saturating_mul(self.window.samples)
    }

    fn forget(&mut self, now: Monotonic) {
        let memory = self.memory();
        while self.samples.front().is_some_and(|oldest| oldest.last + memory <= now) {
            self.samples.pop_front();
        }
    }

    /// Adds `bytes` transferred at the time `now` to the measured byte rate.
    pub fn record(&mut self, bytes: u64, now: Monotonic) {
        self.forget(now);
        let open = |sample: &&mut Sample| now.saturating_sub(sample.began) < self.window.sample;
        match self.samples.back_mut().filter(open) {
            Some(sample) => {
                sample.bytes = sample.bytes.saturating_add(bytes);
                sample.last = now;
            }
            None => self.samples.push_back(Sample { began: now, last: now, bytes }),
        }
    }

    /// Returns the total bytes recorded in the sliding window, and the length of time over which
    /// they were recorded.
    fn measure(&mut self, now: Monotonic) -> (u64, Duration) {
        self.forget(now);
        let began = self.samples.front().map_or(now, |oldest| oldest.began);
        let bytes =
            self.samples.iter().fold(0, |sum: u64, sample| sum.saturating_add(sample.bytes));
        (bytes, now.saturating_sub(began).max(self.window.sample))
    }

    /// The current rate in bytes per second.
    pub fn rate(&mut self, now: Monotonic) -> f64 {
        let (bytes, time) = self.measure(now);
        bytes as f64 / time.as_secs_f64()
    }

    /// Returns how many bytes may be transferred now under a quota of `limit` bytes per second.
    /// Unlimited if `limit` is `None`.
    pub fn allowance(&mut self, limit: Option<u64>, now: Monotonic) -> Allowance {
        let Some(limit) = limit else { return Allowance::Unlimited };
        let (bytes, time) = self.measure(now);
        let worth = u128::from(limit).saturating_mul(time.as_micros()) / 1_000_000;
        match worth.checked_sub(u128::from(bytes)) {
            Some(left) => {
                let left = u64::try_from(left).unwrap_or(u64::MAX);
                Allowance::Bytes(left.max(limit / QUANTUM_DIVISOR).max(1))
            }
            None => Allowance::Nothing(self.pause(limit, bytes, time)),
        }
    }

    /// Returns how long replication must wait until its measured byte rate falls to `limit`. The
    /// wait is at most one sampling interval, because the oldest sample may expire by then.
    fn pause(&self, limit: u64, bytes: u64, time: Duration) -> Duration {
        let needed = u128::from(bytes).saturating_mul(1_000_000).checked_div(u128::from(limit));
        let needed = needed.and_then(|micros| u64::try_from(micros).ok()).unwrap_or(u64::MAX);
        let pause = Duration::from_micros(needed).saturating_sub(time);
        pause.clamp(Duration::from_millis(1), self.window.sample)
    }
}

#[cfg(test)]
mod tests;
