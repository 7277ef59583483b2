//! ShareAcknowledge: members acknowledge the records they acquired (KIP-932, KIP-1222).

use super::SharesApi;
use super::acknowledgements::{AckBatch, Renewal, acknowledge};
use crate::coordinators::shares::{SessionRequest, ShareSettings};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::records::leader_hint::LeaderEndpoints;
use keld_types::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::messages::share_acknowledge_response::{
    PartitionData, ShareAcknowledgeTopicResponse,
};
use keld_wire::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<SharesApi>,
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Reply {
    let found = api.member(request.group_id.as_ref(), request.member_id.as_ref());
    let (group, member) = match found {
        Ok(found) => found,
        Err(error_code) => return refused(error_code).into(),
    };
    let session = SessionRequest {
        group: group.clone(),
        member: member.clone(),
        epoch: request.share_session_epoch,
        connection_id: context.connection_id,
    };
    if session.is_first() {
        return refused(ErrorCode::INVALID_SHARE_SESSION_EPOCH).into();
    }
    if let Err(error_code) = api.shares.update_session(&session, Vec::new(), &[]) {
        return refused(error_code).into();
    }
    let settings = ShareSettings::of(&api.node_context, &group);
    let renewal = if request.is_renew_ack { Renewal::Announced } else { Renewal::Unannounced };
    let mut answers = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let id = TopicIdPartition {
                topic_id: TopicId::new(topic.topic_id),
                partition: PartitionIndex::new(partition.partition_index),
            };
            let batches = partition.acknowledgement_batches.iter();
            let named: Vec<AckBatch<'_>> = batches
                .map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]))
                .collect();
            let rules = (&settings, renewal);
            answers.push((id, acknowledge(api, (&group, &member), id, &named, rules)));
        }
    }
    if session.is_last() {
        api.shares.end_session(&group, &member);
    }
    let (api, context) = (Arc::clone(api), context.clone());
    Reply::later(async move {
        let mut endpoints = LeaderEndpoints::default();
        let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
        for (id, answer) in answers {
            let error_code = answer.code().await;
            let mut data = PartitionData {
                partition_index: id.partition.get(),
                error_code,
                ..PartitionData::default()
            };
            if let Some(hint) = api.hint(&context, id, error_code) {
                data.current_leader = endpoints.add_hint(hint);
            }
            let topic_id = id.topic_id.uuid();
            match responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(data),
                None => responses.push(ShareAcknowledgeTopicResponse {
                    topic_id,
                    partitions: vec![data],
                    ..ShareAcknowledgeTopicResponse::default()
                }),
            }
        }
        ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: settings.lock_ms,
            responses,
            node_endpoints: endpoints.named(),
            ..ShareAcknowledgeResponse::default()
        }
    })
}

fn refused(error_code: ErrorCode) -> ShareAcknowledgeResponse {
    ShareAcknowledgeResponse { error_code, ..ShareAcknowledgeResponse::default() }
}
