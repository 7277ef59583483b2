//! ShareGroupDescribe: share groups with their members and assignments.

use super::GroupsApi;
use super::describe_groups::ALL_OPERATIONS;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::share_group_describe_response::DescribedGroup;
use keld_wire::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> Reply {
    let is_served = api.groups.serve_share_groups();
    let groups = request.group_ids.iter().map(|group_id| {
        let found = api.described(group_id, is_served, |it| it.describe_share_group(group_id));
        let mut group = found.unwrap_or_else(|error_code| DescribedGroup {
            group_id: group_id.clone(),
            error_code,
            ..DescribedGroup::default()
        });
        if request.include_authorized_operations && group.error_code.is_none() {
            group.authorized_operations = ALL_OPERATIONS;
        }
        group
    });
    let groups = groups.collect();
    ShareGroupDescribeResponse { groups, ..ShareGroupDescribeResponse::default() }.into()
}
