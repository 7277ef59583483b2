//! Journal leases. A lease permits the journal to be replayed into one segment.
//!
//! On disk it is an empty file `<lease ID>.timeindex.deleted` in the partition directory. Apache
//! Kafka and earlier versions of Keld remove such files when they load a log, so a journal is never
//! replayed over a log that another broker has opened. Keld itself removes the file before it
//! truncates or compacts the segment.

use crate::directory_state::DirectoryState;
use crate::error::LogError;
use crate::file_names::{FileMark, SegmentFile};
use keld_env::File;
use keld_types::Offset;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The lowest lease ID. It is far above real offsets, which name the other `.deleted` files.
const ID_MIN: u64 = 1 << 62;

/// The number of unsynced segments from which one sync of the whole volume replaces their own.
const VOLUME_SYNC_MIN: usize = 16;

/// Identifies a journal lease. No ID is used twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LeaseId(pub(crate) u64);

/// A segment's journal lease, shared by its log and the journal.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) id: LeaseId,
    /// The base offset of the segment.
    pub(crate) base: Offset,
    state: Mutex<LeaseState>,
}

#[derive(Debug, Default)]
struct LeaseState {
    /// The segment file as it was open at the first journal entry since the last sync. It is held
    /// weakly, because the log may close it to free a descriptor.
    file: Option<Weak<dyn File>>,
    /// The number of journal entries for the segment, and how many of them a sync has covered.
    journaled: u64,
    synced: u64,
    /// Whether the lease is in the journal's list of segments to sync.
    is_listed: bool,
}

impl LeaseId {
    /// The first lease ID of a process, derived from a random `seed`.
    pub(super) fn first(seed: u64) -> Self {
        Self(ID_MIN + seed % (ID_MIN / 2))
    }

    /// Recognizes a lease file by the parts of its name.
    pub(crate) fn of_file((number, kind, mark): (Offset, SegmentFile, FileMark)) -> Option<Self> {
        let id = u64::try_from(number.get()).ok().filter(|id| *id >= ID_MIN)?;
        (kind == SegmentFile::TimeIndex && mark == FileMark::Deleted).then_some(Self(id))
    }

    /// The path of the lease file in the partition directory `dir`.
    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        let name = SegmentFile::TimeIndex.name(Offset::new(self.0.cast_signed()));
        dir.join(format!("{name}{}", FileMark::Deleted.suffix()))
    }
}

impl Lease {
    pub(crate) fn new(id: LeaseId, base: Offset) -> Self {
        Self { id, base, state: Mutex::default() }
    }

    /// Whether all of the segment's bytes in the journal are also synced in the segment file.
    pub(crate) fn is_synced(&self) -> bool {
        let state = self.state();
        state.synced == state.journaled
    }

    /// Whether the segment file has stayed open since its first unsynced journal entry.
    pub(crate) fn is_file_open(&self) -> bool {
        self.state().file.as_ref().is_some_and(|file| file.strong_count() > 0)
    }

    /// Records that the segment needs no further sync, because its log synced or deleted it.
    pub(crate) fn note_synced(&self) {
        let mut state = self.state();
        state.synced = state.journaled;
    }

    /// Counts a journal entry. Returns whether the caller must add the lease to the journal's list.
    pub(super) fn note_journaled(&self, file: &Arc<dyn File>) -> bool {
        let mut state = self.state();
        if state.synced == state.journaled {
            state.file = Some(Arc::downgrade(file));
        }
        state.journaled += 1;
        !std::mem::replace(&mut state.is_listed, true)
    }

    pub(super) fn note_unlisted(&self) {
        self.state().is_listed = false;
    }

    fn state(&self) -> MutexGuard<'_, LeaseState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Syncs the segments of `leases` that have unsynced bytes in the journal. Blocks on I/O.
pub(crate) fn sync_all(shared: &DirectoryState, leases: &[Arc<Lease>]) -> Result<(), LogError> {
    let unsynced = |lease: &Arc<Lease>| {
        let state = lease.state();
        (state.synced < state.journaled)
            .then(|| (Arc::clone(lease), state.journaled, state.file.clone()))
    };
    let unsynced: Vec<_> = leases.iter().filter_map(unsynced).collect();
    // Only a descriptor that stayed open reports every write-back error, as the volume's does.
    let files: Option<Vec<_>> = match unsynced.len() < VOLUME_SYNC_MIN {
        true => unsynced.iter().map(|(_, _, file)| file.as_ref()?.upgrade()).collect(),
        false => None,
    };
    match &files {
        Some(files) => {
            for file in files {
                file.sync_data().map_err(|error| shared.failure("sync", &shared.path, error))?;
            }
        }
        None => shared.sync_volume()?,
    }
    for (lease, journaled, _) in unsynced {
        let mut state = lease.state();
        state.synced = state.synced.max(journaled);
    }
    Ok(())
}
