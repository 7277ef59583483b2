//! Envelope: a client's request that another broker forwards to this controller
//! (`crate::controller_client`).

use super::QuorumApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::security::audit::AuditReport;
use bytes::Bytes;
use keld_net::{HandlerResponse, Outcome};
use keld_types::{AuthMethod, ErrorCode, Principal};
use keld_wire::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use keld_wire::{Decode as _, DecodeError, Decoder};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Executes a forwarded request on behalf of the original client. `serve` handles the inner
/// request.
pub(crate) fn handle(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: EnvelopeRequest,
    serve: impl FnOnce(RequestContext, Bytes) -> Result<HandlerResponse, ErrorCode>,
) -> Reply {
    let refuse = |error_code| EnvelopeResponse { error_code, ..EnvelopeResponse::default() }.into();
    if api.controller.is_elsewhere() {
        return refuse(ErrorCode::NOT_CONTROLLER);
    }
    let (principal, proof) = match request.request_principal.clone().map(parse_principal) {
        Some(Ok(parsed)) => parsed,
        Some(Err(_)) | None => return refuse(ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE),
    };
    let Some(address) = parse_address(&request.client_host_address) else {
        return refuse(ErrorCode::INVALID_REQUEST);
    };
    let outer = RequestContext {
        principal,
        proof,
        peer: SocketAddr::new(address, 0),
        software: None,
        ..context.clone()
    };
    let account = match request.wants_audit_report() {
        true => AuditReport::begin(&api.node_context.image(), request.request_data.clone()),
        false => None,
    };
    let answer = match serve(outer, request.request_data) {
        Ok(answer) => answer,
        Err(code) => return refuse(code),
    };
    let api = Arc::clone(api);
    Reply::later(async move {
        let outcome = match answer {
            HandlerResponse::Now(outcome) => outcome,
            HandlerResponse::Later(future) => future.await,
        };
        let response = |error_code, response_data| EnvelopeResponse {
            error_code,
            response_data,
            ..EnvelopeResponse::default()
        };
        match outcome {
            // Another controller took over, so the broker must resend the request there.
            _ if api.controller.is_elsewhere() => response(ErrorCode::NOT_CONTROLLER, None),
            Outcome::Reply(frame) => match frame.into_bytes() {
                Some(bytes) => {
                    let account = account.and_then(|account| account.end(&bytes));
                    let mut response = response(ErrorCode::NONE, Some(bytes));
                    account.into_iter().for_each(|account| response.set_audit_report(account));
                    response.set_applied_offset(api.node_context.image_now().provenance.offset);
                    response
                }
                None => response(ErrorCode::UNKNOWN_SERVER_ERROR, None),
            },
            Outcome::Nothing | Outcome::Close | Outcome::Paused(..) => {
                response(ErrorCode::UNKNOWN_SERVER_ERROR, None)
            }
        }
    })
}

fn parse_principal(bytes: Bytes) -> Result<(Principal, AuthMethod), DecodeError> {
    let mut input = Decoder::new(bytes);
    let version = input.i16()?;
    let data = DefaultPrincipalData::decode(&mut input, version)?;
    // The forwarding broker has already rejected unauthenticated token requests.
    let proof = if data.token_authenticated { AuthMethod::Token } else { AuthMethod::Own };
    let principal = Principal::new(data.r#type.as_str(), data.name.as_str());
    Ok((principal.in_groups(data.groups()?), proof))
}

fn parse_address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::from(four));
    }
    <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_wire::{Encode as _, Encoder};

    #[test]
    fn addresses_have_four_or_sixteen_bytes() {
        assert_eq!(parse_address(&[127, 0, 0, 1]), Some(IpAddr::from([127, 0, 0, 1])));
        assert!(parse_address(&[0; 16]).is_some());
        assert_eq!(parse_address(&[0; 5]), None);
        assert_eq!(parse_address(&[]), None);
    }

    #[test]
    fn a_truncated_principal_is_refused() {
        let mut out = Encoder::new();
        out.i16(0);
        let data = DefaultPrincipalData {
            r#type: "User".into(),
            name: "anna".into(),
            token_authenticated: true,
            ..DefaultPrincipalData::default()
        };
        data.encode(&mut out, 0).unwrap();
        let bytes = out.finish_bytes().unwrap();
        let anna = (Principal::new("User", "anna"), AuthMethod::Token);
        assert_eq!(parse_principal(bytes.clone()).unwrap(), anna);
        for length in 0..bytes.len() {
            assert!(parse_principal(bytes.slice(..length)).is_err(), "{length}");
        }
        let unknown = Bytes::from_static(&[0, 9, 0, 0]);
        assert!(parse_principal(unknown).is_err());
    }
}
