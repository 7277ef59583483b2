//! Flushing a log to disk, and closing it for a clean shutdown.
//!
//! A flush has three phases, so that the sync itself does not hold the partition lock:
//! [`PartitionLog::prepare_flush`] under the lock, [`FlushJob::run`] on any thread, and
//! [`PartitionLog::complete_flush`] under the lock again. A failed sync is never retried.

use super::{PartitionLog, recovery_state};
use crate::directory_state::DirectoryState;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::index::Index;
use crate::journal::write::JournalWrite;
use crate::segment::Segment;
use keld_env::{File, OpenMode};
use keld_types::{InjectedBug, Offset};
use smallvec::SmallVec;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// The files and directories that one flush of a partition log must sync.
#[derive(Debug)]
pub struct FlushJob {
    shared: Arc<DirectoryState>,
    files: SmallVec<(Arc<dyn File>, PathBuf), 2>,
    /// The active segment's file. Held weakly, because it may be closed to free a descriptor.
    active: Option<(Weak<dyn File>, PathBuf)>,
    /// Whether this flush must sync the whole file system, because one of the log's files was
    /// closed with unsynced writes.
    needs_volume: bool,
    /// The paths of the log's metadata files to sync. They are opened only for the sync, so that a
    /// pending flush job holds no file descriptors for them.
    metadata_files: SmallVec<PathBuf, 2>,
    dirs: SmallVec<PathBuf, 2>,
    scope: FlushScope,
}

/// The result of a [`FlushJob`], to be passed to [`PartitionLog::complete_flush`].
#[derive(Debug)]
#[must_use = "the log learns what is durable only from this"]
pub struct FlushOutcome {
    result: Result<(), LogError>,
    shared: Arc<DirectoryState>,
    scope: FlushScope,
}

/// A log flush that copied the log's unsynced bytes into a record of the write-ahead journal,
/// instead of syncing the segment. It is complete once that record is written.
#[derive(Debug)]
pub struct JournaledFlush {
    shared: Arc<DirectoryState>,
    scope: FlushScope,
}

/// The part of a log's state that one flush covers. It is captured when the flush is prepared, and
/// is durable once the flush has succeeded.
#[derive(Debug)]
struct FlushScope {
    /// Base offsets of the sealed (no longer active) segments that this flush syncs.
    sealed: SmallVec<Offset, 4>,
    /// A counter of the file creations, renames and removals in the partition directory, read when
    /// the flush was prepared. `metadata_writes` is the corresponding counter of writes to the
    /// log's metadata files.
    names: u64,
    metadata_writes: u64,
    end: Offset,
    /// The active segment's base offset and size in bytes when the flush was prepared.
    end_position: (Offset, u64),
    truncations: u64,
}

impl JournaledFlush {
    /// Completes a log flush that was done through the write-ahead journal. `result` is the result
    /// of writing the journal record with [`Journal::write`](crate::Journal::write).
    pub fn finish(self, result: &Result<(), LogError>) -> FlushOutcome {
        let Self { shared, scope } = self;
        let result = match result {
            Ok(()) => Ok(()),
            Err(_) => Err(LogError::Offline { path: shared.path.clone() }),
        };
        FlushOutcome { result, shared, scope }
    }
}

impl FlushOutcome {
    /// The log directory that was flushed.
    pub fn log_dir(&self) -> &Path {
        &self.shared.path
    }
}

impl FlushJob {
    /// Syncs the files and directories, blocking until the disk is done.
    pub fn run(self) -> FlushOutcome {
        if let Some(volume) = self.shared.volume.as_ref().filter(|_| self.must_sync_volume()) {
            let result = volume.sync();
            return self.synced_with_volume(&result);
        }
        let result = self.sync();
        FlushOutcome { result, shared: self.shared, scope: self.scope }
    }

    /// The number of fsync calls that this flush of a partition log needs.
    pub fn syncs(&self) -> usize {
        let active = usize::from(self.active.is_some());
        self.files.len() + active + self.metadata_files.len() + self.dirs.len()
    }

    /// Whether the flush must sync the whole file system instead of individual files. This is
    /// needed for a file that was closed with unsynced writes, because only a descriptor that
    /// stayed open reports every write-back error.
    fn must_sync_volume(&self) -> bool {
        let is_closed = self.active.as_ref().is_some_and(|(file, _)| file.strong_count() == 0);
        self.needs_volume || is_closed
    }

    /// Completes the flush job without syncing its files one by one. `result` is the result of a
    /// sync of the whole file system, which must have run after the job was prepared.
    pub fn synced_with_volume(self, result: &io::Result<()>) -> FlushOutcome {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => {
                let error = io::Error::new(error.kind(), error.to_string());
                Err(self.shared.failure("sync", &self.shared.path, error))
            }
        };
        FlushOutcome { result, shared: self.shared, scope: self.scope }
    }

    fn sync(&self) -> Result<(), LogError> {
        if InjectedBug::FlushWithoutSync.is_injected() {
            return Ok(());
        }
        for (file, path) in &self.files {
            file.sync_data().map_err(|error| self.shared.failure("sync", path, error))?;
        }
        if let Some((file, path)) = &self.active {
            match file.upgrade() {
                Some(file) => {
                    file.sync_data().map_err(|error| self.shared.failure("sync", path, error))?;
                }
                // The file was closed after `run` checked it.
                None => self.shared.sync_volume()?,
            }
        }
        for path in &self.metadata_files {
            self.shared.sync_file(path)?;
        }
        for dir in &self.dirs {
            match self.shared.with_descriptor(|| self.shared.disk.sync_dir(dir)) {
                Ok(()) => {}
                // The log was deleted meanwhile, or moved to another directory.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(self.shared.failure("sync", dir, error)),
            }
        }
        Ok(())
    }
}

impl PartitionLog {
    /// The offset at which recovery after a crash must start. The records below it and their
    /// segments' transaction indexes are durable.
    pub fn recovery_point(&self) -> Offset {
        let sealed = self.unsynced.sealed.iter().map(|held| held.base_offset).min();
        sealed.map_or(self.durable, |base| base.min(self.durable))
    }

    /// Collects the log's unsynced files and directories into a flush job. Returns `None` if there
    /// is nothing to sync.
    pub fn prepare_flush(&mut self) -> Result<Option<FlushJob>, LogError> {
        self.check_usable()?;
        let job = self.flush_job();
        self.unsynced.needs_flush_retry = matches!(&job, Err(error) if !error.is_fatal());
        job
    }

    /// Whether the log has records or rolled segments that are not durable. A damaged log is never
    /// flushed.
    pub fn needs_flush(&self) -> bool {
        let is_durable = self.durable >= self.log_end && self.unsynced.sealed.is_empty();
        !is_durable && self.damaged.is_empty()
    }

    fn flush_job(&mut self) -> Result<Option<FlushJob>, LogError> {
        if !self.needs_flush() {
            return Ok(None);
        }
        let mut files = SmallVec::new();
        for held in &self.unsynced.sealed {
            match &held.log {
                Some(log) => {
                    for file in std::iter::once(log).chain(&held.others) {
                        files.push((Arc::clone(file), self.dir.to_path_buf()));
                    }
                }
                None => self.reopen_sealed(held.base_offset, &mut files)?,
            }
        }
        let mut active = None;
        let base = self.active_base();
        if self.segment_size(base) > 0 {
            let path = SegmentFile::Log.path(&self.dir, base);
            let file = self.active_log()?;
            if self.shared.volume.is_some() {
                active = Some((Arc::downgrade(&file), path));
            } else {
                files.push((file, path));
            }
            self.push_active_txn_index(base, &mut files)?;
        }
        let metadata_files = self.unsynced_small_files();
        let mut dirs = SmallVec::new();
        if !self.names.inside.are_synced() {
            dirs.push(self.dir.to_path_buf());
        }
        if self.names.is_own_unsynced {
            dirs.push(self.shared.path.clone());
        }
        Ok(Some(FlushJob {
            shared: Arc::clone(&self.shared),
            files,
            active,
            needs_volume: self.unsynced.was_closed_unsynced,
            metadata_files,
            dirs,
            scope: self.flush_scope(),
        }))
    }

    /// Starts a flush that copies the log's unsynced bytes into the write-ahead journal record
    /// `write`, instead of syncing the segment.
    ///
    /// Returns `None` if the log cannot be flushed this way
    /// ([`journal_bytes`](Self::journal_bytes)), if its active segment has no lease file that
    /// permits a journal replay, or if the record has no room.
    pub fn prepare_journaled(&mut self, write: &mut JournalWrite<'_>) -> Option<JournaledFlush> {
        self.add_to_journal(write).then(|| {
            self.unsynced.needs_flush_retry = false;
            JournaledFlush { shared: Arc::clone(&self.shared), scope: self.flush_scope() }
        })
    }

    fn flush_scope(&self) -> FlushScope {
        let base = self.active_base();
        FlushScope {
            sealed: self.unsynced.sealed.iter().map(|held| held.base_offset).collect(),
            names: self.names.inside.made,
            metadata_writes: self.metadata_files.writes.made,
            end: self.log_end,
            end_position: (base, self.segment_size(base)),
            truncations: self.truncations,
        }
    }

    /// Adds the active segment's transaction index to the `files` that a flush will sync. The sync
    /// is needed because crash recovery does not rebuild this index after the segment is rolled.
    fn push_active_txn_index(
        &mut self,
        base: Offset,
        files: &mut SmallVec<(Arc<dyn File>, PathBuf), 2>,
    ) -> Result<(), LogError> {
        if self.segments.get(&base).is_none_or(|active| active.has_no_txn_index) {
            return Ok(());
        }
        match self.cached_file_if_there(SegmentFile::TxnIndex, base)? {
            Some(file) => files.push((file, SegmentFile::TxnIndex.path(&self.dir, base))),
            None => {
                if let Some(active) = self.segments.get_mut(&base) {
                    active.has_no_txn_index = true;
                }
            }
        }
        Ok(())
    }

    /// Reopens the files of an older, no longer active segment that were closed before they were
    /// synced, so that a flush can sync them.
    fn reopen_sealed(
        &self,
        base: Offset,
        files: &mut SmallVec<(Arc<dyn File>, PathBuf), 2>,
    ) -> Result<(), LogError> {
        for kind in SegmentFile::OF_SEGMENT {
            let path = kind.path(&self.dir, base);
            match self.shared.with_descriptor(|| self.shared.disk.open(&path, OpenMode::Read)) {
                Ok(file) => files.push((file, path)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(self.shared.failure("open", &path, error)),
            }
        }
        Ok(())
    }

    /// Applies the result of a flush and returns the offset below which all records are durable.
    /// After a fatal error the log is marked as failed.
    pub fn complete_flush(
        &mut self,
        outcome: FlushOutcome,
        now_ms: i64,
    ) -> Result<Offset, LogError> {
        if outcome.log_dir() != self.shared.path {
            // The replica moved to another log directory, so the outcome does not apply to this
            // log.
            return Ok(self.durable);
        }
        if let Err(error) = outcome.result {
            if !error.is_fatal() {
                // Out of file descriptors. Nothing is lost, so retry later.
                self.unsynced.needs_flush_retry = true;
                return Err(error);
            }
            // Fatal even on a full disk: the kernel drops the pages that it could not write back.
            self.failed = true;
            self.shared.go_offline();
            return Err(error);
        }
        // Changes made during the sync are left for the next flush.
        let scope = outcome.scope;
        self.names.inside.note_synced_to(scope.names);
        self.metadata_files.writes.note_synced_to(scope.metadata_writes);
        self.names.is_own_unsynced = false;
        if scope.truncations == self.truncations {
            self.durable = self.durable.max(scope.end);
            let position = &mut self.unsynced.durable_position;
            *position = (*position).max(Some(scope.end_position));
            if self.durable == self.log_end {
                self.unsynced.has_writes = false;
                self.unsynced.was_closed_unsynced = false;
            }
            // A lease that cannot be removed now is removed before it could do harm.
            let removed = self.remove_rolled_leases(&scope.sealed);
            self.note(removed).ok();
            self.unsynced.sealed.retain(|held| !scope.sealed.contains(&held.base_offset));
            self.unsynced.since_ms = (self.durable < self.log_end).then_some(now_ms);
            if scope.end_position.1 >= recovery_state::INTERVAL_BYTES {
                self.save_recovery_state();
            }
        }
        Ok(self.durable)
    }

    /// Flushes the log on the calling thread: prepares, runs and completes a flush job. Returns the
    /// offset below which all records are durable.
    pub fn flush(&mut self, now_ms: i64) -> Result<Offset, LogError> {
        match self.prepare_flush()? {
            Some(job) => self.complete_flush(job.run(), now_ms),
            None => Ok(self.durable),
        }
    }

    /// Closes the log for a clean shutdown: flushes it, then writes and syncs the indexes and
    /// producer snapshot. The log must not be used afterwards.
    pub fn close(&mut self, now_ms: i64) -> Result<(), LogError> {
        self.check_usable()?;
        let result = self.close_files(now_ms);
        self.note(result)
    }

    fn close_files(&mut self, now_ms: i64) -> Result<(), LogError> {
        let files: SmallVec<(Arc<dyn File>, PathBuf), 2> = self
            .write_closing_files()?
            .into_iter()
            .map(|file| (file, self.dir.to_path_buf()))
            .collect();
        self.flush(now_ms)?;
        self.remove_leases(|_| true)?;
        for path in self.unsynced_small_files() {
            self.shared.sync_file(&path)?;
        }
        for (file, path) in &files {
            file.sync_data().map_err(|error| self.shared.failure("sync", path, error))?;
        }
        self.metadata_files.writes.note_synced();
        self.sync_names()?;
        self.release_files();
        Ok(())
    }

    /// Like [`close`](Self::close), but without syncing. The caller syncs the whole volume and then
    /// calls [`complete_close`](Self::complete_close).
    pub fn prepare_close(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        let result = self.write_closing_files().map(|_| ());
        self.note(result)
    }

    /// Marks the log as durable after [`prepare_close`](Self::prepare_close) and a volume sync. The
    /// log must not be used afterwards.
    pub fn complete_close(&mut self) {
        self.note_journal_unneeded();
        // A lease file that remains is harmless, because the log's next load removes it.
        self.remove_leases(|_| true).ok();
        if self.damaged.is_empty() {
            self.durable = self.log_end;
            self.unsynced.has_writes = false;
            self.unsynced.was_closed_unsynced = false;
            self.unsynced.sealed.clear();
            self.unsynced.since_ms = None;
        }
        self.metadata_files.writes.note_synced();
        self.names.inside.note_synced();
        self.names.is_own_unsynced = false;
        self.release_files();
    }

    /// Whether a clean shutdown has nothing to write or sync for this log.
    pub fn is_clean(&self) -> bool {
        let is_written = self.metadata_files.has_topic_id || self.topic_id.is_none();
        let is_synced = self.names.are_synced();
        is_written
            && is_synced
            && self.metadata_files.writes.are_synced()
            && self.durable == self.log_end
            && self.removed.lock().is_empty()
            && self.unsynced.sealed.is_empty()
            && self.unsynced.leases.is_empty()
            && !self.is_active_loaded()
    }

    /// Whether an append since opening the log has loaded the active segment's indexes into memory.
    fn is_active_loaded(&self) -> bool {
        let is_loaded = |segment: &Segment| matches!(segment.offsets, Index::Memory(_));
        let active = self.segments.last_key_value().map(|(_, active)| active);
        !self.origin.is_unchanged
            && active.is_some_and(|active| active.size > 0 && is_loaded(active))
    }

    fn write_closing_files(&mut self) -> Result<SmallVec<Arc<dyn File>, 4>, LogError> {
        if let Some(file) = self.active_file.get() {
            let base = self.active_base();
            self.release_preallocated(file.as_ref(), base, self.segment_size(base))?;
        }
        self.interrupt_compaction()?;
        self.write_partition_metadata()?;
        self.delete_due_files(i64::MAX)?;
        let mut files = SmallVec::new();
        // An index that was never loaded is unchanged since the last clean shutdown.
        if !self.damaged.is_empty() || !self.is_active_loaded() {
            return Ok(files);
        }
        let base = self.active_base();
        let has_entries = self.segments.get(&base).is_some_and(
            |active| matches!(&active.offsets, Index::Memory(entries) if !entries.is_empty()),
        );
        if has_entries {
            files.extend(self.seal(base)?);
        } else {
            // The segment is small enough to scan. Remove stale index files of an earlier shutdown.
            let has_none = self.segments.get(&base).is_some_and(|active| active.has_no_index_files);
            for kind in [SegmentFile::OffsetIndex, SegmentFile::TimeIndex] {
                if !has_none && self.shared.remove_if_there(&kind.path(&self.dir, base))? {
                    self.shared.forget(self.number, |name| name == kind.name(base));
                    self.names.inside.made += 1;
                }
            }
            if self.segments.get(&base).is_none_or(|active| !active.has_no_txn_index) {
                files.extend(self.cached_file_if_there(SegmentFile::TxnIndex, base)?);
            }
        }
        // Skip the snapshot if there are no producers and little to replay.
        if has_entries || self.segments.len() > 1 || !self.producers.is_empty() {
            files.extend(self.write_snapshot(self.log_end)?);
        }
        Ok(files)
    }

    /// Closes the active segment's file if the log is idle, so that an idle partition holds no file
    /// descriptor. The log is idle if it is fully synced and nothing was appended since the last
    /// call. Returns whether the caller should call again even if no append follows.
    pub fn close_idle_file(&mut self) -> bool {
        let was_idle = std::mem::replace(&mut self.is_idle, true);
        if self.depends_on_journal() {
            // The journal's background sync needs the open file.
            return true;
        }
        if was_idle && self.durable == self.log_end {
            self.active_file.close();
        }
        !was_idle
    }

    fn release_files(&mut self) {
        self.active_file.close();
        self.shared.forget(self.number, |_| true);
    }

    /// Makes file creations, renames and removals durable by syncing the partition directory and
    /// its parent, if they have unsynced changes.
    pub(super) fn sync_names(&mut self) -> Result<(), LogError> {
        if !self.names.inside.are_synced() {
            self.shared.sync_dir(&self.dir)?;
            self.names.inside.note_synced();
        }
        if self.names.is_own_unsynced {
            self.shared.sync_dir(&self.shared.path)?;
            self.names.is_own_unsynced = false;
        }
        Ok(())
    }
}
