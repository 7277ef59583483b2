//! DeleteAcls: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::delete_acls_response::DeleteAclsFilterResult;
use keld_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: DeleteAclsRequest,
) -> Reply {
    let count = request.filters.len();
    let refused = move |error: &ApiError| {
        let result = DeleteAclsFilterResult {
            error_code: error.code,
            error_message: error.wire_message(),
            ..DeleteAclsFilterResult::default()
        };
        DeleteAclsResponse { filter_results: vec![result; count], ..DeleteAclsResponse::default() }
    };
    if context.access.is_none() {
        let why = "No Authorizer is configured.";
        return refused(&ApiError::new(ErrorCode::SECURITY_DISABLED, why)).into();
    }
    let decided = api.quorum.submit(Command::DeleteAcls(request));
    Reply::later(async move {
        match decided.await {
            ControllerReply::DeleteAcls(response) => response,
            ControllerReply::Refused(error) => refused(&error),
            _ => refused(&ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR)),
        }
    })
}
