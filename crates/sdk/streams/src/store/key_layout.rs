//! Serialized keys and values, and the key layout of window and session stores.
//!
//! The layouts match Kafka Streams' changelogs:
//!
//! | store | key |
//! |---|---|
//! | window | key, start (8 bytes), sequence (4 bytes: 0 unless records share a timestamp) |
//! | session | key, end (8 bytes), start (8 bytes) |

use smallvec::SmallVec;

/// A serialized key or value. Up to 23 bytes are stored inline, so most counts and many keys need
/// no allocation and compare without a pointer chase.
pub(crate) type Raw = SmallVec<u8, 23>;

/// The number of bytes that follow the record key in a window store's key: the window's start time
/// and a sequence number.
const WINDOW_SUFFIX: usize = 12;

/// Builds a window store key.
pub(crate) fn window_key(key: &[u8], start: i64, number: u32) -> Raw {
    let mut bytes = Raw::with_capacity(key.len() + WINDOW_SUFFIX);
    bytes.extend_from_slice_copy(key);
    bytes.extend_from_slice_copy(&start.to_be_bytes());
    bytes.extend_from_slice_copy(&number.to_be_bytes());
    bytes
}

/// Splits a window store key into the record key and the window start.
pub(crate) fn window_of(key: &[u8]) -> Option<(&[u8], i64)> {
    let (rest, _) = key.split_last_chunk::<4>()?;
    let (key, start) = rest.split_last_chunk::<8>()?;
    Some((key, i64::from_be_bytes(*start)))
}

/// Builds a session store key.
pub(crate) fn session_key(key: &[u8], start: i64, end: i64) -> Raw {
    let mut bytes = Raw::with_capacity(key.len() + 16);
    bytes.extend_from_slice_copy(key);
    bytes.extend_from_slice_copy(&end.to_be_bytes());
    bytes.extend_from_slice_copy(&start.to_be_bytes());
    bytes
}

/// Splits a session store key into the record key, the start and the end.
pub(crate) fn session_of(key: &[u8]) -> Option<(&[u8], i64, i64)> {
    let (rest, start) = key.split_last_chunk::<8>()?;
    let (key, end) = rest.split_last_chunk::<8>()?;
    Some((key, i64::from_be_bytes(*start), i64::from_be_bytes(*end)))
}
