//! CreateTopics: submitted to the controller.

use super::{AdminApi, QUOTA_EXCEEDED};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::Response;
use keld_wire::messages::create_topics_response::CreatableTopicResult;
use keld_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    mut request: CreateTopicsRequest,
) -> Reply {
    let image = api.node_context.image();
    let held = api.enforce_mutation_quota(
        context,
        &mut request.topics,
        6,
        |it| it.name.clone(),
        |topic| {
            if image.topic_ids.contains_key(topic.name.as_str()) {
                return 0;
            }
            let count = match topic.num_partitions {
                ..0 => api.node_context.config().topics.num_partitions,
                count => count,
            };
            usize::try_from(count).unwrap_or(0).max(topic.assignments.len())
        },
    );
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let decided = api.quorum.submit(Command::CreateTopics(request));
    let reply = Reply::later(async move {
        let error = match decided.await {
            ControllerReply::CreateTopics(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let topics = names.into_iter().map(|name| CreatableTopicResult {
            name,
            error_code: error.code,
            error_message: error.wire_message(),
            ..CreatableTopicResult::default()
        });
        CreateTopicsResponse { topics: topics.collect(), ..CreateTopicsResponse::default() }
    });
    if held.is_unthrottled() {
        return reply;
    }
    reply.amended(Box::new(move |response| {
        let Response::CreateTopics(answer) = response else { return };
        answer.throttle_time_ms = held.throttle_ms;
        answer.topics.extend(held.items.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code: ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            error_message: Some(QUOTA_EXCEEDED.into()),
            ..CreatableTopicResult::default()
        }));
    }))
}
