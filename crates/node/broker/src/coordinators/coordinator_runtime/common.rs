//! State shared by the shards of one coordinator.

use crate::common::expiry::Limit;
use crate::common::log_rate_limit::LogRateLimiter;
use crate::common::node_context::NodeContext;
use keld_coordinator::Now;
use keld_env::Env;
use keld_record::Compression;
use keld_types::{BrokerId, TopicIdPartition, TopicName};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The parameters of the runtime that drives a coordinator's state machines, one per partition of
/// its internal topic.
pub(crate) struct DriverOptions<M> {
    /// The internal topic that stores the coordinator's state, such as `__consumer_offsets`.
    pub(crate) topic: TopicName,
    /// The id of this broker.
    pub(crate) local: BrokerId,
    /// The compression codec for the batches that a coordinator appends to its internal topic.
    pub(crate) compression: Compression,
    /// The number of bytes per read while a coordinator replays a partition of its internal topic.
    pub(crate) load_bytes: usize,
    /// The limit by which idle state expires, with its local value in milliseconds.
    pub(crate) retention: Option<(Limit, i64)>,
    /// Creates an empty coordinator state machine for one partition of the coordinator's internal
    /// topic.
    pub(crate) make: Box<dyn Fn() -> M + Send + Sync>,
}

/// The options, notifications and counters that all shards of a coordinator share. A shard serves
/// one partition of the coordinator's internal topic.
pub(crate) struct Common<M> {
    pub(super) env: Env,
    node_context: Arc<NodeContext>,
    pub(super) options: DriverOptions<M>,
    /// The next unused reply token. A reply token is a number that matches a coordinator's reply to
    /// the request that waits for it.
    pub(super) next_token: AtomicU64,
    pub(super) timer: TimerSignal,
    /// Notified when a coordinator has finished loading one partition of its internal topic.
    pub(crate) loaded: Notify,
    /// Rate limit for logging failed appends, because clients retry immediately.
    pub(super) refused: LogRateLimiter,
}

/// Wakes the coordinator's timer task only for a deadline that it would miss, because it then visits
/// every shard.
#[derive(Default)]
pub(super) struct TimerSignal {
    /// When the task wakes by itself, in nanoseconds. 0 if it has no deadline or is visiting the
    /// shards. The shards' mutexes order a visit and a change.
    armed_ns: AtomicU64,
    pub(super) changed: Notify,
}

impl TimerSignal {
    pub(super) fn arm(&self, deadline: Option<Duration>) {
        self.armed_ns.store(deadline.map_or(0, nanoseconds), Ordering::Release);
    }

    /// Makes the task wake by a shard's next `deadline`. Call it after changing the shard.
    pub(super) fn wake_by(&self, deadline: Option<Duration>) {
        let Some(deadline) = deadline else { return };
        let armed_ns = self.armed_ns.load(Ordering::Acquire);
        if armed_ns == 0 || nanoseconds(deadline) < armed_ns {
            self.changed.notify_one();
        }
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl<M> Common<M> {
    pub(super) fn new(node_context: Arc<NodeContext>, options: DriverOptions<M>) -> Self {
        Self {
            env: node_context.env.clone(),
            node_context,
            options,
            next_token: AtomicU64::default(),
            timer: TimerSignal::default(),
            loaded: Notify::new(),
            refused: LogRateLimiter::default(),
        }
    }

    /// The time for which the shard of `partition` keeps idle state beyond its own retention, so that
    /// every replica agrees.
    pub(super) fn expiry_delay_ms(&self, partition: TopicIdPartition, now: Now) -> i64 {
        let Some((limit, own_ms)) = self.options.retention else { return 0 };
        let cutoff_ms = self.node_context.expiry().cutoff_ms(limit, partition, own_ms);
        now.wall_ms.saturating_sub(own_ms).saturating_sub(cutoff_ms).max(0)
    }

    /// The monotonic time, and the wall-clock time that the brokers agree on.
    pub(super) fn now(&self) -> Now {
        Now { wall_ms: self.node_context.stamp_ms(), monotonic: self.env.clock.monotonic() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn the_timer_task_is_woken_only_for_a_deadline_that_it_would_miss() {
        let is_woken = |armed: Option<u64>, deadline: Option<u64>| {
            let signal = TimerSignal::default();
            signal.arm(armed.map(Duration::from_secs));
            signal.wake_by(deadline.map(Duration::from_secs));
            signal.changed.notified().now_or_never().is_some()
        };

        assert!(is_woken(Some(5), Some(4)));
        assert!(is_woken(None, Some(9)));
        assert!(!is_woken(Some(5), Some(5)));
        assert!(!is_woken(None, None));
    }
}
