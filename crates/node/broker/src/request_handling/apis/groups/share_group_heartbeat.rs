//! ShareGroupHeartbeat: members of share groups join, report and leave (KIP-932).

use super::GroupsApi;
use super::share_coordinator_calls::{begin, confirmed, decide, run_detached};
use crate::coordinators::coordinator_runtime::{ShardReply, context_of};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::{Reply as GroupReply, ShareGroupResponse};
use keld_types::ErrorCode;
use keld_wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Reply {
    if !api.groups.serve_share_groups() {
        return error(ErrorCode::UNSUPPORTED_VERSION).into();
    }
    let group_context = context_of(&api.node_context, context);
    let decided = decide(api, &request.group_id, |shard, token, now| {
        shard.share_group_heartbeat(&request, &group_context, token, now)
    });
    let (asked, answer) = match decided {
        Ok(decided) => decided,
        Err(code) => return error(code).into(),
    };
    let ShareGroupResponse { response, request: initialize } = answer;
    let Some(initialize) = initialize else {
        return match asked {
            ShardReply::Now(reply) => answered(&reply, response).into(),
            later @ ShardReply::Later(_) => {
                Reply::later(async move { answered(&later.reply().await, response) })
            }
        };
    };
    let api = Arc::clone(api);
    Reply::later(async move {
        let committed = run_detached(&api, "share group heartbeat", {
            let api = Arc::clone(&api);
            async move {
                let reply = asked.reply().await;
                if confirmed(&reply).is_ok() {
                    // Runs in the background. The member gets the partitions in a later heartbeat.
                    let spawn = Arc::clone(&api.node_context.env.spawn);
                    let work = async move { drop(begin(&api, initialize).await) };
                    spawn.spawn("begin share state", Box::pin(work));
                }
                reply
            }
        });
        match committed.await {
            Ok(reply) => answered(&reply, response),
            Err(code) => error(code),
        }
    })
}

fn answered(
    reply: &GroupReply,
    response: ShareGroupHeartbeatResponse,
) -> ShareGroupHeartbeatResponse {
    confirmed(reply).map_or_else(error, |()| response)
}

fn error(error_code: ErrorCode) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse { error_code, ..ShareGroupHeartbeatResponse::default() }
}
