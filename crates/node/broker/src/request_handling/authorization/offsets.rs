//! Authorization of committed offset APIs.

use super::{Authorize, Decision, Permissions, amend, append_denied, remove_denied, topic_name};
use keld_security::acl::AclOperation;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::offset_commit_request::OffsetCommitRequestTopic;
use keld_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use keld_wire::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use keld_wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use keld_wire::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// The first OffsetFetch version in which a request can name several groups.
const GROUPS_SINCE: i16 = 8;
/// First OffsetFetch version with a top-level error code.
const CODE_SINCE: i16 = 2;

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if !permissions.has(&self.group_id) {
            let topics = not_committed(std::mem::take(&mut self.topics), permissions.code());
            let response = OffsetCommitResponse { topics, ..OffsetCommitResponse::default() };
            return Decision::refused(response);
        }
        let image = permissions.image();
        let refused = remove_denied(&mut self.topics, |topic| {
            let name = topic_name(&image, &topic.name, topic.topic_id);
            name.is_none_or(|name| permissions.topic(AclOperation::Read, &name))
        });
        if refused.is_empty() {
            return Decision::Allow;
        }
        let mut refused = not_committed(refused, DENIED);
        if self.topics.is_empty() {
            let response =
                OffsetCommitResponse { topics: refused, ..OffsetCommitResponse::default() };
            return Decision::refused(response);
        }
        amend!(OffsetCommit, |answer| answer.topics.append(&mut refused))
    }
}

fn not_committed(
    topics: Vec<OffsetCommitRequestTopic>,
    error_code: ErrorCode,
) -> Vec<OffsetCommitResponseTopic> {
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code,
            ..OffsetCommitResponsePartition::default()
        });
        OffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
            ..OffsetCommitResponseTopic::default()
        }
    });
    topics.collect()
}

impl Authorize for OffsetFetchRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if permissions.version() >= GROUPS_SINCE {
            several(self, permissions)
        } else {
            one(self, permissions)
        }
    }
}

/// Authorizes an OffsetFetch request of a version that names a single group.
fn one(request: &mut OffsetFetchRequest, permissions: &Permissions<'_>) -> Decision {
    if !permissions.has(&request.group_id) {
        let mut response = OffsetFetchResponse::default();
        if permissions.version() >= CODE_SINCE {
            response.error_code = permissions.code();
        } else {
            let topics = std::mem::take(&mut request.topics).unwrap_or_default();
            response.topics = not_fetched(topics, permissions.code());
        }
        return Decision::refused(response);
    }
    let Some(topics) = &mut request.topics else {
        let response_filter = permissions.for_response();
        return amend!(OffsetFetch, |answer| {
            answer.topics.retain(|topic| response_filter.describes(&topic.name));
        });
    };
    let refused =
        remove_denied(topics, |topic| permissions.topic(AclOperation::Describe, &topic.name));
    if refused.is_empty() {
        return Decision::Allow;
    }
    let mut refused = not_fetched(refused, DENIED);
    amend!(OffsetFetch, |answer| if answer.error_code == ErrorCode::NONE {
        answer.topics.append(&mut refused);
    })
}

fn not_fetched(
    topics: Vec<OffsetFetchRequestTopic>,
    error_code: ErrorCode,
) -> Vec<OffsetFetchResponseTopic> {
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartition {
            partition_index: *index,
            committed_offset: -1,
            error_code,
            ..OffsetFetchResponsePartition::default()
        });
        OffsetFetchResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            ..OffsetFetchResponseTopic::default()
        }
    });
    topics.collect()
}

/// Authorizes an OffsetFetch request of a version that names several groups, each with its topics.
fn several(request: &mut OffsetFetchRequest, permissions: &Permissions<'_>) -> Decision {
    let image = permissions.image();
    let refused = remove_denied(&mut request.groups, |group| permissions.has(&group.group_id));
    let refused: Vec<_> = refused
        .into_iter()
        .map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id,
            error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
            ..OffsetFetchResponseGroup::default()
        })
        .collect();
    let mut hidden: BTreeMap<Str, VecDeque<_>> = BTreeMap::new();
    let mut asks_all = BTreeSet::new();
    for group in &mut request.groups {
        let Some(topics) = &mut group.topics else {
            asks_all.insert(group.group_id.clone());
            continue;
        };
        let topics = remove_denied(topics, |topic| {
            let name = topic_name(&image, &topic.name, topic.topic_id);
            name.is_none_or(|name| permissions.topic(AclOperation::Describe, &name))
        });
        if !topics.is_empty() {
            hidden.entry(group.group_id.clone()).or_default().push_back(topics);
        }
    }
    if refused.is_empty() && hidden.is_empty() && asks_all.is_empty() {
        return Decision::Allow;
    }
    let response_filter = permissions.for_response();
    amend!(OffsetFetch, |answer| {
        for group in &mut answer.groups {
            if group.error_code != ErrorCode::NONE {
                continue;
            }
            if asks_all.contains(&group.group_id) {
                group.topics.retain(|topic| {
                    let name = topic_name(&image, &topic.name, topic.topic_id);
                    name.is_some_and(|name| response_filter.describes(&name))
                });
            }
            if let Some(topics) = hidden.get_mut(&group.group_id).and_then(VecDeque::pop_front) {
                group.topics.extend(topics.into_iter().map(hidden_topic));
            }
        }
        answer.groups.extend(refused);
    })
}

fn hidden_topic(topic: OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        error_code: DENIED,
        ..OffsetFetchResponsePartitions::default()
    });
    OffsetFetchResponseTopics {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
        ..OffsetFetchResponseTopics::default()
    }
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if !permissions.has(&self.group_id) {
            let error_code = permissions.code();
            let response = OffsetDeleteResponse { error_code, ..OffsetDeleteResponse::default() };
            return Decision::refused(response);
        }
        let reads = |name: &str| permissions.topic(AclOperation::Read, name);
        let refused = remove_denied(&mut self.topics, |topic| reads(&topic.name));
        append_denied!(OffsetDelete.topics unless error_code, refused, |topic| {
            let partitions =
                topic.partitions.iter().map(|partition| OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: DENIED,
                    ..OffsetDeleteResponsePartition::default()
                });
            OffsetDeleteResponseTopic {
                partitions: partitions.collect(),
                name: topic.name,
                ..OffsetDeleteResponseTopic::default()
            }
        })
    }
}
