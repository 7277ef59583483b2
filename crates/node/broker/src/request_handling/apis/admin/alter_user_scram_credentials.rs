//! AlterUserScramCredentials: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use keld_wire::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> Reply {
    let deleted = request.deletions.iter().map(|deletion| deletion.name.clone());
    let upserted = request.upsertions.iter().map(|upsertion| upsertion.name.clone());
    let users: BTreeSet<_> = deleted.chain(upserted).collect();
    let decided = api.quorum.submit(Command::AlterUserScramCredentials(request));
    Reply::later(async move {
        let error = match decided.await {
            ControllerReply::AlterUserScramCredentials(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
            user,
            error_code: error.code,
            error_message: error.wire_message(),
            ..AlterUserScramCredentialsResult::default()
        });
        AlterUserScramCredentialsResponse {
            results: results.collect(),
            ..AlterUserScramCredentialsResponse::default()
        }
    })
}
