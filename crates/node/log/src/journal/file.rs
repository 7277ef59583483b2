//! One of a journal's two files. It is filled with zeros in advance, so that writing a record
//! changes no file system metadata and costs a single disk write.

use crate::directory_state::DirectoryState;
use crate::error::LogError;
use bytes::Bytes;
use keld_env::{BoxFuture, DIRECT_BLOCK_BYTES, File, OpenMode};
use keld_types::InjectedBug;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size of a new journal file in bytes. A node that writes little never needs more.
const FIRST_BYTES: u64 = 128 << 10;

/// The factor by which a journal file grows each time that it has been filled.
const GROWTH: u64 = 4;

/// A journal file is enlarged only if the free disk space is at least this factor times the bytes
/// to be added.
const FREE_SPACE_FACTOR: u64 = 16;

/// The number of zero bytes that are written and synced at a time when a journal file is enlarged.
/// Small steps avoid delaying other writes to the disk for long.
const ZERO_STEP_BYTES: u64 = 1 << 20;

/// A journal file and the position of its next record.
#[derive(Debug)]
pub(super) struct JournalFile {
    path: Arc<Path>,
    /// The journal file, opened for synchronous writes. `None` until it has been created.
    file: Option<Arc<dyn File>>,
    size: u64,
    position: u64,
}

/// The write of one encoded journal record.
#[derive(Debug)]
pub(super) struct RecordWrite {
    pub(super) path: Arc<Path>,
    file: Arc<dyn File>,
    position: u64,
    pub(super) bytes: Bytes,
}

/// The paths of the journal files in the log directory `dir`.
pub(crate) fn paths(dir: &Path) -> [PathBuf; 2] {
    [".keld-journal-0", ".keld-journal-1"].map(|name| dir.join(name))
}

/// Rounds `bytes` to a valid size for a journal file.
pub(super) fn size_limit(bytes: u64) -> u64 {
    (bytes - bytes % DIRECT_BLOCK_BYTES as u64).max(FIRST_BYTES)
}

/// Durably removes the journal files of a log directory, if it has any.
pub(super) fn remove_all(shared: &DirectoryState) -> Result<(), LogError> {
    let mut is_changed = false;
    for path in paths(&shared.path) {
        is_changed |= shared.remove_if_there(&path)?;
    }
    if is_changed { shared.sync_dir(&shared.path) } else { Ok(()) }
}

impl RecordWrite {
    /// Blocks until the record is durable.
    pub(super) fn run(&self) -> io::Result<()> {
        self.file.write_all_at(&mut [IoSlice::new(&self.bytes)], self.position)
    }

    pub(super) fn start(&self) -> Option<BoxFuture<io::Result<()>>> {
        self.file.start_write(self.bytes.clone(), self.position)
    }
}

impl JournalFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path: path.into(), file: None, size: 0, position: 0 }
    }

    /// The bytes left in this journal file for further journal records, or 0 if the file has not
    /// been created.
    pub(super) fn room(&self) -> u64 {
        if self.file.is_some() { self.size - self.position } else { 0 }
    }

    pub(super) fn is_mostly_used(&self) -> bool {
        self.room() < self.size / 2
    }

    /// Whether a [`RecordWrite`] for this file still exists. Only those share its path.
    pub(super) fn has_write_in_flight(&self) -> bool {
        Arc::strong_count(&self.path) > 1
    }

    /// Assigns the next position to an encoded journal record. `None` if the file has not been
    /// created.
    pub(super) fn place(&mut self, bytes: Bytes) -> Option<RecordWrite> {
        let file = Arc::clone(self.file.as_ref()?);
        let position = self.position;
        self.position += bytes.len() as u64;
        Some(RecordWrite { path: Arc::clone(&self.path), file, position, bytes })
    }

    /// Prepares this journal file to be overwritten from its start, and enlarges it.
    pub(super) fn renew(
        &mut self,
        shared: &DirectoryState,
        bytes_max: u64,
    ) -> Result<(), LogError> {
        self.position = 0;
        self.enlarge(shared, bytes_max).map(drop)
    }

    /// Creates this journal file or adds room after its records, up to a size of `bytes_max`.
    /// Returns `false` if it has that size, or if disk space or file descriptors are short.
    pub(super) fn enlarge(
        &mut self,
        shared: &DirectoryState,
        bytes_max: u64,
    ) -> Result<bool, LogError> {
        let size = (self.size * GROWTH).min(bytes_max).max(self.size).max(FIRST_BYTES);
        let needed = (size - self.size) * FREE_SPACE_FACTOR;
        let has_space = || shared.disk.space(&shared.path).is_ok_and(|it| it.fits(needed));
        if size == self.size || !has_space() {
            return Ok(false);
        }
        match self.grow(shared, size) {
            Err(error) if !error.is_fatal() => {
                tracing::warn!(path = %self.path.display(), %error, "cannot enlarge the journal");
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }

    fn grow(&mut self, shared: &DirectoryState, size: u64) -> Result<(), LogError> {
        let file = shared.open(&self.path, OpenMode::Create)?;
        let zeros = vec![0; (size - self.size).min(ZERO_STEP_BYTES) as usize];
        for position in (self.size..size).step_by(zeros.len()) {
            let step = zeros.get(..(size - position) as usize).unwrap_or(&zeros);
            file.write_all_at(&mut [IoSlice::new(step)], position)
                .map_err(|error| shared.failure("write", &self.path, error))?;
            file.sync_data().map_err(|error| shared.failure("sync", &self.path, error))?;
        }
        // A direct write would have to block to drop the cached zeros.
        file.evict(self.size);
        if self.file.is_none() {
            shared.sync_dir(&shared.path)?;
            let is_injected = InjectedBug::JournalNotSynced.is_injected();
            let mode = if is_injected { OpenMode::Write } else { OpenMode::Synchronous };
            self.file = Some(shared.open(&self.path, mode)?);
        }
        self.size = size;
        Ok(())
    }
}
