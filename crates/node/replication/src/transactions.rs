//! The leader's checks on transactional appends and markers.
//!
//! A transaction that is open in the log but unknown to its coordinator would never end, and would
//! block the last stable offset forever. Its first batch is therefore appended only if the
//! coordinator verified that the partition is in the transaction and no marker has arrived since
//! the verification started. After a marker, the verification may refer to a finished transaction.
//! A [`VerificationGuard`] identifies one verification. Guards are in memory only and are valid for
//! one leader epoch.

use crate::append::{Append, Appended};
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::partition_state::State;
use crate::transaction_verification::{FirstBatch, VerificationGuard};
use keld_log::{AppendError, AppendOrigin, ProducerInfo};
use keld_record::{BatchBuilder, BatchHeader, BatchProducer, Compression, EndTxnMarker};
use keld_types::{LeaderEpoch, ProducerEpoch, ProducerId, RequiredAcks};
use std::sync::Arc;

/// A commit or abort marker that ends a transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionMarker {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The producer epoch of the marker.
    pub producer_epoch: ProducerEpoch,
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// The transaction coordinator's epoch.
    pub coordinator_epoch: i32,
    /// Whether the transaction marker has a higher producer epoch than the transaction's records,
    /// as it does with `transaction.version` 2.
    pub has_own_epoch: bool,
}

fn is_open(producer: &ProducerInfo, epoch: ProducerEpoch) -> bool {
    producer.current_txn_start_offset.is_some() && producer.producer_epoch == epoch
}

impl Partition {
    /// Starts verifying with the coordinator that this partition is in the producer's transaction.
    /// Call it before asking the coordinator, and pass the returned guard to the append. Returns
    /// `None` if the transaction is already open in this partition.
    pub fn begin_verification(
        &self,
        first: FirstBatch,
    ) -> Result<Option<VerificationGuard>, PartitionError> {
        let mut state = self.state_now();
        state.check_writable()?;
        let (log, leadership) = state.leader(None)?;
        let epoch = leadership.epoch;
        if let Some(known) = log.producer(first.producer_id) {
            if first.producer_epoch < known.producer_epoch {
                return Err(PartitionError::Append(AppendError::InvalidProducerEpoch {
                    partition: self.topic_partition().clone(),
                    producer_id: first.producer_id,
                    found: first.producer_epoch,
                    current: known.producer_epoch,
                }));
            }
            if is_open(&known, first.producer_epoch) {
                return Ok(None);
            }
        }
        Ok(Some(state.verifications.begin(epoch, first)))
    }

    /// Appends a transactional batch as the leader. If the batch starts a transaction in this
    /// partition, `guard` must come from the verification of that transaction with the coordinator.
    pub fn append_in_transaction(
        self: &Arc<Self>,
        append: &Append<'_>,
        guard: Option<VerificationGuard>,
    ) -> Result<Appended, PartitionError> {
        self.append_if(append, |state, header, epoch| {
            state.check_verified(header, guard, epoch, append.origin)
        })
    }

    /// Appends a transaction marker. A duplicate is written again, because the coordinator retries
    /// until it gets a response.
    pub fn append_marker(
        self: &Arc<Self>,
        marker: &TransactionMarker,
    ) -> Result<Appended, PartitionError> {
        if let Some(skipped) = self.skip_marker_in_mirror(marker)? {
            return Ok(skipped);
        }
        self.append_marker_if(marker, |_| Ok(()))
    }

    /// Appends a transaction marker, unless the callback `check` rejects it. `check` runs under the
    /// partition lock.
    pub(crate) fn append_marker_if(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        check: impl FnOnce(&State) -> Result<(), PartitionError>,
    ) -> Result<Appended, PartitionError> {
        let producer = BatchProducer {
            id: marker.producer_id,
            epoch: marker.producer_epoch,
            base_sequence: -1,
        };
        let record = EndTxnMarker {
            committed: marker.committed,
            coordinator_epoch: marker.coordinator_epoch,
        };
        let record = record.to_control_record();
        let builder = BatchBuilder::new(Compression::None).producer(producer);
        let mut builder = builder.transactional(true).control(true);
        let time_ms = self.state_now().append_time_ms(self.env.clock.wall_ms());
        let batch = builder
            .append_control(time_ms, &record)
            .and_then(|()| builder.finish_batch())
            .expect("a marker has a few bytes");
        let append = Append {
            batch: &batch,
            origin: AppendOrigin::Coordinator,
            acks: RequiredAcks::AllInSync,
            leader_epoch: None,
        };
        self.append_if(&append, |state, _, epoch| {
            check(state)?;
            state.check_marker(marker, epoch)
        })
    }
}

impl State {
    fn check_verified(
        &mut self,
        header: &BatchHeader,
        guard: Option<VerificationGuard>,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> Result<(), PartitionError> {
        let producer_id = header.producer_id;
        let known = self.log.as_ref().and_then(|log| log.producer(producer_id));
        if known.is_some_and(|known| is_open(&known, header.producer_epoch)) {
            return Ok(());
        }
        let asked = self.verifications.of(epoch).get(&producer_id);
        let Some(asked) = asked.filter(|asked| Some(asked.guard) == guard) else {
            return Err(PartitionError::Append(AppendError::InvalidTxnState {
                partition: self.partition.clone(),
                producer_id,
                reason: "the batch was not part of an ongoing transaction",
            }));
        };
        // A later batch must not start the transaction, or the earlier ones would be rejected.
        let found = header.base_sequence;
        let has_batches = known.is_some_and(|known| known.last_sequence >= 0);
        let last = if asked.has_own_epoch && !has_batches { 0 } else { asked.lowest_sequence };
        if origin == AppendOrigin::Client && found > last {
            return Err(PartitionError::Append(AppendError::OutOfOrderSequence {
                partition: self.partition.clone(),
                producer_id,
                found,
                last,
            }));
        }
        Ok(())
    }

    /// Rejects a transaction marker that belongs to the producer's previous transaction. The log
    /// already rejects markers of older producer epochs, so this handles markers of the current
    /// epoch.
    ///
    /// When each transaction bumps the producer epoch, a valid marker has a higher epoch than the
    /// open transaction. A marker with the same epoch is therefore stale (KAFKA-19446). If no
    /// transaction is open, such a marker is a harmless retry (KAFKA-19999).
    fn check_marker(
        &mut self,
        marker: &TransactionMarker,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        let known = self.log.as_ref().and_then(|log| log.producer(marker.producer_id));
        let is_last = marker.producer_epoch == ProducerEpoch::new(i16::MAX);
        if marker.has_own_epoch
            && !is_last
            && let Some(known) = known
            && is_open(&known, marker.producer_epoch)
        {
            return Err(PartitionError::Append(AppendError::InvalidProducerEpoch {
                partition: self.partition.clone(),
                producer_id: marker.producer_id,
                found: marker.producer_epoch,
                current: known.producer_epoch,
            }));
        }
        // Invalidate a verification in flight, because its transaction has ended.
        self.verifications.of(epoch).remove(&marker.producer_id);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
