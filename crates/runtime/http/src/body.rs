//! Reading request bodies with a size limit.

use axum::body::Body;
use futures_util::StreamExt as _;

/// An oversized body is drained up to this multiple of the size limit.
const DRAIN_FACTOR: usize = 16;

/// Reads a body of at most `most` bytes. Returns `None` if it is larger or incomplete.
///
/// An oversized body is read and discarded. Many clients read the response only after sending the
/// whole request, and would otherwise see a connection reset instead of the error.
pub async fn whole_body(body: Body, most: usize) -> Option<Vec<u8>> {
    let mut parts = body.into_data_stream();
    let (mut bytes, mut length) = (Vec::new(), 0_usize);
    while let Some(part) = parts.next().await {
        let part = part.ok()?;
        length = length.saturating_add(part.len());
        if length > most.saturating_mul(DRAIN_FACTOR) {
            return None;
        }
        match length <= most {
            true => bytes.extend_from_slice(&part),
            false => bytes = Vec::new(),
        }
    }
    (length <= most).then_some(bytes)
}
