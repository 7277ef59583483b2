//! DeleteShareGroupOffsets: deletes an empty share group's state for some topics.

use super::GroupsApi;
use super::share_coordinator_calls::{confirmed, decide, delete, run_detached};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::ShareGroupResponse;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Reply {
    if !api.groups.serve_share_groups() {
        return error(ErrorCode::UNSUPPORTED_VERSION).into();
    }
    let api = Arc::clone(api);
    Reply::later(async move {
        let work = forget(Arc::clone(&api), request);
        let deleted = run_detached(&api, "delete share group offsets", work).await;
        deleted.and_then(|deleted| deleted).unwrap_or_else(error)
    })
}

async fn forget(
    api: Arc<GroupsApi>,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, ErrorCode> {
    let topics: Vec<Str> = request.topics.iter().map(|topic| topic.topic_name.clone()).collect();
    let decided = decide(&api, &request.group_id, |shard, token, now| {
        shard.delete_share_offsets(&request.group_id, &topics, token, now)
    });
    let (asked, ShareGroupResponse { mut response, request }) = decided?;
    confirmed(&asked.reply().await)?;
    let Some(request) = request else { return Ok(response) };
    let results = delete(&api, request).await;
    for topic in response.responses.iter_mut().filter(|topic| topic.error_code.is_none()) {
        let of_topic = results.iter().filter(|(id, _)| id.topic_id.uuid() == topic.topic_id);
        let failed = of_topic.map(|(_, code)| *code).find(|code| !code.is_none());
        if let Some(code) = failed {
            topic.error_code = code;
            topic.error_message = code.name().map(Str::from);
        }
    }
    Ok(response)
}

fn error(error_code: ErrorCode) -> DeleteShareGroupOffsetsResponse {
    DeleteShareGroupOffsetsResponse { error_code, ..DeleteShareGroupOffsetsResponse::default() }
}
