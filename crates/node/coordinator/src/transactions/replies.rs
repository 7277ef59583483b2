//! The transaction coordinator's replies.

use super::pending_markers::PendingMarkers;
use super::transaction::Producer;
use crate::shard_output::Step;
use keld_types::{ErrorCode, TopicPartition};

/// A partition and the result of verifying that it is in a transaction.
pub type PartitionVerdict = (TopicPartition, ErrorCode);

/// The transaction coordinator's reply to one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransactionReply {
    /// The operation succeeded and has no result.
    Done,
    /// The producer ID and epoch to continue with, after InitProducerId or EndTxn.
    Producer(Producer),
    /// For each requested partition, whether it is part of the producer's transaction, as an error
    /// code.
    Partitions(Vec<PartitionVerdict>),
    /// The request needs a new producer ID, so nothing was changed. The caller must retry with an
    /// unused producer ID.
    NeedsProducerId,
    /// The transaction markers to write, in reply to `TransactionShard::fetch_pending_markers`.
    PendingMarkers(PendingMarkers),
    /// The request failed.
    Error(ErrorCode),
}

impl From<ErrorCode> for TransactionReply {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

/// The records and replies produced by a call to a [`crate::TransactionShard`].
pub type TransactionStep = Step<TransactionReply>;
