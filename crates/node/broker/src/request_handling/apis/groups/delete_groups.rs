//! DeleteGroups: deletes empty groups and their offsets.

use super::GroupsApi;
use super::share_coordinator_calls::{delete_group, run_detached};
use crate::coordinators::coordinator_runtime::ShardReply;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::Reply as GroupReply;
use keld_types::{ErrorCode, PartitionIndex};
use keld_wire::Str;
use keld_wire::messages::delete_groups_response::DeletableGroupResult;
use keld_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    mut request: DeleteGroupsRequest,
) -> Reply {
    let is_shared = |group: &Str| {
        api.groups.read_shard(group, |shard| shard.has_share_group(group)).unwrap_or(false)
    };
    let groups = std::mem::take(&mut request.groups_names);
    let (shared, others): (Vec<Str>, Vec<Str>) = groups.into_iter().partition(is_shared);
    if shared.is_empty() {
        return Reply::later(delete(api, others));
    }
    let api = Arc::clone(api);
    Reply::later(async move {
        let work = delete_with_state(Arc::clone(&api), shared, others);
        run_detached(&api, "delete share groups", work).await.unwrap_or_default()
    })
}

/// Deletes a share group only after the share coordinator has deleted its state.
async fn delete_with_state(
    api: Arc<GroupsApi>,
    shared: Vec<Str>,
    mut groups: Vec<Str>,
) -> DeleteGroupsResponse {
    let mut refused = Vec::new();
    for group_id in shared {
        match delete_group(&api, &group_id).await {
            Ok(()) => groups.push(group_id),
            Err(error_code) => refused.push(DeletableGroupResult {
                group_id,
                error_code,
                ..DeletableGroupResult::default()
            }),
        }
    }
    let mut response = delete(&api, groups).await;
    response.results.extend(refused);
    response
}

fn delete(
    api: &GroupsApi,
    groups: Vec<Str>,
) -> impl Future<Output = DeleteGroupsResponse> + Send + use<> {
    let mut by_shard: BTreeMap<PartitionIndex, Vec<Str>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for group in groups.into_iter().filter(|group| seen.insert(group.clone())) {
        by_shard.entry(api.groups.partition_of(&group)).or_default().push(group);
    }
    let asked: Vec<(ShardReply, Vec<Str>)> = by_shard
        .into_iter()
        .map(|(index, groups)| {
            let asked = api
                .groups
                .ask_shard(index, |shard, token, now| shard.delete_groups(&groups, token, now));
            (asked, groups)
        })
        .collect();
    async move {
        let mut results = Vec::new();
        for (asked, groups) in asked {
            let error_code = match asked.reply().await {
                GroupReply::DeleteGroups(deleted) => {
                    results.extend(deleted);
                    continue;
                }
                GroupReply::Error(error_code) => error_code,
                _other => ErrorCode::UNKNOWN_SERVER_ERROR,
            };
            results.extend(groups.into_iter().map(|group_id| DeletableGroupResult {
                group_id,
                error_code,
                ..DeletableGroupResult::default()
            }));
        }
        DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
    }
}
