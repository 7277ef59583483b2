//! Gives partitions access to broker state, the lease and ISR changes.

use super::isr_changes::IsrChanges;
use crate::common::node_context::NodeContext;
use crate::controller_client::ControllerClient;
use crate::data_plane::replicas::round_queue::RoundQueue;
use keld_record::TimestampType;
use keld_replication::{BrokerStatus, IsrChange, IsrProposer, Lease, ReplicationContext};
use keld_types::{BrokerEpoch, BrokerId, DirectoryId, TopicIdPartition};
use std::sync::Arc;

/// The node's implementation of [`ReplicationContext`].
#[derive(Debug)]
pub(super) struct NodeReplicationContext {
    node_context: Arc<NodeContext>,
    changes: Arc<IsrChanges>,
    lease: Arc<Lease>,
    round_queue: Arc<RoundQueue>,
}

impl NodeReplicationContext {
    pub(super) fn new(
        node_context: Arc<NodeContext>,
        controller: Arc<ControllerClient>,
        lease: Arc<Lease>,
        round_queue: Arc<RoundQueue>,
    ) -> Self {
        let changes = Arc::new(IsrChanges::new(Arc::clone(&node_context), controller));
        Self { node_context, changes, lease, round_queue }
    }
}

impl ReplicationContext for NodeReplicationContext {
    fn broker(&self, id: BrokerId) -> Option<BrokerStatus> {
        let image = self.node_context.image_now();
        let broker = image.broker(id)?;
        Some(BrokerStatus {
            epoch: broker.epoch,
            is_fenced: broker.fenced,
            is_shutting_down: broker.in_controlled_shutdown,
        })
    }

    fn is_online(&self, id: BrokerId, directory: Option<DirectoryId>) -> bool {
        self.node_context.image_now().broker(id).is_some_and(|broker| broker.has_online(directory))
    }

    fn local_epoch(&self) -> BrokerEpoch {
        self.node_context.broker_epoch()
    }

    fn holds_lease(&self) -> bool {
        self.lease.holds(self.node_context.env.clock.monotonic())
    }

    fn now_ms(&self) -> i64 {
        let now = self.node_context.env.clock.monotonic().as_millis();
        i64::try_from(now).unwrap_or(i64::MAX / 2)
    }

    fn append_time_ms(&self, own_ms: i64, kind: TimestampType) -> i64 {
        self.node_context.append_time_ms(own_ms, kind)
    }

    fn lag_max_ms(&self) -> i64 {
        self.node_context.config().replication.replica_lag_time_max_ms
    }

    fn note_unstored(&self, partition: Option<TopicIdPartition>, bytes: usize) {
        self.round_queue.add(partition, bytes);
    }

    fn propose(&self, partition: Arc<dyn IsrProposer>, change: Arc<IsrChange>) {
        self.changes.submit(partition, change);
    }
}
