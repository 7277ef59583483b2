//! ConsumerGroupHeartbeat: members of consumer groups join, report and leave (KIP-848).

use super::GroupsApi;
use crate::coordinators::coordinator_runtime::{ShardReply, context_of};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::Reply as GroupReply;
use keld_types::ErrorCode;
use keld_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> Reply {
    if !api.groups.serve_consumer_groups() {
        return error(ErrorCode::UNSUPPORTED_VERSION).into();
    }
    let group_context = context_of(&api.node_context, context);
    let asked = api.groups.ask(&request.group_id, |shard, token, now| {
        shard.consumer_group_heartbeat(&request, &group_context, token, now)
    });
    match asked {
        ShardReply::Now(reply) => response(reply).into(),
        later @ ShardReply::Later(_) => Reply::later(async move { response(later.reply().await) }),
    }
}

fn response(reply: GroupReply) -> ConsumerGroupHeartbeatResponse {
    match reply {
        GroupReply::ConsumerGroupHeartbeat(response) => response,
        GroupReply::Error(error_code) => error(error_code),
        _other => error(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

fn error(error_code: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse { error_code, ..ConsumerGroupHeartbeatResponse::default() }
}
