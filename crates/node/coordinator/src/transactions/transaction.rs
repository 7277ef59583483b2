//! One transactional id: its producer, and the transaction it is in.
//!
//! ```text
//!            ┌────────── the next producer ──────────┐
//!            ↓                                       │
//! (none) → Empty → Ongoing → PrepareCommit → CompleteCommit
//!                   ↑  └───→ PrepareAbort  → CompleteAbort
//!                   └──────── the next transaction ──┘
//! ```
//!
//! A producer of version 2 may abort what never began: Empty and the Complete states
//! lead to PrepareAbort, too. What is silent for long is forgotten from Empty and the Complete
//! states.

use keld_types::{ProducerEpoch, ProducerId, TopicPartition, TransactionalId};
use std::collections::BTreeSet;

/// A producer's id and epoch: whoever has an older pair is fenced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Producer {
    /// The id that its records carry.
    pub id: ProducerId,
    /// How often it was made anew.
    pub epoch: ProducerEpoch,
}

impl Producer {
    /// Nobody.
    pub const NONE: Self = Self { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };
}

/// How producers and brokers agree on a transaction (`transaction.version`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum TransactionVersion {
    /// Levels 0 and 1: a producer keeps its epoch from transaction to transaction.
    #[default]
    V1,
    /// Level 2 (KIP-890): every end of a transaction makes a new epoch, so that nothing of one
    /// transaction can reach the next.
    V2,
}

impl TransactionVersion {
    /// What a level of `transaction.version` means.
    pub const fn of_level(level: i16) -> Self {
        if level >= 2 { Self::V2 } else { Self::V1 }
    }

    /// The level, as records carry it.
    pub const fn level(self) -> i16 {
        match self {
            Self::V1 => 0,
            Self::V2 => 2,
        }
    }
}

/// Where a transaction stands, by Kafka's numbers and names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransactionStatus {
    /// A producer was made, and did nothing yet.
    Empty,
    /// Partitions were added.
    Ongoing,
    /// It will be committed, whatever happens.
    PrepareCommit,
    /// It will be aborted, whatever happens.
    PrepareAbort,
    /// Every partition has the marker.
    CompleteCommit,
    /// Every partition has the marker.
    CompleteAbort,
}

impl TransactionStatus {
    /// All of them, by their numbers.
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

    /// The name that tools show.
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

    /// Whether the name is one that Kafka knows: two of its states are never seen here.
    pub fn is_known(name: &str) -> bool {
        Self::ALL.iter().any(|status| status.name() == name)
            || matches!(name, "Dead" | "PrepareEpochFence")
    }

    /// Whether markers are on their way.
    pub(super) const fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A transactional id as tools see it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionInfo {
    /// The producer that may write, or has written.
    pub producer: Producer,
    /// Where the transaction stands.
    pub status: TransactionStatus,
    /// How long a transaction may take.
    pub timeout_ms: i32,
    /// When it began, −1 before the first.
    pub started_ms: i64,
    /// The partitions that are part of it.
    pub partitions: Vec<TopicPartition>,
}

/// The timeout of transactions that an outside coordinator ends (KIP-939): they have all the time there
/// is. Kafka tells them by this number, too.
pub const NEVER_MS: i32 = i32::MAX;

/// What is remembered of a transactional id. All but `last_epoch` is what its newest record says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Transaction {
    pub(super) producer: Producer,
    /// The producer id before the latest change.
    pub(super) previous_id: ProducerId,
    /// The id that follows when the transaction is complete: the epochs of this one are used up.
    pub(super) next_id: ProducerId,
    /// The epoch that the same producer had before; a retry of its request is recognized by it.
    /// Kafka's record has no place for it, so it is forgotten when the coordinator moves.
    pub(super) last_epoch: ProducerEpoch,
    pub(super) timeout_ms: i32,
    pub(super) status: TransactionStatus,
    pub(super) partitions: BTreeSet<TopicPartition>,
    pub(super) started_ms: i64,
    pub(super) updated_ms: i64,
    /// Of the client that brought it here.
    pub(super) version: TransactionVersion,
}

/// The last epoch that a producer is given: the one above is for fencing it.
const EPOCH_LAST: ProducerEpoch = ProducerEpoch::new(i16::MAX - 1);

/// Whether a producer with this epoch can be given no newer one.
pub(super) fn is_last(epoch: ProducerEpoch) -> bool {
    epoch >= EPOCH_LAST
}

/// The epoch after this one. There is none after the one that fences the last.
pub(super) fn after(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch::new(epoch.get().saturating_add(1))
}

impl Transaction {
    /// The state that follows: the producer's id moves to where retries look for it.
    pub(super) fn next(&self, status: TransactionStatus, now_ms: i64) -> Self {
        Self { previous_id: self.producer.id, status, updated_ms: now_ms, ..self.clone() }
    }

    /// All markers are written.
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

    /// Who may write once the transaction is complete.
    pub(super) fn completed_producer(&self) -> Producer {
        if self.version == TransactionVersion::V2 && self.next_id != ProducerId::NONE {
            Producer { id: self.next_id, epoch: ProducerEpoch::new(0) }
        } else {
            self.producer
        }
    }

    /// Aborts the open transaction in the name of the coordinator; its producer is fenced. `None`
    /// when that takes a producer id and there is none.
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
            // The one bump there is: the producer may take it for the end that it asked for itself
            // (KAFKA-19367). A used-up id is replaced here as in any other end (KAFKA-20090).
            TransactionVersion::V2 => {
                let next_id = if is_last(epoch) { fresh? } else { ProducerId::NONE };
                Self { producer, next_id, last_epoch: epoch, version, ..next }
            }
        })
    }

    /// Whether it is to be aborted by itself some day.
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

/// What to do with a request, decided on what the log says.
#[derive(Debug)]
pub(super) enum Decision {
    /// Write a new state, and answer when that is committed.
    Write(TransactionalId, Box<Transaction>, super::TransactionReply),
    /// Answer when all that was written before is committed.
    Answer(super::TransactionReply),
}
