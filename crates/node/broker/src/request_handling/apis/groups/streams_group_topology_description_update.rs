//! StreamsGroupTopologyDescriptionUpdate: always rejected, as in Kafka without a storage plugin.
//! Heartbeat responses never ask for a description.

use super::GroupsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_types::ErrorCode;
use keld_wire::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use std::sync::Arc;

pub(crate) fn handle(
    _api: &Arc<GroupsApi>,
    _context: &RequestContext,
    _request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Reply {
    let message = "The broker has no streams group topology description plugin configured.";
    StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        error_message: Some(message.into()),
        ..StreamsGroupTopologyDescriptionUpdateResponse::default()
    }
    .into()
}
