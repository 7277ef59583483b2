//! The leader's state for verifying transactions with their coordinators.

use keld_types::{LeaderEpoch, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;

/// The maximum number of transaction verifications that a partition tracks. Beyond this, the oldest
/// is dropped and its append rejected. A verification lasts from a producer's first batch to its
/// transaction marker, so real counts are far lower.
const VERIFICATIONS_MAX: usize = 10_000;

/// A token that ties a transactional append to its verification. The leader issues it before it
/// asks the coordinator whether the partition is in the producer's transaction. The append must
/// present it, which proves that the answer was about this transaction and not an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VerificationGuard(u64);

/// The producer and sequence of a batch that would start a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FirstBatch {
    /// The ID of the producer that sent the batch.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the first record, −1 for none.
    pub base_sequence: i32,
    /// Whether the producer epoch is bumped for each transaction (`transaction.version` 2).
    pub has_own_epoch: bool,
}

/// A partition's transaction verifications, in which the leader asks the coordinator whether the
/// partition belongs to a producer's transaction. A verification is kept while it is in flight and
/// while its transaction is open.
#[derive(Debug, Default)]
pub(crate) struct Verifications {
    epoch: Option<LeaderEpoch>,
    by_producer: BTreeMap<ProducerId, Verification>,
    next: u64,
}

#[derive(Debug)]
pub(crate) struct Verification {
    pub(crate) guard: VerificationGuard,
    pub(crate) producer_epoch: ProducerEpoch,
    /// The lowest sequence number among the producer's batches that await transaction verification.
    /// A batch with a higher sequence number must not start the transaction.
    pub(crate) lowest_sequence: i32,
    pub(crate) has_own_epoch: bool,
}

impl Verifications {
    /// Returns the transaction verifications of leader epoch `epoch` by producer, discarding those
    /// of any other epoch.
    pub(crate) fn of(&mut self, epoch: LeaderEpoch) -> &mut BTreeMap<ProducerId, Verification> {
        if self.epoch != Some(epoch) {
            self.epoch = Some(epoch);
            self.by_producer.clear();
        }
        &mut self.by_producer
    }

    pub(crate) fn begin(&mut self, epoch: LeaderEpoch, first: FirstBatch) -> VerificationGuard {
        let guard = VerificationGuard(self.next);
        let known = self.of(epoch);
        if known.len() >= VERIFICATIONS_MAX && !known.contains_key(&first.producer_id) {
            let oldest = known.iter().min_by_key(|(_, it)| it.guard).map(|(id, _)| *id);
            oldest.and_then(|id| known.remove(&id));
        }
        let entry = known.entry(first.producer_id).or_insert_with(|| Verification {
            guard,
            producer_epoch: first.producer_epoch,
            lowest_sequence: first.base_sequence,
            has_own_epoch: first.has_own_epoch,
        });
        if first.producer_epoch > entry.producer_epoch {
            entry.producer_epoch = first.producer_epoch;
            entry.lowest_sequence = first.base_sequence;
        } else if first.producer_epoch == entry.producer_epoch {
            entry.lowest_sequence = entry.lowest_sequence.min(first.base_sequence);
        }
        let guard = entry.guard;
        self.next += 1;
        guard
    }
}
