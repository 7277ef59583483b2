//! What a call to the shard wants done.

use super::errand::Errands;
use super::transaction::Producer;
use crate::step::Step;
use keld_types::{ErrorCode, TopicPartition};

/// Whether a partition is part of a transaction.
pub type PartitionVerdict = (TopicPartition, ErrorCode);

/// The answer to one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransactionReply {
    /// Done, and there is nothing to tell.
    Done,
    /// The producer that may go on: to InitProducerId and EndTxn.
    Producer(Producer),
    /// To a verification, partition by partition.
    Partitions(Vec<PartitionVerdict>),
    /// Nothing was changed: ask again with a producer id that nobody has.
    NeedsProducerId,
    /// To the driver that asked what there is to do.
    Errands(Errands),
    /// The request failed.
    Error(ErrorCode),
}

impl From<ErrorCode> for TransactionReply {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

/// What a call to a [`crate::TransactionShard`] wants done.
pub type TransactionStep = Step<TransactionReply>;
