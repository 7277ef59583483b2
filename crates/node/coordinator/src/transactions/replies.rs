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
    /// The request to the transaction coordinator succeeded, and there is no response data.
    Done,
    /// The producer ID and epoch that the producer must use from now on, in reply to InitProducerId
    /// or EndTxn.
    Producer(Producer),
    /// The result of verifying each requested partition: an error code that says whether the
    /// partition is part of the producer's transaction.
    Partitions(Vec<PartitionVerdict>),
    /// The request needs a new producer ID, so nothing was changed. The caller must retry with an
    /// unused producer ID.
    NeedsProducerId,
    /// The transaction markers to write, in reply to `TransactionShard::fetch_pending_markers`.
    PendingMarkers(PendingMarkers),
    /// The request to the transaction coordinator failed with this error.
    Error(ErrorCode),
}

impl From<ErrorCode> for TransactionReply {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

/// The records and replies produced by a call to a [`crate::TransactionShard`].
pub type TransactionStep = Step<TransactionReply>;
