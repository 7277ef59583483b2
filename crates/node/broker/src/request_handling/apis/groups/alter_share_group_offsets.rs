//! AlterShareGroupOffsets: resets the start offsets of an empty share group.

use super::GroupsApi;
use super::share_coordinator_calls::{begin, confirmed, decide, run_detached};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::ShareGroupResponse;
use keld_types::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::Str;
use keld_wire::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> Reply {
    if !api.groups.serve_share_groups() {
        return error(ErrorCode::UNSUPPORTED_VERSION).into();
    }
    let api = Arc::clone(api);
    Reply::later(async move {
        let work = alter(Arc::clone(&api), request);
        let altered = run_detached(&api, "alter share group offsets", work).await;
        altered.and_then(|altered| altered).unwrap_or_else(error)
    })
}

async fn alter(
    api: Arc<GroupsApi>,
    request: AlterShareGroupOffsetsRequest,
) -> Result<AlterShareGroupOffsetsResponse, ErrorCode> {
    let decided = decide(&api, &request.group_id, |shard, token, now| {
        shard.alter_share_offsets(&request, token, now)
    });
    let (asked, ShareGroupResponse { mut response, request }) = decided?;
    confirmed(&asked.reply().await)?;
    let Some(request) = request else { return Ok(response) };
    let results = begin(&api, request).await;
    for topic in &mut response.responses {
        let topic_id = TopicId::new(topic.topic_id);
        for result in &mut topic.partitions {
            let partition = PartitionIndex::new(result.partition_index);
            let code = results.get(&TopicIdPartition { topic_id, partition });
            if let Some(code) = code.filter(|code| !code.is_none()) {
                result.error_code = *code;
                result.error_message = code.name().map(Str::from);
            }
        }
    }
    Ok(response)
}

fn error(error_code: ErrorCode) -> AlterShareGroupOffsetsResponse {
    AlterShareGroupOffsetsResponse { error_code, ..AlterShareGroupOffsetsResponse::default() }
}
