//! The key ranges of a spilled store that a scan can read from memory alone.

use super::key_layout::Raw;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// With `BOUND_BYTES_MAX`, this limits the memory of a store's ranges to about 1.5 MiB.
const RANGES_MAX: usize = 4096;
const BOUND_BYTES_MAX: usize = 128;

/// Recently scanned ranges in which every key on disk also has a slot in memory. That stays true
/// until the store drops a slot, so the scans of a hot key read the disk only once.
///
/// The lock is never contended. It lets a scan work with a shared reference to the store.
#[derive(Debug, Default)]
pub(super) struct ResidentRanges(Mutex<BTreeSet<(Raw, Raw)>>);

impl ResidentRanges {
    pub(super) fn contains(&self, from: &[u8], to: &[u8]) -> bool {
        self.0.lock().contains(&(Raw::from(from), Raw::from(to)))
    }

    pub(super) fn insert(&self, from: &[u8], to: &[u8]) {
        if from.len().max(to.len()) > BOUND_BYTES_MAX {
            return;
        }

        let mut ranges = self.0.lock();
        if ranges.len() >= RANGES_MAX {
            ranges.clear();
        }
        ranges.insert((Raw::from(from), Raw::from(to)));
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}
