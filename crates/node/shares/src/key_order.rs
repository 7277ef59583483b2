//! Per-key ordering: only the oldest unfinished record of a key can be acquired.

use crate::in_flight_window::Window;
use keld_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// For each record key, the sorted offsets of the records that the share group has not finished.
/// Used to deliver the records of a key in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyQueues {
    pub(crate) by_key: BTreeMap<u64, BTreeSet<Offset>>,
    /// Lets the share partition skip rescanning the per-key queues when nothing has changed. Holds
    /// the value that [`Window::freed`], a counter of finished and released records, had at the
    /// last scan.
    pub(crate) checked_at: u64,
}

impl KeyQueues {
    /// Adds the record at offset `record` to the delivery queue of its key, and returns whether a
    /// member may acquire it now. That requires that all earlier records with this key are
    /// acknowledged or archived, and that none with this key is locked by a member.
    pub(crate) fn has(&mut self, key: u64, record: Offset, window: &Window) -> bool {
        let offsets = self.by_key.entry(key).or_default();
        offsets.insert(record);
        let mut before = offsets.iter().take_while(|offset| **offset < record);
        !before.any(|offset| window.is_outstanding(*offset))
            && !offsets.iter().any(|offset| window.is_locked(*offset))
    }
}
