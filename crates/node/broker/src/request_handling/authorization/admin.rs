//! Authorization of APIs that change topics, replicas and the cluster.

use super::{
    Authorize, Decision, Permissions, amend, append_denied, error_text, links, remove_denied,
    repeated, topic_name,
};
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

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// The name of the KRaft metadata topic. No client can create a topic with this name, whatever its
/// ACLs.
const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

super::require! {
    DescribeLogDirsRequest => DescribeLogDirsResponse,
    UnregisterBrokerRequest => UnregisterBrokerResponse,
}
super::require_with_message! { UpdateFeaturesRequest => UpdateFeaturesResponse }

impl Authorize for CreateTopicsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        // Before looking for repeated names: a name that is no longer repeated must be authorized.
        let mut mirrors = Vec::new();
        remove_denied(&mut self.topics, |topic| {
            let Some(why) = links::creation_refusal(permissions, topic) else { return true };
            mirrors.push(CreatableTopicResult {
                name: topic.name.clone(),
                error_code: links::DENIED,
                error_message: Some(why.into()),
                ..CreatableTopicResult::default()
            });
            false
        });
        let mut refused = Vec::new();
        if !permissions.permits_cluster(AclOperation::Create) {
            let repeated = repeated(self.topics.iter().map(|topic| topic.name.clone()));
            refused = remove_denied(&mut self.topics, |topic| {
                let is_invalid = *topic.name == *CLUSTER_METADATA_TOPIC;
                is_invalid || repeated.contains(&topic.name) || permissions.has(&topic.name)
            });
        }
        let refused = refused.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code: DENIED,
            error_message: Some("Authorization failed.".into()),
            ..CreatableTopicResult::default()
        });
        let response_filter = permissions.for_response();
        amend!(CreateTopics, |answer| {
            for topic in &mut answer.topics {
                let (operation, of) = (AclOperation::DescribeConfigs, ResourceType::Topic);
                if topic.error_code == ErrorCode::NONE
                    && !response_filter.allows(operation, of, &topic.name)
                {
                    topic.topic_config_error_code = DENIED;
                    topic.num_partitions = -1;
                    topic.replication_factor = -1;
                    topic.configs = Some(Vec::new());
                }
            }
            answer.topics.extend(refused.chain(mirrors));
        })
    }
}

impl Authorize for DeleteTopicsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if permissions.permits_cluster(AclOperation::Delete) {
            return Decision::Allow;
        }
        let (image, response_filter) = (permissions.image(), permissions.for_response());
        // The controller drops an entry with both a name and an id before it looks for duplicates,
        // so such an entry must not make another one count as repeated.
        let by_name_only = self.topics.iter().filter(|topic| topic.topic_id == Uuid::ZERO);
        let by_id_only = self.topics.iter().filter(|topic| topic.name.is_none());
        let named = by_name_only.filter_map(|topic| topic.name.clone());
        let names = repeated(self.topic_names.iter().cloned().chain(named));
        let ids = repeated(by_id_only.map(|topic| topic.topic_id));
        let by_name = |name: &str| {
            // Only a principal with DESCRIBE may learn that a topic does not exist.
            let is_absent = !image.topic_ids.contains_key(name) && response_filter.describes(name);
            names.contains(name) || is_absent || permissions.has(name)
        };
        let refused = remove_denied(&mut self.topic_names, |name| by_name(name));
        let mut results: Vec<_> =
            refused.into_iter().map(|name| not_deleted(Some(name), Uuid::ZERO)).collect();
        let refused =
            remove_denied(&mut self.topics, |topic| match (&topic.name, topic.topic_id) {
                (Some(name), Uuid::ZERO) => by_name(name),
                (None, id) if id != Uuid::ZERO && !ids.contains(&id) => {
                    let name = topic_name(&image, &keld_wire::Str::EMPTY, id);
                    name.is_none_or(|name| permissions.has(&name))
                }
                // A name and an id, neither, or a duplicate is invalid for any principal.
                _ => true,
            });
        results.extend(refused.into_iter().map(|topic| {
            let id = topic.topic_id;
            let found = || topic_name(&image, &keld_wire::Str::EMPTY, id);
            let name =
                topic.name.or_else(|| found().filter(|name| response_filter.describes(name)));
            not_deleted(name, id)
        }));
        if results.is_empty() {
            return Decision::Allow;
        }
        amend!(DeleteTopics, |answer| answer.responses.append(&mut results))
    }
}

fn not_deleted(name: Option<keld_wire::Str>, topic_id: Uuid) -> DeletableTopicResult {
    DeletableTopicResult {
        name,
        topic_id,
        error_code: DENIED,
        error_message: error_text(DENIED),
        ..DeletableTopicResult::default()
    }
}

impl Authorize for CreatePartitionsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let repeated = repeated(self.topics.iter().map(|topic| topic.name.clone()));
        let refused = remove_denied(&mut self.topics, |topic| {
            repeated.contains(&topic.name) || permissions.has(&topic.name)
        });
        append_denied!(CreatePartitions.results, refused, |topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code: DENIED,
            ..CreatePartitionsTopicResult::default()
        })
    }
}

impl Authorize for AlterReplicaLogDirsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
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

impl Authorize for ElectLeadersRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
            let topics = self.topic_partitions.iter().flatten().map(|topic| {
                let partitions = topic.partitions.iter().map(|index| PartitionResult {
                    partition_id: *index,
                    error_code,
                    error_message: error_text(error_code),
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
                error_code: if permissions.version() == 0 { ErrorCode::NONE } else { error_code },
                replica_election_results: topics.collect(),
                ..ElectLeadersResponse::default()
            }
        })
    }
}

impl Authorize for AlterPartitionReassignmentsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
            let topics = self.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|partition| ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code,
                    error_message: error_text(error_code),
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
                error_message: error_text(error_code),
                responses: topics.collect(),
                ..AlterPartitionReassignmentsResponse::default()
            }
        })
    }
}

impl Authorize for ListPartitionReassignmentsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require("", |error_code| {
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
                error_message: error_text(error_code),
                topics: topics.collect(),
                ..ListPartitionReassignmentsResponse::default()
            }
        })
    }
}
