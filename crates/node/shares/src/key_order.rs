//! Per-key ordering: only the oldest unfinished record of a key can be acquired.

use crate::in_flight_window::Window;
use keld_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The offsets of each key's unfinished records, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyQueues {
    pub(crate) by_key: BTreeMap<u64, BTreeSet<Offset>>,
    /// The value of the counter of finished and released records ([`Window::freed`]) when the
    /// per-key queues were last checked for records that became available.
    pub(crate) checked_at: u64,
}

impl KeyQueues {
    /// Adds `record` to its key's queue and returns whether it may be acquired now.
    pub(crate) fn has(&mut self, key: u64, record: Offset, window: &Window) -> bool {
        let offsets = self.by_key.entry(key).or_default();
        offsets.insert(record);
        let mut before = offsets.iter().take_while(|offset| **offset < record);
        !before.any(|offset| window.is_outstanding(*offset))
            && !offsets.iter().any(|offset| window.is_locked(*offset))
    }
}
