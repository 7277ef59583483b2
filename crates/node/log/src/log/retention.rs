//! Retention: deletes segments by log start offset, size or age.
//!
//! Whole segments are deleted, oldest first, and only if they end at or below the high watermark.
//! The log start offset advances before any file changes. Files are renamed to `.deleted` and
//! unlinked after `file.delete.delay.ms`, because reads may still use them. The file operations run
//! without the partition lock.

use super::PartitionLog;
use crate::directory_state::DirectoryState;
use crate::error::LogError;
use crate::file_names::{FileMark, SegmentFile};
use keld_types::Offset;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The limits by which retention deletes a log's oldest segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// The size that the log keeps at least. `None` is unlimited.
    pub bytes: Option<u64>,
    /// Segments whose newest record is older than this time, in Unix milliseconds, are deleted.
    pub expired_before_ms: Option<i64>,
    /// Only segments that end at or below this offset are deleted.
    pub end_max: Offset,
}

/// A segment that a [`Retention`] would delete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpiredSegment {
    /// The offset after its last record.
    pub end: Offset,
    /// Its size in bytes.
    pub bytes: u64,
    /// The time from which it ages.
    pub max_timestamp_ms: i64,
    /// The time at which it was created or loaded.
    pub created_ms: i64,
}

impl PartitionLog {
    /// Advances the log start offset, for DeleteRecords or to follow the leader. Returns whether it
    /// moved. Rejects an offset above the high watermark.
    pub fn increment_log_start_offset(&mut self, offset: Offset) -> Result<bool, LogError> {
        self.check_usable()?;
        if offset > self.high_watermark {
            return Err(self.out_of_range(offset, self.high_watermark));
        }
        self.accept_losses_below(offset);
        if offset <= self.log_start {
            return Ok(false);
        }
        self.log_start = offset;
        self.local_start = self.local_start.max(offset);
        self.clear_damage_below(offset)?;
        // The checkpoint file may lag. Its stale entries are dropped again when it is loaded.
        self.epochs.truncate_from_start(offset);
        self.producers.forget_completed_below(offset);
        Ok(true)
    }

    /// Like [`Self::increment_log_start_offset`], but stages the damage marks. Blocks on I/O only if
    /// it deletes the last damaged range.
    #[inline]
    pub fn increment_log_start_now(&mut self, offset: Offset) -> Result<bool, LogError> {
        self.staging_marks(|log| log.increment_log_start_offset(offset))
    }

    /// Forgets the corrupt ranges below `offset`, because deleting those records accepts their
    /// loss.
    fn clear_damage_below(&mut self, offset: Offset) -> Result<(), LogError> {
        if self.damaged.is_empty() {
            return Ok(());
        }
        if offset >= self.log_end {
            // Everything is deleted, so start a new segment without the corrupt bytes.
            let created_ms = self.segments.values().map(|segment| segment.created_ms).max();
            let result = self.restart_at(offset, created_ms.unwrap_or(0));
            return self.note(result);
        }
        self.damaged.retain(|range| range.to > offset);
        if let Some(first) = self.damaged.first_mut() {
            first.from = first.from.max(offset);
        }
        let result = self.write_damage_mark();
        self.note(result)
    }

    /// Applies retention and returns the number of deleted segments.
    pub fn delete_old_segments(&mut self, now_ms: i64) -> Result<usize, LogError> {
        let count = self.take_old_segments(now_ms)?;
        let result = self.removal().run();
        self.note(result)?;
        Ok(count)
    }

    /// Drops the segments that exceed retention from the log's in-memory segment list, and returns
    /// their number. Their files stay until [`SegmentRemoval::run`] renames them, which does not
    /// need the partition lock.
    pub fn take_old_segments(&mut self, now_ms: i64) -> Result<usize, LogError> {
        self.take_segments(self.own_retention(now_ms), now_ms)
    }

    /// The retention that follows from this log's configuration at `now_ms`.
    pub fn own_retention(&self, now_ms: i64) -> Retention {
        let applies = self.config.delete && !self.config.tiered;
        let age_ms = Some(self.config.retention_ms).filter(|age_ms| applies && *age_ms >= 0);
        Retention {
            bytes: u64::try_from(self.config.retention_bytes).ok().filter(|_| applies),
            expired_before_ms: age_ms.map(|age_ms| now_ms.saturating_sub(age_ms)),
            end_max: self.high_watermark,
        }
    }

    /// Like [`take_old_segments`](Self::take_old_segments), with limits that the caller chooses.
    pub fn take_segments(&mut self, retention: Retention, now_ms: i64) -> Result<usize, LogError> {
        self.check_usable()?;
        self.skipping_missing_segments(|log| log.delete_by_rules(retention, now_ms))
    }

    /// The segments that [`Self::take_segments`] would delete by size or by age, oldest first.
    pub fn expired_segments(
        &mut self,
        retention: Retention,
    ) -> Result<Vec<ExpiredSegment>, LogError> {
        self.check_usable()?;
        if !self.damaged.is_empty()
            || (retention.bytes, retention.expired_before_ms) == (None, None)
        {
            return Ok(Vec::new());
        }
        self.skipping_missing_segments(|log| log.find_expired(retention))
    }

    fn find_expired(&mut self, retention: Retention) -> Result<Vec<ExpiredSegment>, LogError> {
        let bases: Vec<Offset> = self.segments.keys().copied().collect();
        let ends = bases.iter().skip(1).copied().chain([self.log_end]);
        let mut remaining = self.size_bytes();
        let mut expired = Vec::new();
        for (&base, end) in bases.iter().zip(ends) {
            if self.high_watermark.min(retention.end_max) < end || base == end {
                break;
            }

            let bytes = self.segment_size(base);
            let created_ms = self.segments.get(&base).map_or(0, |segment| segment.created_ms);
            let max_timestamp_ms = match self.load_max_timestamp(base)?.timestamp {
                ..0 => created_ms,
                timestamp => timestamp,
            };
            remaining = remaining.saturating_sub(bytes);
            let is_expired = end <= self.log_start
                || retention.bytes.is_some_and(|limit| remaining >= limit)
                || retention.expired_before_ms.is_some_and(|before| max_timestamp_ms < before);
            if !is_expired {
                break;
            }
            expired.push(ExpiredSegment { end, bytes, max_timestamp_ms, created_ms });
        }
        Ok(expired)
    }

    /// Whether any file of a removed segment is due to be renamed to `.deleted` or unlinked.
    pub fn is_removal_due(&self, now_ms: i64) -> bool {
        self.removed.lock().next_due_ms().is_some_and(|due_ms| due_ms <= now_ms)
    }

    /// Returns a handle that renames and unlinks the files of removed segments.
    pub fn removal(&self) -> SegmentRemoval {
        let shared = Arc::clone(&self.shared);
        SegmentRemoval { shared, dir: self.dir.to_path_buf(), removed: Arc::clone(&self.removed) }
    }

    fn delete_by_rules(&mut self, retention: Retention, now_ms: i64) -> Result<usize, LogError> {
        if !self.damaged.is_empty() {
            return Ok(0);
        }
        let mut deleted = self.delete_below_log_start(now_ms)?;
        deleted += self.delete_by_size(retention, now_ms)?;
        deleted += self.delete_by_time(retention, now_ms)?;
        Ok(deleted)
    }

    fn delete_below_log_start(&mut self, now_ms: i64) -> Result<usize, LogError> {
        let log_start = self.log_start;
        self.delete_while(log_start, now_ms, |_, _, next| Ok(next.is_some()))
    }

    fn delete_by_size(&mut self, retention: Retention, now_ms: i64) -> Result<usize, LogError> {
        let Some(bytes) = retention.bytes else { return Ok(0) };
        let Some(mut excess) = self.size_bytes().checked_sub(bytes) else { return Ok(0) };
        self.delete_while(retention.end_max, now_ms, |log, base, _| {
            let size = log.segment_size(base);
            match excess.checked_sub(size) {
                Some(rest) => {
                    excess = rest;
                    Ok(true)
                }
                None => Ok(false),
            }
        })
    }

    fn delete_by_time(&mut self, retention: Retention, now_ms: i64) -> Result<usize, LogError> {
        let Some(before_ms) = retention.expired_before_ms else { return Ok(0) };
        self.delete_while(retention.end_max, now_ms, |log, base, _| {
            let max = log.load_max_timestamp(base)?.timestamp;
            // Without timestamps, use the time when the segment was created or loaded.
            let created_ms = log.segments.get(&base).map_or(now_ms, |segment| segment.created_ms);
            let since = if max >= 0 { max } else { created_ms };
            Ok(since < before_ms)
        })
    }

    /// Removes the log's segments, oldest first, for as long as the predicate `goes` returns true.
    /// It is called with the log, the segment's base offset and the next segment's base offset.
    fn delete_while(
        &mut self,
        end_max: Offset,
        now_ms: i64,
        mut goes: impl FnMut(&mut Self, Offset, Option<Offset>) -> Result<bool, LogError>,
    ) -> Result<usize, LogError> {
        let bases: Vec<Offset> = self.segments.keys().copied().collect();
        let mut deletable = Vec::new();
        for (index, base) in bases.iter().enumerate() {
            let next = bases.get(index + 1).copied();
            let end = next.unwrap_or(self.log_end);
            if self.high_watermark.min(end_max) < end
                || (next.is_none() && self.segment_size(*base) == 0)
                || !goes(self, *base, next)?
            {
                break;
            }
            deletable.push(*base);
        }
        if deletable.is_empty() {
            return Ok(0);
        }
        self.interrupt_compaction()?;
        if deletable.len() == bases.len() {
            // There is always an active segment.
            self.roll_at(self.log_end, now_ms)?;
        }
        let count = deletable.len();
        let kept = bases.get(count).copied().unwrap_or(self.log_end);
        self.increment_log_start_offset(kept)?;
        if self.was_tiered {
            self.shared.note_log_start(&self.partition, self.log_start);
            self.removed.lock().needs_checkpoint = true;
        }
        self.remove_segments(deletable, now_ms);
        Ok(count)
    }

    /// Drops from the log the segments whose base offsets are `bases`, and schedules the deletion
    /// of their files. The segments lie below the first offset that is still read from local disk.
    pub(super) fn remove_segments(&mut self, bases: Vec<Offset>, now_ms: i64) {
        let due_ms = now_ms.saturating_add(self.config.file_delete_delay_ms);
        for base in bases {
            tracing::info!(partition = %self.partition, base_offset = %base, "deleting a segment");
            self.forget_segment(base);
            self.snapshots.remove(&base);
            self.removed.lock().segments.push_back((base, due_ms));
        }
        // Unsynced segments may have been deleted too. Their offsets need no sync.
        self.durable = self.durable.max(self.local_start.min(self.log_end));
    }

    /// Renames a file to `.deleted` and schedules it to be unlinked at `due_ms`.
    pub(super) fn schedule_deletion(
        &mut self,
        kind: SegmentFile,
        base: Offset,
        due_ms: i64,
    ) -> Result<(), LogError> {
        self.removal().schedule_deletion(&mut self.removed.lock(), kind, base, due_ms)
    }

    /// Unlinks the files whose deletion delay has passed. Returns when the next file is due.
    pub fn delete_due_files(&mut self, now_ms: i64) -> Result<Option<i64>, LogError> {
        self.check_usable()?;
        let removal = self.removal();
        let result = removal.run().and_then(|()| removal.remove_due(now_ms));
        self.note(result)?;
        Ok(self.removed.lock().doomed.front().map(|doomed| doomed.due_ms))
    }
}

/// A log's pending file deletions. They have their own lock, so that file operations do not need
/// the partition lock.
#[derive(Debug, Default)]
pub(crate) struct PendingDeletions {
    /// The removed segments whose files are not yet renamed to `.deleted`, oldest first. Each entry
    /// holds the base offset and the time in milliseconds at which to unlink the files.
    segments: VecDeque<(Offset, i64)>,
    doomed: VecDeque<DeletedFile>,
    /// Whether the log start offset must be durable before `segments` are renamed.
    needs_checkpoint: bool,
}

impl PendingDeletions {
    /// Returns a copy of the pending file deletions with their paths changed to `dir`, after the
    /// partition directory was renamed. All removed segments must already have been renamed to
    /// `.deleted`.
    pub(super) fn moved_to(&self, dir: &Path) -> Self {
        let doomed = self.doomed.iter().filter_map(|doomed| {
            let path = dir.join(doomed.path.file_name()?);
            Some(DeletedFile { path, ..*doomed })
        });
        Self { segments: VecDeque::new(), doomed: doomed.collect(), needs_checkpoint: false }
    }

    /// The time in milliseconds at which the next file of a removed segment must be renamed or
    /// unlinked, if any.
    pub(super) fn next_due_ms(&self) -> Option<i64> {
        if !self.segments.is_empty() {
            return Some(i64::MIN);
        }
        self.doomed.front().map(|doomed| doomed.due_ms)
    }

    /// Whether no file is waiting to be renamed or unlinked.
    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.doomed.is_empty()
    }
}

/// Renames and unlinks the files of a log's removed segments, without the partition lock.
#[derive(Debug)]
pub struct SegmentRemoval {
    shared: Arc<DirectoryState>,
    dir: PathBuf,
    removed: Arc<Mutex<PendingDeletions>>,
}

impl SegmentRemoval {
    /// Durably removes the files of all deleted and replaced segments, without waiting for
    /// `file.delete.delay.ms`. Blocks on I/O.
    pub fn remove_all(&self) -> Result<(), LogError> {
        self.run()?;
        self.remove_due(i64::MAX)?;
        self.shared.sync_dir(&self.dir)
    }

    /// Renames the files of removed segments, and the snapshots at their base offsets, to
    /// `.deleted`. Blocks on I/O.
    pub fn run(&self) -> Result<(), LogError> {
        let mut removed = self.removed.lock();
        if std::mem::take(&mut removed.needs_checkpoint) {
            match self.shared.write_checkpoints() {
                // Only deletions free a full disk.
                Ok(()) | Err(LogError::NoSpace { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        while let Some((base, due_ms)) = removed.segments.pop_front() {
            for kind in SegmentFile::OF_SEGMENT.into_iter().chain([SegmentFile::Snapshot]) {
                self.schedule_deletion(&mut removed, kind, base, due_ms)?;
            }
            // Sync after each segment, so that a crash always leaves a suffix of the log.
            match self.shared.disk.sync_dir(&self.dir) {
                Ok(()) => {}
                // The log was deleted meanwhile, or moved to another directory.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(self.shared.failure("sync", &self.dir, error)),
            }
        }
        Ok(())
    }

    fn schedule_deletion(
        &self,
        removed: &mut PendingDeletions,
        kind: SegmentFile,
        base: Offset,
        due_ms: i64,
    ) -> Result<(), LogError> {
        let from = kind.path(&self.dir, base);
        let path = self.dir.join(format!("{}{}", kind.name(base), FileMark::Deleted.suffix()));
        if self.shared.rename_if_there(&from, &path)? {
            removed.doomed.push_back(DeletedFile { due_ms, path });
        }
        Ok(())
    }

    /// Unlinks the files whose deletion delay has passed. Blocks on I/O.
    pub fn remove_due(&self, now_ms: i64) -> Result<(), LogError> {
        loop {
            let next = self.removed.lock().doomed.pop_front_if(|next| next.due_ms <= now_ms);
            let Some(doomed) = next else { return Ok(()) };
            self.shared.remove_if_there(&doomed.path)?;
        }
    }
}

/// A `.deleted` file and the time at which it is unlinked.
#[derive(Clone, PartialEq, Eq, Debug)]
struct DeletedFile {
    due_ms: i64,
    path: PathBuf,
}
