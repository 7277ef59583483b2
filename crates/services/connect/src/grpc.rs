//! Unary gRPC calls over HTTP/2: one message in each direction, then a status in the trailers.
//!
//! ```text
//! u8 compressed flag | u32 length | message
//! ```

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use http_body_util::{BodyExt as _, Full};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::http_server::{BodyError, Reason, field, unpacked};

/// The ASCII characters that are percent-encoded in `grpc-message`.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The gRPC status `OK`.
const STATUS_OK: u16 = 0;

/// Whether a request has a gRPC content type.
pub(crate) fn is_call(headers: &HeaderMap) -> bool {
    field(headers, header::CONTENT_TYPE).starts_with("application/grpc")
}

/// Extracts and decompresses the single message in the body of a unary gRPC call.
pub(crate) fn message(head: &Parts, body: &[u8], bytes_max: usize) -> Result<Vec<u8>, BodyError> {
    let ([is_compressed, length @ ..], message) =
        body.split_first_chunk::<5>().ok_or(BodyError::NotOneMessage)?;
    if usize::try_from(u32::from_be_bytes(*length)) != Ok(message.len()) {
        return Err(BodyError::NotOneMessage);
    }
    match (is_compressed, head.headers.get("grpc-encoding").map(HeaderValue::as_bytes)) {
        (0, _) => Ok(message.to_vec()),
        (1, Some(b"gzip")) => unpacked(head, message, bytes_max),
        _ => Err(BodyError::GrpcEncoding),
    }
}

/// Maps an HTTP status to a gRPC status. OpenTelemetry exporters retry after 4
/// (`DEADLINE_EXCEEDED`) and 14 (`UNAVAILABLE`).
pub(crate) fn status(answer: StatusCode) -> u16 {
    match answer.as_u16() {
        200 => STATUS_OK,
        400 => 3,
        401 => 16,
        403 => 7,
        404 | 405 | 415 => 12,
        408 => 4,
        413 => 8,
        429 | 503 => 14,
        _ => 13,
    }
}

/// Builds a gRPC response with the status and error text of the HTTP `response`. Its body is
/// `message` on success, and empty on failure.
pub(crate) fn answer(response: &Response, message: &[u8]) -> Response {
    let status = status(response.status());
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", status.into());
    if let Some(Reason(reason)) = response.extensions().get() {
        let encoded = utf8_percent_encode(reason, ESCAPED).to_string();
        if let Ok(text) = HeaderValue::try_from(encoded) {
            trailers.insert("grpc-message", text);
        }
    }
    let head = [
        (header::CONTENT_TYPE, HeaderValue::from_static("application/grpc")),
        (header::HeaderName::from_static("grpc-accept-encoding"), HeaderValue::from_static("gzip")),
    ];
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    let frame =
        if status == STATUS_OK { [&[0], &length[..], message].concat() } else { Vec::new() };
    let body = Full::<bytes::Bytes>::from(frame);
    let body = body.with_trailers(std::future::ready(Some(Ok(trailers))));
    (head, Body::new(body)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http_server::{later, refusal};
    use crate::source_writer::WriteError;
    use futures_util::FutureExt as _;

    #[test]
    fn retriable_failures_have_a_retriable_status() {
        let told = |response: &Response| {
            let body = answer(response, &[]).into_body().collect().now_or_never();
            let trailers = body.expect("it is there").expect("whole").trailers().cloned();
            let trailers = trailers.expect("trailers");
            let text = |name: &str| trailers[name].to_str().expect("text").to_owned();
            (text("grpc-status"), text("grpc-message"))
        };
        assert_eq!(told(&later(&WriteError::Busy)).0, "14");
        let refused = refusal(StatusCode::BAD_REQUEST, "100 % żółw");
        let reason = "100 %25 %C5%BC%C3%B3%C5%82w".to_owned();
        assert_eq!(told(&refused), ("3".to_owned(), reason));
    }
}
