//! Bounds the memory of the active segment's indexes by moving older entries to the index files.
//!
//! The files are not synced, because recovery rebuilds the active segment's indexes. A file may have
//! more than the spilled entries, and those then equal the first ones in memory.

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::index::{self, Index, IndexEntry, OffsetEntry, TimeEntry};
use keld_env::{File, OpenMode};
use keld_types::Offset;
use std::sync::Arc;

/// The entries of each index that stay in memory. By default they cover at least 10 MiB, which is
/// more than one chunk of `.keld-recovery` describes.
const KEPT_ENTRIES: usize = 2560;
/// Entries are spilled in multiples of this. They fill whole pages, so no write has to read one.
const STEP_ENTRIES: usize = 1024;
/// The capacity of an index after a spill. Both indexes together then take 80 KiB.
const CAPACITY_ENTRIES: usize = 4096;

impl PartitionLog {
    /// Moves the active segment's older index entries to their files, if there are enough. After a
    /// failure they stay in memory.
    pub fn spill_indexes(&mut self) {
        // A clean shutdown would not complete the files of an unchanged or damaged log.
        if self.origin.is_unchanged || !self.damaged.is_empty() || self.is_failed() {
            return;
        }
        if let Err(error) = self.spill(self.active_base()) {
            tracing::debug!(partition = %self.partition, %error, "cannot spill index entries");
        }
    }

    fn spill(&mut self, base: Offset) -> Result<(), LogError> {
        let Some(segment) = self.segments.get(&base) else { return Ok(()) };
        if surplus(&segment.offsets).is_empty() && surplus(&segment.times).is_empty() {
            return Ok(());
        }
        self.check_spilled_entries(base)?;
        self.segments.entry(base).and_modify(|segment| segment.has_no_index_files = false);

        let Some(segment) = self.segments.get(&base) else { return Ok(()) };
        let offsets = surplus(&segment.offsets);
        let times = surplus(&segment.times);
        self.write_entries(SegmentFile::OffsetIndex, base, segment.spilled_offsets, offsets)?;
        self.write_entries(SegmentFile::TimeIndex, base, segment.spilled_times, times)?;

        self.forget_surplus(base);
        Ok(())
    }

    /// Frees the older entries of indexes that were just read from their files.
    pub(super) fn forget_loaded_entries(&mut self, base: Offset) {
        // Their verification may have rebuilt them.
        if self.segments.get(&base).is_some_and(|segment| !segment.is_index_built) {
            self.forget_surplus(base);
        }
    }

    fn forget_surplus(&mut self, base: Offset) {
        if let Some(segment) = self.segments.get_mut(&base) {
            segment.spilled_offsets += remove_surplus(&mut segment.offsets);
            segment.spilled_times += remove_surplus(&mut segment.times);
        }
    }

    /// Writes the `entries` that follow the `spilled` ones to an index file.
    pub(super) fn write_entries<E: IndexEntry>(
        &self,
        kind: SegmentFile,
        base: Offset,
        spilled: usize,
        entries: &[E],
    ) -> Result<Arc<dyn File>, LogError> {
        self.shared.forget(self.number, |name| name == kind.name(base));
        let mode = if spilled == 0 { OpenMode::Truncate } else { OpenMode::Write };
        let file = self.shared.open(&kind.path(&self.dir, base), mode)?;
        index::write_after(file.as_ref(), spilled, entries)
            .map_err(|error| self.write_failure(kind, base, error))?;
        Ok(file)
    }

    /// Rebuilds a segment's indexes if a file with spilled entries was removed or truncated.
    pub(super) fn check_spilled_entries(&mut self, base: Offset) -> Result<(), LogError> {
        let Some(segment) = self.segments.get(&base) else { return Ok(()) };
        let holds = |kind: SegmentFile, bytes: usize| {
            let found = || self.shared.disk.stat(&kind.path(&self.dir, base));
            bytes == 0 || matches!(found(), Ok(Some((_, length))) if length >= bytes as u64)
        };
        let is_intact =
            holds(SegmentFile::OffsetIndex, segment.spilled_offsets * OffsetEntry::SIZE)
                && holds(SegmentFile::TimeIndex, segment.spilled_times * TimeEntry::SIZE);
        if is_intact { Ok(()) } else { self.rebuild_indexes(base) }
    }

    /// Reads a segment's spilled entries back before it is truncated. An index for which that fails
    /// counts as not loaded, so the truncation rebuilds it.
    pub(super) fn unspill_indexes(&mut self, base: Offset) {
        let segment = self.segments.get(&base);
        let Some(segment) = segment.filter(|it| it.spilled_offsets + it.spilled_times > 0) else {
            return;
        };
        let offsets =
            self.whole(SegmentFile::OffsetIndex, base, segment.spilled_offsets, &segment.offsets);
        let times = self.whole(SegmentFile::TimeIndex, base, segment.spilled_times, &segment.times);

        self.segments.entry(base).and_modify(|segment| {
            segment.offsets = offsets;
            segment.times = times;
            segment.spilled_offsets = 0;
            segment.spilled_times = 0;
            segment.is_index_built = false;
        });
    }

    fn whole<E: IndexEntry>(
        &self,
        kind: SegmentFile,
        base: Offset,
        spilled: usize,
        index: &Index<E>,
    ) -> Index<E> {
        let Index::Memory(newest) = index else { return Index::File };
        self.entries_from(kind, base, (spilled, &newest[..]), 0).map_or(Index::File, Index::Memory)
    }

    /// The entries from number `first` on, of an index whose `newest` follow `spilled` ones. `None`
    /// if some cannot be read.
    pub(super) fn entries_from<E: IndexEntry>(
        &self,
        kind: SegmentFile,
        base: Offset,
        (spilled, newest): (usize, &[E]),
        first: usize,
    ) -> Option<Vec<E>> {
        if let Some(skipped) = first.checked_sub(spilled) {
            return newest.get(skipped..).map(<[E]>::to_vec);
        }
        let older = self.read_index::<E>(kind, base, spilled as u64).ok()?;
        Some([older.get(first..spilled)?, newest].concat())
    }
}

/// The oldest entries in memory, as far as they are due to be spilled.
fn surplus<E>(index: &Index<E>) -> &[E] {
    let Index::Memory(entries) = index else { return &[] };
    &entries[..entries.len().saturating_sub(KEPT_ENTRIES) / STEP_ENTRIES * STEP_ENTRIES]
}

fn remove_surplus<E>(index: &mut Index<E>) -> usize {
    let count = surplus(index).len();
    if let Index::Memory(entries) = index {
        entries.drain(..count);
        entries.shrink_to(CAPACITY_ENTRIES);
    }
    count
}
