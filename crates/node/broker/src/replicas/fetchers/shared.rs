//! State shared by a node's replica fetchers.

use super::unreachable::Unreachable;
use crate::facts::Facts;
use crate::replicas::throttles::Throttles;
use keld_replication::Partition;
use keld_types::{PartitionIndex, TopicId};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// Identifies a fetched partition.
pub(super) type Key = (TopicId, PartitionIndex);

pub(super) fn key_of(partition: &Partition) -> Key {
    (partition.topic_id(), partition.topic_partition().partition)
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) facts: Arc<Facts>,
    pub(super) throttles: Arc<Throttles>,
    pub(super) unreachable: Unreachable,
    /// Truncations below the high watermark.
    pub(super) unclean_truncations: AtomicU64,
}

impl Shared {
    pub(super) fn new(facts: Arc<Facts>, throttles: Arc<Throttles>) -> Self {
        let unclean_truncations = AtomicU64::new(0);
        Self { facts, throttles, unreachable: Unreachable::default(), unclean_truncations }
    }
}
