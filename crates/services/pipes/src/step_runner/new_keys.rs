//! Remembers the key that the `key` step gave the latest row of each key in one partition.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The estimated memory overhead per key in bytes.
const ENTRY_BYTES: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct NewKeys {
    /// The keys are copied, because a record shares its memory with the whole fetched batch.
    keys: BTreeMap<Box<[u8]>, Box<[u8]>>,
    /// Whether a key that is missing here has no row in the target.
    pub(super) is_complete: bool,
    /// The offset after the last record that it knows.
    pub(super) next_offset: i64,
    pub(super) bytes: u64,
}

impl NewKeys {
    pub(super) fn new(is_complete: bool) -> Self {
        Self { is_complete, ..Self::default() }
    }

    /// The new key of the row of `key`, or `Some(None)` if the target has no such row.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let new = self.keys.get(key)?;
        Some((!new.is_empty()).then(|| Bytes::copy_from_slice(new)))
    }

    /// Notes that the row of `key` now has the key `new`, or is not in the target.
    pub(super) fn set(&mut self, key: &[u8], new: Option<&[u8]>) {
        let size = |new: &[u8]| (key.len() + new.len()) as u64 + ENTRY_BYTES;
        self.bytes -= self.keys.remove(key).map_or(0, |old| size(&old));
        if new.is_some() || !self.is_complete {
            let new = new.unwrap_or_default();
            self.bytes += size(new);
            self.keys.insert(key.into(), new.into());
        }
    }
}
