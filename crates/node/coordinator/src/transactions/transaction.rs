//! The state of one transactional ID: its producer and its current transaction.
//!
//! ```text
//!            ┌────────── the next producer ──────────┐
//!            ↓                                       │
//! (none) → Empty → Ongoing → PrepareCommit → CompleteCommit
//!                   ↑  └───→ PrepareAbort  → CompleteAbort
//!                   └──────── the next transaction ──┘
//! ```
//!
//! A version 2 producer may abort a transaction that never began, so `Empty` and the complete
//! states also lead to `PrepareAbort`. An idle transactional ID expires only from those states.

use keld_types::{ProducerEpoch, ProducerId, TopicPartition, TransactionalId};
use std::collections::BTreeSet;

/// A producer ID and epoch. A producer with an older pair is fenced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Producer {
    /// The producer ID, as it appears in the producer's record batches.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

impl Producer {
    /// The placeholder for a missing producer ID and epoch.
    pub const NONE: Self = Self { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };
}

/// The version of the transaction protocol (`transaction.version`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum TransactionVersion {
    /// `transaction.version` levels 0 and 1: a producer keeps its epoch across transactions.
    #[default]
    V1,
    /// `transaction.version` level 2 (KIP-890): the producer epoch is bumped after every
    /// transaction, so that late writes cannot leak into the next one.
    V2,
}

impl TransactionVersion {
    /// The protocol version for a `transaction.version` level.
    pub const fn of_level(level: i16) -> Self {
        if level >= 2 { Self::V2 } else { Self::V1 }
    }

    /// The `transaction.version` level that `__transaction_state` records store for this protocol
    /// version.
    pub const fn level(self) -> i16 {
        match self {
            Self::V1 => 0,
            Self::V2 => 2,
        }
    }
}

/// The state of a transaction, with Kafka's names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransactionStatus {
    /// The producer is initialized and has not started a transaction.
    Empty,
    /// Partitions have been added to the transaction.
    Ongoing,
    /// The transaction will commit, and its markers are being written.
    PrepareCommit,
    /// The transaction will abort, and its markers are being written.
    PrepareAbort,
    /// The transaction is committed: every partition in it has received its commit marker.
    CompleteCommit,
    /// The transaction is aborted: every partition in it has received its abort marker.
    CompleteAbort,
}

impl TransactionStatus {
    /// All transaction states, indexed by the numeric IDs that represent them in log records.
    const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    pub(super) fn id(self) -> i8 {
        let position = Self::ALL.iter().position(|status| *status == self);
        position.and_then(|id| i8::try_from(id).ok()).unwrap_or_default()
    }

    pub(super) fn of_id(id: i8) -> Option<Self> {
        Self::ALL.get(usize::try_from(id).ok()?).copied()
    }

    /// The state's name in ListTransactions and DescribeTransactions.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether `name` is a Kafka transaction state, including the two that Keld never uses.
    pub fn is_known(name: &str) -> bool {
        Self::ALL.iter().any(|status| status.name() == name)
            || matches!(name, "Dead" | "PrepareEpochFence")
    }

    /// Whether the transaction is in a prepare state, awaiting its markers.
    pub(super) const fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A transactional ID's state, for ListTransactions and DescribeTransactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionInfo {
    /// The current producer ID and epoch.
    pub producer: Producer,
    /// The transaction's state.
    pub status: TransactionStatus,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// The transaction's start time in Unix milliseconds, or -1 if the producer has not started a
    /// transaction.
    pub started_ms: i64,
    /// The partitions in the transaction.
    pub partitions: Vec<TopicPartition>,
}

/// The timeout value that marks a two-phase commit transaction (KIP-939), which never times out.
/// Kafka uses the same value.
pub const NEVER_MS: i32 = i32::MAX;

/// The state of a transactional ID. Every field except `last_epoch` is stored in the ID's newest
/// `__transaction_state` record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Transaction {
    pub(super) producer: Producer,
    /// The producer ID that the transactional ID had before its latest state change, used to
    /// recognize retries.
    pub(super) previous_id: ProducerId,
    /// The producer ID that replaces the current one when the transaction completes, if the current
    /// ID has run out of epochs.
    pub(super) next_id: ProducerId,
    /// The producer's epoch before its last epoch bump, used to recognize retried requests. Kafka's
    /// record does not store it, so it is lost on coordinator failover.
    pub(super) last_epoch: ProducerEpoch,
    pub(super) timeout_ms: i32,
    pub(super) status: TransactionStatus,
    pub(super) partitions: BTreeSet<TopicPartition>,
    pub(super) started_ms: i64,
    pub(super) updated_ms: i64,
    /// The transaction protocol version of the client request that put the transaction in its
    /// current state.
    pub(super) version: TransactionVersion,
}

/// The highest epoch that is given to a producer. The epoch above it is reserved for fencing that
/// producer.
const EPOCH_LAST: ProducerEpoch = ProducerEpoch::new(i16::MAX - 1);

/// Whether a producer with `epoch` has no higher producer epoch left to use, so that it needs a new
/// producer ID.
pub(super) fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch >= EPOCH_LAST
}

/// Returns the producer epoch after `epoch`, saturating at `i16::MAX`.
pub(super) fn after(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch::new(epoch.get().saturating_add(1))
}

impl Transaction {
    /// Returns a copy of the transaction in the state `status`. The producer ID is saved in
    /// `previous_id` to recognize retries.
    pub(super) fn next(&self, status: TransactionStatus, now_ms: i64) -> Self {
        Self { previous_id: self.producer.id, status, updated_ms: now_ms, ..self.clone() }
    }

    /// Returns the `CompleteCommit` or `CompleteAbort` state that follows once all transaction
    /// markers are written.
    pub(super) fn complete(&self, now_ms: i64) -> Self {
        let status = match self.status {
            TransactionStatus::PrepareCommit => TransactionStatus::CompleteCommit,
            _aborted => TransactionStatus::CompleteAbort,
        };
        Self {
            producer: self.completed_producer(),
            next_id: ProducerId::NONE,
            partitions: BTreeSet::new(),
            ..self.next(status, now_ms)
        }
    }

    /// The producer ID and epoch that the transactional ID will have once the transaction's commit
    /// or abort is complete.
    pub(super) fn completed_producer(&self) -> Producer {
        if self.version == TransactionVersion::V2 && self.next_id != ProducerId::NONE {
            Producer { id: self.next_id, epoch: ProducerEpoch::new(0) }
        } else {
            self.producer
        }
    }

    /// Returns the state in which the coordinator aborts the open transaction and fences its
    /// producer. A producer that has run out of epochs needs the unused producer ID `fresh`.
    /// Returns `None` if that ID is needed but missing.
    pub(super) fn fence(
        &self,
        version: TransactionVersion,
        fresh: Option<ProducerId>,
        now_ms: i64,
    ) -> Option<Self> {
        let epoch = self.producer.epoch;
        let producer = Producer { epoch: after(epoch), ..self.producer };
        let next = self.next(TransactionStatus::PrepareAbort, now_ms);
        Some(match version {
            TransactionVersion::V1 => {
                Self { producer, last_epoch: ProducerEpoch::NONE, version, ..next }
            }
            // Bump the epoch only once, so that the producer can treat this as its own abort
            // (KAFKA-19367). An exhausted ID is replaced as in any other end (KAFKA-20090).
            TransactionVersion::V2 => {
                let next_id = if is_exhausted(epoch) { fresh? } else { ProducerId::NONE };
                Self { producer, next_id, last_epoch: epoch, version, ..next }
            }
        })
    }

    /// Whether the transaction is ongoing and subject to a timeout.
    pub(super) fn can_time_out(&self) -> bool {
        self.status == TransactionStatus::Ongoing && self.timeout_ms != NEVER_MS
    }

    pub(super) fn info(&self) -> TransactionInfo {
        TransactionInfo {
            producer: self.producer,
            status: self.status,
            timeout_ms: self.timeout_ms,
            started_ms: self.started_ms,
            partitions: self.partitions.iter().cloned().collect(),
        }
    }
}

/// The transaction coordinator's decision on a request: whether to write a new transaction state,
/// and what to reply.
#[derive(Debug)]
pub(super) enum Decision {
    /// Write this new transaction state to `__transaction_state`, and send the reply once the
    /// record is committed.
    Write(TransactionalId, Box<Transaction>, super::TransactionReply),
    /// Write nothing, and send this reply once all earlier writes to `__transaction_state` are
    /// committed.
    Answer(super::TransactionReply),
}
