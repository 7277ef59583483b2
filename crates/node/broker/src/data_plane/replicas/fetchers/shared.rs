//! State shared by a node's replica fetchers.

use super::unreachable_leaders::Unreachable;
use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::throttles::Throttles;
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
    pub(super) node_context: Arc<NodeContext>,
    pub(super) throttles: Arc<Throttles>,
    pub(super) unreachable: Unreachable,
    /// The number of times that a follower truncated its log below its high watermark.
    pub(super) unclean_truncations: AtomicU64,
}

impl Shared {
    pub(super) fn new(node_context: Arc<NodeContext>, throttles: Arc<Throttles>) -> Self {
        let unclean_truncations = AtomicU64::new(0);
        Self { node_context, throttles, unreachable: Unreachable::default(), unclean_truncations }
    }
}
