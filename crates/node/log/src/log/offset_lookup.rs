//! Translates an offset to a file position: a verified sparse index lookup, then a header scan.

use super::PartitionLog;
use crate::directory_state::FileKey;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::index::{self, OffsetEntry};
use crate::nonblocking_read::NonBlockingFile;
use crate::segment::Segment;
use crate::segment_scan::{HeaderScan, LOOKUP_WINDOW, ScanError, scan_window};
use keld_env::{File, OpenMode};
use keld_record::{BatchHeader, HEADER_LENGTH};
use keld_types::Offset;
use std::io;
use std::sync::Arc;

impl PartitionLog {
    /// Runs `work` with reads that fail with [`LogError::Cold`] instead of blocking on the disk.
    pub(super) fn nonblocking<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        self.no_wait = true;
        let result = work(self);
        self.no_wait = false;
        result
    }

    /// Returns the `.log` file of the segment at `base` for reading. During a non-blocking read of
    /// the log, reads of this file fail on a page cache miss instead of waiting for the disk.
    pub(super) fn log_file(&mut self, base: Offset) -> Result<Arc<dyn File>, LogError> {
        let file = self.plain_log_file(base)?;
        Ok(if self.no_wait { Arc::new(NonBlockingFile(file)) } else { file })
    }

    /// Returns the `.log` file of the segment at `base`. Reads of this file always wait for the
    /// disk on a page cache miss, even during a non-blocking read of the log.
    pub(super) fn plain_log_file(&mut self, base: Offset) -> Result<Arc<dyn File>, LogError> {
        if base == self.active_base() {
            return self.active_log();
        }
        let unsynced = self.unsynced.sealed.iter().find(|held| held.base_offset == base);
        if let Some(log) = unsynced.and_then(|held| held.log.as_ref()) {
            return Ok(Arc::clone(log));
        }
        let found = self.plain_file_if_there(SegmentFile::Log, base)?;
        found.ok_or_else(|| {
            let path = SegmentFile::Log.path(&self.dir, base);
            self.shared.failure("open", &path, io::ErrorKind::NotFound.into())
        })
    }

    /// Returns the active segment's `.log`, opening and caching it if needed.
    pub(super) fn active_log(&mut self) -> Result<Arc<dyn File>, LogError> {
        if let Some(file) = self.active_file.get() {
            return Ok(file);
        }
        let base = self.active_base();
        let path = SegmentFile::Log.path(&self.dir, base);
        // An empty segment's file is created with its first batch.
        let file = if self.segment_size(base) == 0 {
            // Without its mark, a loss before this segment would look like a gap of compaction.
            self.marks.flush();
            self.names.inside.made += 1;
            self.shared.open(&path, OpenMode::Create)?
        } else {
            self.shared.open(&path, OpenMode::Write)?
        };
        self.check_segment_file(base, file.as_ref())?;
        self.unsynced.was_closed_unsynced |= self.unsynced.has_writes;
        self.keep_active(Arc::clone(&file));
        Ok(file)
    }

    /// Caches the active segment's file handle.
    pub(super) fn keep_active(&self, file: Arc<dyn File>) {
        if self.config.pin_active_file {
            self.active_file.set_pinned(file);
        } else {
            self.active_file.set(&self.shared.open_files, file);
        }
    }

    /// Returns one of a segment's files for reading, if it exists. During a non-blocking read of
    /// the log, reads of this file fail on a page cache miss instead of waiting for the disk.
    pub(super) fn cached_file_if_there(
        &self,
        kind: SegmentFile,
        base: Offset,
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        let found = self.plain_file_if_there(kind, base)?;
        let no_wait = |file| -> Arc<dyn File> { Arc::new(NonBlockingFile(file)) };
        Ok(if self.no_wait { found.map(no_wait) } else { found })
    }

    /// Opens an offset or time index. An inaccessible index counts as missing, since it can be
    /// rebuilt.
    pub(super) fn index_file(
        &self,
        kind: SegmentFile,
        base: Offset,
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        match self.cached_file_if_there(kind, base) {
            Err(error) if error.is_unusable() => Ok(None),
            found => found,
        }
    }

    /// Returns one of a segment's files from the cache of open files, if it exists. Reads of this
    /// file always wait for the disk on a page cache miss, even during a non-blocking read of the
    /// log.
    fn plain_file_if_there(
        &self,
        kind: SegmentFile,
        base: Offset,
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        if let Some(pinned) = self.compacting.pinned(kind, base) {
            return Ok(pinned);
        }
        let name = kind.name(base);
        let path = self.dir.join(&name);
        self.shared.cached_if_there(FileKey { log: self.number, name }, &path)
    }

    /// Returns the file position and header of a segment's first batch whose last offset is at or
    /// above `target`, or `None` if there is no such batch.
    pub(super) fn translate(
        &mut self,
        base: Offset,
        target: Offset,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let mut window = [0; LOOKUP_WINDOW];
        let expected = self.segments.get(&base).and_then(|segment| segment.next_read);
        if let Some(next) = expected.filter(|next| next.offset == target) {
            let found = self.find_batch(base, next.position, &mut window, |_| true);
            match found {
                Ok(Some((_, header))) if header.base_offset == target => return found,
                Err(LogError::Cold { .. }) => return found,
                // An offset gap or an external modification. Fall back to the index.
                Ok(_) | Err(_) => {}
            }
        }
        let start = self.floor_position(base, target)?;
        // A corrupt, negative last offset delta must not hide a batch from its checksum.
        let is_wanted =
            |header: &BatchHeader| header.last_offset().max(header.base_offset) >= target;
        self.find_batch(base, start, &mut window, is_wanted)
    }

    /// Scans a segment from the file position `start`, and returns the position and header of the
    /// first batch for which `wanted` returns true.
    pub(super) fn find_batch(
        &mut self,
        base: Offset,
        start: u64,
        window: &mut [u8],
        wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let size = self.segment_size(base);
        if start >= size {
            return Ok(None);
        }
        let file = self.log_file(base)?;
        let mut scan = HeaderScan::new(file.as_ref(), start, size, window);
        loop {
            let position = scan.position();
            match scan.next() {
                Ok(Some((position, header))) if wanted(&header) => {
                    return Ok(Some((position, header)));
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(None),
                Err(error) => return Err(self.scan_failure(base, position, error)),
            }
        }
    }

    pub(super) fn segment_size(&self, base: Offset) -> u64 {
        self.segments.get(&base).map_or(0, |segment| segment.size)
    }

    pub(super) fn scan_failure(&self, base: Offset, position: u64, error: ScanError) -> LogError {
        let path = SegmentFile::Log.path(&self.dir, base);
        match error {
            ScanError::Io(error) => self.shared.failure("read", &path, error),
            ScanError::Batch(error) => {
                LogError::Corrupt { path, position, reason: error.to_string() }
            }
        }
    }

    /// Uses a segment's offset index to find the file position of a batch at or before the one that
    /// contains the offset `target`.
    pub(super) fn floor_position(&mut self, base: Offset, target: Offset) -> Result<u64, LogError> {
        let below = |segment: &Segment, entry: &OffsetEntry| {
            segment.absolute(entry.relative_offset) <= target
        };
        let entry = self.search_offsets(base, below)?;
        let behind = self.position_behind_damage(base, target);
        let Some(entry) = entry else { return Ok(behind) };
        let is_built = self.segments.get(&base).is_some_and(|segment| {
            // A spilled entry is verified like any other that comes from a file.
            let spilled = segment.spilled_offsets;
            segment.is_index_built
                && (spilled == 0
                    || segment.offsets.covering(spilled, |first| below(segment, first)).is_some())
        });
        if is_built || self.is_entry_good(base, &entry)? {
            return Ok(behind.max(entry.position.into()));
        }
        tracing::warn!(
            partition = %self.partition, base_offset = %base,
            "offset index does not match the log; rebuilding it"
        );
        self.rebuild_indexes(base)?;
        let entry = self.search_offsets(base, below)?;
        Ok(behind.max(entry.map_or(0, |entry| entry.position.into())))
    }

    /// Returns a file position in the segment at `base` from which a scan for the offset `target`
    /// avoids corrupt data. This is the end of the last corrupt range before `target`, or 0 if
    /// there is none.
    pub(super) fn position_behind_damage(&self, base: Offset, target: Offset) -> u64 {
        let spots = self.damage_locations.iter().chain(&self.scrub_findings);
        let spots = spots.filter(|spot| spot.base == base);
        let behind = spots.filter(|spot| spot.range.to <= target).filter_map(|spot| spot.end);
        behind.max().unwrap_or(0)
    }

    /// Returns the last entry of a segment's offset index for which `below` returns true.
    fn search_offsets(
        &mut self,
        base: Offset,
        below: impl Fn(&Segment, &OffsetEntry) -> bool,
    ) -> Result<Option<OffsetEntry>, LogError> {
        let Some(segment) = self.segments.get(&base) else { return Ok(None) };
        let is_below = |entry: &OffsetEntry| below(segment, entry);
        if let Some(entries) = segment.offsets.covering(segment.spilled_offsets, is_below) {
            return Ok(index::last_where(entries, is_below));
        }
        let Some(file) = self.index_file(SegmentFile::OffsetIndex, base)? else {
            if segment.size > 0 {
                self.rebuild_indexes(base)?;
                return self.search_offsets(base, below);
            }
            return Ok(None);
        };
        index::last_where_in_file(file.as_ref(), |entry| below(segment, entry)).map_err(|error| {
            self.shared.failure("read", &SegmentFile::OffsetIndex.path(&self.dir, base), error)
        })
    }

    /// Verifies an offset index entry: whether the segment has a batch at the entry's position that
    /// ends with the entry's offset.
    fn is_entry_good(&mut self, base: Offset, entry: &OffsetEntry) -> Result<bool, LogError> {
        let (size, offset) = match self.segments.get(&base) {
            Some(segment) => (segment.size, segment.absolute(entry.relative_offset)),
            None => return Ok(false),
        };
        if u64::from(entry.position) >= size {
            return Ok(false);
        }
        let file = self.log_file(base)?;
        let mut window = [0; HEADER_LENGTH];
        let mut scan = HeaderScan::new(file.as_ref(), entry.position.into(), size, &mut window);
        match scan.next() {
            Ok(Some((_, header))) => Ok(header.last_offset() == offset),
            Ok(None) | Err(ScanError::Batch(_)) => Ok(false),
            Err(error @ ScanError::Io(_)) => {
                Err(self.scan_failure(base, entry.position.into(), error))
            }
        }
    }

    /// Builds a segment's indexes in memory from its batches' headers.
    pub(super) fn rebuild_indexes(&mut self, base: Offset) -> Result<(), LogError> {
        let Some(old) = self.segments.get(&base) else { return Ok(()) };
        let mut built = Segment::empty(base, old.created_ms, old.jitter_ms);
        built.has_no_index_files = old.has_no_index_files;
        built.has_no_txn_index = old.has_no_txn_index;
        let size = old.size;
        let file = self.log_file(base)?;
        let mut window = scan_window(size);
        let mut scan = HeaderScan::new(file.as_ref(), 0, size, &mut window);
        loop {
            let position = scan.position();
            match scan.next() {
                Ok(Some((_, header))) => built.push(&header, &self.config),
                Ok(None) => break,
                Err(error) => return Err(self.scan_failure(base, position, error)),
            }
        }
        if base != self.active_base() {
            built.index_max_timestamp();
        }
        self.segments.insert(base, built);
        Ok(())
    }

    /// Creates or truncates a segment file and opens it for writing.
    pub(super) fn open_truncated(
        &self,
        kind: SegmentFile,
        base: Offset,
    ) -> Result<Arc<dyn File>, LogError> {
        self.shared.open(&kind.path(&self.dir, base), OpenMode::Truncate)
    }

    pub(super) fn write_failure(
        &self,
        kind: SegmentFile,
        base: Offset,
        error: io::Error,
    ) -> LogError {
        self.shared.failure("write", &kind.path(&self.dir, base), error)
    }
}
