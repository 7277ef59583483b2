//! Admin calls for partition reassignments and leader elections.

use super::{Admin, ApiResult, by_topic, check};
use crate::error::{ApiError, ClientError};
use crate::metadata::broker_ids;
use futures_util::future::BoxFuture;
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName, TopicPartition};
use keld_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use keld_wire::messages::elect_leaders_request::TopicPartitions;
use keld_wire::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use keld_wire::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};
use keld_wire::{Str, messages};
use std::collections::BTreeMap;

/// A partition reassignment in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reassignment {
    /// All replicas, including those being added or removed.
    pub replicas: Vec<BrokerId>,
    /// The replicas being added.
    pub adding: Vec<BrokerId>,
    /// The replicas being removed.
    pub removing: Vec<BrokerId>,
}

impl Reassignment {
    /// Returns the replica set after the reassignment completes.
    pub fn target(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }
}

/// The type of a leader election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Election {
    /// Elects the preferred (first) replica, if it is in sync.
    Preferred,
    /// Elects any live replica of a leaderless partition. This can lose records.
    Unclean,
}

impl Admin {
    /// Starts reassigning each partition to the given replicas. `None` cancels its reassignment.
    pub async fn alter_reassignments(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<BrokerId>>>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        self.alter_assignments(targets, true).await
    }

    /// Like [`alter_reassignments`](Self::alter_reassignments), but rejects changes to the
    /// replication factor. Fails on brokers older than Kafka 4.1.
    pub async fn alter_reassignments_keeping_factor(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<BrokerId>>>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        self.alter_assignments(targets, false).await
    }

    fn alter_assignments<'a>(
        &'a self,
        targets: &'a BTreeMap<TopicPartition, Option<Vec<BrokerId>>>,
        allow_replication_factor_change: bool,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError>> {
        Box::pin(async move {
            let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
            for (partition, replicas) in targets {
                let replicas = replicas.as_ref();
                topics.entry(partition.topic.as_str()).or_default().push(ReassignablePartition {
                    partition_index: partition.partition.get(),
                    replicas: replicas.map(|ids| ids.iter().map(|id| id.get()).collect()),
                    ..ReassignablePartition::default()
                });
            }
            let request = AlterPartitionReassignmentsRequest {
                timeout_ms: self.timeout_ms(),
                allow_replication_factor_change,
                topics: topics
                    .into_iter()
                    .map(|(name, partitions)| ReassignableTopic {
                        name: Str::from(name),
                        partitions,
                        ..ReassignableTopic::default()
                    })
                    .collect(),
                ..AlterPartitionReassignmentsRequest::default()
            };
            let response = self.client.call_any(request).await?;
            check(
                "AlterPartitionReassignments",
                response.error_code,
                response.error_message.as_ref(),
            )?;
            let mut altered = BTreeMap::new();
            for topic in &response.responses {
                for partition in &topic.partitions {
                    let message = partition.error_message.as_deref();
                    let result = ApiError::check(partition.error_code, message);
                    altered.insert(name(&topic.name, partition.partition_index), result);
                }
            }
            Ok(altered)
        })
    }

    /// Lists the reassignments in progress for `partitions` (all if `None`).
    pub async fn list_reassignments(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
        self.list_reassignments_boxed(partitions).await
    }

    fn list_reassignments_boxed<'a>(
        &'a self,
        partitions: Option<&'a [TopicPartition]>,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, Reassignment>, ClientError>> {
        Box::pin(async move {
            let request = ListPartitionReassignmentsRequest {
                timeout_ms: self.timeout_ms(),
                topics: partitions.map(|partitions| {
                    by_topic(partitions)
                        .into_iter()
                        .map(|(name, partition_indexes)| ListPartitionReassignmentsTopics {
                            name: Str::from(name),
                            partition_indexes,
                            ..ListPartitionReassignmentsTopics::default()
                        })
                        .collect()
                }),
                ..ListPartitionReassignmentsRequest::default()
            };
            let response = self.client.call_any(request).await?;
            check(
                "ListPartitionReassignments",
                response.error_code,
                response.error_message.as_ref(),
            )?;
            let mut listed = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let reassignment = Reassignment {
                        replicas: broker_ids(&partition.replicas),
                        adding: broker_ids(&partition.adding_replicas),
                        removing: broker_ids(&partition.removing_replicas),
                    };
                    listed.insert(name(&topic.name, partition.partition_index), reassignment);
                }
            }
            Ok(listed)
        })
    }

    /// Elects leaders for `partitions` (all if `None`).
    ///
    /// A named partition that needs no election gets `ELECTION_NOT_NEEDED`. With `None`, such
    /// partitions are omitted.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, ApiResult<()>>, ClientError> {
        let request = ElectLeadersRequest {
            election_type: match election {
                Election::Preferred => 0,
                Election::Unclean => 1,
            },
            topic_partitions: partitions.map(|partitions| {
                by_topic(partitions)
                    .into_iter()
                    .map(|(topic, partitions)| TopicPartitions {
                        topic: Str::from(topic),
                        partitions,
                        ..TopicPartitions::default()
                    })
                    .collect()
            }),
            timeout_ms: self.timeout_ms(),
            ..ElectLeadersRequest::default()
        };
        let response: messages::ElectLeadersResponse = self.client.call_any(request).await?;
        check("ElectLeaders", response.error_code, None)?;
        let mut elected = BTreeMap::new();
        for topic in &response.replica_election_results {
            for partition in &topic.partition_result {
                let is_left_out =
                    partitions.is_none() && partition.error_code == ErrorCode::ELECTION_NOT_NEEDED;
                if !is_left_out {
                    let message = partition.error_message.as_deref();
                    let result = ApiError::check(partition.error_code, message);
                    elected.insert(name(&topic.topic, partition.partition_id), result);
                }
            }
        }
        Ok(elected)
    }
}

fn name(topic: &Str, partition: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic.as_str()), PartitionIndex::new(partition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_excludes_replicas_being_removed() {
        let reassignment = Reassignment {
            replicas: broker_ids(&[4, 1, 2]),
            adding: broker_ids(&[4]),
            removing: broker_ids(&[2]),
        };
        assert_eq!(reassignment.target(), broker_ids(&[4, 1]));
    }
}
