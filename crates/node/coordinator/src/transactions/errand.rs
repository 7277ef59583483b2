//! What transactions need of the world once their end is committed.
//!
//! The driver keeps one request for errands with the shard, which is answered when there are some.
//! An errand that got lost with the driver comes again when the log is loaded anew.

use super::transaction::{Producer, TransactionVersion};
use keld_types::{TopicPartition, TransactionalId};

/// A transaction whose end is certain: its partitions wait for the marker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndedTransaction {
    /// Whose it is.
    pub transactional_id: TransactionalId,
    /// What the markers carry: in version 2 an epoch newer than that of the records.
    pub producer: Producer,
    /// Whether it is committed.
    pub committed: bool,
    /// By which rules the partitions judge the marker's epoch.
    pub version: TransactionVersion,
    /// Where the markers go.
    pub partitions: Vec<TopicPartition>,
}

/// What is to be done.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Errands {
    /// Write the markers, then say so with [`crate::TransactionShard::markers_written`].
    pub ended: Vec<EndedTransaction>,
    /// A transaction that has timed out can only be ended with a new producer id; bring one with
    /// [`crate::TransactionShard::take_producer_id`].
    pub needs_producer_id: bool,
}

impl Errands {
    pub(super) fn is_empty(&self) -> bool {
        self.ended.is_empty() && !self.needs_producer_id
    }
}
