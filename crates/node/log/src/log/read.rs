//! The read path: maps a fetch offset to a byte range of a segment file.

use super::{DamageLocation, PartitionLog};
use crate::error::LogError;
use crate::error_reporting_file::{ErrorReportingFile, FileLocation};
use crate::file_names::SegmentFile;
use crate::index::{Index, OffsetEntry, first_not_where_in_file};
use crate::nonblocking_read::CacheMiss;
use crate::segment::NextRead;
use crate::txn_index::{self, AbortedTransaction};
use keld_env::File;
use keld_record::BatchHeader;
use keld_types::Offset;
use smallvec::SmallVec;
use std::sync::Arc;

/// A log read may be shortened so that it does not end in a partial batch. At most `length /
/// TRIM_DIVISOR` bytes are cut off for that.
const TRIM_DIVISOR: usize = 8;

/// The offset and size limits of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadBounds {
    /// Records at and above this offset are not returned: the high watermark, the last stable
    /// offset, or the log's end.
    pub offset_max: Offset,
    /// Maximum number of bytes to return.
    pub bytes_max: usize,
    /// Whether to return the whole first batch even if it exceeds `bytes_max`.
    pub min_one_batch: bool,
    /// Whether to list aborted transactions, for `read_committed`.
    pub with_aborted: bool,
}

/// A byte range of a segment file.
#[derive(Clone, Debug)]
pub struct FileRange {
    /// The segment's file, which stays open while this is held.
    pub file: Arc<dyn File>,
    /// The byte position in the file at which the range starts.
    pub position: u64,
    /// Length of the range in bytes.
    pub length: usize,
}

/// The result of a log read.
#[derive(Clone, Debug)]
pub struct FetchData {
    /// The requested offset.
    pub fetch_offset: Offset,
    /// The byte ranges of segment files to send to the client, in order. The first batch in them
    /// contains the fetch offset and may start below it. The last batch may be incomplete if the
    /// log does not know where that batch starts.
    pub ranges: SmallVec<FileRange, 1>,
    /// The record batches if they were served from memory, in which case `ranges` is empty.
    pub bytes: Option<bytes::Bytes>,
    /// Total length of the fetched batches in bytes.
    pub length: usize,
    /// The number of bytes that fit the read's size limit but were left out, so that the returned
    /// data does not end in a partial batch.
    pub left_out: usize,
    /// Whether more readable data follows in this or the next segment, so that the caller should
    /// read again instead of waiting.
    pub has_more: bool,
    /// Whether the first batch exceeded the size limit and was truncated.
    pub is_first_batch_incomplete: bool,
    /// Aborted transactions whose records the consumer must skip. `None` unless requested.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
}

impl FetchData {
    /// Creates the result of a read at `fetch_offset` that returned no records.
    pub fn empty(fetch_offset: Offset, bounds: &ReadBounds) -> Self {
        Self {
            fetch_offset,
            ranges: SmallVec::new(),
            bytes: None,
            length: 0,
            left_out: 0,
            has_more: false,
            is_first_batch_incomplete: false,
            aborted_transactions: bounds.with_aborted.then(Vec::new),
        }
    }

    /// Reads the fetched record batches from their files into memory, for callers that do not send
    /// them straight to a socket.
    pub fn read_all(&self) -> std::io::Result<bytes::Bytes> {
        if let Some(bytes) = &self.bytes {
            return Ok(bytes.clone());
        }
        let mut bytes = vec![0; self.length];
        let mut filled = 0;
        for range in &self.ranges {
            let end = filled + range.length;
            let slot = bytes.get_mut(filled..end).unwrap_or_default();
            let read = range.file.read_at(slot, range.position)?;
            filled += read;
            if read < range.length {
                break;
            }
        }
        bytes.truncate(filled);
        Ok(bytes.into())
    }
}

/// Identifies the position of a log's end at one moment. If two such values are equal, the log had
/// identical bytes up to that position at both moments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndMark {
    /// The log's ID and its truncation count. They differ between two readings if the log was
    /// replaced or truncated in between.
    identity: (u64, u64),
    /// Base offset of the active segment.
    pub base_offset: Offset,
    /// Size of the active segment in bytes.
    pub position: u64,
    /// The log end offset.
    pub log_end: Offset,
}

impl EndMark {
    /// Whether this position of the log's end lies in the same segment as `earlier` and exactly
    /// `bytes` bytes after it.
    pub fn follows(&self, earlier: &Self, bytes: usize) -> bool {
        self.identity == earlier.identity
            && self.base_offset == earlier.base_offset
            && self.position == earlier.position + bytes as u64
    }
}

impl PartitionLog {
    /// Returns a value that identifies the current position of the log's end, for detecting later
    /// appends or truncations.
    pub fn end_mark(&self) -> EndMark {
        let base_offset = self.active_base();
        EndMark {
            identity: self.identity(),
            base_offset,
            position: self.segment_size(base_offset),
            log_end: self.log_end,
        }
    }

    /// The active segment's file, if it is open. A failed read of it takes the directory offline.
    pub fn active_segment_file(&self) -> Option<Arc<dyn File>> {
        Some(self.reported_segment(self.active_file.get()?, self.active_base()))
    }

    /// Checks that the log is usable and that `offset` is in range and not damaged, as
    /// [`Self::read`] does. Returns the exclusive offset up to which the read may go.
    pub fn check_read(&self, offset: Offset, offset_max: Offset) -> Result<Offset, LogError> {
        self.check_usable()?;
        if offset < self.local_start || offset > self.log_end {
            return Err(self.not_local(offset));
        }
        let mut offset_max = offset_max.min(self.log_end);
        if self.damaged.is_empty() && self.lost.is_empty() {
            return Ok(offset_max);
        }
        for range in self.damaged.iter().chain(self.urgent_losses().map(|lost| &lost.range)) {
            if range.from <= offset && offset < range.to {
                return Err(self.damaged_error(*range));
            }
            if range.from > offset {
                offset_max = offset_max.min(range.from);
            }
        }
        Ok(offset_max)
    }

    /// Like [`Self::read`], but fails with [`LogError::Cold`] instead of blocking on the disk.
    pub fn read_now(&mut self, offset: Offset, bounds: &ReadBounds) -> Result<FetchData, LogError> {
        let found = self.nonblocking(|log| log.read(offset, bounds));
        self.report_cache_miss_errors(found)
    }

    /// Wraps the file in a page cache miss error (`LogError::Cold`), so that the log directory goes
    /// offline if the caller later fails to read that file. Any other result in `found` is returned
    /// unchanged.
    pub(super) fn report_cache_miss_errors<T>(
        &self,
        found: Result<T, LogError>,
    ) -> Result<T, LogError> {
        found.map_err(|error| match error {
            LogError::Cold { action, path, spot } => {
                let CacheMiss { file, position, length } = spot;
                let shared = Arc::clone(&self.shared);
                let file = Arc::new(ErrorReportingFile {
                    file,
                    shared,
                    location: FileLocation::File(path.clone()),
                });
                LogError::Cold { action, path, spot: CacheMiss { file, position, length } }
            }
            error => error,
        })
    }

    fn reported_segment(&self, file: Arc<dyn File>, base: Offset) -> Arc<dyn File> {
        let location = FileLocation::Segment(Arc::clone(&self.dir), base);
        Arc::new(ErrorReportingFile { file, shared: Arc::clone(&self.shared), location })
    }

    /// Reads the batches from `offset` on, within `bounds` and a single segment.
    pub fn read(&mut self, offset: Offset, bounds: &ReadBounds) -> Result<FetchData, LogError> {
        self.read_located(offset, bounds).map(|(data, _)| data)
    }

    /// Also returns the base offset of the segment that the batches are in.
    #[inline]
    pub(super) fn read_located(
        &mut self,
        offset: Offset,
        bounds: &ReadBounds,
    ) -> Result<(FetchData, Offset), LogError> {
        self.skipping_missing_segments(|log| {
            let offset_max = log.check_read(offset, bounds.offset_max)?;
            if offset >= offset_max {
                return Ok((FetchData::empty(offset, bounds), offset));
            }
            log.read_segments(offset, offset_max, bounds)
        })
    }

    fn read_segments(
        &mut self,
        offset: Offset,
        offset_max: Offset,
        bounds: &ReadBounds,
    ) -> Result<(FetchData, Offset), LogError> {
        let mut base = self.segments.range(..=offset).next_back().map(|(base, _)| *base);
        // After compaction, a segment may have no records at or above the offset.
        while let Some(segment) = base.filter(|base| *base < offset_max) {
            if let Some((position, header)) = self.translate(segment, offset)? {
                let (end, goes_on) = self.end_position(segment, offset_max)?;
                let first = header.size();
                self.expect_read_behind(segment, position, &header);
                let wanted = if bounds.min_one_batch {
                    bounds.bytes_max.max(first)
                } else {
                    bounds.bytes_max
                };
                let available = usize::try_from(end.saturating_sub(position)).unwrap_or(usize::MAX);
                let length = wanted.min(available);
                let mut data = FetchData::empty(offset, bounds);
                data.is_first_batch_incomplete = wanted < first;
                data.has_more = goes_on || length < available;
                if length == 0 {
                    return Ok((data, segment));
                }
                let file = self.plain_log_file(segment)?;
                let file = self.reported_segment(file, segment);
                let length = self.check_range(segment, file.as_ref(), position, (first, length))?;
                if length < available && length > first {
                    let whole = self.trim_partial_batch(segment, position, (first, length));
                    data.left_out = length - whole;
                }
                let length = length - data.left_out;
                data.ranges.push(FileRange { file, position, length });
                data.length = length;
                if bounds.with_aborted {
                    data.aborted_transactions =
                        Some(self.aborted_in(segment, offset, position + length as u64)?);
                }
                return Ok((data, segment));
            }
            base = self.segments.range(segment.next()..).next().map(|(base, _)| *base);
            if let Some(next) = base.filter(|_| self.config.replicated) {
                self.check_gap(segment, offset, next)?;
            }
        }
        Ok((FetchData::empty(offset, bounds), offset))
    }

    /// Shortens a log read so that it does not end in a partial batch, and returns the new length.
    /// The read is cut at the last known batch boundary. That can also remove complete batches, so
    /// it is done only if the boundary is close to the end.
    ///
    /// Consumers discard a partial batch, and it can cost an extra TCP segment, wakeup and ACK.
    /// With 64 KiB responses and 63 KiB batches on loopback, trimming takes two TCP segments per
    /// request instead of four and gives 10 % more requests per second.
    fn trim_partial_batch(
        &self,
        base: Offset,
        position: u64,
        (first, length): (usize, usize),
    ) -> usize {
        let end = position + length as u64;
        let mut whole = position + first as u64;
        if let Some(segment) = self.segments.get(&base)
            && let Index::Memory(entries) = &segment.offsets
            && segment.is_index_built
        {
            let is_within = |entry: &OffsetEntry| u64::from(entry.position) <= end;
            let last = crate::index::last_where(entries, is_within);
            whole = whole.max(last.map_or(0, |entry| entry.position.into()));
        }
        let whole = usize::try_from(whole - position).unwrap_or(length);
        if length - whole <= length / TRIM_DIVISOR { whole } else { length }
    }

    /// Caches the offset and file position of the batch after the one at `position` in the segment
    /// at `base`. A sequential read can then start there without an index lookup.
    fn expect_read_behind(&mut self, base: Offset, position: u64, header: &BatchHeader) {
        if let Some(segment) = self.segments.get_mut(&base) {
            let position = position + header.size() as u64;
            segment.next_read = Some(NextRead { offset: header.next_offset(), position });
        }
    }

    /// Limits a read's `length` to the bytes that the segment file really has. The file is shorter
    /// than expected only if it was truncated externally. Fails if even the first batch is
    /// incomplete. A replicated log always fails, so that it notices the loss and repairs it.
    fn check_range(
        &self,
        base: Offset,
        file: &dyn File,
        position: u64,
        (first, length): (usize, usize),
    ) -> Result<usize, LogError> {
        let path = || SegmentFile::Log.path(&self.dir, base);
        let end = file.len().map_err(|error| self.shared.failure("stat", &path(), error))?;
        let there = usize::try_from(end.saturating_sub(position)).unwrap_or(usize::MAX);
        if there < first.min(length) || (there < length && self.config.replicated) {
            let reason = format!("a batch of {first} bytes, and the file ends at byte {end}");
            return Err(LogError::Corrupt { path: path(), position, reason });
        }
        Ok(length.min(there))
    }

    /// Returns the file position at which a read of the segment at `base` must stop, so that it
    /// includes no record at or above `offset_max`. Also returns whether the next segment starts
    /// below `offset_max`, so that there is more to read.
    fn end_position(&mut self, base: Offset, offset_max: Offset) -> Result<(u64, bool), LogError> {
        let size = self.segment_size(base);
        let next = self.segments.range(base.next()..).next().map(|(next, _)| *next);
        if offset_max >= next.unwrap_or(self.log_end) {
            return Ok((size, next.is_some_and(|next| next < offset_max)));
        }
        let spot = |spot: &&DamageLocation| spot.base == base && spot.range.from == offset_max;
        if let Some(spot) = self.damage_locations.iter().find(spot) {
            return Ok((spot.start, false));
        }
        let end = self.translate(base, offset_max)?.map_or(size, |(position, _)| position);
        Ok((end, false))
    }

    /// Returns the aborted transactions that overlap a read of the segment at `base`. The read
    /// starts at `offset` and ends at the file position `end`. As in Kafka, `end` is rounded up to
    /// the next offset index entry, so the list may include a transaction that starts slightly
    /// later.
    pub fn aborted_in(
        &mut self,
        base: Offset,
        offset: Offset,
        end: u64,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        if !self.lost.is_empty() {
            self.check_markers_known(base, offset, end)?;
        }
        let upper = self.upper_bound(base, end)?;
        match self.aborted_in_indexes(offset, upper)? {
            Ok(found) => Ok(found),
            Err(untrusted) => {
                let scanned = self.scan_for_aborted(base, offset, end)?;
                scanned.ok_or_else(|| self.await_txn_index(untrusted))
            }
        }
    }

    /// Like [`Self::aborted_in`], but fails with [`LogError::Cold`] instead of blocking on the disk.
    pub fn aborted_in_now(
        &mut self,
        base: Offset,
        offset: Offset,
        end: u64,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        let found = self.nonblocking(|log| log.aborted_in(base, offset, end));
        self.report_cache_miss_errors(found)
    }

    fn upper_bound(&mut self, base: Offset, end: u64) -> Result<Offset, LogError> {
        let next = self.segments.range(base.next()..).next().map(|(next, _)| *next);
        let fallback = next.unwrap_or(self.log_end);
        let Some(segment) = self.segments.get(&base) else { return Ok(fallback) };
        let below = |entry: &OffsetEntry| u64::from(entry.position) < end;
        let entry = match segment.offsets.covering(segment.spilled_offsets, below) {
            Some(entries) => entries.get(entries.partition_point(below)).copied(),
            None => match self.index_file(SegmentFile::OffsetIndex, base)? {
                None => None,
                Some(file) => first_not_where_in_file(file.as_ref(), below).map_err(|error| {
                    let path = SegmentFile::OffsetIndex.path(&self.dir, base);
                    self.shared.failure("read", &path, error)
                })?,
            },
        };
        let entry = entry.or_else(|| match &segment.offsets {
            // The entry that follows the last spilled one.
            Index::Memory(entries) => entries.first().copied().filter(|first| !below(first)),
            Index::File => None,
        });
        Ok(entry.map_or(fallback, |entry| segment.absolute(entry.relative_offset)))
    }

    /// Like [`Self::aborted_transactions`], but fails with [`LogError::Cold`] instead of blocking
    /// on the disk, and with [`LogError::Remote`] if `from` is not on local disk.
    pub fn aborted_transactions_now(
        &mut self,
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        self.check_usable()?;
        if from < self.local_start {
            return Err(self.not_local(from));
        }
        let found = self.nonblocking(|log| log.aborted_transactions(from, upper));
        self.report_cache_miss_errors(found)
    }

    /// Returns the aborted transactions that overlap `[from, upper)`.
    pub fn aborted_transactions(
        &mut self,
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<AbortedTransaction>, LogError> {
        self.aborted_in_indexes(from, upper)?.map_err(|untrusted| self.await_txn_index(untrusted))
    }

    /// The inner error is the base offset of a needed index that cannot be trusted.
    fn aborted_in_indexes(
        &mut self,
        from: Offset,
        upper: Offset,
    ) -> Result<Result<Vec<AbortedTransaction>, Offset>, LogError> {
        let mut found = Vec::new();
        let first = self.segments.range(..=from).next_back().map_or(from, |(base, _)| *base);
        let bases: SmallVec<Offset, 8> =
            self.segments.range(first..).map(|(base, _)| *base).collect();
        for base in bases {
            let is_absent =
                self.segments.get(&base).is_some_and(|segment| segment.has_no_txn_index);
            let file = if is_absent {
                None
            } else {
                self.cached_file_if_there(SegmentFile::TxnIndex, base)?
            };
            if !self.trusts_txn_index(base, file.as_deref())? {
                return Ok(Err(base));
            }
            let Some(file) = file else {
                if let Some(segment) = self.segments.get_mut(&base) {
                    segment.has_no_txn_index = true;
                }
                continue;
            };
            let path = SegmentFile::TxnIndex.path(&self.dir, base);
            let complete = match txn_index::collect(file.as_ref(), from, upper, &mut found) {
                Ok(complete) => complete,
                Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                    return Err(LogError::Corrupt { path, position: 0, reason: error.to_string() });
                }
                Err(error) => return Err(self.shared.failure("read", &path, error)),
            };
            if complete {
                break;
            }
        }
        Ok(Ok(found))
    }
}
