//! IncrementalAlterConfigs: submitted to the controller.

use super::{AdminApi, local_config_validation};
use crate::network::context::RequestContext;
use crate::network::reply::Reply;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use keld_wire::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    mut request: IncrementalAlterConfigsRequest,
) -> Reply {
    let invalid = local_config_validation::check_incremental(&api.node_context, &request).map(
        |(index, error)| {
            let resource = request.resources.remove(index);
            (index, failed(resource.resource_type, resource.resource_name, &error))
        },
    );
    let resources: Vec<_> = request
        .resources
        .iter()
        .map(|resource| (resource.resource_type, resource.resource_name.clone()))
        .collect();
    let decided = api.quorum.submit(Command::IncrementalAlterConfigs(request));
    Reply::later(async move {
        let all_failed = |error: ApiError| IncrementalAlterConfigsResponse {
            responses: resources
                .into_iter()
                .map(|(kind, name)| failed(kind, name, &error))
                .collect(),
            ..IncrementalAlterConfigsResponse::default()
        };
        let mut response = match decided.await {
            ControllerReply::IncrementalAlterConfigs(response) => response,
            ControllerReply::Refused(error) => all_failed(error),
            _ => all_failed(ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR)),
        };
        if let Some((index, failure)) = invalid {
            response.responses.insert(index.min(response.responses.len()), failure);
        }
        response
    })
}

fn failed(resource_type: i8, resource_name: Str, error: &ApiError) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        error_code: error.code,
        error_message: error.wire_message(),
        resource_type,
        resource_name,
        ..AlterConfigsResourceResponse::default()
    }
}
