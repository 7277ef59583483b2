//! ConsumerGroupDescribe: consumer groups with their members and assignments.

use super::GroupsApi;
use super::describe_groups::ALL_OPERATIONS;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::consumer_group_describe_response::DescribedGroup;
use keld_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> Reply {
    let is_served = api.groups.serve_consumer_groups();
    let groups = request.group_ids.iter().map(|group_id| {
        let found = api.described(group_id, is_served, |it| it.describe_consumer_group(group_id));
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
    ConsumerGroupDescribeResponse { groups, ..ConsumerGroupDescribeResponse::default() }.into()
}
