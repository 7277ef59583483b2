//! What the shards of one coordinator have in common.

use crate::repeats::Repeats;
use keld_coordinator::Now;
use keld_env::Env;
use keld_record::Compression;
use keld_types::{BrokerId, TopicName};
use std::sync::atomic::AtomicU64;
use tokio::sync::Notify;

/// What the driver has to know of a coordinator.
pub(crate) struct DriverOptions<M> {
    /// The topic that keeps its state.
    pub(crate) topic: TopicName,
    /// This node.
    pub(crate) local: BrokerId,
    /// The codec of what is appended.
    pub(crate) compression: Compression,
    /// Bytes that are read at once when a log is loaded.
    pub(crate) load_bytes: usize,
    /// Makes a machine that has replayed nothing yet.
    pub(crate) make: Box<dyn Fn() -> M + Send + Sync>,
}

/// See the module.
pub(crate) struct Common<M> {
    pub(super) env: Env,
    pub(super) options: DriverOptions<M>,
    /// The name of the next request that waits.
    pub(super) next_token: AtomicU64,
    /// A deadline came nearer.
    pub(super) sooner: Notify,
    /// A shard was loaded, and serves.
    pub(crate) loaded: Notify,
    /// What was logged of appends that are refused: clients try again at once.
    pub(super) refused: Repeats,
}

impl<M> Common<M> {
    pub(super) fn new(env: Env, options: DriverOptions<M>) -> Self {
        Self {
            env,
            options,
            next_token: AtomicU64::default(),
            sooner: Notify::new(),
            loaded: Notify::new(),
            refused: Repeats::default(),
        }
    }

    /// Both clocks.
    pub(super) fn now(&self) -> Now {
        Now { wall_ms: self.env.clock.wall_ms(), monotonic: self.env.clock.monotonic() }
    }
}
