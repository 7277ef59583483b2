//! Tracks what a log has written but not synced: segments, directory entries and metadata files.

use crate::journal::lease::{Lease, LeaseId};
use keld_env::File;
use keld_types::{LeaderEpoch, Offset};
use smallvec::SmallVec;
use std::sync::Arc;

/// The most bytes that a log keeps for its next journal entry. For more, a second copy costs as much
/// as the system call that reads them back.
const KEPT_BYTES_MAX: u64 = 8 << 10;

/// The largest buffer of kept bytes that a log reuses. An idle log still holds it.
const REUSED_BYTES_MAX: usize = 1 << 10;

/// Tracks which of a log's writes have not been synced to disk yet.
#[derive(Debug, Default)]
pub(super) struct Unsynced {
    /// The files of sealed (no longer active) segments that are not synced yet.
    pub(super) sealed: Vec<SealedFiles>,
    /// Whether anything was written since the last complete flush.
    pub(super) has_writes: bool,
    /// Whether the active segment's file was closed with unsynced writes. If so, only a sync of the
    /// whole file system can report their write-back errors.
    pub(super) was_closed_unsynced: bool,
    /// Whether a flush failed for lack of file descriptors and must be retried.
    pub(super) needs_flush_retry: bool,
    /// When the oldest record that is not durable was appended.
    pub(super) since_ms: Option<i64>,
    /// The base offset of the segment in which the last flush ended, and the file position there.
    /// `None` before the first flush and after a truncation.
    pub(super) durable_position: Option<(Offset, u64)>,
    /// The end offset of the last journal entry, with the log's truncation count at that time.
    pub(super) journaled_end: Option<(Offset, u64)>,
    /// The journal leases of the log's segments, oldest first. A lease permits crash recovery to
    /// replay the write-ahead journal into one segment.
    pub(super) leases: Vec<Arc<Lease>>,
    /// `None` unless the last flush used the journal and the appends since then are small.
    pub(super) kept: Option<KeptAppends>,
}

/// A copy of the bytes that follow a log's last journal entry, for its next entry.
#[derive(Debug)]
pub(super) struct KeptAppends {
    /// The lease of the bytes' segment. They cannot change while it exists.
    pub(super) lease: LeaseId,
    pub(super) position: u64,
    pub(super) bytes: Vec<u8>,
}

/// The files of a rolled (no longer active) segment that must be synced before its records count as
/// durable.
#[derive(Debug)]
pub(super) struct SealedFiles {
    pub(super) base_offset: Offset,
    /// The open `.log` file of a segment that awaits a sync. `None` if the file was closed, in
    /// which case only a clean shutdown reopens and syncs it.
    pub(super) log: Option<Arc<dyn File>>,
    /// The open index files and producer snapshot file of a sealed segment, which still need a
    /// sync.
    pub(super) others: SmallVec<Arc<dyn File>, 4>,
}

/// Counts the changes to files or directory entries, and how many of them have been synced to disk.
#[derive(Debug, Default)]
pub(super) struct ChangeCounter {
    pub(super) made: u64,
    synced: u64,
}

/// Tracks whether a partition directory, and the file creations, renames and removals in it, have
/// been synced to disk.
#[derive(Debug, Default)]
pub(super) struct DirEntrySync {
    /// Counts the file creations, renames and removals in the partition directory, and how many are
    /// synced.
    pub(super) inside: ChangeCounter,
    /// Whether the partition directory's own entry in its parent directory still needs a sync.
    pub(super) is_own_unsynced: bool,
    /// The base offset of a segment whose entry was synced ahead of its roll, with the log's
    /// truncation count at that time.
    pub(super) synced_segment: Option<(Offset, u64)>,
    /// Likewise, the last segment for which `prepare_roll` returned that sync.
    pub(super) prepared_segment: Option<(Offset, u64)>,
}

/// Tracks whether `partition.metadata` and `leader-epoch-checkpoint` still need to be written or
/// synced.
#[derive(Debug, Default)]
pub(super) struct MetadataFiles {
    pub(super) has_topic_id: bool,
    /// Whether `leader-epoch-checkpoint` is out of date. The file is written before a new epoch's
    /// first record.
    pub(super) lacks_epochs: bool,
    /// The newest epoch that `leader-epoch-checkpoint` lists although the log has none of its
    /// records, as after a power loss.
    pub(super) stale_epoch: Option<LeaderEpoch>,
    pub(super) writes: ChangeCounter,
}

impl Unsynced {
    /// Copies an append of `length` bytes at `position`, if it continues the kept ones.
    #[inline]
    pub(super) fn keep<'a>(
        &mut self,
        position: u64,
        length: u64,
        parts: impl Iterator<Item = &'a [u8]>,
    ) {
        let Some(kept) = &mut self.kept else { return };
        let held = kept.bytes.len() as u64;
        if kept.position + held != position || held + length > KEPT_BYTES_MAX {
            self.kept = None;
            return;
        }
        kept.bytes.reserve(length as usize);
        parts.for_each(|part| kept.bytes.extend_from_slice(part));
    }
}

impl KeptAppends {
    /// Returns an empty buffer for the next appends, which is this one if it is small.
    pub(super) fn into_empty_buffer(mut self) -> Vec<u8> {
        self.bytes.clear();
        if self.bytes.capacity() <= REUSED_BYTES_MAX { self.bytes } else { Vec::new() }
    }
}

impl ChangeCounter {
    pub(super) fn are_synced(&self) -> bool {
        self.synced == self.made
    }

    pub(super) fn note_synced(&mut self) {
        self.synced = self.made;
    }

    /// Records that the first `made` of the counted file or directory changes are synced to disk.
    /// Later changes remain unsynced.
    pub(super) fn note_synced_to(&mut self, made: u64) {
        self.synced = self.synced.max(made);
    }
}

impl DirEntrySync {
    pub(super) fn are_synced(&self) -> bool {
        self.inside.are_synced() && !self.is_own_unsynced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_buffer_of_kept_bytes_is_reused() {
        for (length, capacity) in [(100, 100), (REUSED_BYTES_MAX + 1, 0)] {
            let kept = KeptAppends { lease: LeaseId(1), position: 0, bytes: vec![7; length] };
            let buffer = kept.into_empty_buffer();
            assert_eq!((buffer.len(), buffer.capacity()), (0, capacity));
        }
    }
}
