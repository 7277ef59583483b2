//! CreateAcls: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::create_acls_response::AclCreationResult;
use keld_wire::messages::{CreateAclsRequest, CreateAclsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: CreateAclsRequest,
) -> Reply {
    let count = request.creations.len();
    let refused = move |error: &ApiError| {
        let result = AclCreationResult {
            error_code: error.code,
            error_message: error.wire_message(),
            ..AclCreationResult::default()
        };
        CreateAclsResponse { results: vec![result; count], ..CreateAclsResponse::default() }
    };
    if context.access.is_none() {
        let why = "No Authorizer is configured.";
        return refused(&ApiError::new(ErrorCode::SECURITY_DISABLED, why)).into();
    }
    let decided = api.quorum.submit(Command::CreateAcls(request));
    Reply::later(async move {
        match decided.await {
            ControllerReply::CreateAcls(response) => response,
            ControllerReply::Refused(error) => refused(&error),
            _ => refused(&ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR)),
        }
    })
}
