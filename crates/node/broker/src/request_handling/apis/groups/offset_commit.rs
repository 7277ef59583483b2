//! OffsetCommit: resolves topics by name (up to version 9) or id, then calls the coordinator.

use super::GroupsApi;
use crate::coordinators::coordinator_runtime::ShardReply;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::expansion::merge_entries;
use crate::security::audit::{AuditedClient, is_unconfirmed};
use keld_coordinator::Reply as GroupReply;
use keld_metadata::ClusterImage;
use keld_types::{ErrorCode, PartitionIndex, TopicId, Uuid};
use keld_wire::Str;
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use keld_wire::messages::{OffsetCommitRequest, OffsetCommitResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first OffsetCommit version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    mut request: OffsetCommitRequest,
) -> Reply {
    let by_id = context.version >= TOPIC_ID_VERSION;
    let mut refused = ResponseBuilder { by_id, topics: Vec::new() };
    let image = api.node_context.image_now();
    request.topics.retain_mut(|topic| resolve(&image, topic, &mut refused));
    drop(image);
    if request.topics.is_empty() {
        return refused.into_response().into();
    }
    let (asked, watch) = api.groups.commit_offsets(&request, context.version);

    // An offset reset is a commit by a client that is not a member of the group.
    let client = if request.generation_id_or_member_epoch < 0 { context.audited() } else { None };
    let is_audited = client.is_some();
    let has_waited = matches!(asked, ShardReply::Later(_));
    let respond = move |reply: GroupReply| {
        let response = refused.merge(reply, &request.topics);
        if let Some(client) = &client {
            audit_reset(client, &request, &response, has_waited);
        }
        response
    };
    match asked {
        ShardReply::Now(reply) => respond(reply).into(),
        later @ ShardReply::Later(_) => {
            Reply::later(async move { respond(later.reply_watching(watch).await) })
                .detached_if(is_audited, &api.node_context.env)
        }
    }
}

/// Records the offsets of `request` that the coordinator has stored, or may still store because the
/// request `has_waited` for their replication in vain.
#[cold]
fn audit_reset(
    client: &AuditedClient,
    request: &OffsetCommitRequest,
    response: &OffsetCommitResponse,
    has_waited: bool,
) {
    let mut codes = BTreeMap::new();
    for topic in &response.topics {
        let partitions = topic.partitions.iter();
        codes.extend(
            partitions.map(|it| ((topic.name.as_str(), it.partition_index), it.error_code)),
        );
    }
    let offsets_with = |code: ErrorCode| {
        let offsets = request.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions
                .map(move |it| ((topic.name.as_str(), it.partition_index), it.committed_offset))
        });
        offsets
            .filter(|(partition, _)| codes.get(partition) == Some(&code))
            .map(|((topic, index), offset)| (format!("offset of {topic}-{index}"), offset))
            .collect::<BTreeMap<_, _>>()
    };

    let group = request.group_id.as_str();
    let stored = offsets_with(ErrorCode::NONE);
    if !stored.is_empty() {
        client.committed(group, stored);
    }
    if let Some(code) = codes.values().copied().find(|code| has_waited && is_unconfirmed(*code)) {
        client.attempted("GROUP", group, offsets_with(code), code);
    }
}

/// Resolves the name and id of a topic in an OffsetCommit request, and keeps only its partitions
/// that exist. The other partitions get an error in `refused`. Returns whether any is left.
fn resolve(
    image: &ClusterImage,
    topic: &mut OffsetCommitRequestTopic,
    refused: &mut ResponseBuilder,
) -> bool {
    let known = if refused.by_id {
        image.topic_by_id(TopicId::new(topic.topic_id))
    } else {
        image.topic_ids.get(topic.name.as_str()).and_then(|id| image.topic_by_id(*id))
    };
    let Some(known) = known else {
        let error_code = if refused.by_id {
            ErrorCode::UNKNOWN_TOPIC_ID
        } else {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        };
        refused.put_all(topic, error_code);
        return false;
    };
    if refused.by_id {
        topic.name = known.name.as_str().into();
    }
    topic.topic_id = known.id.uuid();

    let exists = |it: &OffsetCommitRequestPartition| {
        known.partition(PartitionIndex::new(it.partition_index)).is_some()
    };
    if !topic.partitions.iter().all(exists) {
        let (existing, missing) =
            std::mem::take(&mut topic.partitions).into_iter().partition(exists);
        topic.partitions = missing;
        refused.put_all(topic, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        topic.partitions = existing;
    }
    !topic.partitions.is_empty()
}

/// Builds an OffsetCommit response with one entry per topic, in order of first occurrence.
struct ResponseBuilder {
    by_id: bool,
    topics: Vec<OffsetCommitResponseTopic>,
}

impl ResponseBuilder {
    fn put_all(&mut self, topic: &OffsetCommitRequestTopic, error_code: ErrorCode) {
        let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code,
            ..OffsetCommitResponsePartition::default()
        });
        self.topics.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..OffsetCommitResponseTopic::default()
        });
    }

    fn merge(
        mut self,
        reply: GroupReply,
        asked: &[OffsetCommitRequestTopic],
    ) -> OffsetCommitResponse {
        match reply {
            GroupReply::OffsetCommit(response) if self.topics.is_empty() => return response,
            GroupReply::OffsetCommit(response) => self.topics.extend(response.topics),
            GroupReply::Error(error_code) => {
                asked.iter().for_each(|topic| self.put_all(topic, error_code));
            }
            _other => {
                let error_code = ErrorCode::UNKNOWN_SERVER_ERROR;
                asked.iter().for_each(|topic| self.put_all(topic, error_code));
            }
        }
        self.into_response()
    }

    fn into_response(self) -> OffsetCommitResponse {
        let by_id = self.by_id;
        let topics = merge_entries(
            self.topics,
            |topic| {
                if by_id { (topic.topic_id, Str::EMPTY) } else { (Uuid::ZERO, topic.name.clone()) }
            },
            |first, topic| first.partitions.extend(topic.partitions),
        );
        OffsetCommitResponse { topics, ..OffsetCommitResponse::default() }
    }
}
