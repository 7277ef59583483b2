//! Cluster metadata, cached from Metadata responses.

use crate::error::ApiError;
use keld_env::Address;
use keld_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicName};
use keld_wire::messages::MetadataResponse;
use keld_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use std::collections::BTreeMap;
use std::sync::Arc;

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

    /// Updates `cache` from a Metadata response. Cached topics that the response does not list are
    /// kept, unless `is_all_topics` says that the request asked for all topics.
    ///
    /// The cache is copied only if the response changes it while a caller holds a snapshot.
    pub(crate) fn update(cache: &mut Arc<Self>, response: &MetadataResponse, is_all_topics: bool) {
        let fetched = Self::from_response(response);
        if is_all_topics {
            *cache = Arc::new(fetched);
        } else if !cache.includes(&fetched) {
            Arc::make_mut(cache).merge(fetched);
        }
    }

    fn from_response(response: &MetadataResponse) -> Self {
        let brokers = response.brokers.iter().map(|broker| {
            let id = BrokerId::new(broker.node_id);
            let address = Address {
                host: broker.host.to_string(),
                port: u16::try_from(broker.port).unwrap_or(0),
            };
            let rack = broker.rack.as_ref().map(String::from);
            (id, BrokerMetadata { id, address, rack })
        });
        let mut fetched = Self {
            cluster_id: response.cluster_id.as_ref().map(String::from),
            controller: broker_id(response.controller_id),
            brokers: brokers.collect(),
            ..Self::default()
        };

        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            let name = TopicName::new(name.as_str());
            match ApiError::check(topic.error_code, None) {
                Ok(()) => fetched.insert_topic(topic_metadata(name, topic)),
                Err(error) => fetched.insert_error(name, error),
            }
        }
        fetched
    }

    /// Whether merging `fetched` would change nothing.
    fn includes(&self, fetched: &Self) -> bool {
        let Self { cluster_id, controller, brokers, topics, refused } = fetched;
        self.cluster_id == *cluster_id
            && self.controller == *controller
            && self.brokers == *brokers
            && topics.iter().all(|(name, topic)| self.topics.get(name) == Some(topic))
            && refused.iter().all(|(name, error)| self.refused.get(name) == Some(error))
    }

    fn merge(&mut self, fetched: Self) {
        self.cluster_id = fetched.cluster_id;
        self.controller = fetched.controller;
        self.brokers = fetched.brokers;
        for topic in fetched.topics.into_values() {
            self.insert_topic(topic);
        }
        for (name, error) in fetched.refused {
            self.insert_error(name, error);
        }
    }

    fn insert_topic(&mut self, topic: TopicMetadata) {
        self.refused.remove(&topic.name);
        self.topics.insert(topic.name.clone(), topic);
    }

    fn insert_error(&mut self, name: TopicName, error: ApiError) {
        self.topics.remove(&name);
        self.refused.insert(name, error);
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

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::ErrorCode;
    use keld_wire::Str;

    fn response(topics: &[(&str, ErrorCode)]) -> MetadataResponse {
        let topics = topics.iter().map(|(name, code)| MetadataResponseTopic {
            name: Some(Str::from(*name)),
            error_code: *code,
            ..MetadataResponseTopic::default()
        });
        MetadataResponse { topics: topics.collect(), ..MetadataResponse::default() }
    }

    fn names<T>(topics: &BTreeMap<TopicName, T>) -> Vec<&str> {
        topics.keys().map(TopicName::as_str).collect()
    }

    #[test]
    fn the_cache_is_copied_only_if_a_response_changes_it() {
        let found = ErrorCode::NONE;
        let missing = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let mut cache = Arc::new(ClusterMetadata::default());
        let first = response(&[("a", found), ("b", found), ("c", missing)]);
        ClusterMetadata::update(&mut cache, &first, false);
        let snapshot = Arc::clone(&cache);

        ClusterMetadata::update(&mut cache, &response(&[("a", found), ("c", missing)]), false);
        assert!(Arc::ptr_eq(&cache, &snapshot));

        ClusterMetadata::update(&mut cache, &response(&[("a", missing), ("c", found)]), false);
        assert_eq!(names(&cache.topics), ["b", "c"]);
        assert_eq!(names(&cache.refused), ["a"]);
        assert_eq!(names(&snapshot.topics), ["a", "b"]);

        ClusterMetadata::update(&mut cache, &response(&[("b", found)]), true);
        assert_eq!(names(&cache.topics), ["b"]);
        assert!(cache.refused.is_empty());
    }
}
