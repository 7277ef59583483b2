//! Calls the share coordinator on behalf of a group and records the results in the group's shard.
//!
//! Each operation runs as its own task, so it completes even if the client disconnects.

use super::GroupsApi;
use crate::coordinators::coordinator_runtime::ShardReply;
use crate::coordinators::share_state::StateApi;
use keld_coordinator::{Reply as GroupReply, ShareGroupResponse, Step};
use keld_types::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The error code for each partition whose share group state was to be initialized or deleted.
pub(super) type Results = BTreeMap<TopicIdPartition, ErrorCode>;

/// Runs a share group request on the group's coordinator shard. Returns the shard's pending reply
/// and the computed response, which is valid only once that reply has arrived. Fails if no shard
/// accepted the request.
pub(super) fn decide<R, Q>(
    api: &GroupsApi,
    group: &str,
    request: impl FnOnce(
        &mut keld_coordinator::GroupShard,
        keld_coordinator::ReplyToken,
        keld_coordinator::Now,
    ) -> (Step, ShareGroupResponse<R, Q>),
) -> Result<(ShardReply, ShareGroupResponse<R, Q>), ErrorCode> {
    let mut decided = None;
    let asked = api.groups.ask(group, |shard, token, now| {
        let (step, answer) = request(shard, token, now);
        decided = Some(answer);
        step
    });
    match (decided, asked) {
        (Some(answer), asked) => Ok((asked, answer)),
        (None, ShardReply::Now(GroupReply::Error(code))) => Err(code),
        (None, _) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

/// Converts the group coordinator's reply to `Ok` if it committed the change, or else to the error
/// code.
pub(super) fn confirmed(reply: &GroupReply) -> Result<(), ErrorCode> {
    match reply {
        GroupReply::Done => Ok(()),
        GroupReply::Error(code) => Err(*code),
        _other => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

/// Runs `work` as its own task, so that dropping the caller does not cancel it.
pub(super) async fn run_detached<T: Send + 'static>(
    api: &GroupsApi,
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, ErrorCode> {
    let (sender, receiver) = oneshot::channel();
    let task = async move {
        // The client may have disconnected.
        drop(sender.send(work.await));
    };
    api.node_context.env.spawn.spawn(name, Box::pin(task));
    receiver.await.map_err(|_| ErrorCode::NOT_COORDINATOR)
}

/// Initializes a share group's state for some partitions in the share coordinator, then records the
/// results in the group coordinator.
pub(super) async fn begin(
    api: &Arc<GroupsApi>,
    request: InitializeShareGroupStateRequest,
) -> Results {
    let group = request.group_id.clone();
    let response = api.persister.initialize(request).await;
    let results: Results = results_of::<InitializeShareGroupStateRequest>(response);
    let with = |is_done: bool| -> Vec<TopicIdPartition> {
        results.iter().filter(|(_, code)| code.is_none() == is_done).map(|(id, _)| *id).collect()
    };
    let (done, failed) = (with(true), with(false));
    let asked = api.groups.ask(&group, |shard, token, now| {
        shard.share_states_initialized(&group, &done, &failed, token, now)
    });
    if let GroupReply::Error(code) = asked.reply().await {
        tracing::debug!(group = &*group, ?code, "cannot record the initialization of share state");
        if code == ErrorCode::GROUP_ID_NOT_FOUND {
            // The group was deleted meanwhile, and its state must go as well.
            api.persister.delete(deletion(&group, &done)).await;
        }
    }
    results
}

/// Deletes a share group's state for some partitions from the share coordinator. Then tells the
/// group coordinator which topics had all their state deleted.
pub(super) async fn delete(api: &Arc<GroupsApi>, request: DeleteShareGroupStateRequest) -> Results {
    let group = request.group_id.clone();
    let response: DeleteShareGroupStateResponse = api.persister.delete(request).await;
    let results: Results = results_of::<DeleteShareGroupStateRequest>(response);
    let failed: BTreeSet<TopicId> =
        results.iter().filter(|(_, code)| !code.is_none()).map(|(id, _)| id.topic_id).collect();
    let topics = results.keys().map(|id| id.topic_id);
    let gone: BTreeSet<TopicId> = topics.filter(|id| !failed.contains(id)).collect();
    let asked = api
        .groups
        .ask(&group, |shard, token, now| shard.share_states_deleted(&group, &gone, token, now));
    if let GroupReply::Error(code) = asked.reply().await {
        tracing::debug!(group = &*group, ?code, "cannot record the deletion of share state");
    }
    results
}

/// Deletes the state of a share group before the group itself is deleted.
pub(super) async fn delete_group(api: &Arc<GroupsApi>, group: &str) -> Result<(), ErrorCode> {
    let decided =
        decide(api, group, |shard, token, now| shard.delete_share_group_state(group, token, now));
    let (asked, ShareGroupResponse { response, request }) = decided?;
    confirmed(&asked.reply().await)?;
    if !response.error_code.is_none() {
        return Err(response.error_code);
    }
    let Some(request) = request else { return Ok(()) };
    let results = delete(api, request).await;
    match results.into_values().find(|code| !code.is_none()) {
        Some(code) => Err(code),
        None => Ok(()),
    }
}

fn results_of<R: StateApi>(response: R::Response) -> Results {
    R::answers(response).into_iter().map(|(id, answer)| (id, answer.error_code)).collect()
}

fn deletion(group: &str, partitions: &[TopicIdPartition]) -> DeleteShareGroupStateRequest {
    use keld_wire::messages::delete_share_group_state_request::PartitionData;
    let partitions = partitions.iter().map(|id| {
        let partition: PartitionIndex = id.partition;
        (*id, PartitionData { partition: partition.get(), ..PartitionData::default() })
    });
    StateApi::from_partitions(&group.into(), partitions.collect())
}
