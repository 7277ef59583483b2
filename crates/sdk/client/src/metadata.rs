//! Cluster metadata, cached from Metadata responses.

use crate::error::ApiError;
use keld_env::Address;
use keld_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicName};
use keld_wire::messages::MetadataResponse;
use keld_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use std::collections::BTreeMap;

/// A broker's ID, address and rack.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerMetadata {
    /// The broker's `node.id`.
    pub id: BrokerId,
    /// The broker's advertised address on the listener that the client uses.
    pub address: Address,
    /// The broker's `broker.rack`, if set.
    pub rack: Option<String>,
}

/// A partition's leader and replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionMetadata {
    /// The partition index.
    pub index: PartitionIndex,
    /// The leader, or `None` if the partition has no leader.
    pub leader: Option<BrokerId>,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// All replicas.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The offline replicas.
    pub offline: Vec<BrokerId>,
}

/// A topic and its partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicMetadata {
    /// The topic name.
    pub name: TopicName,
    /// The topic ID, or zero if the broker does not send topic IDs.
    pub id: TopicId,
    /// Whether this is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The partitions, sorted by index.
    pub partitions: Vec<PartitionMetadata>,
}

impl TopicMetadata {
    pub(crate) fn partition(&self, index: PartitionIndex) -> Option<&PartitionMetadata> {
        // Partitions are sorted and rarely have gaps, so try a direct lookup first.
        let place = usize::try_from(index.get()).ok()?;
        let there = self.partitions.get(place).filter(|partition| partition.index == index);
        there.or_else(|| self.partitions.iter().find(|partition| partition.index == index))
    }
}

/// A snapshot of the cluster's brokers and topics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterMetadata {
    /// The cluster's id.
    pub cluster_id: Option<String>,
    /// The broker to which the client sends admin requests that are meant for the controller, as
    /// named in the Metadata response.
    pub controller: Option<BrokerId>,
    /// The live brokers.
    pub brokers: BTreeMap<BrokerId, BrokerMetadata>,
    /// The metadata of the topics that the client has requested so far, by topic name.
    pub topics: BTreeMap<TopicName, TopicMetadata>,
    /// Requested topics for which the broker returned an error.
    pub refused: BTreeMap<TopicName, ApiError>,
}

impl ClusterMetadata {
    /// Returns the metadata of a partition, if it is known.
    pub fn partition(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Option<&PartitionMetadata> {
        self.topics.get(topic)?.partition(partition)
    }

    /// Updates the cached cluster metadata from a Metadata response. Cached topics that the
    /// response does not list are kept, unless `is_all_topics` says that the request asked for all
    /// topics.
    pub(crate) fn merge(&mut self, response: &MetadataResponse, is_all_topics: bool) {
        self.cluster_id = response.cluster_id.as_ref().map(String::from);
        self.controller = broker_id(response.controller_id);
        self.brokers = response
            .brokers
            .iter()
            .map(|broker| {
                let id = BrokerId::new(broker.node_id);
                let address = Address {
                    host: broker.host.to_string(),
                    port: u16::try_from(broker.port).unwrap_or(0),
                };
                let rack = broker.rack.as_ref().map(String::from);
                (id, BrokerMetadata { id, address, rack })
            })
            .collect();
        if is_all_topics {
            self.topics.clear();
            self.refused.clear();
        }
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            let name = TopicName::new(name.as_str());
            match ApiError::check(topic.error_code, None) {
                Ok(()) => {
                    self.refused.remove(&name);
                    self.topics.insert(name.clone(), topic_metadata(name, topic));
                }
                Err(error) => {
                    self.topics.remove(&name);
                    self.refused.insert(name, error);
                }
            }
        }
    }
}

fn topic_metadata(name: TopicName, topic: &MetadataResponseTopic) -> TopicMetadata {
    let mut partitions: Vec<_> = topic.partitions.iter().map(partition_metadata).collect();
    partitions.sort_by_key(|partition| partition.index);
    TopicMetadata {
        name,
        id: TopicId::new(topic.topic_id),
        is_internal: topic.is_internal,
        partitions,
    }
}

fn partition_metadata(partition: &MetadataResponsePartition) -> PartitionMetadata {
    PartitionMetadata {
        index: PartitionIndex::new(partition.partition_index),
        leader: broker_id(partition.leader_id),
        leader_epoch: LeaderEpoch::new(partition.leader_epoch),
        replicas: broker_ids(&partition.replica_nodes),
        isr: broker_ids(&partition.isr_nodes),
        offline: broker_ids(&partition.offline_replicas),
    }
}

/// Converts a wire broker ID, where −1 means none.
pub(crate) fn broker_id(id: i32) -> Option<BrokerId> {
    (id >= 0).then(|| BrokerId::new(id))
}

pub(crate) fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId::new(*id)).collect()
}
