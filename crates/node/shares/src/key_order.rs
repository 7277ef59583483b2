//! Per-key ordering: only the oldest unfinished record of a key can be acquired.

use crate::in_flight_window::Window;
use keld_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// For each record key, the sorted offsets of the records that the share group has not finished.
/// Used to deliver the records of a key in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyQueues {
    pub(crate) by_key: BTreeMap<u64, BTreeSet<Offset>>,
    /// The value of [`Window::freed`] when the per-key queues were last scanned for records that
    /// can now be delivered. That counter increases when records are finished or released, so a
    /// different value means that another scan is needed.
    pub(crate) checked_at: u64,
}

impl KeyQueues {
    /// Adds the offset `record` to the queue of its key, and returns whether a member may acquire
    /// that record now. It may if all earlier records of the key are finished and no record of the
    /// key is locked.
    pub(crate) fn has(&mut self, key: u64, record: Offset, window: &Window) -> bool {
        let offsets = self.by_key.entry(key).or_default();
        offsets.insert(record);
        let mut before = offsets.iter().take_while(|offset| **offset < record);
        !before.any(|offset| window.is_outstanding(*offset))
            && !offsets.iter().any(|offset| window.is_locked(*offset))
    }
}
