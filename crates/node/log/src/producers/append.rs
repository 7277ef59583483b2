//! Validates an append against one producer's state and computes the change before any write.

use super::producer_state::{BatchMetadata, ProducerEntry, RecentBatches};
use crate::error::AppendError;
use keld_record::BatchHeader;
use keld_types::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use smallvec::SmallVec;

/// A transaction that a marker has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CompletedTxn {
    pub(crate) producer_id: ProducerId,
    pub(crate) first_offset: Offset,
    /// The offset of the marker that ended the transaction.
    pub(crate) last_offset: Offset,
    pub(crate) is_aborted: bool,
}

/// The end of a transaction, read from a control batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Marker {
    pub(crate) is_abort: bool,
    pub(crate) coordinator_epoch: i32,
    pub(crate) timestamp: i64,
}

/// The producer checks to apply, which depend on the origin of the append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProducerChecks {
    /// The append comes from a client, so sequence numbers and producer epochs are checked.
    Client { must_begin_at_zero: bool },
    /// The append comes from one of the node's own coordinators, so epochs are checked but sequence
    /// numbers are not.
    Coordinator,
    /// The batches come from replication or log recovery, so the producer state is not checked. The
    /// leader has already checked it.
    Replay,
}

/// The pending change to one producer's state from one append.
#[derive(Clone, Debug)]
pub(crate) struct ProducerAppend {
    producer_id: ProducerId,
    rules: ProducerChecks,
    /// The producer's state before the append.
    current: ProducerEntry,
    /// The producer's state after the append. Its history of recent batches, used for duplicate
    /// detection, holds only the newly appended batches.
    updated: ProducerEntry,
    started: SmallVec<Offset, 1>,
}

impl ProducerAppend {
    /// Starts collecting one append's changes to a producer, beginning with the producer's current
    /// state, if any.
    pub(crate) fn new(
        producer_id: ProducerId,
        current: Option<&ProducerEntry>,
        rules: ProducerChecks,
    ) -> Self {
        let current = current.copied().unwrap_or_else(ProducerEntry::empty);
        let updated = ProducerEntry { window: RecentBatches::EMPTY, ..current };
        Self { producer_id, rules, current, updated, started: SmallVec::new() }
    }

    pub(crate) fn producer_id(&self) -> ProducerId {
        self.producer_id
    }

    pub(crate) fn updated(&self) -> &ProducerEntry {
        &self.updated
    }

    /// First offsets of the transactions that this append opened.
    pub(crate) fn started(&self) -> &[Offset] {
        &self.started
    }

    /// Validates and applies a data batch whose offsets are already assigned.
    pub(crate) fn data(
        &mut self,
        partition: &TopicPartition,
        header: &BatchHeader,
    ) -> Result<(), AppendError> {
        let base_offset = header.base_offset;
        self.check_epoch(partition, header.producer_epoch)?;
        if let ProducerChecks::Client { must_begin_at_zero } = self.rules {
            self.check_sequence(partition, header, must_begin_at_zero)?;
        }
        if self.updated.producer_epoch != header.producer_epoch {
            self.updated.window = RecentBatches::EMPTY;
            self.updated.producer_epoch = header.producer_epoch;
        }
        self.updated.window.push(BatchMetadata::of(header));
        self.updated.last_timestamp = header.max_timestamp;
        match (self.updated.current_txn_first_offset, header.is_transactional()) {
            (Some(_), false) if self.rules != ProducerChecks::Replay => {
                Err(AppendError::InvalidTxnState {
                    partition: partition.clone(),
                    producer_id: self.producer_id,
                    reason: "expected a transactional write",
                })
            }
            (None, true) => {
                self.updated.current_txn_first_offset = Some(base_offset);
                self.started.push(base_offset);
                Ok(())
            }
            (Some(_), _) | (None, false) => Ok(()),
        }
    }

    /// Validates and applies a transaction marker at `offset`.
    pub(crate) fn marker(
        &mut self,
        partition: &TopicPartition,
        epoch: ProducerEpoch,
        marker: Marker,
        offset: Offset,
    ) -> Result<Option<CompletedTxn>, AppendError> {
        self.check_epoch(partition, epoch)?;
        if self.updated.coordinator_epoch > marker.coordinator_epoch
            && self.rules != ProducerChecks::Replay
        {
            return Err(AppendError::TransactionCoordinatorFenced {
                partition: partition.clone(),
                producer_id: self.producer_id,
                found: marker.coordinator_epoch,
                current: self.updated.coordinator_epoch,
            });
        }
        // A transaction without records neither holds back the LSO nor needs an index entry.
        let completed = self.updated.current_txn_first_offset.map(|first_offset| CompletedTxn {
            producer_id: self.producer_id,
            first_offset,
            last_offset: offset,
            is_aborted: marker.is_abort,
        });
        if self.updated.producer_epoch != epoch {
            self.updated.window = RecentBatches::EMPTY;
            self.updated.producer_epoch = epoch;
        }
        self.updated.coordinator_epoch = marker.coordinator_epoch;
        self.updated.current_txn_first_offset = None;
        self.updated.last_timestamp = marker.timestamp;
        Ok(completed)
    }

    fn check_epoch(
        &self,
        partition: &TopicPartition,
        epoch: ProducerEpoch,
    ) -> Result<(), AppendError> {
        if epoch >= self.updated.producer_epoch || self.rules == ProducerChecks::Replay {
            return Ok(());
        }
        Err(AppendError::InvalidProducerEpoch {
            partition: partition.clone(),
            producer_id: self.producer_id,
            found: epoch,
            current: self.updated.producer_epoch,
        })
    }

    fn check_sequence(
        &self,
        partition: &TopicPartition,
        header: &BatchHeader,
        must_begin_at_zero: bool,
    ) -> Result<(), AppendError> {
        let first = header.base_sequence;
        let may_begin = first <= 0 || !must_begin_at_zero;
        let (last, fits) = if header.producer_epoch != self.updated.producer_epoch {
            // A new epoch must start at sequence 0, unless the producer is unknown.
            let last = self.updated.last_sequence();
            (last, first == 0 || (may_begin && self.updated.producer_epoch == ProducerEpoch::NONE))
        } else {
            let last = if !self.updated.window.is_empty() {
                self.updated.last_sequence()
            } else if header.producer_epoch == self.current.producer_epoch {
                self.current.last_sequence()
            } else {
                -1
            };
            let follows =
                i64::from(first) == i64::from(last) + 1 || (first == 0 && last == i32::MAX);
            // Unless it must begin at 0, an unknown producer may begin at any sequence number.
            let is_first = may_begin && self.updated.window.is_empty();
            (last, follows || (is_first && self.current.producer_epoch == ProducerEpoch::NONE))
        };
        if fits {
            return Ok(());
        }
        Err(AppendError::OutOfOrderSequence {
            partition: partition.clone(),
            producer_id: self.producer_id,
            found: first,
            last,
        })
    }
}
