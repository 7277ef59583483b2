//! The input of the control loop: the cluster's metadata, and the measurements of its brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_types::{BrokerEpoch, BrokerId, TopicId, TopicName, TopicPartition};

use super::throttle::LatencyHistogram;
use crate::placement_plan::Space;

/// The state of the cluster, as the input to one step of the balancer's control loop.
#[derive(Clone, Debug)]
pub struct Observation {
    /// The time of the observation, on the monotonic clock.
    pub now: Duration,
    /// The wall-clock time of the observation, in Unix milliseconds. It is used only in status
    /// reports, never for decisions.
    pub wall_ms: i64,
    /// The cluster's metadata.
    pub cluster: ClusterView,
    /// The disks of each live broker, or the error that its request ended in. `None` in a step that
    /// does not measure them.
    pub disks: Option<BTreeMap<BrokerId, Result<BrokerDisks, String>>>,
    /// The produce latency of the brokers that reported it.
    pub latencies: BTreeMap<BrokerId, LatencyHistogram>,
}

/// The brokers and partitions of a cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// The registered brokers.
    pub brokers: BTreeMap<BrokerId, BrokerView>,
    /// All partitions, including those of internal topics.
    pub partitions: BTreeMap<TopicPartition, PartitionView>,
    /// `keld.leader.rack` of the topics that set it.
    pub leader_racks: BTreeMap<TopicName, String>,
}

/// A registered broker.
#[derive(Clone, Debug)]
pub struct BrokerView {
    /// The broker's rack, if it has one.
    pub rack: Option<String>,
    /// Whether the broker is neither fenced nor shutting down.
    pub is_up: bool,
    /// The broker's registration epoch. A change between two observations shows that the broker
    /// restarted.
    pub epoch: BrokerEpoch,
}

/// A partition's replicas.
#[derive(Clone, Debug, Default)]
pub struct PartitionView {
    /// The topic's ID, which reveals that a topic was recreated.
    pub topic_id: TopicId,
    /// All replicas, including those that a reassignment is adding or removing.
    pub replicas: Vec<BrokerId>,
    /// The replicas that a reassignment is adding.
    pub adding: Vec<BrokerId>,
    /// The replicas that a reassignment is removing.
    pub removing: Vec<BrokerId>,
    /// The in-sync replicas.
    pub in_sync: Vec<BrokerId>,
    /// The replicas whose log directory is offline although their broker is up.
    pub offline: Vec<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
}

/// The log directories of one broker, taken together.
#[derive(Clone, Debug, Default)]
pub struct BrokerDisks {
    /// Whether the broker can receive replicas: at least one of its log directories is neither
    /// failed nor cordoned.
    pub takes_replicas: bool,
    /// The space of the directories that can receive replicas, if the broker reports it.
    pub space: Option<Space>,
    /// The size of each replica, in bytes.
    pub sizes: BTreeMap<TopicPartition, u64>,
}

impl BrokerDisks {
    /// Describes healthy disks of unknown capacity that hold replicas of the given sizes.
    pub fn holding(sizes: BTreeMap<TopicPartition, u64>) -> Self {
        Self { takes_replicas: true, space: None, sizes }
    }
}

impl PartitionView {
    pub(super) fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas after the reassignment in progress, if there is one.
    pub(super) fn target(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }

    /// Returns the partition's replicas, without those that an ongoing reassignment is adding.
    pub(super) fn origin(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.adding.contains(id)).collect()
    }
}

impl Observation {
    /// The size in bytes of the replica of `partition` on `broker`, if this observation includes
    /// it.
    pub(super) fn size(&self, partition: &TopicPartition, broker: BrokerId) -> Option<u64> {
        self.disks.as_ref()?.get(&broker)?.as_ref().ok()?.sizes.get(partition).copied()
    }
}
