//! State shared by the shards of one coordinator.

use crate::common::log_rate_limit::LogRateLimiter;
use keld_coordinator::Now;
use keld_env::Env;
use keld_record::Compression;
use keld_types::{BrokerId, TopicName};
use std::sync::atomic::AtomicU64;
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
    /// Creates an empty coordinator state machine for one partition of the coordinator's internal
    /// topic.
    pub(crate) make: Box<dyn Fn() -> M + Send + Sync>,
}

/// The options, notifications and counters that all shards of a coordinator share. A shard serves
/// one partition of the coordinator's internal topic.
pub(crate) struct Common<M> {
    pub(super) env: Env,
    pub(super) options: DriverOptions<M>,
    /// The next unused reply token. A reply token is a number that matches a coordinator's reply to
    /// the request that waits for it.
    pub(super) next_token: AtomicU64,
    /// Wakes the coordinator's timer task when a shard's next deadline moves earlier.
    pub(super) deadline_changed: Notify,
    /// Notified when a coordinator has finished loading one partition of its internal topic.
    pub(crate) loaded: Notify,
    /// Rate limit for logging failed appends, because clients retry immediately.
    pub(super) refused: LogRateLimiter,
}

impl<M> Common<M> {
    pub(super) fn new(env: Env, options: DriverOptions<M>) -> Self {
        Self {
            env,
            options,
            next_token: AtomicU64::default(),
            deadline_changed: Notify::new(),
            loaded: Notify::new(),
            refused: LogRateLimiter::default(),
        }
    }

    /// The current wall-clock and monotonic time.
    pub(super) fn now(&self) -> Now {
        Now { wall_ms: self.env.clock.wall_ms(), monotonic: self.env.clock.monotonic() }
    }
}
