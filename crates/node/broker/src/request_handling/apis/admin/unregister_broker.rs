//! UnregisterBroker: submitted to the controller.

use super::{AdminApi, done};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::Command;
use keld_types::BrokerId;
use keld_wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: UnregisterBrokerRequest,
) -> Reply {
    let broker = BrokerId::new(request.broker_id);
    let decided = api.quorum.submit(Command::UnregisterBroker(broker));
    Reply::later(async move {
        let error = done(decided).await;
        UnregisterBrokerResponse {
            error_code: error.code,
            error_message: error.wire_message(),
            ..UnregisterBrokerResponse::default()
        }
    })
}
