//! Adds partitions to a transaction and verifies that they were added.

use super::replies::TransactionReply;
use super::transaction::{Decision, Producer, Transaction, TransactionStatus, TransactionVersion};
use keld_types::{ErrorCode, TopicPartition, TransactionalId};

/// A request to add partitions to a producer's transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddPartitions {
    /// The producer's transactional ID.
    pub transactional_id: TransactionalId,
    /// The requesting producer's ID and epoch.
    pub producer: Producer,
    /// The partitions to add.
    pub partitions: Vec<TopicPartition>,
    /// The transaction protocol version of the request.
    pub version: TransactionVersion,
}

/// Handles AddPartitionsToTxn and AddOffsetsToTxn. A partition must be added before it gets
/// records, or it would never receive a marker.
pub(super) fn add(current: Option<&Transaction>, request: AddPartitions, now_ms: i64) -> Decision {
    let AddPartitions { transactional_id: id, producer, partitions, version } = request;
    let refuse = |error| Decision::Answer(TransactionReply::Error(error));
    let Some(current) = current else { return refuse(ErrorCode::INVALID_PRODUCER_ID_MAPPING) };
    // Check this before the producer, which may already use its next ID (KAFKA-18660).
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

/// Verifies that partitions belong to a producer's transaction. A partition leader requests this
/// before it appends the transaction's first batch.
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

/// Checks that `producer` has the current producer ID and epoch.
pub(super) fn check(current: &Transaction, producer: Producer) -> Result<(), ErrorCode> {
    if current.producer.id != producer.id {
        return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    }
    if current.producer.epoch != producer.epoch {
        return Err(ErrorCode::PRODUCER_FENCED);
    }
    Ok(())
}
