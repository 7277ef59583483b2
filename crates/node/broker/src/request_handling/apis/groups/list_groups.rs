//! ListGroups: the groups whose coordinator is this node.

use super::GroupsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::{ListGroupsRequest, ListGroupsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: ListGroupsRequest,
) -> Reply {
    let listed = api
        .groups
        .read_all_shards(|shard| shard.list_groups(&request.states_filter, &request.types_filter));
    match listed {
        Ok(groups) => ListGroupsResponse {
            groups: groups.into_iter().flatten().collect(),
            ..ListGroupsResponse::default()
        }
        .into(),
        Err(error_code) => {
            ListGroupsResponse { error_code, ..ListGroupsResponse::default() }.into()
        }
    }
}
