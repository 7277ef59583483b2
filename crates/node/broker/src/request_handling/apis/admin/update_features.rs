//! UpdateFeatures: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    context: &RequestContext,
    request: UpdateFeaturesRequest,
) -> Reply {
    let decided = api.quorum.submit(Command::UpdateFeatures(request, context.version));
    Reply::later(async move {
        let error = match decided.await {
            ControllerReply::UpdateFeatures(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        UpdateFeaturesResponse {
            error_code: error.code,
            error_message: error.wire_message(),
            ..UpdateFeaturesResponse::default()
        }
    })
}
