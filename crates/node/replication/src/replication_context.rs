//! The interface through which a partition queries broker metadata and proposes ISR changes.

use crate::isr::{IsrChange, IsrProposer};
use keld_record::TimestampType;
use keld_types::{BrokerEpoch, BrokerId, DirectoryId, TopicIdPartition};
use std::fmt::Debug;
use std::sync::Arc;

/// A broker's state in the cluster metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokerStatus {
    /// The broker epoch.
    pub epoch: BrokerEpoch,
    /// Whether the broker is fenced.
    pub is_fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub is_shutting_down: bool,
}

/// The broker services that a partition needs. Methods are called under the partition lock, so they
/// must not block or call into a partition.
pub trait ReplicationContext: Send + Sync + Debug {
    /// The state of a broker, or `None` if it is not registered.
    fn broker(&self, id: BrokerId) -> Option<BrokerStatus>;

    /// Whether `directory`, the log directory of a replica on broker `id`, is online.
    fn is_online(&self, id: BrokerId, directory: Option<DirectoryId>) -> bool;

    /// This broker's epoch.
    fn local_epoch(&self) -> BrokerEpoch;

    /// Whether this broker may still act as a partition leader, that is, whether its
    /// [`Lease`](crate::Lease) is valid.
    fn holds_lease(&self) -> bool;

    /// The current time of the monotonic clock, in milliseconds.
    fn now_ms(&self) -> i64;

    /// The time by which a leader stamps and validates records while its wall clock shows `own_ms`.
    fn append_time_ms(&self, own_ms: i64, _kind: TimestampType) -> i64 {
        own_ms
    }

    /// `replica.lag.time.max.ms`: how long a follower may lag before the leader removes it from the
    /// ISR.
    fn lag_max_ms(&self) -> i64;

    /// Reports `bytes` more that an object partition has for the next round. `partition` is set
    /// unless it has been reported since its last claim.
    fn note_unstored(&self, _partition: Option<TopicIdPartition>, _bytes: usize) {}

    /// Sends an ISR change to the controller. Called without the partition lock. The result is
    /// delivered to [`IsrProposer::finish_isr_change`].
    fn propose(&self, partition: Arc<dyn IsrProposer>, change: Arc<IsrChange>);
}
