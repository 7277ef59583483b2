//! EndTxn: the producer commits or aborts.
//!
//! In version 2 each end makes a new epoch. A producer that did not hear of it asks
//! again with the old one, and is told what the first request did:
//!
//! | state | abort, old epoch | abort, this epoch | commit, old epoch | commit, this epoch |
//! |---|---|---|---|---|
//! | Empty | fenced | aborted | fenced | invalid |
//! | CompleteAbort | done | aborted | fenced | invalid |
//! | CompleteCommit | invalid | aborted | done | invalid |
//!
//! A commit that meets an abort of the coordinator is fenced, not invalid (KAFKA-20785): the producer
//! was too slow, which its application can handle, and did nothing wrong.

use super::partitions::check;
use super::step::TransactionReply;
use super::transaction::{
    Decision, Producer, Transaction, TransactionStatus, TransactionVersion, after, is_last,
};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionalId};

/// How a producer ends its transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndTransaction {
    /// Its name.
    pub transactional_id: TransactionalId,
    /// Who asks.
    pub producer: Producer,
    /// Whether to commit.
    pub committed: bool,
    /// The version that the request speaks.
    pub version: TransactionVersion,
}

pub(super) fn end(
    current: Option<&Transaction>,
    request: &EndTransaction,
    fresh: Option<ProducerId>,
    now_ms: i64,
) -> Decision {
    let outcome = match (current, request.version) {
        (None, _) => Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING),
        (Some(current), TransactionVersion::V1) => end_first(current, request, now_ms),
        (Some(current), TransactionVersion::V2) => end_second(current, request, fresh, now_ms),
    };
    match outcome {
        Ok(Outcome::Begins(next)) => {
            // Told at once; the producer cannot begin its next transaction before this is complete.
            let reply = TransactionReply::Producer(next.completed_producer());
            Decision::Write(request.transactional_id.clone(), next, reply)
        }
        Ok(Outcome::IsDone(producer)) => Decision::Answer(TransactionReply::Producer(producer)),
        Ok(Outcome::NeedsProducerId) => Decision::Answer(TransactionReply::NeedsProducerId),
        Err(error) => Decision::Answer(TransactionReply::Error(error)),
    }
}

enum Outcome {
    /// The end is to be written.
    Begins(Box<Transaction>),
    /// It was, for an earlier request.
    IsDone(Producer),
    /// The epochs of the producer are used up.
    NeedsProducerId,
}

fn prepared(committed: bool) -> TransactionStatus {
    if committed { TransactionStatus::PrepareCommit } else { TransactionStatus::PrepareAbort }
}

fn end_first(
    current: &Transaction,
    request: &EndTransaction,
    now_ms: i64,
) -> Result<Outcome, ErrorCode> {
    check(current, request.producer)?;
    match (current.status, request.committed) {
        (TransactionStatus::Ongoing, committed) => {
            let next = current.next(prepared(committed), now_ms);
            let next = Transaction { version: TransactionVersion::V1, ..next };
            Ok(Outcome::Begins(Box::new(next)))
        }
        (TransactionStatus::CompleteCommit, true) | (TransactionStatus::CompleteAbort, false) => {
            Ok(Outcome::IsDone(current.producer))
        }
        (TransactionStatus::PrepareCommit, true) | (TransactionStatus::PrepareAbort, false) => {
            Err(ErrorCode::CONCURRENT_TRANSACTIONS)
        }
        _otherwise => Err(ErrorCode::INVALID_TXN_STATE),
    }
}

fn end_second(
    current: &Transaction,
    request: &EndTransaction,
    fresh: Option<ProducerId>,
    now_ms: i64,
) -> Result<Outcome, ErrorCode> {
    let EndTransaction { producer, committed, .. } = *request;
    if current.status.is_ending() {
        return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
    }
    let is_complete = matches!(
        current.status,
        TransactionStatus::CompleteCommit | TransactionStatus::CompleteAbort
    );
    if is_complete && is_before(producer, current) {
        return match (current.status, committed) {
            (TransactionStatus::CompleteCommit, true)
            | (TransactionStatus::CompleteAbort, false) => Ok(Outcome::IsDone(current.producer)),
            (TransactionStatus::CompleteAbort, true) => Err(ErrorCode::PRODUCER_FENCED),
            _aborts_what_is_committed => Err(ErrorCode::INVALID_TXN_STATE),
        };
    }
    check(current, producer)?;
    if committed && current.status != TransactionStatus::Ongoing {
        return Err(ErrorCode::INVALID_TXN_STATE);
    }
    let epoch = producer.epoch;
    if committed && epoch == ProducerEpoch::new(i16::MAX) {
        // Written by a release that gave this epoch away (KAFKA-20090): no marker could commit it.
        return Err(ErrorCode::PRODUCER_FENCED);
    }
    let next_id = match (is_last(epoch), fresh) {
        (false, _) => ProducerId::NONE,
        (true, Some(id)) => id,
        (true, None) => return Ok(Outcome::NeedsProducerId),
    };
    let is_ongoing = current.status == TransactionStatus::Ongoing;
    Ok(Outcome::Begins(Box::new(Transaction {
        producer: Producer { epoch: after(epoch), ..producer },
        next_id,
        last_epoch: epoch,
        started_ms: if is_ongoing { current.started_ms } else { now_ms },
        version: TransactionVersion::V2,
        ..current.next(prepared(committed), now_ms)
    })))
}

/// Whether the producer is the one that the end of the last transaction replaced.
fn is_before(producer: Producer, current: &Transaction) -> bool {
    let now = current.producer;
    let has_bumped = producer.id == now.id && after(producer.epoch) == now.epoch;
    let has_rotated = producer.id == current.previous_id
        && producer.id != now.id
        && is_last(producer.epoch)
        && now.epoch == ProducerEpoch::new(0);
    (has_bumped && producer.epoch != now.epoch) || has_rotated
}
