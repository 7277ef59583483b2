//! The topic settings that apply to a partition.

use crate::throttle::ThrottledPartitions;
use keld_log::LogConfig;
use std::sync::Arc;

/// Selects whether a replica must sync a record to disk, or only append it, before the record
/// counts as replicated there. This determines the high watermark, and so when `acks=all` writes
/// are acknowledged and consumers see them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AckPolicy {
    /// A replica counts as having a record once the record is on stable storage.
    Durable,
    /// A replica counts as having a record once it has appended the record to its log, even without
    /// a disk sync, as in Kafka.
    Appended,
}

/// The topic settings that apply to a partition.
#[derive(Clone, PartialEq, Debug)]
pub struct Settings {
    /// The log's configuration. The partition enforces `flush.messages` itself, so that flushes run
    /// off the worker threads.
    pub log: LogConfig,
    /// `min.insync.replicas`: the smallest ISR with which the partition accepts `acks=all` writes.
    pub min_insync_replicas: usize,
    /// `keld.durability`: whether a replica must sync a record to disk, or only append it, before
    /// the record counts towards the high watermark.
    pub ack_policy: AckPolicy,
    /// `keld.durability=object`: whether the object store must have a record too.
    pub is_object: bool,
    /// The partitions subject to the leader replication throttle.
    pub throttled_leading: ThrottledPartitions,
    /// The partitions subject to the follower replication throttle.
    pub throttled_following: ThrottledPartitions,
    /// The cluster link through which the topic mirrors a topic in another cluster. `None` for an
    /// ordinary topic.
    pub mirror: Option<Mirror>,
    /// `keld.write.fence`: the reason why clients must not append. `None` if they may.
    pub write_fence: Option<Arc<str>>,
}

/// The settings of a topic that mirrors a topic in another cluster through a cluster link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mirror {
    /// The name of the cluster link.
    pub link: Arc<str>,
    /// Whether the cluster link may append to the mirror's log and truncate it. False from the
    /// moment the topic is configured as a mirror until the link has recorded the ID of the source
    /// topic.
    pub is_following: bool,
}

impl Settings {
    /// Returns the topic's log configuration with `flush.messages` disabled, because the partition
    /// enforces that setting itself.
    pub(crate) fn log_config(&self) -> LogConfig {
        LogConfig { flush_messages: i64::MAX, ..self.log.clone() }
    }

    /// Whether `unflushed` records reach the topic's `flush.messages` limit. If so, an append must
    /// be synced to disk before it is acknowledged and readable.
    pub(crate) fn flushes_each_append(&self, unflushed: i64) -> bool {
        unflushed >= self.log.flush_messages
    }
}
