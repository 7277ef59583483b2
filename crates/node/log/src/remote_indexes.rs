//! Decodes a segment's indexes and producer snapshot from bytes that were downloaded from remote
//! storage.

use crate::checkpoint;
use crate::error::InvalidIndex;
use crate::index::{IndexEntry, OffsetEntry, TimeEntry};
use crate::producers::{ProducerInfo, decode_producers};
use crate::txn_index::{AbortedTxn, ENTRY_LENGTH};
use keld_types::{LeaderEpoch, Offset};

/// Decodes a leader epoch checkpoint into epochs and their start offsets.
pub fn decode_leader_epochs(bytes: &[u8]) -> Result<Vec<(LeaderEpoch, Offset)>, InvalidIndex> {
    checkpoint::decode_epochs(bytes)
        .map_err(|reason| InvalidIndex { index: "leader epoch checkpoint", reason })
}

/// Returns the producers that have an open transaction in a producer snapshot.
pub fn open_transactions(snapshot: &[u8]) -> Result<Vec<ProducerInfo>, InvalidIndex> {
    let producers = decode_producers(snapshot)?;
    Ok(producers.infos().filter(|it| it.current_txn_start_offset.is_some()).collect())
}

/// Whether any producer in a producer snapshot has begun or ended a transaction.
pub fn has_transactional_producers(snapshot: &[u8]) -> Result<bool, InvalidIndex> {
    let producers = decode_producers(snapshot)?;
    Ok(producers
        .infos()
        .any(|it| it.coordinator_epoch >= 0 || it.current_txn_start_offset.is_some()))
}

/// Decodes a transaction index.
pub fn decode_aborted(bytes: &[u8]) -> Result<Vec<AbortedTxn>, InvalidIndex> {
    let invalid = |reason: &str| InvalidIndex { index: "transaction index", reason: reason.into() };
    let (entries, rest) = bytes.as_chunks::<ENTRY_LENGTH>();
    if !rest.is_empty() {
        return Err(invalid("the last entry is incomplete"));
    }
    let decode = |entry| AbortedTxn::decode(entry).ok_or_else(|| invalid("unknown entry version"));
    entries.iter().map(decode).collect()
}

/// Decodes `bytes`, the offset index of the segment with base offset `base`. Each item is a batch's
/// last offset and the batch's byte position in the segment.
pub fn offset_index_entries(base: Offset, bytes: &[u8]) -> impl Iterator<Item = (Offset, u64)> {
    let entries =
        bytes.as_chunks::<{ OffsetEntry::SIZE }>().0.iter().map(|it| OffsetEntry::decode(it));
    entries.map(move |entry| (base + i64::from(entry.relative_offset), entry.position.into()))
}

/// Decodes `bytes`, the time index of the segment with base offset `base`. Each item is the largest
/// timestamp up to that point in the segment, and its offset.
pub fn time_index_entries(base: Offset, bytes: &[u8]) -> impl Iterator<Item = (i64, Offset)> {
    let entries = bytes.as_chunks::<{ TimeEntry::SIZE }>().0.iter().map(|it| TimeEntry::decode(it));
    entries.map(move |entry| (entry.timestamp, base + i64::from(entry.relative_offset)))
}
