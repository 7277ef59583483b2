//! Heartbeat of a classic group.

use super::GroupsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::{HeartbeatRequest, HeartbeatResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: HeartbeatRequest,
) -> Reply {
    let error_code =
        api.groups.heartbeat(&request.group_id, |shard, now| shard.heartbeat(&request, now));
    HeartbeatResponse { error_code, ..HeartbeatResponse::default() }.into()
}
