//! ListPartitionReassignments: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> Reply {
    let decided = api.quorum.submit(Command::ListPartitionReassignments(request));
    Reply::later(async move {
        let error = match decided.await {
            ControllerReply::ListPartitionReassignments(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        ListPartitionReassignmentsResponse {
            error_code: error.code,
            error_message: error.wire_message(),
            ..ListPartitionReassignmentsResponse::default()
        }
    })
}
