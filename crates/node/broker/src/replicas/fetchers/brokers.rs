//! Gives partitions access to broker state, the lease and ISR changes.

use super::isr_changes::IsrChanges;
use crate::controller::ControllerClient;
use crate::facts::Facts;
use keld_replication::{BrokerStatus, IsrChange, Lease, OtherBrokers, Partition};
use keld_types::{BrokerEpoch, BrokerId};
use std::sync::Arc;

/// The node's implementation of [`OtherBrokers`].
#[derive(Debug)]
pub(super) struct Brokers {
    facts: Arc<Facts>,
    changes: Arc<IsrChanges>,
    lease: Arc<Lease>,
}

impl Brokers {
    pub(super) fn new(
        facts: Arc<Facts>,
        controller: Arc<ControllerClient>,
        lease: Arc<Lease>,
    ) -> Self {
        let changes = Arc::new(IsrChanges::new(Arc::clone(&facts), controller));
        Self { facts, changes, lease }
    }
}

impl OtherBrokers for Brokers {
    fn broker(&self, id: BrokerId) -> Option<BrokerStatus> {
        let image = self.facts.image_now();
        let broker = image.broker(id)?;
        Some(BrokerStatus {
            epoch: broker.epoch,
            is_fenced: broker.fenced,
            is_shutting_down: broker.in_controlled_shutdown,
        })
    }

    fn local_epoch(&self) -> BrokerEpoch {
        self.facts.broker_epoch()
    }

    fn holds_lease(&self) -> bool {
        self.lease.holds(self.facts.env.clock.monotonic())
    }

    fn now_ms(&self) -> i64 {
        let now = self.facts.env.clock.monotonic().as_millis();
        i64::try_from(now).unwrap_or(i64::MAX / 2)
    }

    fn lag_max_ms(&self) -> i64 {
        self.facts.config().replication.replica_lag_time_max_ms
    }

    fn propose(&self, partition: Arc<Partition>, change: Arc<IsrChange>) {
        self.changes.submit(partition, change);
    }
}
