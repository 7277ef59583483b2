//! Whose turn it is among the records of a key.

use crate::window::Window;
use keld_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The records of each key, in their order, of which something may still become.
#[derive(Clone, Debug, Default)]
pub(crate) struct Turns {
    pub(crate) by_key: BTreeMap<u64, BTreeSet<Offset>>,
    /// What [`Window::freed`] was when they were looked at.
    pub(crate) looked_at: u64,
}

impl Turns {
    /// Whether it is a record's turn, which is noted as one of its key.
    pub(crate) fn has(&mut self, key: u64, record: Offset, window: &Window) -> bool {
        let offsets = self.by_key.entry(key).or_default();
        offsets.insert(record);
        let mut before = offsets.iter().take_while(|offset| **offset < record);
        !before.any(|offset| window.is_outstanding(*offset))
            && !offsets.iter().any(|offset| window.is_with_member(*offset))
    }
}
