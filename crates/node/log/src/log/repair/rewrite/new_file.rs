//! Checks the batches that other replicas supply, and writes the new file of a segment.

use super::{NEVER, PeerBatches, SegmentRewrite, Supply};
use crate::compact::SegmentEraser;
use crate::error::LogError;
use crate::file_names::{FileMark, SegmentFile};
use crate::log::DamagedRange;
use keld_env::OpenMode;
use keld_record::BatchHeader;
use keld_types::{ErasedOffsets, LeaderEpoch, Offset};
use std::io::IoSlice;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// The bytes that are copied from the old file at a time.
const COPY_BYTES: u64 = 1 << 20;
/// The largest segment file: its index has 31 bits for a position.
const SEGMENT_BYTES_MAX: u64 = (1 << 31) - 1;

impl SegmentRewrite {
    /// The offset from which to fetch, or `None` if the segment takes no more batches.
    pub fn next_offset(&self) -> Option<Offset> {
        (self.missing.from < self.missing.to && !self.is_full).then_some(self.missing.from)
    }

    /// The whole range that the log lacks.
    pub fn target(&self) -> DamagedRange {
        self.target
    }

    /// Whether another replica has supplied any part of the range.
    pub fn has_advanced(&self) -> bool {
        self.missing.from > self.target.from
    }

    /// Whether the log gains records, and loses none, if the rewrite ends here.
    pub fn can_complete(&self) -> bool {
        self.has_advanced() && (!self.must_be_whole || self.missing.from >= self.missing.to)
    }

    /// Removes the records of `offsets` from the batches that are appended from now on.
    pub fn erase(&mut self, offsets: ErasedOffsets) {
        self.erased = Some(Arc::new(offsets));
    }

    /// Takes the leading intact batches of a response that belong into the range. Blocks on I/O.
    pub fn append(&mut self, peer: &PeerBatches<'_>) -> Result<Supply, LogError> {
        let from = self.missing.from;
        let limit = match self.usable_end(peer) {
            Ok(end) => end.min(self.missing.to),
            Err(supply) => return Ok(supply),
        };

        let mut length = 0;
        let mut next = from;
        let mut obstacle = Supply::Unknown;
        while next < limit && !self.is_full {
            let Some(header) = intact_batch(peer.records.get(length..).unwrap_or_default()) else {
                break;
            };
            if header.base_offset > next {
                // No checksum covers the base offset.
                if peer.extent.is_some_and(|it| header.next_offset() > it.log_end) {
                    break;
                }
                if self.compacted_end.is_none() {
                    obstacle = Supply::Lacks(header.base_offset);
                    break;
                }
                // Asking every replica about each gap between two batches would take too long.
                if self.fetched_end.is_none() || header.base_offset >= limit {
                    obstacle = Supply::Gap(header.base_offset.min(limit));
                    break;
                }
                next = header.base_offset;
                continue;
            }
            if !self.fits(&header, next, peer.high_watermark) {
                // The high watermark of a replica that has just started can be too low.
                let is_settled = header.next_offset() <= peer.high_watermark
                    && (header.next_offset() <= self.new_epochs_end
                        || !self.begins_epoch(&header, next));
                if self.is_damage || is_settled {
                    obstacle = Supply::Lacks(NEVER);
                }
                break;
            }
            if !self.take(&header, length as u64) {
                break;
            }
            if self.adds_epoch(&header, next, peer.high_watermark) {
                self.epochs.insert(header.partition_leader_epoch, next);
                self.new_epochs.push((header.partition_leader_epoch, next));
            }
            length += header.size();
            next = header.next_offset();
        }

        if let Some(batches) = peer.records.get(..length).filter(|it| !it.is_empty()) {
            self.create()?;
            let kept = self.without_erased(batches)?;
            self.write(kept.as_deref().unwrap_or(batches))?;
        }
        self.missing.from = next;
        Ok(if next > from { Supply::Advanced } else { obstacle })
    }

    /// Accepts that compaction has removed the records before `end`, because one replica has a
    /// [gap](Supply::Gap) there and no other has supplied any.
    pub fn skip_gap(&mut self, end: Offset) {
        self.missing.from = end.min(self.missing.to).max(self.missing.from);
    }

    /// Returns `None` if no erasure is pending.
    fn without_erased(&self, batches: &[u8]) -> Result<Option<Vec<u8>>, LogError> {
        let Some(offsets) = &self.erased else { return Ok(None) };
        let kept = SegmentEraser::new(self.base, Arc::clone(offsets)).push(batches);
        kept.map(Some).map_err(|error| LogError::Corrupt {
            path: self.path(),
            position: self.size,
            reason: error.to_string(),
        })
    }

    /// The offset up to which the other replica can be trusted, or why it cannot supply any.
    fn usable_end(&self, peer: &PeerBatches<'_>) -> Result<Offset, Supply> {
        let from = self.missing.from;
        let Some(extent) = peer.extent else {
            // Such a replica removes tombstones by time alone, and does not report lost ranges.
            let is_behind = peer.records.is_empty() && peer.high_watermark <= from;
            let is_usable = self.compacted_end.is_none() && !is_behind;
            return if is_usable { Ok(NEVER) } else { Err(Supply::Lacks(NEVER)) };
        };

        if from < extent.log_start {
            return Err(Supply::Lacks(extent.log_start));
        }
        if let Some(range) = extent.unusable.iter().find(|range| range.contains(from)) {
            return Err(Supply::Damaged(range.to));
        }
        if from >= extent.log_end {
            return Err(Supply::Lacks(NEVER));
        }
        // Records in a gap prove a loss only if compaction would have removed them there too.
        if self.is_suspected && self.compacted_end.is_some_and(|own| extent.compacted_end < own) {
            return Err(Supply::Unknown);
        }
        let later = extent.unusable.iter().map(|range| range.from).filter(|start| *start > from);
        Ok(later.min().unwrap_or(NEVER))
    }

    /// Whether the batch belongs at the offset `next` of this log.
    fn fits(&self, header: &BatchHeader, next: Offset, high_watermark: Offset) -> bool {
        let has_log_start = self.is_first
            && self.fetched_end.is_none()
            && header.next_offset() > next
            && (self.old.is_none() || header.base_offset >= self.base);
        let is_in_place = (header.base_offset == next || has_log_start)
            && header.last_offset_delta >= 0
            && header.next_offset() <= self.missing.to;

        // A copy of a compacted log knows an epoch only from its first remaining batch on.
        let epoch = header.partition_leader_epoch;
        let is_committed = self.compacted_end.is_some()
            && header.next_offset() <= high_watermark
            && self.epochs.latest().is_some_and(|(latest, _)| epoch <= latest);
        let own_epoch = self.epochs.epoch_for_offset(next).unwrap_or(LeaderEpoch::NONE);
        is_in_place
            && (epoch == own_epoch || is_committed || self.adds_epoch(header, next, high_watermark))
    }

    /// Whether the batch at `next` may begin an epoch that the log has lost with its checkpoint.
    fn begins_epoch(&self, header: &BatchHeader, next: Offset) -> bool {
        // After the latest epoch, another one shows that the logs have diverged.
        let is_last = self.epochs.latest().is_some_and(|(_, start)| start <= next);
        (!is_last || self.new_epochs_end == NEVER)
            && self.epochs.lacks(header.partition_leader_epoch, next..header.next_offset())
    }

    /// Whether the batch [begins an epoch](Self::begins_epoch), and is known to be committed.
    fn adds_epoch(&self, header: &BatchHeader, next: Offset, high_watermark: Offset) -> bool {
        header.next_offset() <= high_watermark.min(self.new_epochs_end)
            && self.begins_epoch(header, next)
    }

    /// Accounts for a batch that follows `pending` unwritten bytes, if the segment has room for it.
    fn take(&mut self, header: &BatchHeader, pending: u64) -> bool {
        let (head, tail) =
            self.old.as_ref().map_or((0, 0), |old| (old.head.end, old.tail.end - old.tail.start));
        let size = self.size.max(head) + pending + header.size() as u64;
        let base = self.base.min(header.base_offset);
        if size + tail > SEGMENT_BYTES_MAX || header.last_offset() - base > i64::from(i32::MAX) {
            self.is_full = true;
            return false;
        }

        self.base = base;
        self.fetched_end = Some(header.next_offset());
        self.has_transactions |= header.is_transactional();
        self.is_full = tail == 0 && !self.must_be_whole && size >= self.segment_bytes;
        true
    }

    /// Copies the old segment's later batches, and syncs the file. Blocks on I/O.
    pub fn finish(&mut self) -> Result<(), LogError> {
        // A log needs a segment at its start, even an empty one.
        if self.old.is_some() || self.is_first {
            self.create()?;
        }
        let tail = self.old.as_ref().map_or(0..0, |old| old.tail.clone());
        self.copy(tail.clone())?;
        if let Some(old) = &mut self.old {
            old.tail.start = tail.end;
        }
        self.sync()
    }

    /// Creates the file with the old segment's earlier batches, unless it exists.
    fn create(&mut self) -> Result<(), LogError> {
        if self.output.is_some() {
            return Ok(());
        }
        self.output = Some(self.shared.open(&self.path(), OpenMode::Truncate)?);
        self.copy(self.old.as_ref().map_or(0..0, |old| old.head.clone()))
    }

    fn copy(&mut self, mut bytes: Range<u64>) -> Result<(), LogError> {
        let Some(file) = self.old.as_ref().and_then(|old| old.file.clone()) else { return Ok(()) };
        let path = SegmentFile::Log.path(&self.dir, self.base);
        while !bytes.is_empty() {
            let mut piece = vec![0; (bytes.end - bytes.start).min(COPY_BYTES) as usize];
            let read = file.read_at(&mut piece, bytes.start);
            let read = read.map_err(|error| self.shared.failure("read", &path, error))?;
            if read < piece.len() {
                let reason = "the file is shorter than its segment".to_owned();
                return Err(LogError::Corrupt { path, position: bytes.start, reason });
            }
            self.write(&piece)?;
            bytes.start += read as u64;
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), LogError> {
        let Some(output) = &self.output else { return Ok(()) };
        self.shared.take_space(self.free_bytes_min, bytes.len() as u64)?;
        let written = output.write_all_at(&mut [IoSlice::new(bytes)], self.size);
        written.map_err(|error| self.shared.failure("write", &self.path(), error))?;
        self.size += bytes.len() as u64;
        Ok(())
    }

    fn sync(&self) -> Result<(), LogError> {
        let Some(output) = &self.output else { return Ok(()) };
        output.sync_data().map_err(|error| self.shared.failure("sync", &self.path(), error))
    }

    pub(super) fn path(&self) -> PathBuf {
        let name = SegmentFile::Log.name(self.target.from);
        self.dir.join(format!("{name}{}", FileMark::Fetched.suffix()))
    }
}

impl Drop for SegmentRewrite {
    fn drop(&mut self) {
        if self.output.take().is_some() {
            // Startup removes a file that stays.
            self.shared.disk.remove_file(&self.path()).ok();
        }
    }
}

/// The header of the first batch in `records`, if that is complete and matches its checksum.
fn intact_batch(records: &[u8]) -> Option<BatchHeader> {
    let header = BatchHeader::parse_stored(records).ok()?;
    (keld_record::stored_crc(records.get(..header.size())?) == header.crc).then_some(header)
}
