//! CreatePartitions: submitted to the controller.

use super::{AdminApi, QUOTA_EXCEEDED};
use crate::common::view_topics;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::Response;
use keld_wire::messages::create_partitions_response::CreatePartitionsTopicResult;
use keld_wire::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    mut request: CreatePartitionsRequest,
) -> Reply {
    let image = api.node_context.image();
    let mut refused = Vec::new();
    request.topics.retain(|topic| {
        let Some(reason) = view_topics::growth_refusal(&image, topic.name.as_str()) else {
            return true;
        };
        refused.push(CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code: ErrorCode::POLICY_VIOLATION,
            error_message: Some(reason.as_str().into()),
            ..CreatePartitionsTopicResult::default()
        });
        false
    });

    let held = api.enforce_mutation_quota(
        context,
        &mut request.topics,
        3,
        |it| it.name.clone(),
        |topic| {
            let id = image.topic_ids.get(topic.name.as_str());
            let known = id.and_then(|id| image.topic_by_id(*id));
            let count = usize::try_from(topic.count).unwrap_or(0);
            known.map_or(0, |known| count.saturating_sub(known.partitions.len()))
        },
    );
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let decided = api.quorum.submit(Command::CreatePartitions(request));
    let reply = Reply::later(async move {
        let error = match decided.await {
            ControllerReply::CreatePartitions(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let results = names.into_iter().map(|name| CreatePartitionsTopicResult {
            name,
            error_code: error.code,
            error_message: error.wire_message(),
            ..CreatePartitionsTopicResult::default()
        });
        CreatePartitionsResponse {
            results: results.collect(),
            ..CreatePartitionsResponse::default()
        }
    });
    if held.is_unthrottled() && refused.is_empty() {
        return reply;
    }
    reply.amended(Box::new(move |response| {
        let Response::CreatePartitions(answer) = response else { return };
        answer.results.extend(refused);
        answer.throttle_time_ms = held.throttle_ms;
        answer.results.extend(held.items.into_iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code: ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            error_message: Some(QUOTA_EXCEEDED.into()),
            ..CreatePartitionsTopicResult::default()
        }));
    }))
}
