//! StreamsGroupDescribe: streams groups with their topology, their members and each one's tasks.

use super::GroupsApi;
use super::describe_groups::ALL_OPERATIONS;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_wire::messages::streams_group_describe_response::DescribedGroup;
use keld_wire::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use std::sync::Arc;

/// The StreamsGroupDescribe status code for "no topology description is stored". Kafka stores such
/// descriptions only through a plugin.
const DESCRIPTION_NOT_STORED: i8 = 1;

pub(crate) fn handle(
    api: &Arc<GroupsApi>,
    _context: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> Reply {
    let is_served = api.groups.serve_streams_groups();
    let groups = request.group_ids.iter().map(|group_id| {
        let found = api.described(group_id, is_served, |it| it.describe_streams_group(group_id));
        let mut group = found.unwrap_or_else(|error_code| DescribedGroup {
            group_id: group_id.clone(),
            error_code,
            ..DescribedGroup::default()
        });
        if group.error_code.is_none() {
            if request.include_authorized_operations {
                group.authorized_operations = ALL_OPERATIONS;
            }
            if request.include_topology_description {
                group.topology_description_status = DESCRIPTION_NOT_STORED;
            }
        }
        group
    });
    let groups = groups.collect();
    StreamsGroupDescribeResponse { groups, ..StreamsGroupDescribeResponse::default() }.into()
}
