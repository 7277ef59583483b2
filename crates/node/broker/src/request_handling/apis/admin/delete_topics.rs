//! DeleteTopics: submitted to the controller.

use super::{AdminApi, QUOTA_EXCEEDED};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{Command, Reply as ControllerReply};
use keld_types::{ErrorCode, TopicId, Uuid};
use keld_wire::Response;
use keld_wire::messages::delete_topics_response::DeletableTopicResult;
use keld_wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    mut request: DeleteTopicsRequest,
) -> Reply {
    let image = api.node_context.image();
    let partitions = |id: Option<&TopicId>| {
        id.and_then(|id| image.topic_by_id(*id)).map_or(0, |topic| topic.partitions.len())
    };
    let named =
        api.enforce_mutation_quota(context, &mut request.topic_names, 5, Clone::clone, |name| {
            partitions(image.topic_ids.get(name.as_str()))
        });
    let stated = api.enforce_mutation_quota(
        context,
        &mut request.topics,
        5,
        |it| (it.name.clone(), it.topic_id),
        |topic| match &topic.name {
            Some(name) => partitions(image.topic_ids.get(name.as_str())),
            None => partitions(Some(&TopicId::new(topic.topic_id))),
        },
    );
    let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), Uuid::ZERO));
    let by_state = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
    let asked: Vec<_> = by_name.chain(by_state).collect();
    let decided = api.quorum.submit(Command::DeleteTopics(request, context.version));
    let reply = Reply::later(async move {
        let error_code = match decided.await {
            ControllerReply::DeleteTopics(response) => return response,
            ControllerReply::Refused(error) => error.code,
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        };
        let responses = asked.into_iter().map(|(name, topic_id)| DeletableTopicResult {
            name,
            topic_id,
            error_code,
            error_message: None,
            ..DeletableTopicResult::default()
        });
        DeleteTopicsResponse { responses: responses.collect(), ..DeleteTopicsResponse::default() }
    });
    if named.is_unthrottled() && stated.is_unthrottled() {
        return reply;
    }
    let held = named.items.into_iter().map(|name| (Some(name), Uuid::ZERO));
    let held = held.chain(stated.items.into_iter().map(|topic| (topic.name, topic.topic_id)));
    let held: Vec<_> = held.collect();
    let throttle_time_ms = named.throttle_ms.max(stated.throttle_ms);
    reply.amended(Box::new(move |response| {
        let Response::DeleteTopics(answer) = response else { return };
        answer.throttle_time_ms = throttle_time_ms;
        answer.responses.extend(held.into_iter().map(|(name, topic_id)| DeletableTopicResult {
            name,
            topic_id,
            error_code: ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            error_message: Some(QUOTA_EXCEEDED.into()),
            ..DeletableTopicResult::default()
        }));
    }))
}
