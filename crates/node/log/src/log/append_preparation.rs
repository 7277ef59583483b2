//! The disk waits of an append, taken beforehand on another thread and without the partition lock
//! (`docs/design/disk-waits.md`).
//!
//! A preparation is only an optimization: the append still does whatever is missing, and reports
//! the errors.

use super::PartitionLog;
use super::roll::UNSYNCED_SEALED_MAX;
use super::txn_index_list;
use crate::directory_state::DirectoryState;
use crate::file_names::{self, SegmentFile};
use crate::index::{self, Index, IndexEntry, OffsetEntry, TimeEntry};
use crate::segment::{PendingAppend, Segment};
use crate::segment_scan::{LOOKUP_WINDOW, SCAN_WINDOW};
use keld_env::{File, OpenMode};
use keld_record::{BatchHeader, TimestampType};
use keld_types::{LeaderEpoch, Offset};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// A roll is prepared once less than this part of the segment is left, because other appends may
/// come between the check and the append.
const ROLL_MARGIN_DIVISOR: u64 = 64;

/// The blocking work that keeps an append from waiting for the disk.
#[derive(Debug)]
pub struct AppendPreparation {
    shared: Arc<DirectoryState>,
    dir: Arc<Path>,
    cold_segment: Option<ColdSegment>,
    flush_end: Option<Offset>,
    result: PreparedAppend,
}

/// The result of an [`AppendPreparation`], for [`PartitionLog::complete_preparation`].
#[derive(Debug)]
pub struct PreparedAppend {
    dir: Arc<Path>,
    /// The segment whose directory entry is synced for a roll, with the log's truncation count.
    synced_segment: Option<(Offset, u64)>,
    /// Whether that includes the partition directory's own entry.
    syncs_parent: bool,
    /// The append's leader epoch, if `leader-epoch-checkpoint` must be rewritten before it.
    reused_epoch: Option<LeaderEpoch>,
    /// Whether the active segment has records, but no file.
    is_file_missing: bool,
}

/// An active segment whose files may not be cached.
#[derive(Debug)]
struct ColdSegment {
    base: Offset,
    size: u64,
    /// The most entries to read of each index. `None` if the indexes are loaded.
    index_entries_max: Option<u64>,
    lacks_first_timestamp: bool,
    lacks_max_timestamp: bool,
}

impl PartitionLog {
    /// Returns the work to do before batches with these `headers` are appended, or `None` if the
    /// append will not wait for the disk. `epoch` is the leader epoch that the first one will have.
    pub fn prepare_append(
        &self,
        headers: &mut dyn Iterator<Item = BatchHeader>,
        epoch: LeaderEpoch,
        now_ms: &dyn Fn() -> i64,
    ) -> Option<Box<AppendPreparation>> {
        let (_, active) = self.segments.last_key_value()?;
        let is_cold = self.is_cold(active) || self.overwrites_epochs(epoch);
        let has_backlog =
            self.config.flush_sealed && self.unsynced.sealed.len() >= UNSYNCED_SEALED_MAX;
        let waits_to_roll = (has_backlog || !self.has_durable_entry(active.base_offset))
            && self.may_roll(active, headers, now_ms());
        let reuses_epoch = self.metadata_files.stale_epoch.is_some_and(|stale| epoch <= stale);
        if !(is_cold || waits_to_roll || reuses_epoch)
            || self.is_failed()
            || !self.damaged.is_empty()
        {
            return None;
        }

        let entries_max = self.config.segment_index_bytes / OffsetEntry::SIZE as u64 + 1;
        let cold_segment = is_cold.then(|| ColdSegment {
            base: active.base_offset,
            size: active.size,
            index_entries_max: matches!(active.offsets, Index::File).then_some(entries_max),
            lacks_first_timestamp: active.first_timestamp.is_none(),
            lacks_max_timestamp: active.max_timestamp.is_none(),
        });
        Some(Box::new(AppendPreparation {
            shared: Arc::clone(&self.shared),
            dir: Arc::clone(&self.dir),
            cold_segment,
            flush_end: (waits_to_roll && has_backlog).then_some(self.log_end),
            result: PreparedAppend {
                dir: Arc::clone(&self.dir),
                synced_segment: waits_to_roll.then_some((active.base_offset, self.truncations)),
                syncs_parent: self.names.is_own_unsynced,
                reused_epoch: reuses_epoch.then_some(epoch),
                is_file_missing: false,
            },
        }))
    }

    /// Returns the directory syncs that the active segment's roll will need, once per segment.
    pub fn prepare_roll(&mut self) -> Option<Box<AppendPreparation>> {
        let base = self.active_base();
        let segment = Some((base, self.truncations));
        // An empty segment may have no file yet.
        if self.names.prepared_segment == segment
            || self.segment_size(base) == 0
            || self.has_durable_entry(base)
        {
            return None;
        }

        self.names.prepared_segment = segment;
        Some(Box::new(AppendPreparation {
            shared: Arc::clone(&self.shared),
            dir: Arc::clone(&self.dir),
            cold_segment: None,
            flush_end: None,
            result: PreparedAppend {
                dir: Arc::clone(&self.dir),
                synced_segment: segment,
                syncs_parent: self.names.is_own_unsynced,
                reused_epoch: None,
                is_file_missing: false,
            },
        }))
    }

    /// Applies the result of a preparation. Blocks on I/O if the log lost an epoch's records.
    pub fn complete_preparation(&mut self, prepared: &PreparedAppend) {
        // The replica may have been reopened or moved meanwhile.
        if !Arc::ptr_eq(&self.dir, &prepared.dir) || self.is_failed() {
            return;
        }
        if prepared.is_file_missing && self.active_file.get().is_none() {
            self.staging_marks(Self::forget_missing).ok();
        }
        if prepared.synced_segment.is_some() {
            self.names.synced_segment = prepared.synced_segment;
            self.names.is_own_unsynced &= !prepared.syncs_parent;
        }
        if let Some(epoch) = prepared.reused_epoch
            && self.metadata_files.stale_epoch.is_some_and(|stale| epoch <= stale)
        {
            let result = self.write_epochs();
            self.note(result).ok();
        }
    }

    /// The last page of a log that is being written is assumed to be cached.
    fn is_cold(&self, active: &Segment) -> bool {
        if !self.preallocation.has_appends() {
            return self.origin.is_unchanged || self.log_end > Offset::ZERO;
        }
        let Some(last_byte) = active.size.checked_sub(1) else { return false };
        matches!(active.offsets, Index::File)
            || (self.is_idle
                && self.active_file.get().is_none_or(|file| !file.is_in_memory(last_byte, 1)))
    }

    /// Whether an append in `epoch` overwrites `leader-epoch-checkpoint`. The file was last used at
    /// the previous leader change, so it may be evicted even in a busy log.
    fn overwrites_epochs(&self, epoch: LeaderEpoch) -> bool {
        (self.metadata_files.lacks_epochs || epoch > self.latest_epoch())
            && self.log_end > Offset::ZERO
    }

    fn may_roll(
        &self,
        active: &Segment,
        headers: &mut dyn Iterator<Item = BatchHeader>,
        now_ms: i64,
    ) -> bool {
        let bytes = self.config.segment_bytes / ROLL_MARGIN_DIVISOR;
        let mut newest = None;
        let mut growth =
            PendingAppend { bytes, last_offset: self.log_end, max_timestamp: now_ms, now_ms };
        for header in headers {
            growth.bytes += header.size() as u64;
            newest = newest.max(Some(header.max_timestamp));
        }
        if self.config.append.timestamp_type == TimestampType::CreateTime {
            growth.max_timestamp = newest.unwrap_or(now_ms);
        }
        active.size > 0 && active.must_roll(&growth, &self.config)
    }
}

impl AppendPreparation {
    /// The offset up to which the log must also be flushed, because too many rolled segments are not.
    pub fn flush_end(&self) -> Option<Offset> {
        self.flush_end
    }

    /// Identifies the log's disk. 0 if that is unknown.
    pub fn disk(&self) -> u64 {
        self.shared.device_id()
    }

    /// Loads the pages that the append needs, and syncs the directories for a roll. Blocks on I/O.
    pub fn run(mut self) -> PreparedAppend {
        if let Some(segment) = &self.cold_segment {
            let loaded = self.load(segment);
            self.result.is_file_missing = segment.size > 0
                && loaded.is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        }
        if self.result.synced_segment.is_some() {
            let is_synced =
                self.sync(&self.dir) && (!self.result.syncs_parent || self.sync(&self.shared.path));
            self.result.synced_segment.take_if(|_| !is_synced);
        }
        self.result
    }

    fn sync(&self, dir: &Path) -> bool {
        let Err(error) = self.shared.disk.sync_dir(dir) else { return true };
        // A deleted or moved log is no failure. Any other must not be hidden by a second sync.
        if error.kind() != io::ErrorKind::NotFound {
            drop(self.shared.failure("sync", dir, error));
        }
        false
    }

    fn load(&self, segment: &ColdSegment) -> io::Result<()> {
        let disk = &self.shared.disk;
        // A new leader epoch overwrites the first file, and an abort marker needs the others.
        for path in [
            self.dir.join(file_names::LEADER_EPOCHS),
            self.dir.join(txn_index_list::FILE_NAME),
            SegmentFile::TxnIndex.path(&self.dir, segment.base),
        ] {
            if let Ok(file) = disk.open(&path, OpenMode::Read) {
                file.read_at(&mut [0], file.len()?.saturating_sub(1))?;
            }
        }

        let log = disk.open(&SegmentFile::Log.path(&self.dir, segment.base), OpenMode::Read)?;
        if segment.lacks_first_timestamp {
            read_range(log.as_ref(), 0..LOOKUP_WINDOW as u64)?;
        }
        let start = self.load_indexes(segment).unwrap_or(segment.size.saturating_sub(1));
        read_range(log.as_ref(), start..segment.size)
    }

    /// Returns the position from which the segment will be read to verify its indexes.
    fn load_indexes(&self, segment: &ColdSegment) -> Option<u64> {
        let entries_max = segment.index_entries_max?;
        let offsets: Vec<OffsetEntry> =
            self.entries(SegmentFile::OffsetIndex, segment.base, entries_max);
        let times: Vec<TimeEntry> = self.entries(SegmentFile::TimeIndex, segment.base, entries_max);
        if !segment.lacks_max_timestamp {
            return offsets.last().map(|entry| entry.position.into());
        }

        let newest = times.last().map_or(0, |entry| entry.relative_offset);
        let entry = index::last_where(&offsets, |entry| entry.relative_offset <= newest);
        Some(entry.map_or(0, |entry| entry.position.into()))
    }

    fn entries<E: IndexEntry>(&self, kind: SegmentFile, base: Offset, entries_max: u64) -> Vec<E> {
        let file = self.shared.disk.open(&kind.path(&self.dir, base), OpenMode::Read);
        file.and_then(|file| index::read_all(file.as_ref(), entries_max)).unwrap_or_default()
    }
}

fn read_range(file: &dyn File, range: Range<u64>) -> io::Result<()> {
    let length = usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(SCAN_WINDOW);
    let mut window = vec![0; length.min(SCAN_WINDOW)];
    range
        .step_by(SCAN_WINDOW)
        .try_for_each(|position| file.read_at(&mut window, position).map(drop))
}
