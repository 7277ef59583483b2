//! Authorization of APIs that change topics, replicas and the cluster.

use super::{Guard, May, Verdict, amend, links, repeated, take_out, tell, topic_name, words};
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::{ErrorCode, Uuid};
use keld_wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use keld_wire::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use keld_wire::messages::create_partitions_response::CreatePartitionsTopicResult;
use keld_wire::messages::create_topics_response::CreatableTopicResult;
use keld_wire::messages::delete_topics_response::DeletableTopicResult;
use keld_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use keld_wire::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use keld_wire::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteTopicsRequest, ElectLeadersRequest, ElectLeadersResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

const REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// No client can create this topic, whatever its ACLs.
const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

super::whole! {
    DescribeLogDirsRequest => DescribeLogDirsResponse,
    UnregisterBrokerRequest => UnregisterBrokerResponse,
}
super::whole_in_words! { UpdateFeaturesRequest => UpdateFeaturesResponse }

impl Guard for CreateTopicsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        // Before looking for repeated names: a name that is no longer repeated must be authorized.
        let mut mirrors = Vec::new();
        take_out(&mut self.topics, |topic| {
            let Some(why) = links::creation_refusal(may, topic) else { return true };
            mirrors.push(CreatableTopicResult {
                name: topic.name.clone(),
                error_code: links::REFUSED,
                error_message: Some(why.into()),
                ..CreatableTopicResult::default()
            });
            false
        });
        let mut refused = Vec::new();
        if !may.might_to_cluster(AclOperation::Create) {
            let repeated = repeated(self.topics.iter().map(|topic| topic.name.clone()));
            refused = take_out(&mut self.topics, |topic| {
                let is_wrong = *topic.name == *CLUSTER_METADATA_TOPIC;
                is_wrong || repeated.contains(&topic.name) || may.has(&topic.name)
            });
        }
        let refused = refused.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code: REFUSED,
            error_message: Some("Authorization failed.".into()),
            ..CreatableTopicResult::default()
        });
        let might = may.later();
        amend!(CreateTopics, |answer| {
            for topic in &mut answer.topics {
                let (operation, of) = (AclOperation::DescribeConfigs, ResourceType::Topic);
                if topic.error_code == ErrorCode::NONE && !might.allows(operation, of, &topic.name)
                {
                    topic.topic_config_error_code = REFUSED;
                    topic.num_partitions = -1;
                    topic.replication_factor = -1;
                    topic.configs = Some(Vec::new());
                }
            }
            answer.topics.extend(refused.chain(mirrors));
        })
    }
}

impl Guard for DeleteTopicsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        if may.might_to_cluster(AclOperation::Delete) {
            return Verdict::Whole;
        }
        let (image, might) = (may.image(), may.later());
        // The controller drops an entry with both a name and an id before it looks for duplicates,
        // so such an entry must not make another one count as repeated.
        let by_name_only = self.topics.iter().filter(|topic| topic.topic_id == Uuid::ZERO);
        let by_id_only = self.topics.iter().filter(|topic| topic.name.is_none());
        let named = by_name_only.filter_map(|topic| topic.name.clone());
        let names = repeated(self.topic_names.iter().cloned().chain(named));
        let ids = repeated(by_id_only.map(|topic| topic.topic_id));
        let by_name = |name: &str| {
            // Only a principal with DESCRIBE may learn that a topic does not exist.
            let is_absent = !image.topic_ids.contains_key(name) && might.describes(name);
            names.contains(name) || is_absent || may.has(name)
        };
        let refused = take_out(&mut self.topic_names, |name| by_name(name));
        let mut results: Vec<_> =
            refused.into_iter().map(|name| not_deleted(Some(name), Uuid::ZERO)).collect();
        let refused = take_out(&mut self.topics, |topic| match (&topic.name, topic.topic_id) {
            (Some(name), Uuid::ZERO) => by_name(name),
            (None, id) if id != Uuid::ZERO && !ids.contains(&id) => {
                let name = topic_name(&image, &keld_wire::Str::EMPTY, id);
                name.is_none_or(|name| may.has(&name))
            }
            // A name and an id, neither, or a duplicate is invalid for any principal.
            _ => true,
        });
        results.extend(refused.into_iter().map(|topic| {
            let id = topic.topic_id;
            let found = || topic_name(&image, &keld_wire::Str::EMPTY, id);
            let name = topic.name.or_else(|| found().filter(|name| might.describes(name)));
            not_deleted(name, id)
        }));
        if results.is_empty() {
            return Verdict::Whole;
        }
        amend!(DeleteTopics, |answer| answer.responses.append(&mut results))
    }
}

fn not_deleted(name: Option<keld_wire::Str>, topic_id: Uuid) -> DeletableTopicResult {
    DeletableTopicResult {
        name,
        topic_id,
        error_code: REFUSED,
        error_message: words(REFUSED),
        ..DeletableTopicResult::default()
    }
}

impl Guard for CreatePartitionsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let repeated = repeated(self.topics.iter().map(|topic| topic.name.clone()));
        let refused = take_out(&mut self.topics, |topic| {
            repeated.contains(&topic.name) || may.has(&topic.name)
        });
        tell!(CreatePartitions.results, refused, |topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code: REFUSED,
            ..CreatePartitionsTopicResult::default()
        })
    }
}

impl Guard for AlterReplicaLogDirsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let topics = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|index| AlterReplicaLogDirPartitionResult {
                    partition_index: *index,
                    error_code,
                    ..AlterReplicaLogDirPartitionResult::default()
                });
                AlterReplicaLogDirTopicResult {
                    topic_name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..AlterReplicaLogDirTopicResult::default()
                }
            });
            AlterReplicaLogDirsResponse {
                results: topics.collect(),
                ..AlterReplicaLogDirsResponse::default()
            }
        })
    }
}

impl Guard for ElectLeadersRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let topics = self.topic_partitions.iter().flatten().map(|topic| {
                let partitions = topic.partitions.iter().map(|index| PartitionResult {
                    partition_id: *index,
                    error_code,
                    error_message: words(error_code),
                    ..PartitionResult::default()
                });
                ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: partitions.collect(),
                    ..ReplicaElectionResult::default()
                }
            });
            ElectLeadersResponse {
                // Version 0 has no top-level error code.
                error_code: if may.version() == 0 { ErrorCode::NONE } else { error_code },
                replica_election_results: topics.collect(),
                ..ElectLeadersResponse::default()
            }
        })
    }
}

impl Guard for AlterPartitionReassignmentsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let topics = self.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|partition| ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code,
                    error_message: words(error_code),
                    ..ReassignablePartitionResponse::default()
                });
                ReassignableTopicResponse {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..ReassignableTopicResponse::default()
                }
            });
            AlterPartitionReassignmentsResponse {
                error_code,
                error_message: words(error_code),
                responses: topics.collect(),
                ..AlterPartitionReassignmentsResponse::default()
            }
        })
    }
}

impl Guard for ListPartitionReassignmentsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole("", |error_code| {
            let topics = self.topics.iter().flatten().map(|topic| {
                let partitions = topic.partition_indexes.iter();
                let partitions = partitions.map(|index| OngoingPartitionReassignment {
                    partition_index: *index,
                    ..OngoingPartitionReassignment::default()
                });
                OngoingTopicReassignment {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..OngoingTopicReassignment::default()
                }
            });
            ListPartitionReassignmentsResponse {
                error_code,
                error_message: words(error_code),
                topics: topics.collect(),
                ..ListPartitionReassignmentsResponse::default()
            }
        })
    }
}
