//! The work that the transaction coordinator hands to the broker: transaction markers to write and
//! producer IDs to allocate.
//!
//! The broker keeps one long-poll request open, which the coordinator answers when there is work.
//! Work that is lost in a failure is issued again when the coordinator reloads its log.

use super::transaction::{Producer, TransactionVersion};
use keld_types::{TopicPartition, TransactionalId};

/// A transaction whose decision to commit or abort is durable in `__transaction_state`, and whose
/// markers must now be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndedTransaction {
    /// The transactional ID.
    pub transactional_id: TransactionalId,
    /// The producer ID and epoch to put in the transaction markers. With transaction version 2,
    /// this epoch is newer than the epoch of the transaction's records.
    pub producer: Producer,
    /// Whether the transaction commits rather than aborts.
    pub committed: bool,
    /// The transaction version, which determines how partitions validate the marker's epoch.
    pub version: TransactionVersion,
    /// The partitions that need a marker.
    pub partitions: Vec<TopicPartition>,
}

/// The work that the transaction coordinator hands to the broker: the transactions whose markers
/// must be written, and whether the coordinator needs an unused producer ID.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PendingMarkers {
    /// The transactions whose markers the caller must write and then report with
    /// [`crate::TransactionShard::markers_written`].
    pub ended: Vec<EndedTransaction>,
    /// Whether the coordinator needs an unused producer ID in order to abort a timed-out
    /// transaction. The caller supplies one with [`crate::TransactionShard::take_producer_id`].
    pub needs_producer_id: bool,
}

impl PendingMarkers {
    pub(super) fn is_empty(&self) -> bool {
        self.ended.is_empty() && !self.needs_producer_id
    }
}
