//! Impersonation: a node opens a connection with its own credentials, and then makes it act as a
//! user whom the node has authenticated, such as by a client certificate over HTTP.
//!
//! The first request of the connection is an ApiVersions request with a tagged field that holds a
//! compact string array: the node's incarnation ID, the principal's type, its name, and then its
//! groups. The broker confirms with the same tag in its response. A broker that does not know the
//! tag ignores it, so a connection without the confirmation is closed unused.
//!
//! The incarnation ID is random and appears only in the metadata log, so it distinguishes a node
//! from a client even where both have the same principal.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use keld_env::{Address, BoxFuture, Env, Listener, Network, Stream};
use keld_types::{ErrorCode, Principal, Uuid};
use keld_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use keld_wire::{
    ApiKey, Decode as _, Decoder, EncodedPart, Encoder, ResponseHeader, Str, encode_request,
};

use crate::read_buffer::ReadBuffer;
use crate::tls::Refused;

/// The tag number of Keld's own ApiVersions tagged field, with which a node asks to impersonate a
/// user. It is far above Kafka's own tags, which count up from 0.
const TAG: u32 = 10_000;
const FIELD: &str = "ApiVersionsRequest.Principal";

/// The first version of ApiVersions that has tagged fields.
const VERSION: i16 = 3;

const RESPONSE_BYTES_MAX: usize = 512 * 1024;

/// A node's request that a broker treat its connection as that of another user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Impersonation {
    /// The incarnation ID with which the requesting broker is registered.
    pub incarnation_id: Uuid,
    /// The user that the connection is to act as.
    pub principal: Principal,
}

/// Returns `env` with a network whose outbound connections act as another user. The network of
/// `env` must authenticate as a super user, at inter-broker listeners.
pub fn impersonating(env: &Env, impersonation: Impersonation) -> Env {
    let network = ImpersonatingNetwork { inner: Arc::clone(&env.network), impersonation };
    Env { network: Arc::new(network), ..env.clone() }
}

/// Parses the request to act as another user from the tagged field of an ApiVersions request.
/// Returns `None` if the field is absent or malformed, in which case the broker does not confirm
/// the impersonation.
pub fn requested(request: &ApiVersionsRequest) -> Option<Impersonation> {
    let field = request.unknown_tagged_fields.get(TAG)?;
    let strings = Decoder::new(field.clone()).strings(true, FIELD).ok()?;
    let [incarnation_id, kind, name, groups @ ..] = &strings[..] else { return None };
    let groups = groups.iter().map(ToString::to_string).collect();
    let principal = Principal::new(kind.as_str(), name.as_str()).in_groups(groups);
    Some(Impersonation { incarnation_id: incarnation_id.as_str().parse().ok()?, principal })
}

/// Builds the ApiVersions response with which a broker accepts an impersonation request. It
/// confirms that the connection now acts as the requested principal.
pub fn confirmation() -> ApiVersionsResponse {
    let mut response = ApiVersionsResponse::default();
    response.unknown_tagged_fields.insert(TAG, Bytes::new());
    response
}

#[derive(Debug)]
struct ImpersonatingNetwork {
    inner: Arc<dyn Network>,
    impersonation: Impersonation,
}

impl Network for ImpersonatingNetwork {
    fn listen(&self, address: Address, backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        self.inner.listen(address, backlog)
    }

    fn avoid_last_address(&self, address: &Address) {
        self.inner.avoid_last_address(address);
    }

    fn connect(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        let (connecting, request) = (self.inner.connect(address), request(&self.impersonation));
        Box::pin(async move {
            let mut stream = connecting.await?;
            require_confirmation(&exchange(&mut *stream, request?).await?)?;
            Ok(stream)
        })
    }
}

fn request(impersonation: &Impersonation) -> io::Result<ApiVersionsRequest> {
    let (id, principal) = (impersonation.incarnation_id.to_string(), &impersonation.principal);
    let groups = principal.groups().iter().map(String::as_str);
    let strings = [id.as_str(), principal.kind(), principal.name()].into_iter().chain(groups);
    let mut field = Encoder::new();
    field.strings(&strings.map(Str::from).collect::<Vec<_>>(), true, FIELD).map_err(invalid)?;
    Ok(tagged_request(TAG, field.finish_bytes().map_err(invalid)?))
}

/// An ApiVersions request with one of Keld's own tagged fields.
pub(crate) fn tagged_request(tag: u32, field: Bytes) -> ApiVersionsRequest {
    let mut request = ApiVersionsRequest {
        client_software_name: Str::from_static("keld"),
        client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
        ..ApiVersionsRequest::default()
    };
    request.unknown_tagged_fields.insert(tag, field);
    request
}

fn require_confirmation(response: &ApiVersionsResponse) -> io::Result<()> {
    let code = response.error_code;
    let message = match code {
        ErrorCode::NONE if response.unknown_tagged_fields.get(TAG).is_some() => return Ok(()),
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            "only a registered broker that is a super user may act for another user: add the \
             nodes' principal to super.users"
        }
        _ => "the broker does not let a node act for a user: upgrade it",
    };
    Err(Refused::Login { code, message: message.to_owned() }.into_error())
}

/// Sends `request` on a new connection and reads its response.
pub(crate) async fn exchange(
    stream: &mut dyn Stream,
    request: ApiVersionsRequest,
) -> io::Result<ApiVersionsResponse> {
    let encoded = encode_request(0, Some(Str::from_static("keld")), &request.into(), VERSION);
    for part in encoded.map_err(invalid)?.parts {
        let EncodedPart::Bytes(bytes) = part else { continue };
        stream.write_all(&bytes).await?;
    }
    let mut receive = ReadBuffer::default();
    let frame = loop {
        if let Some(frame) = receive.next_frame(RESPONSE_BYTES_MAX).map_err(invalid)? {
            break frame;
        }
        let read = poll_fn(|context| {
            let (buffer, limit) = receive.room();
            stream.poll_read_buf(context, buffer, limit)
        });
        match read.await? {
            0 => return Err(io::ErrorKind::ConnectionAborted.into()),
            read => receive.received(read),
        }
    };
    let mut input = Decoder::new(frame);
    ResponseHeader::decode(&mut input, ApiKey::ApiVersions.response_header_version(VERSION))
        .and_then(|_| ApiVersionsResponse::decode(&mut input, VERSION))
        .map_err(invalid)
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_principal_arrives_with_its_groups() {
        let anna = Principal::new("User", "CN=anna:1").in_groups(vec!["on call".to_owned()]);
        let sent = Impersonation { incarnation_id: Uuid::from_parts(1, 2), principal: anna };
        let received = requested(&request(&sent).expect("encodes")).expect("a principal");
        assert_eq!((&received, received.principal.groups()), (&sent, sent.principal.groups()));
        assert_eq!(requested(&ApiVersionsRequest::default()), None);
    }

    #[test]
    fn a_broker_that_ignores_the_field_is_not_used() {
        assert!(require_confirmation(&confirmation()).is_ok());
        let error = require_confirmation(&ApiVersionsResponse::default()).expect_err("refused");
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
    }
}
