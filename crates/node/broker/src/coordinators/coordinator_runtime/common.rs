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
    /// The compression codec for appended batches.
    pub(crate) compression: Compression,
    /// Bytes per read while loading a log.
    pub(crate) load_bytes: usize,
    /// Creates an empty state machine.
    pub(crate) make: Box<dyn Fn() -> M + Send + Sync>,
}

/// The options, notifications and counters that a coordinator's shards share.
pub(crate) struct Common<M> {
    pub(super) env: Env,
    pub(super) options: DriverOptions<M>,
    /// The next unused token. A token matches a coordinator's reply to the request that waits for
    /// it.
    pub(super) next_token: AtomicU64,
    /// Wakes the coordinator's timer task when a shard's next deadline moves earlier.
    pub(super) deadline_changed: Notify,
    /// Notified when a shard has finished loading.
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
