//! InitProducerId of a transactional producer.

use super::step::TransactionReply;
use super::transaction::{
    Decision, Producer, Transaction, TransactionStatus, TransactionVersion, after, is_last,
};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionalId};
use std::collections::BTreeSet;

/// What a producer asks for when it begins, or goes on after an error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Initialize {
    /// Its name.
    pub transactional_id: TransactionalId,
    /// How long its transactions may take; checked.
    pub timeout_ms: i32,
    /// Who it was so far, if it wants to stay that (KIP-360).
    pub expected: Option<Producer>,
}

/// Who a producer of this name is from now on; others of the name are fenced.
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
        return make(id, &unborn(id), ProducerEpoch::NONE);
    };
    if current.status.is_ending() {
        return refuse(ErrorCode::CONCURRENT_TRANSACTIONS);
    }
    let epoch = current.producer.epoch;
    if let Some(expected) = expected
        && !is_of(expected, current)
    {
        return refuse(ErrorCode::PRODUCER_FENCED);
    }
    if current.status == TransactionStatus::Ongoing {
        // The producer asks again, and is given another epoch when the old transaction is gone.
        let reply = TransactionReply::Error(ErrorCode::CONCURRENT_TRANSACTIONS);
        return match current.fence(version, fresh, now_ms) {
            Some(next) => Decision::Write(transactional_id, Box::new(next), reply),
            None => Decision::Answer(TransactionReply::NeedsProducerId),
        };
    }
    let is_retry = expected.is_some_and(|it| it != current.producer);
    if !is_retry && is_last(epoch) {
        let Some(id) = fresh else { return Decision::Answer(TransactionReply::NeedsProducerId) };
        let last_epoch = if expected.is_some() { epoch } else { ProducerEpoch::NONE };
        return make(id, current, last_epoch);
    }
    let (epoch, last_epoch) = match expected {
        // What was done for the first request is the answer to the second, too.
        Some(_) if is_retry => (epoch, current.last_epoch),
        Some(_) => (after(epoch), epoch),
        None => (after(epoch), ProducerEpoch::NONE),
    };
    let producer = Producer { epoch, ..current.producer };
    let next = Transaction { last_epoch, ..renewed(current, producer, timeout_ms, now_ms) };
    Decision::Write(transactional_id, Box::new(next), TransactionReply::Producer(producer))
}

/// Whether the producer is the one that is known, or was that just before its last request, of which
/// it may not have heard.
fn is_of(expected: Producer, current: &Transaction) -> bool {
    let has_last_epoch = expected.epoch == current.last_epoch;
    expected == current.producer
        || (expected.id == current.producer.id && has_last_epoch)
        || (expected.id == current.previous_id && is_last(expected.epoch) && has_last_epoch)
}

/// What a name has before its first producer.
fn unborn(id: ProducerId) -> Transaction {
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

/// Empty, for a new producer.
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
