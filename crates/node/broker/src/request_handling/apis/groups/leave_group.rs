//! LeaveGroup.

use super::GroupsApi;
use crate::coordinators::coordinator_runtime::ShardReply;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::Reply as GroupReply;
use keld_types::ErrorCode;
use keld_wire::messages::leave_group_request::MemberIdentity;
use keld_wire::messages::{LeaveGroupRequest, LeaveGroupResponse};
use std::sync::Arc;

/// The first LeaveGroup version with several members per request and one error code per member.
const BATCH_VERSION: i16 = 3;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    mut request: LeaveGroupRequest,
) -> Reply {
    let version = context.version;
    if version < BATCH_VERSION {
        let member_id = request.member_id.clone();
        request.members = vec![MemberIdentity { member_id, ..MemberIdentity::default() }];
    }
    let asked = api.groups.ask(&request.group_id, |shard, token, now| {
        shard.leave_group(&request.group_id, &request.members, token, now)
    });
    match asked {
        ShardReply::Now(reply) => response(reply, version).into(),
        later @ ShardReply::Later(_) => {
            Reply::later(async move { response(later.reply().await, version) })
        }
    }
}

fn response(reply: GroupReply, version: i16) -> LeaveGroupResponse {
    let mut response = match reply {
        GroupReply::LeaveGroup(response) => response,
        GroupReply::Error(error_code) => error(error_code),
        _other => error(ErrorCode::UNKNOWN_SERVER_ERROR),
    };
    if version < BATCH_VERSION {
        let members = std::mem::take(&mut response.members);
        if let (true, [member]) = (response.error_code.is_none(), &members[..]) {
            response.error_code = member.error_code;
        }
    }
    response
}

fn error(error_code: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() }
}
