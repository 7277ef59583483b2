//! DescribeGroups: classic groups with their members.

use super::GroupsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::describe_groups_response::DescribedGroup;
use keld_wire::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use std::sync::Arc;

/// The bits of READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS: the authorized
/// operations on a group when there is no authorizer.
pub(super) const ALL_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    context: &RequestContext,
    request: DescribeGroupsRequest,
) -> Reply {
    let groups = request.groups.iter().map(|group_id| {
        let described = api
            .groups
            .read_shard(group_id, |shard| shard.describe_group(group_id, context.version));
        let mut group = described.unwrap_or_else(|error_code| DescribedGroup {
            group_id: group_id.clone(),
            error_code,
            ..DescribedGroup::default()
        });
        if request.include_authorized_operations && group.error_code.is_none() {
            group.authorized_operations = ALL_OPERATIONS;
        }
        group
    });
    DescribeGroupsResponse { groups: groups.collect(), ..DescribeGroupsResponse::default() }.into()
}
