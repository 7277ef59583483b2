//! The state of a partition's idempotent and transactional producers.
//!
//! Invariant: the state depends only on the last snapshot and the batches after it, so a replay
//! reproduces it. Open transactions hold back the last stable offset, and so do completed ones
//! until the high watermark passes their marker.

mod append;
mod producer_state;
mod replay;
mod snapshot;

pub(crate) use append::{CompletedTxn, Marker, ProducerAppend, ProducerChecks};
pub(crate) use producer_state::{BatchMetadata, ProducerEntry, RecentBatches};
pub use replay::ProducerReplay;
pub(crate) use replay::{MARKER_BYTES_MAX, decode_producers, marker_of};
pub(crate) use snapshot::{BYTES_MAX, decode, encode};

use keld_types::{Offset, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;

/// The state of a producer, as returned by DescribeProducers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerInfo {
    /// The producer's ID.
    pub producer_id: ProducerId,
    /// The producer's latest epoch.
    pub producer_epoch: ProducerEpoch,
    /// The producer's last sequence number, or −1.
    pub last_sequence: i32,
    /// The timestamp of the producer's last batch.
    pub last_timestamp: i64,
    /// The coordinator epoch of the producer's last transaction marker, or −1.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction, if any.
    pub current_txn_start_offset: Option<Offset>,
}

/// An open or completed transaction in one partition. Such values are stored by the transaction's
/// first offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Txn {
    producer_id: ProducerId,
    /// The offset of the marker that ended the transaction, or `None` while it is open.
    last_offset: Option<Offset>,
}

/// The producer state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    entries: BTreeMap<ProducerId, ProducerEntry>,
    ongoing: BTreeMap<Offset, Txn>,
    unreplicated: BTreeMap<Offset, Txn>,
}

impl Producers {
    /// Builds the state from snapshot entries, skipping producers that have expired by `now_ms`.
    pub(crate) fn from_entries(
        entries: Vec<(ProducerId, ProducerEntry)>,
        now_ms: i64,
        expiration_ms: i64,
    ) -> Self {
        let mut state = Self::default();
        for (id, entry) in entries {
            if entry.is_expired(now_ms, expiration_ms) {
                continue;
            }
            if let Some(first) = entry.current_txn_first_offset {
                state.ongoing.insert(first, Txn { producer_id: id, last_offset: None });
            }
            state.entries.insert(id, entry);
        }
        state
    }

    pub(crate) fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.entries.get(&id)
    }

    pub(crate) fn entries(&self) -> &BTreeMap<ProducerId, ProducerEntry> {
        &self.entries
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Replaces a producer's recent batches, which are kept for duplicate detection, with a longer
    /// history that ends with the same batch.
    pub(crate) fn set_window(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        window: RecentBatches,
    ) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let same = |known: &BatchMetadata, found: &BatchMetadata| {
            (known.last_offset, known.last_sequence) == (found.last_offset, found.last_sequence)
        };
        if let (Some(known), Some(found)) = (entry.window.last(), window.last())
            && entry.producer_epoch == epoch
            && same(known, found)
        {
            entry.window = window;
        }
    }

    /// Removes a producer that has no open transaction, as its expiry would.
    pub(crate) fn forget(&mut self, id: ProducerId) {
        self.entries.remove(&id);
    }

    /// Applies an append's changes to one producer.
    pub(crate) fn update(&mut self, append: &ProducerAppend) {
        let entry = self.entries.entry(append.producer_id()).or_insert_with(ProducerEntry::empty);
        entry.apply(append.updated());
        for first in append.started() {
            let txn = Txn { producer_id: append.producer_id(), last_offset: None };
            self.ongoing.insert(*first, txn);
        }
    }

    /// Returns the partition's last stable offset after the transaction `completed` ends. This is
    /// the first offset of the oldest open transaction of any other producer. If there is none, it
    /// is the offset after `completed`'s marker.
    pub(crate) fn last_stable_offset(&self, completed: &CompletedTxn) -> Offset {
        self.ongoing
            .iter()
            .find(|(_, txn)| txn.producer_id != completed.producer_id)
            .map_or(completed.last_offset.next(), |(first, _)| *first)
    }

    /// Records that a marker ended a transaction.
    pub(crate) fn complete(&mut self, completed: &CompletedTxn) {
        // The transaction may be unknown if its start was deleted from the log.
        if let Some(mut txn) = self.ongoing.remove(&completed.first_offset) {
            txn.last_offset = Some(completed.last_offset);
            self.unreplicated.insert(completed.first_offset, txn);
        }
    }

    /// Returns the first offset of the oldest unfinished transaction, if any. A transaction is
    /// unfinished until the high watermark has passed its marker.
    pub(crate) fn first_unstable_offset(&self) -> Option<Offset> {
        let first = |txns: &BTreeMap<Offset, Txn>| txns.first_key_value().map(|(first, _)| *first);
        match (first(&self.ongoing), first(&self.unreplicated)) {
            (Some(open), Some(closed)) => Some(open.min(closed)),
            (open, closed) => open.or(closed),
        }
    }

    /// Forgets completed transactions whose marker lies below `offset`.
    pub(crate) fn forget_completed_below(&mut self, offset: Offset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, txn| txn.last_offset.is_none_or(|last| last >= offset));
        }
    }

    /// Expires producers that have been idle for `expiration_ms` and have no open transaction.
    pub(crate) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.entries.retain(|_, entry| !entry.is_expired(now_ms, expiration_ms));
    }

    /// The earliest time at which the state of an idle producer expires, if any.
    pub(crate) fn next_expiry_ms(&self, expiration_ms: i64) -> Option<i64> {
        let due = |entry: &ProducerEntry| entry.expires_ms(expiration_ms);
        self.entries.values().filter_map(due).min()
    }

    /// Whether the high watermark has passed the markers of all completed transactions.
    pub(crate) fn is_decided(&self) -> bool {
        self.unreplicated.is_empty()
    }

    /// The state of all producers, for DescribeProducers.
    pub(crate) fn infos(&self) -> impl Iterator<Item = ProducerInfo> + '_ {
        self.entries.iter().map(|(id, entry)| entry.info(*id))
    }

    /// The state of one producer, for DescribeProducers.
    pub(crate) fn info(&self, id: ProducerId) -> Option<ProducerInfo> {
        self.entries.get(&id).map(|entry| entry.info(id))
    }
}

#[cfg(test)]
mod tests;
