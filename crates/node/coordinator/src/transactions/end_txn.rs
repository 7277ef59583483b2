//! EndTxn: commits or aborts a transaction.
//!
//! With transaction version 2, every EndTxn bumps the producer epoch. A producer that missed the
//! response retries with the old epoch and gets the first request's result:
//!
//! | state | abort, old epoch | abort, this epoch | commit, old epoch | commit, this epoch |
//! |---|---|---|---|---|
//! | Empty | fenced | aborted | fenced | invalid |
//! | CompleteAbort | done | aborted | fenced | invalid |
//! | CompleteCommit | invalid | aborted | done | invalid |
//!
//! A commit after the coordinator has aborted is fenced, not invalid (KAFKA-20785). The producer
//! was only too slow, which its application can recover from.

use super::add_partitions::check;
use super::replies::TransactionReply;
use super::transaction::{
    Decision, Producer, Transaction, TransactionStatus, TransactionVersion, after, is_exhausted,
};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionalId};

/// An EndTxn request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndTransaction {
    /// The producer's transactional ID.
    pub transactional_id: TransactionalId,
    /// The requesting producer's ID and epoch.
    pub producer: Producer,
    /// Whether to commit rather than abort.
    pub committed: bool,
    /// The transaction protocol version of the request.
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
        (Some(current), TransactionVersion::V1) => end_v1(current, request, now_ms),
        (Some(current), TransactionVersion::V2) => end_v2(current, request, fresh, now_ms),
    };
    match outcome {
        Ok(Outcome::Begins(next)) => {
            // Reply before the markers are written. The next transaction cannot start until they
            // are.
            let reply = TransactionReply::Producer(next.completed_producer());
            Decision::Write(request.transactional_id.clone(), next, reply)
        }
        Ok(Outcome::IsDone(producer)) => Decision::Answer(TransactionReply::Producer(producer)),
        Ok(Outcome::NeedsProducerId) => Decision::Answer(TransactionReply::NeedsProducerId),
        Err(error) => Decision::Answer(TransactionReply::Error(error)),
    }
}

enum Outcome {
    /// The commit or abort begins. Holds the `PrepareCommit` or `PrepareAbort` transaction state
    /// that must be written to the log.
    Begins(Box<Transaction>),
    /// An earlier EndTxn request already completed the transaction. Holds the producer ID and epoch
    /// to reply with.
    IsDone(Producer),
    /// The producer's epochs are exhausted, so a new producer ID is needed.
    NeedsProducerId,
}

fn prepared(committed: bool) -> TransactionStatus {
    if committed { TransactionStatus::PrepareCommit } else { TransactionStatus::PrepareAbort }
}

fn end_v1(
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

fn end_v2(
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
    let next_id = match (is_exhausted(epoch), fresh) {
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

/// Whether `producer` is the ID and epoch that the transactional ID had before its last epoch bump.
/// An EndTxn request that carries this old pair is a retry.
fn is_before(producer: Producer, current: &Transaction) -> bool {
    let now = current.producer;
    let has_bumped = producer.id == now.id && after(producer.epoch) == now.epoch;
    let has_rotated = producer.id == current.previous_id
        && producer.id != now.id
        && is_exhausted(producer.epoch)
        && now.epoch == ProducerEpoch::new(0);
    (has_bumped && producer.epoch != now.epoch) || has_rotated
}
