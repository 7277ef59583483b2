//! Partitions that join a transaction, and whether they have.

use super::step::TransactionReply;
use super::transaction::{Decision, Producer, Transaction, TransactionStatus, TransactionVersion};
use keld_types::{ErrorCode, TopicPartition, TransactionalId};

/// Partitions that a producer is about to write to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddPartitions {
    /// The producer's name.
    pub transactional_id: TransactionalId,
    /// Who asks.
    pub producer: Producer,
    /// What joins its transaction.
    pub partitions: Vec<TopicPartition>,
    /// The version that the request speaks.
    pub version: TransactionVersion,
}

/// AddPartitionsToTxn and AddOffsetsToTxn: the coordinator has to know of a partition before it has
/// records, or nobody would end the transaction there.
pub(super) fn add(current: Option<&Transaction>, request: AddPartitions, now_ms: i64) -> Decision {
    let AddPartitions { transactional_id: id, producer, partitions, version } = request;
    let refuse = |error| Decision::Answer(TransactionReply::Error(error));
    let Some(current) = current else { return refuse(ErrorCode::INVALID_PRODUCER_ID_MAPPING) };
    // Before the producer is looked at: it may be the one that follows (KAFKA-18660).
    if current.status.is_ending() {
        return refuse(ErrorCode::CONCURRENT_TRANSACTIONS);
    }
    if let Err(error) = check(current, producer) {
        return refuse(error);
    }
    let is_ongoing = current.status == TransactionStatus::Ongoing;
    if is_ongoing && partitions.iter().all(|it| current.partitions.contains(it)) {
        return Decision::Answer(TransactionReply::Done);
    }
    let mut next = current.next(TransactionStatus::Ongoing, now_ms);
    next.partitions.extend(partitions);
    next.version = version;
    if !is_ongoing {
        next.started_ms = now_ms;
    }
    Decision::Write(id, Box::new(next), TransactionReply::Done)
}

/// A partition's leader asks before it takes the first record of a transaction.
pub(super) fn verify(
    current: Option<&Transaction>,
    producer: Producer,
    partitions: Vec<TopicPartition>,
) -> TransactionReply {
    let Some(current) = current else {
        return TransactionReply::Error(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    };
    if let Err(error) = check(current, producer) {
        return TransactionReply::Error(error);
    }
    if current.status.is_ending() {
        return TransactionReply::Error(ErrorCode::CONCURRENT_TRANSACTIONS);
    }
    let verdicts = partitions.into_iter().map(|partition| {
        let error = if current.partitions.contains(&partition) {
            ErrorCode::NONE
        } else {
            ErrorCode::TRANSACTION_ABORTABLE
        };
        (partition, error)
    });
    TransactionReply::Partitions(verdicts.collect())
}

/// Whether this is the producer that may write.
pub(super) fn check(current: &Transaction, producer: Producer) -> Result<(), ErrorCode> {
    if current.producer.id != producer.id {
        return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    }
    if current.producer.epoch != producer.epoch {
        return Err(ErrorCode::PRODUCER_FENCED);
    }
    Ok(())
}
