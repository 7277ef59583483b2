//! Bytes of keys and values, and what the keys of windows have in them.
//!
//! Keys of windows are laid out as in Kafka's changelogs:
//!
//! | store | key |
//! |---|---|
//! | windows | key, start (8 bytes), number (4 bytes: 0, or what tells records of one time apart) |
//! | sessions | key, end (8 bytes), start (8 bytes) |

use smallvec::SmallVec;

/// Bytes of a key or value. Short ones stand in the place itself: most counts and many keys need no
/// memory of their own, and comparing them follows no pointer.
pub(crate) type Raw = SmallVec<[u8; 23]>;

/// Bytes behind the key of a window.
const WINDOW_SUFFIX: usize = 12;

/// The key of a window's entry.
pub(crate) fn window_key(key: &[u8], start: i64, number: u32) -> Raw {
    let mut bytes = Raw::with_capacity(key.len() + WINDOW_SUFFIX);
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(&start.to_be_bytes());
    bytes.extend_from_slice(&number.to_be_bytes());
    bytes
}

/// The record's key and the start in the key of a window's entry.
pub(crate) fn window_of(key: &[u8]) -> Option<(&[u8], i64)> {
    let (rest, _) = key.split_last_chunk::<4>()?;
    let (key, start) = rest.split_last_chunk::<8>()?;
    Some((key, i64::from_be_bytes(*start)))
}

/// The key of a session's entry.
pub(crate) fn session_key(key: &[u8], start: i64, end: i64) -> Raw {
    let mut bytes = Raw::with_capacity(key.len() + 16);
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(&end.to_be_bytes());
    bytes.extend_from_slice(&start.to_be_bytes());
    bytes
}

/// The record's key, the start and the end in the key of a session's entry.
pub(crate) fn session_of(key: &[u8]) -> Option<(&[u8], i64, i64)> {
    let (rest, start) = key.split_last_chunk::<8>()?;
    let (key, end) = rest.split_last_chunk::<8>()?;
    Some((key, i64::from_be_bytes(*start), i64::from_be_bytes(*end)))
}
