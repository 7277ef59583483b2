//! Restores records whose bytes are gone, because a segment file is short or missing.
//!
//! Another replica's batches are appended to the segment before the gap. That is slower than copying
//! the log again, so only the last in-sync replica does it, which has no leader to copy from. The
//! damage mark stays until the gap is closed, so an interrupted refill continues after a restart.

use super::{DamagedRange, PartitionLog, Patch};
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::segment::Segment;
use keld_env::OpenMode;
use keld_types::Offset;
use std::io::IoSlice;

impl PartitionLog {
    /// Like [`patch`](Self::patch), for damage at the offset `from` that no intact batch follows in
    /// the same file. Blocks on I/O.
    pub fn refill(&mut self, from: Offset, records: &[u8], now_ms: i64) -> Result<Patch, LogError> {
        self.check_usable()?;
        let result = self.refill_first_range(from, records, now_ms);
        self.note(result)
    }

    fn refill_first_range(
        &mut self,
        from: Offset,
        records: &[u8],
        now_ms: i64,
    ) -> Result<Patch, LogError> {
        // The other replica may have dropped the tombstones for this log's earlier records.
        let is_possible = !self.config.compact && self.repair_offset() == Some(from);
        let range = self.damaged.first().copied().filter(|it| is_possible && it.from == from);
        let Some(range) = range else { return Ok(Patch::Mismatch) };
        let Some((base, position)) = self.gap_start(range) else { return Ok(Patch::Mismatch) };
        let (length, next) = match self.batches_of(range, records) {
            None => return Ok(Patch::Mismatch),
            Some((0, _)) => return Ok(Patch::Nothing),
            Some(found) => found,
        };

        self.origin.is_unchanged = false;
        let size = position + length as u64;
        self.write_tail(base, position, &records[..length])?;
        if !self.segments.contains_key(&base) {
            self.active_file.close();
            let jitter_ms = self.jitter(base);
            self.segments.insert(base, Segment::alone(base, now_ms, jitter_ms));
        }
        if let Some(segment) = self.segments.get_mut(&base) {
            segment.size = size;
            // Recovery rebuilds the transaction index, and must first remove stale entries.
            segment.has_no_txn_index = false;
        }
        self.damage_locations.retain(|location| location.range != range);
        self.is_patch_refused = false;

        self.damaged[0].from = next;
        if next == range.to {
            self.damaged.remove(0);
        }
        if self.damaged.is_empty() {
            self.verify_repaired(now_ms)?;
        }
        Ok(Patch::Applied)
    }

    /// The segment and file position at which the batches of `range` belong. Returns `None` if intact
    /// batches follow there.
    fn gap_start(&self, range: DamagedRange) -> Option<(Offset, u64)> {
        let Some((&base, segment)) = self.segments.range(..=range.from).next_back() else {
            return Some((range.from, 0));
        };
        let mut locations = self.damage_locations.iter();
        match locations.find(|it| it.base == base && it.range.to > range.from) {
            Some(it) => (it.range == range && it.end.is_none()).then_some((base, it.start)),
            None if segment.size >= self.config.segment_bytes => Some((range.from, 0)),
            None => Some((base, segment.size)),
        }
    }

    /// Durably replaces the end of the segment file at `base`, from `position` on, with `bytes`.
    fn write_tail(&self, base: Offset, position: u64, bytes: &[u8]) -> Result<(), LogError> {
        let path = SegmentFile::Log.path(&self.dir, base);
        let file = self.shared.open(&path, OpenMode::Create)?;
        file.write_all_at(&mut [IoSlice::new(bytes)], position)
            .map_err(|error| self.shared.failure("write", &path, error))?;
        file.truncate(position + bytes.len() as u64)
            .map_err(|error| self.shared.failure("truncate", &path, error))?;
        file.sync_data().map_err(|error| self.shared.failure("sync", &path, error))?;
        self.shared.sync_dir(&self.dir)
    }
}
