//! Decides whether compaction drops, copies, empties or rewrites a batch.
//!
//! The rules are Kafka's (`Cleaner.cleanInto`, `MemoryRecords.filterTo`): offsets, sequence
//! numbers, order and timestamps never change. An empty batch is retained if it holds its
//! producer's last sequence or epoch, or if it ends the compacted range. A batch that retains a
//! tombstone, or the marker of an empty transaction, gets a delete horizon: attribute bit 6 is set,
//! the base timestamp becomes the horizon, and the timestamp deltas are rebased on it.
//!
//! Unlike in Kafka, a batch that loses records keeps its base timestamp, so the retained records
//! can be copied without re-encoding.

use super::block_index::{BlockIndex, SelectedRanges};
use super::key_map::KeyMap;
use super::record_parser::{BadRecord, RecordView, take_record};
use super::retained_offsets::RetainedOffsets;
use keld_record::{BatchHeader, CompressionWithLevel, HEADER_LENGTH, TimestampType};
use keld_types::{Offset, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

/// A producer's epoch and the offset of its last data batch in the log. Compaction must preserve
/// both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LastOfProducer {
    /// The last offset of the producer's last data batch, if known.
    pub(crate) data: Option<Offset>,
    pub(crate) epoch: ProducerEpoch,
}

/// The inputs that decide which records a compaction retains.
#[derive(Debug)]
pub(crate) struct FilterRules {
    pub(crate) map: KeyMap,
    pub(crate) retained: Option<RetainedOffsets>,
    /// The exclusive end offset of the records whose keys compaction has added to its map from key
    /// to newest offset.
    pub(crate) mapped_end: Offset,
    /// The exclusive end offset of the range being compacted. Compaction never drops the batch that
    /// ends at this offset, but keeps at least its header.
    pub(crate) end: Offset,
    pub(crate) last: BTreeMap<ProducerId, LastOfProducer>,
    pub(crate) now_ms: i64,
    /// The latest delete horizon that counts as passed.
    pub(crate) expired_until_ms: i64,
    /// Tombstones and markers from this offset on stay, whatever their delete horizon.
    pub(crate) expirable_end: Offset,
    /// Whether every replica has compacted as far as this one had before. The records that replaced
    /// those of a transaction can be anywhere below that offset, also after its marker.
    pub(crate) may_expire_markers: bool,
    pub(crate) delete_retention_ms: i64,
    /// Expired tombstones from this offset on stay, because a reader still needs them.
    pub(crate) unread_from: Offset,
    /// The latest delete horizon at which such a tombstone counts as overdue.
    pub(crate) overdue_until_ms: i64,
}

/// The action that compaction takes for a batch, decided from the batch header and the transaction
/// state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Decision {
    /// Compaction drops the whole record batch.
    Drop,
    /// Compaction copies the record batch to its output unchanged.
    Copy,
    /// Compaction drops all records of the batch and keeps only the batch header.
    Empty,
    /// Compaction examines each record of the batch, and uses this filter to decide whether to keep
    /// it.
    RecordFilter(RecordFilter),
}

/// The rules by which compaction selects the records to keep from one record batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordFilter {
    which: Selection,
    /// The action for the batch if compaction retains none of its records: drop it or keep its
    /// header.
    nothing: IfEmpty,
    /// Whether the batch is the marker of a transaction with no data left. Such a marker always
    /// gets a delete horizon, the time after which compaction may remove it.
    is_empty_txn: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Selection {
    All,
    RetainedOffsets,
    ByKey,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum IfEmpty {
    Drop,
    Empty,
}

impl From<IfEmpty> for Decision {
    fn from(nothing: IfEmpty) -> Self {
        match nothing {
            IfEmpty::Drop => Self::Drop,
            IfEmpty::Empty => Self::Empty,
        }
    }
}

/// Scratch buffers and record counters that compaction reuses while it filters one batch after
/// another.
#[derive(Debug, Default)]
pub(crate) struct FilterBuffers {
    /// The byte ranges of the decompressed batch that compaction keeps. Each covers a run of
    /// consecutive records.
    runs: Vec<Range<usize>>,
    records: Vec<u8>,
    pub(crate) counts: RecordCounts,
}

/// The fully or partially decompressed records of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Payload<'a> {
    pub(crate) bytes: &'a [u8],
    /// The byte ranges of a partly or fully decompressed batch (`bytes`) that hold valid records.
    /// The bytes outside these ranges are unspecified.
    pub(crate) ranges: &'a [Range<usize>],
    /// Whether the decompressed byte ranges cover every record of the batch.
    pub(crate) is_whole: bool,
}

/// The result of compaction's record-by-record filtering of one batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FilterOutcome {
    /// Compaction does not need to rewrite the batch's records. Holds the action to take for the
    /// whole batch, such as copying or dropping it.
    Decided(Decision),
    /// The batch was rewritten and appended to the output buffer. Holds the new batch header.
    Written(BatchHeader),
}

/// An error that occurred while compaction filtered the records of a batch.
#[derive(Debug)]
pub(crate) enum FilterError {
    /// The batch that is being compacted contains malformed records.
    Records,
    /// The rewritten batch could not be compressed or is too large.
    Build(String),
}

impl From<BadRecord> for FilterError {
    fn from(_: BadRecord) -> Self {
        Self::Records
    }
}

impl From<io::Error> for FilterError {
    fn from(error: io::Error) -> Self {
        Self::Build(error.to_string())
    }
}

/// The numbers of records that a compaction has read, kept, and dropped for having no key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RecordCounts {
    pub(crate) read: u64,
    pub(crate) kept: u64,
    /// The number of records without a key. Compaction drops them because no later record can ever
    /// replace them.
    pub(crate) keyless: u64,
    /// The offset of the last expired tombstone that stays because it is unread.
    pub(crate) last_unread: Option<Offset>,
    /// The offset of the last such tombstone that is overdue.
    pub(crate) last_overdue: Option<Offset>,
}

impl FilterRules {
    /// Decides, without reading a batch's records, whether compaction drops it, copies it, keeps
    /// only its header or filters its records. `is_discardable` means that the batch is aborted
    /// data or an obsolete transaction marker. `ends_group` means that it is the last batch of the
    /// output segment.
    pub(crate) fn decide(
        &self,
        header: &BatchHeader,
        is_discardable: bool,
        ends_group: bool,
    ) -> Decision {
        let horizon = header.delete_horizon_ms();
        let is_kept =
            self.is_last_of_producer(header) || header.next_offset() == self.end || ends_group;
        let nothing = if is_kept { IfEmpty::Empty } else { IfEmpty::Drop };
        let may_go = !header.is_control()
            || (self.may_expire_markers && self.has_expired(header.base_offset, horizon));
        if is_discardable && may_go {
            return nothing.into();
        }
        if header.record_count == 0 {
            return match nothing {
                IfEmpty::Drop => Decision::Drop,
                IfEmpty::Empty if header.size() == HEADER_LENGTH => Decision::Copy,
                IfEmpty::Empty => Decision::Empty,
            };
        }
        let filter =
            |which| Decision::RecordFilter(RecordFilter { which, nothing, is_empty_txn: false });
        if header.is_control() {
            if is_discardable && horizon.is_none() {
                return Decision::RecordFilter(RecordFilter {
                    which: Selection::All,
                    nothing,
                    is_empty_txn: true,
                });
            }
            return Decision::Copy;
        }
        let (first, last) = (header.base_offset, header.last_offset());
        match self.retained.as_ref().filter(|retained| retained.covers(first, last)) {
            Some(retained) if horizon.is_none() => {
                let summary = retained.summary(first, last);
                let is_whole = u64::try_from(header.record_count) == Ok(summary.records);
                match summary.records {
                    0 => nothing.into(),
                    _ if is_whole && !summary.has_tombstone => Decision::Copy,
                    _ => filter(Selection::RetainedOffsets),
                }
            }
            Some(_) | None => filter(Selection::ByKey),
        }
    }

    /// Whether the tombstone or marker at `offset` can be removed.
    fn has_expired(&self, offset: Offset, horizon: Option<i64>) -> bool {
        offset < self.expirable_end && horizon.is_some_and(|at| at <= self.expired_until_ms)
    }

    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = self.last.get(&header.producer_id).filter(|_| header.has_producer_id());
        last.is_some_and(|last| match last.data {
            Some(offset) => header.last_offset() == offset,
            None => header.is_control() && header.producer_epoch == last.epoch,
        })
    }

    /// Returns the byte ranges of a decompressed batch that may hold records that compaction
    /// retains. Returns `None` if the batch has no usable index of its compression blocks.
    pub(crate) fn ranges(
        &self,
        header: &BatchHeader,
        filter: RecordFilter,
        block_index: Option<&BlockIndex>,
    ) -> Option<SelectedRanges> {
        let block_index = block_index.filter(|_| filter.which == Selection::RetainedOffsets)?;
        self.retained.as_ref().map(|retained| block_index.ranges(header, retained))
    }

    /// Removes the records that compaction discards from one decompressed batch, `payload`. If the
    /// batch must be rewritten, appends the new batch to `out`.
    pub(crate) fn filter_records(
        &self,
        header: &BatchHeader,
        payload: Payload<'_>,
        filter: RecordFilter,
        scratch: &mut FilterBuffers,
        out: &mut Vec<u8>,
    ) -> Result<FilterOutcome, FilterError> {
        let horizon = header.delete_horizon_ms();
        let is_log_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
        scratch.runs.clear();
        let (mut read, mut kept) = (0, 0);
        let (mut has_tombstone, mut max_timestamp) = (false, i64::MIN);
        for range in payload.ranges {
            let mut rest = payload.bytes.get(range.clone()).ok_or(FilterError::Records)?;
            while !rest.is_empty() {
                let start = range.end - rest.len();
                let record = take_record(&mut rest)?;
                read += 1;
                let offset = header.base_offset + i64::from(record.offset_delta);
                if !self.stays(filter.which, offset, &record, horizon, &mut scratch.counts) {
                    continue;
                }
                kept += 1;
                has_tombstone |= record.is_tombstone;
                max_timestamp =
                    max_timestamp.max(header.base_timestamp.wrapping_add(record.timestamp_delta));
                let end = start + record.bytes.len();
                match scratch.runs.last_mut() {
                    Some(run) if run.end == start => run.end = end,
                    Some(_) | None => scratch.runs.push(start..end),
                }
            }
        }
        if read > header.record_count || (payload.is_whole && read < header.record_count) {
            return Err(FilterError::Records);
        }
        scratch.counts.read += u64::try_from(read).unwrap_or(0);
        scratch.counts.kept += u64::try_from(kept).unwrap_or(0);
        if kept == 0 {
            return Ok(FilterOutcome::Decided(filter.nothing.into()));
        }
        let needs_horizon = (has_tombstone || filter.is_empty_txn) && horizon.is_none();
        if kept == header.record_count && !needs_horizon {
            return Ok(FilterOutcome::Decided(Decision::Copy));
        }
        let mut new = BatchHeader { record_count: kept, ..*header };
        if !is_log_append_time {
            new.max_timestamp = max_timestamp;
        }
        if needs_horizon {
            new.base_timestamp = self.now_ms.saturating_add(self.delete_retention_ms);
            new.attributes = header.attributes.with_delete_horizon(true);
        }
        scratch.collect(header, &new, payload.bytes)?;
        write(&mut new, &scratch.records, out)?;
        Ok(FilterOutcome::Written(new))
    }

    #[inline]
    fn stays(
        &self,
        which: Selection,
        offset: Offset,
        record: &RecordView<'_>,
        horizon: Option<i64>,
        counts: &mut RecordCounts,
    ) -> bool {
        match which {
            Selection::All => true,
            Selection::RetainedOffsets => {
                self.retained.as_ref().is_some_and(|retained| retained.has(offset))
            }
            Selection::ByKey if offset >= self.mapped_end => true,
            Selection::ByKey => match record.key {
                Some(key) => {
                    let is_newest = self.map.get(key).is_none_or(|newest| offset >= newest.offset);
                    let is_visible = !record.is_tombstone || !self.has_expired(offset, horizon);
                    if is_newest && !is_visible && offset >= self.unread_from {
                        counts.last_unread = Some(offset);
                        if horizon.is_some_and(|at| at <= self.overdue_until_ms) {
                            counts.last_overdue = Some(offset);
                        }
                        return true;
                    }
                    is_newest && is_visible
                }
                None => {
                    counts.keyless += 1;
                    false
                }
            },
        }
    }
}

impl FilterBuffers {
    /// Concatenates the records of a batch that compaction retains. If the batch's base timestamp
    /// changed, their timestamp deltas are adjusted to it.
    fn collect(
        &mut self,
        old: &BatchHeader,
        new: &BatchHeader,
        payload: &[u8],
    ) -> Result<(), FilterError> {
        self.records.clear();
        let is_log_append_time = old.timestamp_type() == TimestampType::LogAppendTime;
        for run in &self.runs {
            let mut run = payload.get(run.clone()).ok_or(FilterError::Records)?;
            if old.base_timestamp == new.base_timestamp {
                self.records.extend_from_slice(run);
                continue;
            }
            while !run.is_empty() {
                let record = take_record(&mut run)?;
                let timestamp = if is_log_append_time {
                    old.max_timestamp
                } else {
                    old.base_timestamp.wrapping_add(record.timestamp_delta)
                };
                let delta = timestamp.wrapping_sub(new.base_timestamp);
                record.write_with_delta(delta, &mut self.records);
            }
        }
        Ok(())
    }
}

/// Appends to `out` a batch made of `header` and `records`, compressed with the header's codec.
/// Fills in the batch length and the checksum.
pub(super) fn write(
    header: &mut BatchHeader,
    records: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), FilterError> {
    let id = header.attributes.compression_id();
    let codec =
        header.compression().ok_or_else(|| FilterError::Build(format!("unknown codec {id}")))?;
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_LENGTH]);
    CompressionWithLevel::from(codec).compress(records, out)?;
    let (_, batch) = out.split_at_mut(start);
    seal(header, batch)
}

/// Builds the header-only batch that replaces the batch with `header` when compaction removes all
/// of its records.
pub(crate) fn empty(header: &BatchHeader) -> ([u8; HEADER_LENGTH], BatchHeader) {
    let attributes = header
        .attributes
        .with_compression(keld_record::Compression::None)
        .with_delete_horizon(false);
    let mut new = BatchHeader { attributes, base_timestamp: -1, record_count: 0, ..*header };
    let mut bytes = [0; HEADER_LENGTH];
    // Cannot fail: the batch is only a header.
    seal(&mut new, &mut bytes).ok();
    (bytes, new)
}

fn seal(header: &mut BatchHeader, batch: &mut [u8]) -> Result<(), FilterError> {
    let too_large = || FilterError::Build("a batch grows beyond 2147483647 bytes".to_owned());
    let length = batch.len().saturating_sub(keld_record::LOG_OVERHEAD);
    header.length = i32::try_from(length).map_err(|_| too_large())?;
    let (head, payload) = batch.split_first_chunk_mut::<HEADER_LENGTH>().ok_or_else(too_large)?;
    header.crc = header.compute_crc(payload);
    *head = header.encode();
    Ok(())
}
