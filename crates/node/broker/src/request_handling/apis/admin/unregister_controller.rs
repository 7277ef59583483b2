//! UnregisterController: submitted to the controller.

use super::{AdminApi, done};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::Command;
use keld_types::BrokerId;
use keld_wire::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: UnregisterControllerRequest,
) -> Reply {
    let controller = BrokerId::new(request.controller_id);
    let decided = api.quorum.submit(Command::UnregisterController(controller));
    Reply::later(async move {
        let error = done(decided).await;
        UnregisterControllerResponse {
            error_code: error.code,
            error_message: error.wire_message(),
            ..UnregisterControllerResponse::default()
        }
    })
}
