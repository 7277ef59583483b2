//! InitProducerId for transactional producers.

use super::replies::TransactionReply;
use super::transaction::{
    Decision, Producer, Transaction, TransactionStatus, TransactionVersion, after, is_exhausted,
};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionalId};
use std::collections::BTreeSet;

/// An InitProducerId request, sent when a producer starts or recovers from an error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Initialize {
    /// The producer's transactional ID.
    pub transactional_id: TransactionalId,
    /// The transaction timeout, already validated by the caller.
    pub timeout_ms: i32,
    /// The producer's current ID and epoch, if it is bumping its own epoch (KIP-360).
    pub expected: Option<Producer>,
}

/// Assigns the transactional ID's next producer ID and epoch, fencing all earlier ones.
pub(super) fn initialize(
    current: Option<&Transaction>,
    request: Initialize,
    version: TransactionVersion,
    fresh: Option<ProducerId>,
    now_ms: i64,
) -> Decision {
    let Initialize { transactional_id, timeout_ms, expected } = request;
    let refuse = |error| Decision::Answer(TransactionReply::Error(error));
    let make = |id, base: &Transaction, last_epoch| {
        let producer = Producer { id, epoch: ProducerEpoch::new(0) };
        let next = Transaction { last_epoch, ..renewed(base, producer, timeout_ms, now_ms) };
        Decision::Write(
            transactional_id.clone(),
            Box::new(next),
            TransactionReply::Producer(producer),
        )
    };
    let Some(current) = current else {
        let Some(id) = fresh else { return Decision::Answer(TransactionReply::NeedsProducerId) };
        return make(id, &uninitialized(id), ProducerEpoch::NONE);
    };
    if current.status.is_ending() {
        return refuse(ErrorCode::CONCURRENT_TRANSACTIONS);
    }
    let epoch = current.producer.epoch;
    if let Some(expected) = expected
        && !is_current_or_retry(expected, current)
    {
        return refuse(ErrorCode::PRODUCER_FENCED);
    }
    if current.status == TransactionStatus::Ongoing {
        // Abort the open transaction first. The producer retries and then gets a new epoch.
        let reply = TransactionReply::Error(ErrorCode::CONCURRENT_TRANSACTIONS);
        return match current.fence(version, fresh, now_ms) {
            Some(next) => Decision::Write(transactional_id, Box::new(next), reply),
            None => Decision::Answer(TransactionReply::NeedsProducerId),
        };
    }
    let is_retry = expected.is_some_and(|it| it != current.producer);
    if !is_retry && is_exhausted(epoch) {
        let Some(id) = fresh else { return Decision::Answer(TransactionReply::NeedsProducerId) };
        let last_epoch = if expected.is_some() { epoch } else { ProducerEpoch::NONE };
        return make(id, current, last_epoch);
    }
    let (epoch, last_epoch) = match expected {
        // A retry gets the same epoch as the first request.
        Some(_) if is_retry => (epoch, current.last_epoch),
        Some(_) => (after(epoch), epoch),
        None => (after(epoch), ProducerEpoch::NONE),
    };
    let producer = Producer { epoch, ..current.producer };
    let next = Transaction { last_epoch, ..renewed(current, producer, timeout_ms, now_ms) };
    Decision::Write(transactional_id, Box::new(next), TransactionReply::Producer(producer))
}

/// Whether `expected`, the producer ID and epoch in an InitProducerId request, is valid. It must be
/// the transactional ID's current pair, or the previous pair if the producer is retrying after a
/// lost response.
fn is_current_or_retry(expected: Producer, current: &Transaction) -> bool {
    let has_last_epoch = expected.epoch == current.last_epoch;
    expected == current.producer
        || (expected.id == current.producer.id && has_last_epoch)
        || (expected.id == current.previous_id && is_exhausted(expected.epoch) && has_last_epoch)
}

/// The placeholder state of a transactional ID before its first producer.
fn uninitialized(id: ProducerId) -> Transaction {
    Transaction {
        producer: Producer { id, epoch: ProducerEpoch::NONE },
        previous_id: id,
        next_id: ProducerId::NONE,
        last_epoch: ProducerEpoch::NONE,
        timeout_ms: 0,
        status: TransactionStatus::Empty,
        partitions: BTreeSet::new(),
        started_ms: -1,
        updated_ms: 0,
        version: TransactionVersion::V1,
    }
}

/// Builds the `Empty` transaction state that follows `base` when a producer gets a new producer ID
/// or epoch.
fn renewed(base: &Transaction, producer: Producer, timeout_ms: i32, now_ms: i64) -> Transaction {
    Transaction {
        producer,
        timeout_ms,
        partitions: BTreeSet::new(),
        started_ms: -1,
        next_id: ProducerId::NONE,
        ..base.next(TransactionStatus::Empty, now_ms)
    }
}
