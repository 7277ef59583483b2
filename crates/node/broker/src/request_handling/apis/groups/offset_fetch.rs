//! OffsetFetch: one group (to version 7) or several; topics by name or, from version 10, by id.

use super::GroupsApi;
use crate::coordinators::coordinator_runtime::ShardReply;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::Reply as GroupReply;
use keld_types::{ErrorCode, TopicId, TopicName};
use keld_wire::Str;
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use keld_wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use keld_wire::messages::{OffsetFetchRequest, OffsetFetchResponse};
use std::sync::Arc;

/// The first OffsetFetch version with a group-level error code, and in which a null topic list
/// requests all topics.
const GROUP_ERROR_VERSION: i16 = 2;
/// The first OffsetFetch version in which a request can name several groups.
const BATCH_VERSION: i16 = 8;
/// The first OffsetFetch version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;

/// A pending offset fetch for one group.
struct GroupFetch {
    asked: ShardReply,
    request: OffsetFetchRequestGroup,
    /// The OffsetFetch response entries for the topics that were rejected before the group
    /// coordinator was called.
    refused: Vec<OffsetFetchResponseTopics>,
}

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    request: OffsetFetchRequest,
) -> Reply {
    let version = context.version;
    let require_stable = request.require_stable;
    let fetches: Vec<GroupFetch> = groups_of(request, version)
        .into_iter()
        .map(|group| ask(api, group, version, require_stable))
        .collect();
    if fetches.iter().all(|fetch| matches!(fetch.asked, ShardReply::Now(_))) {
        let groups = fetches.into_iter().map(|fetch| match fetch.asked {
            ShardReply::Now(reply) => answer(api, reply, &fetch.request, fetch.refused, version),
            ShardReply::Later(_) => error(&fetch.request, ErrorCode::UNKNOWN_SERVER_ERROR, version),
        });
        return response(groups.collect(), version).into();
    }
    let api = Arc::clone(api);
    Reply::later(async move {
        let mut groups = Vec::with_capacity(fetches.len());
        for fetch in fetches {
            let reply = fetch.asked.reply().await;
            groups.push(answer(&api, reply, &fetch.request, fetch.refused, version));
        }
        response(groups, version)
    })
}

/// Converts an OffsetFetch request of any version to the list of groups that version 8 and later
/// use.
fn groups_of(request: OffsetFetchRequest, version: i16) -> Vec<OffsetFetchRequestGroup> {
    if version >= BATCH_VERSION {
        return request.groups;
    }
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    vec![OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    }]
}

fn ask(
    api: &Arc<GroupsApi>,
    mut request: OffsetFetchRequestGroup,
    version: i16,
    require_stable: bool,
) -> GroupFetch {
    let mut refused = Vec::new();
    if version >= TOPIC_ID_VERSION
        && let Some(topics) = &mut request.topics
    {
        let image = api.node_context.image();
        let mut known = Vec::with_capacity(topics.len());
        for mut topic in std::mem::take(topics) {
            match image.topic_by_id(TopicId::new(topic.topic_id)) {
                Some(found) => {
                    topic.name = found.name.as_str().into();
                    known.push(topic);
                }
                None => refused.push(unknown_topic(&topic)),
            }
        }
        *topics = known;
    }
    let asked = api.groups.ask(&request.group_id, |shard, token, now| {
        shard.fetch_offsets(&request, require_stable, token, now)
    });
    GroupFetch { asked, request, refused }
}

fn unknown_topic(topic: &OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        error_code: ErrorCode::UNKNOWN_TOPIC_ID,
        ..OffsetFetchResponsePartitions::default()
    });
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
        ..OffsetFetchResponseTopics::default()
    }
}

fn answer(
    api: &GroupsApi,
    reply: GroupReply,
    request: &OffsetFetchRequestGroup,
    refused: Vec<OffsetFetchResponseTopics>,
    version: i16,
) -> OffsetFetchResponseGroup {
    match reply {
        GroupReply::OffsetFetch(mut group) => {
            if request.topics.is_some() {
                group.topics.extend(refused);
            } else if version >= TOPIC_ID_VERSION {
                add_topic_ids(api, &mut group);
            }
            group
        }
        GroupReply::Error(error_code) => error(request, error_code, version),
        _other => error(request, ErrorCode::UNKNOWN_SERVER_ERROR, version),
    }
}

/// Fills in the topic ids of a group's OffsetFetch response. Deleted topics have no id and are
/// removed.
fn add_topic_ids(api: &GroupsApi, group: &mut OffsetFetchResponseGroup) {
    let image = api.node_context.image();
    group.topics.retain_mut(|topic| match image.topic(&TopicName::new(&*topic.name)) {
        Some(found) => {
            topic.topic_id = found.id.uuid();
            true
        }
        None => false,
    });
}

/// Builds a group's OffsetFetch response for a group-level error. Versions before 2 report the
/// error on each partition instead.
fn error(
    request: &OffsetFetchRequestGroup,
    error_code: ErrorCode,
    version: i16,
) -> OffsetFetchResponseGroup {
    let group_id = request.group_id.clone();
    if version >= GROUP_ERROR_VERSION {
        return OffsetFetchResponseGroup {
            group_id,
            error_code,
            ..OffsetFetchResponseGroup::default()
        };
    }
    let topics = request.topics.iter().flatten().map(|topic| OffsetFetchResponseTopics {
        name: topic.name.clone(),
        partitions: topic
            .partition_indexes
            .iter()
            .map(|index| OffsetFetchResponsePartitions {
                partition_index: *index,
                committed_offset: -1,
                committed_leader_epoch: -1,
                metadata: Some(Str::from("")),
                error_code,
                ..OffsetFetchResponsePartitions::default()
            })
            .collect(),
        ..OffsetFetchResponseTopics::default()
    });
    OffsetFetchResponseGroup {
        group_id,
        topics: topics.collect(),
        ..OffsetFetchResponseGroup::default()
    }
}

fn response(groups: Vec<OffsetFetchResponseGroup>, version: i16) -> OffsetFetchResponse {
    if version >= BATCH_VERSION {
        return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
    }
    let Some(group) = groups.into_iter().next() else { return OffsetFetchResponse::default() };
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetFetchResponsePartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata,
                error_code: partition.error_code,
                ..OffsetFetchResponsePartition::default()
            })
            .collect(),
        ..OffsetFetchResponseTopic::default()
    });
    OffsetFetchResponse {
        error_code: group.error_code,
        topics: topics.collect(),
        ..OffsetFetchResponse::default()
    }
}
