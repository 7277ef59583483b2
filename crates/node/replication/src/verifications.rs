//! Questions to the coordinators of transactions, as a leader remembers them.

use keld_types::{LeaderEpoch, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;

/// Questions that are remembered; the oldest is forgotten first, and its append refused. Far more
/// than are ever under way: one is there from a producer's first batch to its marker.
const VERIFICATIONS_MAX: usize = 10_000;

/// Proof that the coordinator was asked about the transaction that is to begin here now.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VerificationGuard(u64);

/// The batch that a transaction may begin with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FirstBatch {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the first record, −1 for none.
    pub base_sequence: i32,
    /// Each transaction of the producer has an epoch of its own (`transaction.version` 2).
    pub has_own_epoch: bool,
}

/// Questions that are under way, or whose transaction is open.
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
    /// The lowest sequence that was asked about: what comes after it must not begin.
    pub(crate) lowest_sequence: i32,
    pub(crate) has_own_epoch: bool,
}

impl Verifications {
    /// What was asked in an epoch; whatever was asked in another one is void.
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
