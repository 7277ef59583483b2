//! Timestamp lookups for ListOffsets.
//!
//! Records below the log start offset stay in their segment until all of it can be deleted, and
//! count towards its largest timestamp. Lookups never return them and search on past them.

use super::PartitionLog;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::index::{self, Index, TimeEntry};
use crate::segment::MaxTimestamp;
use crate::segment_scan::{HeaderScan, LOOKUP_WINDOW, SCAN_WINDOW, ScanError};
use keld_record::{BatchHeader, Record, RecordBatch, RecordError};
use keld_types::{LeaderEpoch, Offset};
use std::cell::Cell;

/// The size in bytes of the largest record batch that a timestamp lookup reads into memory.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// A record found by its timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimestampOffset {
    /// The record's timestamp.
    pub timestamp: i64,
    /// The record's offset.
    pub offset: Offset,
    /// The leader epoch of the record's batch, if set.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl PartitionLog {
    /// The first record, by offset, whose timestamp is at or above `timestamp`.
    pub fn offset_for_timestamp(
        &mut self,
        timestamp: i64,
    ) -> Result<Option<TimestampOffset>, LogError> {
        self.check_usable()?;
        self.skipping_missing_segments(|log| log.search_timestamp(timestamp))
    }

    fn search_timestamp(&mut self, timestamp: i64) -> Result<Option<TimestampOffset>, LogError> {
        let bases: Vec<Offset> = self.segments.keys().copied().collect();
        for base in bases {
            if self.load_max_timestamp(base)?.timestamp >= timestamp
                && let Some(found) = self.search_segment(base, timestamp)?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn search_segment(
        &mut self,
        base: Offset,
        timestamp: i64,
    ) -> Result<Option<TimestampOffset>, LogError> {
        let below = self.search_times(base, timestamp)?.unwrap_or(base);
        let local_start = self.local_start;
        let mut start = self.floor_position(base, below.max(local_start))?;
        let mut window = [0; LOOKUP_WINDOW];
        loop {
            let found = self
                .find_batch(base, start, &mut window, |header| header.max_timestamp >= timestamp)?;
            let Some((position, header)) = found else { return Ok(None) };
            let record = self.find_record(base, position, &header, |record| {
                record.timestamp >= timestamp && record.offset >= local_start
            })?;
            if let Some(record) = record {
                return Ok(Some(located(&header, &record)));
            }
            start = position + header.size() as u64;
        }
    }

    /// Like [`Self::offset_for_timestamp`], but fails with [`LogError::Cold`] instead of blocking
    /// on the disk.
    pub fn offset_for_timestamp_now(
        &mut self,
        timestamp: i64,
    ) -> Result<Option<TimestampOffset>, LogError> {
        let found = self.nonblocking(|log| log.offset_for_timestamp(timestamp));
        self.report_cache_miss_errors(found)
    }

    /// Like [`Self::max_timestamp`], but fails with [`LogError::Cold`] instead of blocking on the
    /// disk.
    pub fn max_timestamp_now(&mut self) -> Result<Option<TimestampOffset>, LogError> {
        let found = self.nonblocking(Self::max_timestamp);
        self.report_cache_miss_errors(found)
    }

    /// Returns the first record with the largest timestamp, or `None` if the log is empty.
    pub fn max_timestamp(&mut self) -> Result<Option<TimestampOffset>, LogError> {
        self.check_usable()?;
        self.skipping_missing_segments(Self::search_max_timestamp)
    }

    fn search_max_timestamp(&mut self) -> Result<Option<TimestampOffset>, LogError> {
        let stored = self.max_stored_timestamp()?;
        if stored.is_none_or(|found| found.offset >= self.local_start) {
            return Ok(stored);
        }
        let bases: Vec<Offset> = self.segments.keys().copied().collect();
        let mut largest = -1;
        for base in bases {
            largest = largest.max(self.max_undeleted_timestamp(base)?);
        }
        if largest < 0 { Ok(None) } else { self.search_timestamp(largest) }
    }

    /// Returns the largest timestamp of a segment's records from the local start offset on, or −1.
    /// Scans the batch headers of the one segment that contains that offset.
    fn max_undeleted_timestamp(&mut self, base: Offset) -> Result<i64, LogError> {
        let local_start = self.local_start;
        if base >= local_start {
            return Ok(self.load_max_timestamp(base)?.timestamp);
        }
        let mut start = self.floor_position(base, local_start)?;
        let mut window = vec![0; SCAN_WINDOW];
        let is_kept = |header: &BatchHeader| header.last_offset() >= local_start;
        let Some((position, first)) = self.find_batch(base, start, &mut window, is_kept)? else {
            return Ok(-1);
        };
        let largest = Cell::new(-1);
        let visit = |timestamp: i64| {
            largest.set(largest.get().max(timestamp));
            false
        };
        // Only the first batch can have deleted records.
        self.find_record(base, position, &first, |record| {
            record.offset >= local_start && visit(record.timestamp)
        })?;
        start = position + first.size() as u64;
        self.find_batch(base, start, &mut window, |header| visit(header.max_timestamp))?;
        Ok(largest.get())
    }

    /// Returns the first record with the largest timestamp in the segments, even a deleted one.
    fn max_stored_timestamp(&mut self) -> Result<Option<TimestampOffset>, LogError> {
        let bases: Vec<Offset> = self.segments.keys().copied().collect();
        let mut best: Option<(Offset, MaxTimestamp)> = None;
        for base in bases {
            let max = self.load_max_timestamp(base)?;
            if best.is_none_or(|(_, found)| max.timestamp > found.timestamp) {
                best = Some((base, max));
            }
        }
        let Some((base, max)) = best.filter(|(_, max)| max.timestamp >= 0) else {
            return Ok(None);
        };
        let start = self.floor_position(base, max.offset)?;
        let mut window = [0; LOOKUP_WINDOW];
        let found = self
            .find_batch(base, start, &mut window, |header| header.max_timestamp == max.timestamp)?;
        let Some((position, header)) = found else { return Ok(None) };
        let record =
            self.find_record(base, position, &header, |record| record.timestamp == max.timestamp)?;
        Ok(record.map(|record| located(&header, &record)))
    }

    /// Returns the timestamp and offset of the first record in a batch that the predicate `wanted`
    /// accepts.
    fn find_record(
        &mut self,
        base: Offset,
        position: u64,
        header: &BatchHeader,
        wanted: impl Fn(&Record) -> bool,
    ) -> Result<Option<Record>, LogError> {
        let batch = self.read_batch(base, position, header)?;
        let corrupt = |error: RecordError| self.corrupt_at(base, position, error.to_string());
        for record in batch.records().map_err(corrupt)? {
            let record = record.map_err(corrupt)?;
            if wanted(&record) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    fn corrupt_at(&self, base: Offset, position: u64, reason: String) -> LogError {
        LogError::Corrupt { path: SegmentFile::Log.path(&self.dir, base), position, reason }
    }

    /// Reads the batch with `header`, at `position` in the segment at `base`, into memory.
    pub(super) fn read_batch(
        &mut self,
        base: Offset,
        position: u64,
        header: &BatchHeader,
    ) -> Result<RecordBatch, LogError> {
        let corrupt = |log: &Self, reason: String| log.corrupt_at(base, position, reason);
        if header.size() > BATCH_BYTES_MAX {
            return Err(corrupt(self, format!("a batch of {} bytes", header.size())));
        }
        let file = self.log_file(base)?;
        let mut bytes = vec![0; header.size()];
        let read = file
            .read_at(&mut bytes, position)
            .map_err(|error| self.scan_failure(base, position, ScanError::Io(error)))?;
        bytes.truncate(read);
        let batch = keld_record::stored_batches(bytes.into()).next();
        let batch = batch.ok_or_else(|| corrupt(self, "truncated batch".to_owned()))?;
        batch.map_err(|error| corrupt(self, error.to_string()))
    }

    /// Returns the offset of the last entry in a segment's time index whose timestamp is at or
    /// below `timestamp`.
    fn search_times(&mut self, base: Offset, timestamp: i64) -> Result<Option<Offset>, LogError> {
        let Some(segment) = self.segments.get(&base) else { return Ok(None) };
        let below = |entry: &TimeEntry| entry.timestamp <= timestamp;
        let entry = match segment.times.covering(segment.spilled_times, below) {
            Some(entries) => index::last_where(entries, below),
            None => match self.index_file(SegmentFile::TimeIndex, base)? {
                None => None,
                Some(file) => index::last_where_in_file(file.as_ref(), below).map_err(|error| {
                    let path = SegmentFile::TimeIndex.path(&self.dir, base);
                    self.shared.failure("read", &path, error)
                })?,
            },
        };
        let Some(entry) = entry else { return Ok(None) };
        let offset = segment.absolute(entry.relative_offset);
        // Trust the entry only if the batch it points to has that timestamp.
        if self.is_time_entry_good(base, &entry)? { Ok(Some(offset)) } else { Ok(None) }
    }

    fn is_time_entry_good(&mut self, base: Offset, entry: &TimeEntry) -> Result<bool, LogError> {
        let Some(segment) = self.segments.get(&base) else { return Ok(false) };
        let offset = segment.absolute(entry.relative_offset);
        let found = self.translate(base, offset)?;
        Ok(found.is_some_and(|(_, header)| {
            header.max_timestamp == entry.timestamp && header.last_offset() == offset
        }))
    }

    /// Finds a segment's largest timestamp from the last time index entry and the batches after it.
    /// Scans all batches if that entry does not match the log.
    pub(super) fn load_max_timestamp(&mut self, base: Offset) -> Result<MaxTimestamp, LogError> {
        let none = MaxTimestamp { timestamp: -1, offset: base };
        let Some(segment) = self.segments.get(&base) else { return Ok(none) };
        if let Some(max) = segment.max_timestamp {
            return Ok(max);
        }
        let size = segment.size;
        let last = match &segment.times {
            Index::Memory(entries) => entries.last().copied(),
            Index::File => match self.index_file(SegmentFile::TimeIndex, base)? {
                None => None,
                Some(file) => index::last_in_file(file.as_ref()).map_err(|error| {
                    let path = SegmentFile::TimeIndex.path(&self.dir, base);
                    self.shared.failure("read", &path, error)
                })?,
            },
        };
        let mut max = none;
        let mut start = 0;
        if let Some(last) = last
            && self.is_time_entry_good(base, &last)?
        {
            let offset = base + i64::from(last.relative_offset);
            max = MaxTimestamp { timestamp: last.timestamp, offset };
            start = self.floor_position(base, offset)?;
        }
        let is_index_wrong = last.is_some() && max == none && base != self.active_base();
        if start < size {
            let file = self.log_file(base)?;
            let mut window = vec![0; SCAN_WINDOW];
            let mut scan = HeaderScan::new(file.as_ref(), start, size, &mut window);
            loop {
                let position = scan.position();
                match scan.next() {
                    Ok(Some((_, header))) => {
                        // If the batch is wrong instead of the index, retention would come early.
                        if is_index_wrong && !scan.crc_matches(position, &header).unwrap_or(true) {
                            let path = SegmentFile::Log.path(&self.dir, base);
                            let reason = "checksum mismatch".to_owned();
                            return Err(LogError::Corrupt { path, position, reason });
                        }
                        if header.max_timestamp > max.timestamp {
                            let timestamp = header.max_timestamp;
                            max = MaxTimestamp { timestamp, offset: header.last_offset() };
                        }
                    }
                    Ok(None) => break,
                    Err(error) => return Err(self.scan_failure(base, position, error)),
                }
            }
        }
        if let Some(segment) = self.segments.get_mut(&base) {
            segment.max_timestamp = Some(max);
        }
        Ok(max)
    }
}

fn located(header: &BatchHeader, record: &Record) -> TimestampOffset {
    let epoch = header.partition_leader_epoch;
    TimestampOffset {
        timestamp: record.timestamp,
        offset: record.offset,
        leader_epoch: (epoch.get() >= 0).then_some(epoch),
    }
}
