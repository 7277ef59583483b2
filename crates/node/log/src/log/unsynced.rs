//! What of a log is written and not yet on the disk: segments, names, small files.

use keld_env::File;
use keld_types::Offset;
use smallvec::SmallVec;
use std::sync::Arc;

/// What the records that are not durable lie in.
#[derive(Debug, Default)]
pub(super) struct Unsynced {
    /// Segments that were sealed since.
    pub(super) sealed: Vec<SealedFiles>,
    /// Something was written since the last flush that covered all.
    pub(super) has_writes: bool,
    /// The active segment's file was closed with bytes in it that are not durable: whether they
    /// were written back only the volume can tell.
    pub(super) was_let_go: bool,
    /// A flush could not be done for want of a descriptor.
    pub(super) is_flush_owed: bool,
    /// When the oldest record that is not durable was appended.
    pub(super) since_ms: Option<i64>,
}

/// Files of a sealed segment that must be synced before what they hold counts as durable.
#[derive(Debug)]
pub(super) struct SealedFiles {
    pub(super) base_offset: Offset,
    /// `None` where nothing but a clean stop will sync it: it is opened again then.
    pub(super) log: Option<Arc<dyn File>>,
    /// Indexes and the snapshot that go with it.
    pub(super) others: SmallVec<[Arc<dyn File>; 4]>,
}

/// How often something was changed, and as of which change it is durable.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) made: u64,
    synced: u64,
}

/// Which names are durable.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// Those in the partition's directory.
    pub(super) inside: Changes,
    /// That of the directory itself is not.
    pub(super) is_own_unsynced: bool,
}

/// `partition.metadata` and the epoch cache.
#[derive(Debug, Default)]
pub(super) struct SmallFiles {
    pub(super) has_topic_id: bool,
    /// The epoch cache's file lacks what memory has: it is written before the epoch's first record.
    pub(super) lacks_epochs: bool,
    pub(super) writes: Changes,
}

impl Changes {
    pub(super) fn are_synced(&self) -> bool {
        self.synced == self.made
    }

    pub(super) fn note_synced(&mut self) {
        self.synced = self.made;
    }

    /// What was changed by then is durable; there may have been changes since.
    pub(super) fn note_synced_to(&mut self, made: u64) {
        self.synced = self.synced.max(made);
    }
}

impl Names {
    pub(super) fn are_synced(&self) -> bool {
        self.inside.are_synced() && !self.is_own_unsynced
    }
}
