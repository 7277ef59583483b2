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

    let client = context.audited().filter(|_| removes_others(&request, context.client_id()));
    let is_audited = client.is_some();
    let respond = move |reply: GroupReply| {
        if let (Some(client), GroupReply::LeaveGroup(left)) = (&client, &reply) {
            let removed = left.members.iter().filter(|member| member.error_code.is_none());
            let removed = removed.map(|member| {
                let id = member.group_instance_id.as_ref().unwrap_or(&member.member_id);
                (format!("member {id}"), "removed")
            });
            client.changed("GROUP", request.group_id.as_str(), removed);
        }
        response(reply, version)
    };
    match asked {
        ShardReply::Now(reply) => respond(reply).into(),
        later @ ShardReply::Later(_) => Reply::later(async move { respond(later.reply().await) })
            .detached_if(is_audited, &api.node_context.env),
    }
}

/// A consumer leaves alone, and the coordinator has formed its member ID from its client ID.
fn removes_others(request: &LeaveGroupRequest, client_id: &str) -> bool {
    let [member] = &request.members[..] else { return true };
    !member.member_id.as_str().strip_prefix(client_id).is_some_and(|rest| rest.starts_with('-'))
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
