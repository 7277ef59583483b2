//! IncrementalAlterConfigs: submitted to the controller.

use super::AdminApi;
use crate::network::context::RequestContext;
use crate::network::reply::Reply;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use keld_wire::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> Reply {
    let resources: Vec<_> = request
        .resources
        .iter()
        .map(|resource| (resource.resource_type, resource.resource_name.clone()))
        .collect();
    let decided = api.quorum.submit(Command::IncrementalAlterConfigs(request));
    Reply::later(async move {
        let error = match decided.await {
            ControllerReply::IncrementalAlterConfigs(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let responses = resources.into_iter().map(|(resource_type, resource_name)| {
            AlterConfigsResourceResponse {
                error_code: error.code,
                error_message: error.wire_message(),
                resource_type,
                resource_name,
                ..AlterConfigsResourceResponse::default()
            }
        });
        IncrementalAlterConfigsResponse {
            responses: responses.collect(),
            ..IncrementalAlterConfigsResponse::default()
        }
    })
}
