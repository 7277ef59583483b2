//! Finds out whether a later record replaces one that `latest()` cannot use.
//!
//! A query decodes only the newest record of each key. A view reads them all, and must not stay
//! failed at one that the user has since corrected.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

/// A summary of the records after one offset. It is kept, because bad records often come in runs.
pub(super) struct LaterRecords {
    pub(super) partition: i32,
    pub(super) hasher: RandomState,
    /// The offset of the last record with all its values, by the hash of its key.
    pub(super) keys: HashMap<u64, i64>,
    /// The offset of the last `TRUNCATE`.
    pub(super) truncation: Option<i64>,
    pub(super) snapshot: i64,
}

/// A record that `latest()` cannot use.
pub(crate) struct Unusable<'k> {
    pub(crate) key: Option<&'k str>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// The ID of the snapshot that it belongs to or follows.
    pub(crate) snapshot: i64,
}

impl LaterRecords {
    pub(super) fn replace(&self, record: &Unusable<'_>) -> bool {
        let newest = record.key.and_then(|key| self.keys.get(&self.hasher.hash_one(key)).copied());
        self.partition == record.partition
            && (newest.max(self.truncation) > Some(record.offset)
                || self.snapshot > record.snapshot)
    }
}
