//! Tracks what a log has written but not synced: segments, directory entries and metadata files.

use keld_env::File;
use keld_types::Offset;
use smallvec::SmallVec;
use std::sync::Arc;

/// The state of a log's unsynced records.
#[derive(Debug, Default)]
pub(super) struct Unsynced {
    /// Sealed segments that are not synced yet.
    pub(super) sealed: Vec<SealedFiles>,
    /// Whether anything was written since the last complete flush.
    pub(super) has_writes: bool,
    /// Whether the active segment's file was closed with unsynced writes. Only a volume sync can
    /// then report their write-back errors.
    pub(super) was_closed_unsynced: bool,
    /// Whether a flush failed for lack of file descriptors and must be retried.
    pub(super) needs_flush_retry: bool,
    /// When the oldest record that is not durable was appended.
    pub(super) since_ms: Option<i64>,
}

/// Files of a sealed segment that must be synced before what they hold counts as durable.
#[derive(Debug)]
pub(super) struct SealedFiles {
    pub(super) base_offset: Offset,
    /// `None` if only a clean shutdown will sync the segment, reopening it first.
    pub(super) log: Option<Arc<dyn File>>,
    /// The segment's indexes and producer snapshot.
    pub(super) others: SmallVec<[Arc<dyn File>; 4]>,
}

/// A change counter and its value as of the last sync.
#[derive(Debug, Default)]
pub(super) struct ChangeCounter {
    pub(super) made: u64,
    synced: u64,
}

/// The sync state of a log's directory entries.
#[derive(Debug, Default)]
pub(super) struct DirEntrySync {
    /// Changes to the entries in the partition directory.
    pub(super) inside: ChangeCounter,
    /// Whether the partition directory's own entry is unsynced.
    pub(super) is_own_unsynced: bool,
}

/// The state of `partition.metadata` and `leader-epoch-checkpoint`.
#[derive(Debug, Default)]
pub(super) struct MetadataFiles {
    pub(super) has_topic_id: bool,
    /// Whether the epoch checkpoint is out of date. It is written before the epoch's first record.
    pub(super) lacks_epochs: bool,
    pub(super) writes: ChangeCounter,
}

impl ChangeCounter {
    pub(super) fn are_synced(&self) -> bool {
        self.synced == self.made
    }

    pub(super) fn note_synced(&mut self) {
        self.synced = self.made;
    }

    /// Marks the first `made` changes as durable. Later ones remain unsynced.
    pub(super) fn note_synced_to(&mut self, made: u64) {
        self.synced = self.synced.max(made);
    }
}

impl DirEntrySync {
    pub(super) fn are_synced(&self) -> bool {
        self.inside.are_synced() && !self.is_own_unsynced
    }
}
