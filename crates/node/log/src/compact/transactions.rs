//! Tracks transactions during compaction to identify aborted batches and obsolete markers.
//!
//! Only data below the last stable offset is compacted, so every transaction has ended and the
//! aborted ones are in the transaction indexes. A marker is retained if this pass saw a batch of
//! its transaction, because a consumer that has read the batch still needs the marker.

use crate::txn_index::AbortedTxn;
use keld_record::{BatchHeader, ControlRecordType};
use keld_types::{Offset, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

/// Tracks the open and aborted transactions during one compaction pass over a log. The caller must
/// supply the batches in log order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactions {
    /// The aborted transactions whose first offset compaction has not reached yet, in reverse
    /// offset order.
    pending: Vec<AbortedTxn>,
    ongoing_aborted: BTreeMap<ProducerId, Ongoing>,
    /// The producers for which compaction has read a batch of a transaction that was not aborted,
    /// but has not yet read the marker that ends it.
    ongoing_committed: BTreeSet<ProducerId>,
}

#[derive(Clone, Copy, Debug)]
struct Ongoing {
    txn: AbortedTxn,
    was_met: bool,
}

/// Whether compaction still needs a control batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MarkerVerdict {
    /// Whether compaction has removed all data of the transaction that this marker ends, so that
    /// the marker is obsolete.
    pub(crate) is_discardable: bool,
    /// The aborted transaction that this marker ends, if some of its records remain in the log. It
    /// must then stay in the transaction index.
    pub(crate) aborted: Option<AbortedTxn>,
}

impl Transactions {
    /// Creates the transaction state before the log's first batch. `aborted` lists the aborted
    /// transactions of the whole log.
    pub(crate) fn new(mut aborted: Vec<AbortedTxn>) -> Self {
        aborted.sort_by_key(|txn| std::cmp::Reverse((txn.first_offset, txn.last_offset)));
        Self { pending: aborted, ..Self::default() }
    }

    /// Processes a data batch and returns whether it belongs to an aborted transaction.
    pub(crate) fn on_batch(&mut self, header: &BatchHeader) -> bool {
        if !header.is_transactional() {
            return false;
        }
        self.meet_until(header.last_offset());
        let id = header.producer_id;
        match self.ongoing_aborted.get_mut(&id) {
            Some(ongoing) if header.base_offset < ongoing.txn.last_offset => {
                ongoing.was_met = true;
                true
            }
            // The index entry is stale: an earlier compaction removed its marker.
            Some(_) => {
                self.ongoing_aborted.remove(&id);
                self.ongoing_committed.insert(id);
                false
            }
            None => {
                self.ongoing_committed.insert(id);
                false
            }
        }
    }

    /// Updates compaction's transaction tracking for a control batch, and returns whether that
    /// marker is still needed. `kind` is the type of its control record, or `None` if the batch is
    /// empty.
    pub(crate) fn on_control(
        &mut self,
        header: &BatchHeader,
        kind: Option<ControlRecordType>,
    ) -> MarkerVerdict {
        self.meet_until(header.last_offset());
        let id = header.producer_id;
        match kind {
            Some(ControlRecordType::Abort) => {
                let ended = self.ongoing_aborted.remove(&id).filter(|ongoing| ongoing.was_met);
                let aborted = ended.map(|ongoing| ongoing.txn);
                MarkerVerdict { is_discardable: aborted.is_none(), aborted }
            }
            Some(ControlRecordType::Commit) => {
                let was_met = self.ongoing_committed.remove(&id);
                MarkerVerdict { is_discardable: !was_met, aborted: None }
            }
            Some(_) => MarkerVerdict { is_discardable: false, aborted: None },
            // An earlier compaction emptied the batch, so its transaction is gone.
            None => MarkerVerdict { is_discardable: true, aborted: None },
        }
    }

    fn meet_until(&mut self, offset: Offset) {
        while let Some(txn) = self.pending.pop_if(|txn| txn.first_offset <= offset) {
            let slot = self.ongoing_aborted.entry(txn.producer_id);
            let slot = slot.or_insert(Ongoing { txn, was_met: false });
            // Replace an earlier transaction of this producer whose marker was removed.
            if slot.txn.last_offset < txn.first_offset {
                *slot = Ongoing { txn, was_met: false };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_record::{Attributes, BatchBuilder, Compression};

    fn header(base: i64, last: i64, producer: i64, transactional: bool) -> BatchHeader {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset::new(base));
        builder.append(0, None, None, &[]).unwrap();
        let built = builder.finish_batch().unwrap();
        BatchHeader {
            last_offset_delta: (last - base) as i32,
            producer_id: ProducerId::new(producer),
            attributes: Attributes::default().with_transactional(transactional),
            ..*built.header()
        }
    }

    fn aborted(producer: i64, first: i64, last: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id: ProducerId::new(producer),
            first_offset: Offset::new(first),
            last_offset: Offset::new(last),
            last_stable_offset: Offset::new(last + 1),
        }
    }

    #[test]
    fn aborted_batches_are_removed_and_a_marker_is_kept_if_its_batches_were_seen() {
        let txn = aborted(1, 2, 9);
        let mut state = Transactions::new(vec![txn]);
        assert!(!state.on_batch(&header(0, 1, 1, true)), "before the transaction");
        assert!(state.on_batch(&header(2, 4, 1, true)));
        assert!(!state.on_batch(&header(5, 5, 2, true)), "another producer");
        assert!(!state.on_batch(&header(6, 6, 1, false)), "not in a transaction");
        let verdict = state.on_control(&header(9, 9, 1, true), Some(ControlRecordType::Abort));
        assert_eq!(verdict, MarkerVerdict { is_discardable: false, aborted: Some(txn) });
        assert!(!state.on_batch(&header(10, 12, 1, true)), "the next transaction");
        let commit = Some(ControlRecordType::Commit);
        assert!(!state.on_control(&header(13, 13, 2, true), commit).is_discardable);
        assert!(state.on_control(&header(14, 14, 2, true), commit).is_discardable, "nothing met");
    }

    #[test]
    fn a_marker_without_batches_is_discardable() {
        let mut state = Transactions::new(vec![aborted(1, 2, 9)]);
        let verdict = state.on_control(&header(9, 9, 1, true), Some(ControlRecordType::Abort));
        assert_eq!(verdict, MarkerVerdict { is_discardable: true, aborted: None });
        assert!(state.on_control(&header(10, 10, 1, true), None).is_discardable);
        let other =
            state.on_control(&header(11, 11, -1, false), Some(ControlRecordType::Unknown(9)));
        assert!(!other.is_discardable);
    }

    #[test]
    fn an_aborted_index_entry_without_its_marker_does_not_affect_later_transactions() {
        let mut state = Transactions::new(vec![aborted(1, 2, 9), aborted(1, 30, 39)]);
        assert!(state.on_batch(&header(2, 3, 1, true)));
        assert!(!state.on_batch(&header(12, 13, 1, true)), "behind the lost marker");
        assert!(state.on_batch(&header(30, 30, 1, true)));
        let verdict = state.on_control(&header(39, 39, 1, true), Some(ControlRecordType::Abort));
        assert_eq!(verdict.aborted, Some(aborted(1, 30, 39)));
    }
}
