//! Segment rolling: seals the active segment and creates the next one.

use super::PartitionLog;
use super::unsynced_writes::SealedFiles;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::index::{self, Index, IndexEntry, OffsetEntry, TimeEntry};
use crate::segment::{PendingAppend, Segment};
use keld_env::{File, OpenMode};
use keld_types::Offset;
use smallvec::SmallVec;
use std::sync::Arc;

/// Maximum number of rolled segments that are not synced yet. If there are more, rolling a segment
/// also flushes the log synchronously. This limits open files and the data that a power loss can
/// destroy.
pub(super) const UNSYNCED_SEALED_MAX: usize = 4;

impl PartitionLog {
    /// Rolls a new segment at the log end offset, unless the active one is empty.
    pub fn roll(&mut self, now_ms: i64) -> Result<(), LogError> {
        self.check_usable()?;
        let result = self.roll_at(self.log_end, now_ms);
        self.note(result)
    }

    /// Whether an append of `bytes` with `max_timestamp` is likely to create files, because it rolls
    /// or is the log's first.
    #[inline]
    pub fn may_create_files(&self, bytes: u64, max_timestamp: i64) -> bool {
        let Some((_, active)) = self.segments.last_key_value() else { return false };
        // The segment is empty, or its age is unknown until the append reads it.
        if active.first_timestamp.is_none() {
            return self.damaged.is_empty() && !self.is_failed();
        }

        // Only records without timestamps need the time, which is not worth a clock read.
        let now_ms = active.created_ms;
        let growth = PendingAppend { bytes, last_offset: self.log_end, max_timestamp, now_ms };
        active.must_roll(&growth, &self.config)
    }

    /// Identifies the log's disk. 0 if that is unknown.
    pub fn disk(&self) -> u64 {
        self.shared.device_id()
    }

    /// Rolls if the append would exceed a size, age or index limit of the active segment.
    pub(super) fn maybe_roll(
        &mut self,
        first_offset: Offset,
        growth: &PendingAppend,
    ) -> Result<(), LogError> {
        self.prepare_active()?;
        let config = &self.config;
        let must = self.segments.last_entry().is_some_and(|e| e.get().must_roll(growth, config));
        if !must {
            return Ok(());
        }
        // Roll at the log end offset even if the batch follows a gap, so that recovery can treat a
        // shorter previous segment as data loss.
        let fits = i32::try_from(growth.last_offset - self.log_end).is_ok();
        self.roll_at(if fits { self.log_end } else { first_offset }, growth.now_ms)
    }

    /// Makes sure that the active segment's indexes are in memory.
    pub(super) fn prepare_active(&mut self) -> Result<(), LogError> {
        let Some((&base, active)) = self.segments.last_key_value() else { return Ok(()) };
        let in_memory = matches!(active.offsets, Index::Memory(_))
            && matches!(active.times, Index::Memory(_))
            && active.max_timestamp.is_some();
        if in_memory && active.first_timestamp.is_some() {
            return Ok(());
        }
        if !in_memory {
            self.load_active_indexes(base)?;
        }
        self.load_first_timestamp(base)
    }

    /// Reads the active segment's indexes from their files, or rebuilds them if the files do
    /// not agree with the log.
    fn load_active_indexes(&mut self, base: Offset) -> Result<(), LogError> {
        // A clean shutdown writes no more than the configured index size, so ignore anything beyond
        // it.
        let entries_max = self.config.segment_index_bytes / OffsetEntry::SIZE as u64 + 1;
        let offsets =
            self.read_index::<OffsetEntry>(SegmentFile::OffsetIndex, base, entries_max)?;
        let times = self.read_index::<TimeEntry>(SegmentFile::TimeIndex, base, entries_max)?;
        let increasing = offsets.windows(2).all(|pair| match pair {
            [a, b] => a.relative_offset < b.relative_offset && a.position < b.position,
            _ => true,
        }) && times.windows(2).all(|pair| match pair {
            [a, b] => a.timestamp < b.timestamp && a.relative_offset <= b.relative_offset,
            _ => true,
        });
        let last = offsets.last().copied();
        let Some(segment) = self.segments.get_mut(&base) else { return Ok(()) };
        segment.offsets = Index::Memory(offsets);
        segment.times = Index::Memory(times);
        segment.spilled_offsets = 0;
        segment.spilled_times = 0;
        segment.bytes_since_entry =
            segment.size.saturating_sub(last.map_or(0, |entry| entry.position.into()));
        // Rebuild the indexes if they are out of order or their last entries do not match the log.
        let good = increasing && self.load_max_timestamp(base).is_ok();
        let good = good && self.floor_position(base, self.log_end).is_ok();
        if !good {
            return self.rebuild_indexes(base);
        }
        self.forget_loaded_entries(base);
        Ok(())
    }

    pub(super) fn read_index<E: IndexEntry>(
        &self,
        kind: SegmentFile,
        base: Offset,
        entries_max: u64,
    ) -> Result<Vec<E>, LogError> {
        match self.index_file(kind, base)? {
            None => Ok(Vec::new()),
            Some(file) => index::read_all(file.as_ref(), entries_max)
                .map_err(|error| self.shared.failure("read", &kind.path(&self.dir, base), error)),
        }
    }

    /// Loads the timestamp of the first batch in the segment at `base`. The segment's age for
    /// `segment.ms` is measured from it.
    pub(super) fn load_first_timestamp(&mut self, base: Offset) -> Result<(), LogError> {
        let unknown = self
            .segments
            .get(&base)
            .is_some_and(|segment| segment.size > 0 && segment.first_timestamp.is_none());
        if unknown {
            let mut window = [0; keld_record::HEADER_LENGTH];
            let first = self.find_batch(base, 0, &mut window, |_| true)?;
            if let (Some((_, header)), Some(segment)) = (first, self.segments.get_mut(&base)) {
                segment.first_timestamp = Some(header.max_timestamp);
            }
        }
        Ok(())
    }

    /// Rolls a new segment whose base offset is `first_offset`, or the log end offset if that is
    /// higher.
    pub(super) fn roll_at(&mut self, first_offset: Offset, now_ms: i64) -> Result<(), LogError> {
        self.origin.is_unchanged = false;
        let base = first_offset.max(self.log_end);
        let old_base = self.active_base();
        if self.segments.get(&old_base).is_some_and(|active| active.size == 0) {
            return self.move_empty_active(old_base, base, now_ms);
        }
        self.prepare_active()?;
        if self.unsynced.sealed.len() >= UNSYNCED_SEALED_MAX {
            if self.config.flush_sealed {
                self.flush(now_ms)?;
            } else if let Some(held) = self.unsynced.sealed.iter_mut().rfind(|h| h.log.is_some()) {
                // Only a clean shutdown will sync this segment, so close it to limit open
                // descriptors.
                held.log = None;
                held.others.clear();
            }
        }
        // The old segment's directory entry must be durable before the new one can be.
        if !self.has_durable_entry(old_base) {
            self.sync_names()?;
        }
        let old_file = self.active_log()?;
        self.release_preallocated(old_file.as_ref(), old_base, self.segment_size(old_base))?;
        let new_file = self.create_segment_file(base)?;
        let mut others = self.seal(old_base)?;
        others.extend(self.write_snapshot(base)?);
        let log = Some(old_file);
        self.unsynced.sealed.push(SealedFiles { base_offset: old_base, log, others });
        self.segments.insert(base, Segment::alone(base, now_ms, self.jitter(base)));
        self.keep_active(new_file);
        tracing::debug!(partition = %self.partition, base_offset = %base, "rolled a new segment");
        Ok(())
    }

    /// Whether the directory entry of the active segment at `base` is known to be durable. It is if
    /// one of the segment's records is. Deleted records count as durable without a sync.
    pub(super) fn has_durable_entry(&self, base: Offset) -> bool {
        !self.names.is_own_unsynced
            && (self.durable > base.max(self.local_start)
                || self.names.synced_segment == Some((base, self.truncations)))
    }

    /// Replaces the empty active segment at `old_base` with an empty one at `base`. Used instead of
    /// a roll, which would leave an empty segment behind.
    fn move_empty_active(
        &mut self,
        old_base: Offset,
        base: Offset,
        now_ms: i64,
    ) -> Result<(), LogError> {
        if base != old_base {
            let file = self.create_segment_file(base)?;
            self.segments.remove(&old_base);
            self.segments.insert(base, Segment::empty(base, now_ms, self.jitter(base)));
            self.keep_active(file);
            for kind in SegmentFile::OF_SEGMENT {
                self.shared.remove_if_there(&kind.path(&self.dir, old_base))?;
            }
        } else if let Some(active) = self.segments.get_mut(&base) {
            *active = Segment::empty(base, now_ms, active.jitter_ms);
        }
        Ok(())
    }

    /// Creates the `.log` file of a new segment. Leftover files with the same base offset are
    /// emptied or removed.
    pub(super) fn create_segment_file(&mut self, base: Offset) -> Result<Arc<dyn File>, LogError> {
        for kind in [SegmentFile::OffsetIndex, SegmentFile::TimeIndex, SegmentFile::TxnIndex] {
            self.shared.remove_if_there(&kind.path(&self.dir, base))?;
        }
        let path = SegmentFile::Log.path(&self.dir, base);
        self.shared.forget(self.number, |name| name == SegmentFile::Log.name(base));
        let file = self.shared.open(&path, OpenMode::Truncate)?;
        self.names.inside.made += 1;
        if self.config.preallocate
            && let Err(error) = file.reserve(0, self.config.segment_bytes)
        {
            // If preallocation fails, each append allocates its own space.
            tracing::warn!(path = %path.display(), %error, "cannot preallocate the segment");
        }
        Ok(file)
    }

    /// Finishes a segment that is no longer active: writes its indexes to disk and frees their
    /// memory. On a full disk the indexes stay in memory, which is safe because they can be rebuilt
    /// from the log.
    pub(super) fn seal(&mut self, base: Offset) -> Result<SmallVec<Arc<dyn File>, 4>, LogError> {
        self.check_spilled_entries(base)?;
        let mut files = SmallVec::new();
        let Some(segment) = self.segments.get_mut(&base) else { return Ok(files) };
        segment.index_max_timestamp();
        let (offsets, times) = (segment.offsets.clone(), segment.times.clone());
        let Segment { spilled_offsets, spilled_times, .. } = *segment;
        self.names.inside.made += 1;
        if let Index::Memory(entries) = &offsets
            && let Some(file) =
                self.write_index(SegmentFile::OffsetIndex, base, spilled_offsets, entries)?
        {
            files.push(file);
            self.set_on_disk(base, |segment| {
                segment.offsets = Index::File;
                segment.spilled_offsets = 0;
                segment.has_no_index_files = false;
                segment.is_index_built = false;
            });
        }
        if let Index::Memory(entries) = &times
            && let Some(file) =
                self.write_index(SegmentFile::TimeIndex, base, spilled_times, entries)?
        {
            files.push(file);
            self.set_on_disk(base, |segment| {
                segment.times = Index::File;
                segment.spilled_times = 0;
                segment.has_no_index_files = false;
            });
        }
        if let Some(file) = self.cached_file_if_there(SegmentFile::TxnIndex, base)? {
            files.push(file);
        }
        Ok(files)
    }

    fn set_on_disk(&mut self, base: Offset, change: impl FnOnce(&mut Segment)) {
        if let Some(segment) = self.segments.get_mut(&base) {
            change(segment);
        }
    }

    /// Writes the `entries` that follow the `spilled` ones to an index file of a segment, and returns
    /// it. Returns `None` if the disk is full.
    fn write_index<E: IndexEntry>(
        &mut self,
        kind: SegmentFile,
        base: Offset,
        spilled: usize,
        entries: &[E],
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        match self.write_entries(kind, base, spilled, entries) {
            Ok(file) => Ok(Some(file)),
            Err(LogError::NoSpace { path }) => {
                tracing::warn!(path = %path.display(), "disk full: index stays in memory");
                self.shared.remove_if_there(&path)?;
                Ok(None)
            }
            // Already logged, and the index can be rebuilt.
            Err(LogError::Unusable { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Computes a segment's `segment.ms` jitter from the partition name and base offset, so that
    /// partitions created together do not roll together.
    pub(super) fn jitter(&self, base: Offset) -> i64 {
        let bound = self.config.segment_jitter_ms.min(self.config.segment_ms);
        if bound <= 0 {
            return 0;
        }
        let seed = format!("{}@{base}", self.partition);
        i64::from(keld_record::crc32c(seed.as_bytes())) % bound
    }
}
