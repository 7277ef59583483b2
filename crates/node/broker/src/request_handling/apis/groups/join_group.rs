//! JoinGroup.

use super::GroupsApi;
use crate::coordinators::coordinator_runtime::{ShardReply, context_of};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::Reply as GroupReply;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::{JoinGroupRequest, JoinGroupResponse};
use std::sync::Arc;

/// The first JoinGroup version whose response has a null protocol name, instead of an empty one, if
/// there is no protocol.
const NULL_PROTOCOL_VERSION: i16 = 7;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    mut request: JoinGroupRequest,
) -> Reply {
    let version = context.version;
    if version == 0 {
        // Version 0 has a single timeout for both.
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }
    let group_context = context_of(&api.node_context, context);
    let asked = api.groups.ask(&request.group_id, |shard, token, now| {
        shard.join_group(&request, &group_context, token, now)
    });
    match asked {
        ShardReply::Now(reply) => response(reply, version).into(),
        later @ ShardReply::Later(_) => {
            Reply::later(async move { response(later.reply().await, version) })
        }
    }
}

fn response(reply: GroupReply, version: i16) -> JoinGroupResponse {
    let mut response = match reply {
        GroupReply::JoinGroup(response) => response,
        GroupReply::Error(error_code) => error(error_code),
        _other => error(ErrorCode::UNKNOWN_SERVER_ERROR),
    };
    let protocol = response.protocol_name.take().filter(|name| !name.is_empty());
    response.protocol_name = match protocol {
        None if version < NULL_PROTOCOL_VERSION => Some(Str::from("")),
        protocol => protocol,
    };
    response
}

fn error(error_code: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse { error_code, ..JoinGroupResponse::default() }
}
