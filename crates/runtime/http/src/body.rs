//! Bodies of requests, up to a length.

use axum::body::Body;
use futures_util::StreamExt as _;

/// How many times its length a body may have and still be read to its end.
const PATIENCE: usize = 16;

/// A body of at most `most` bytes; `None` when it is longer, or has not come whole.
///
/// What is too much is read and thrown away: many clients only listen when they have sent everything,
/// and would be told of a broken connection instead of the reason.
pub async fn whole_body(body: Body, most: usize) -> Option<Vec<u8>> {
    let mut parts = body.into_data_stream();
    let (mut bytes, mut length) = (Vec::new(), 0_usize);
    while let Some(part) = parts.next().await {
        let part = part.ok()?;
        length = length.saturating_add(part.len());
        if length > most.saturating_mul(PATIENCE) {
            return None;
        }
        match length <= most {
            true => bytes.extend_from_slice(&part),
            false => bytes = Vec::new(),
        }
    }
    (length <= most).then_some(bytes)
}
