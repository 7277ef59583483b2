//! Reading request bodies with a size limit, within the node's memory budget.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use futures_util::StreamExt as _;

use crate::body_memory::BodyLease;

/// An oversized request body is read and discarded up to this multiple of the size limit, so that
/// the client receives the error response.
const DRAIN_FACTOR: usize = 16;

/// A request body could not be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BodyError {
    /// The body exceeds the size limit.
    #[error("the request body is larger than the limit of {bytes_max} bytes")]
    TooLarge {
        /// The size limit of the request body, in bytes.
        bytes_max: usize,
    },
    /// The connection ended, or the transfer encoding was invalid, before the end of the body.
    #[error("the request body is truncated: it ended before its declared length")]
    Truncated,
    /// Other requests hold the memory for bodies.
    #[error("the node's memory for request bodies (queued.max.request.bytes) is in use: try again")]
    NoMemory,
}

impl BodyError {
    /// The HTTP status of the error response: 413, 400 or 503.
    pub fn status(self) -> StatusCode {
        match self {
            Self::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Truncated => StatusCode::BAD_REQUEST,
            Self::NoMemory => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// Reads the body of the request `head`. It may have `bytes_max` bytes, and counts towards the
/// node's memory budget until the handler returns.
///
/// A refused body is read and discarded. Many clients read the response only after sending the
/// whole request, and would otherwise see a connection reset instead of the error.
pub async fn read_body(head: &Parts, body: Body, bytes_max: usize) -> Result<Vec<u8>, BodyError> {
    let lease = head.extensions.get::<Arc<BodyLease>>();
    let mut chunks = body.into_data_stream();
    let mut outcome = Ok(Vec::new());
    let mut length = 0_usize;

    while let Some(chunk) = chunks.next().await {
        let Ok(chunk) = chunk else { return outcome.and(Err(BodyError::Truncated)) };
        length = length.saturating_add(chunk.len());
        if length > bytes_max {
            outcome = Err(BodyError::TooLarge { bytes_max });
            if let Some(lease) = lease {
                lease.release();
            }
        } else if let Ok(bytes) = &mut outcome {
            match charge_body(head, chunk.len()) {
                Ok(()) => bytes.extend_from_slice(&chunk),
                Err(error) => outcome = Err(error),
            }
        }
        if length > bytes_max.saturating_mul(DRAIN_FACTOR) {
            break;
        }
    }
    outcome
}

/// Charges the request `head` for `bytes` more, such as its decompressed body, until its handler
/// returns.
pub fn charge_body(head: &Parts, bytes: usize) -> Result<(), BodyError> {
    let lease = head.extensions.get::<Arc<BodyLease>>();
    if lease.is_none_or(|lease| lease.try_grow(bytes)) { Ok(()) } else { Err(BodyError::NoMemory) }
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures_util::{FutureExt as _, stream};

    use super::*;

    /// Reads a test body made of `chunks`, with a size limit of 4 bytes. A `None` chunk simulates a
    /// connection error.
    fn read(chunks: &[Option<&'static str>]) -> Result<Vec<u8>, BodyError> {
        let chunks = chunks.iter().map(|chunk| chunk.ok_or_else(|| io::Error::other("reset")));
        let body = Body::from_stream(stream::iter(chunks.collect::<Vec<_>>()));
        let (head, ()) = axum::http::Request::new(()).into_parts();
        read_body(&head, body, 4).now_or_never().expect("every chunk is ready")
    }

    #[test]
    fn a_decompressed_body_is_charged_until_its_request_ends() {
        let memory = Arc::<crate::body_memory::BodyMemory>::default();
        let [first, second] = [(); 2].map(|()| {
            let (mut head, ()) = axum::http::Request::new(()).into_parts();
            head.extensions.insert(Arc::new(BodyLease::new(Arc::clone(&memory), 1 << 20)));
            head
        });
        assert_eq!(charge_body(&first, 400_000), Ok(()));
        assert_eq!(charge_body(&second, 400_000), Err(BodyError::NoMemory));
        drop(first);
        assert_eq!(charge_body(&second, 400_000), Ok(()));
    }

    #[test]
    fn an_oversized_body_differs_from_a_truncated_one() {
        let too_large = Err(BodyError::TooLarge { bytes_max: 4 });
        assert_eq!(read(&[Some("ab"), Some("cd")]), Ok(b"abcd".to_vec()));
        assert_eq!(read(&[Some("ab"), Some("cde")]), too_large);
        assert_eq!(read(&[Some("abcde"), None]), too_large);
        assert_eq!(read(&[Some("ab"), None]), Err(BodyError::Truncated));
    }
}
