//! Rejects SaslHandshake and SaslAuthenticate on connections that are already authenticated or need
//! no authentication. The actual SASL exchange is in `crate::security::authentication`.

use super::ClusterApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use std::sync::Arc;

/// Rejects a SaslHandshake request with `ILLEGAL_SASL_STATE`, because the connection is already
/// authenticated or does not use SASL.
pub(crate) fn handshake(
    _api: &Arc<ClusterApi>,
    _context: &RequestContext,
    _request: SaslHandshakeRequest,
) -> Reply {
    let error_code = ErrorCode::ILLEGAL_SASL_STATE;
    SaslHandshakeResponse { error_code, ..SaslHandshakeResponse::default() }.into()
}

/// Rejects a SaslAuthenticate request with `ILLEGAL_SASL_STATE`, because the connection is already
/// authenticated or does not use SASL.
pub(crate) fn authenticate(
    _api: &Arc<ClusterApi>,
    _context: &RequestContext,
    _request: SaslAuthenticateRequest,
) -> Reply {
    let text = "SaslAuthenticate request received after successful authentication";
    SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE,
        error_message: Some(Str::from_static(text)),
        ..SaslAuthenticateResponse::default()
    }
    .into()
}
