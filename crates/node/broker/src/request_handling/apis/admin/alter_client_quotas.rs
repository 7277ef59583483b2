//! AlterClientQuotas: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::alter_client_quotas_response::{EntityData, EntryData};
use keld_wire::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: AlterClientQuotasRequest,
) -> Reply {
    let entities: Vec<_> = request.entries.iter().map(|entry| entry.entity.clone()).collect();
    let decided = api.quorum.submit(Command::AlterClientQuotas(request));
    Reply::later(async move {
        let error = match decided.await {
            ControllerReply::AlterClientQuotas(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let entries = entities.into_iter().map(|entity| EntryData {
            error_code: error.code,
            error_message: error.wire_message(),
            entity: entity
                .into_iter()
                .map(|part| EntityData {
                    entity_type: part.entity_type,
                    entity_name: part.entity_name,
                    ..EntityData::default()
                })
                .collect(),
            ..EntryData::default()
        });
        AlterClientQuotasResponse {
            entries: entries.collect(),
            ..AlterClientQuotasResponse::default()
        }
    })
}
