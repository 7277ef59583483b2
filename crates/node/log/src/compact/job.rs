//! The state machine of a running compaction.
//!
//! It runs in steps without the partition lock. The first pass reads the keys of the dirty range,
//! and the second rewrites each group of segments into new files. Between steps the log renames
//! files ([`PartitionLog::commit_compaction`](crate::PartitionLog)), holding the lock only for the
//! renames (see `swap`). The caller schedules the steps, so it can throttle or cancel the work.

mod erasure;

use super::batch_retention::{
    Decision, FilterBuffers, FilterError, FilterOutcome, FilterRules, Payload, RecordCounts,
    RecordFilter, empty,
};
use super::block_index::BlockIndexes;
use super::error::CompactError;
use super::key_map::{KeyMap, NewestRecord};
use super::options::{CompactOptions, CompactStats, Step};
use super::plan::{CompactionPlan, SourceSegment};
use super::reader::BatchReader;
use super::record_parser::take_record;
use super::retained_offsets::RetainedOffsets;
use super::segment_groups::{SegmentSizes, group};
use super::segment_writer::{SegmentWriter, open, suffixed_path};
use super::swap::{CleanedSegment, SwapStep};
use super::transactions::Transactions;
use crate::config::LogConfig;
use crate::error::LogError;
use crate::file_names::{self, FileMark, SegmentFile};
use crate::txn_index::{self, AbortedTxn};
use keld_env::OpenMode;
use keld_record::BatchHeader;
use keld_types::{Offset, TopicPartition};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Minimum size in bytes of the buffer with which compaction reads segments.
const CHUNK_BYTES_MIN: usize = 64 << 10;
/// Sets the memory limit for compaction's indexes of compression blocks: the memory budget of the
/// key-to-offset map divided by this number. The indexes come on top of that budget. With a 128 MiB
/// map, they cover 12 GB of records in 64 KiB blocks.
const BLOCK_INDEX_DIVISOR: u64 = 32;

#[derive(Debug)]
enum Stage {
    Begin,
    /// Compaction is in its first pass. It reads the records that are not compacted yet, and maps
    /// each key to its newest offset.
    Map,
    /// Compaction's second pass: rewriting a group of segments into one, without the obsolete
    /// records.
    Filter(Box<Filtering>),
    /// Compaction has written a new segment, and waits for the partition log to perform the next of
    /// the file renames that put it in place.
    Commit {
        group: usize,
        cleaned: Box<CleanedSegment>,
        swap_step: SwapStep,
    },
    /// Compaction must sync the partition directory, to make durable a file rename that puts a
    /// compacted segment in place.
    Sync {
        group: usize,
        cleaned: Box<CleanedSegment>,
        swap_step: SwapStep,
    },
    Done,
}

/// The state of compaction while it rewrites one group of segments into a single output segment.
#[derive(Debug)]
struct Filtering {
    group: usize,
    output: SegmentWriter,
    /// The index, among the compaction's input segments, of the last non-empty one that goes into
    /// the current output segment.
    last: Option<usize>,
}

/// A running compaction of one log, advanced by calling [`step`](Self::step).
#[derive(Debug)]
pub struct Compaction {
    plan: CompactionPlan,
    stage: Stage,
    rules: FilterRules,
    transactions: Transactions,
    /// A copy of compaction's tracker of open and aborted transactions, taken before the first pass
    /// over the log. The second pass starts again from this copy.
    fresh_transactions: Transactions,
    groups: Vec<Range<usize>>,
    reader: BatchReader,
    block_indexes: BlockIndexes,
    scratch: FilterBuffers,
    stats: CompactStats,
    map_bytes_max: u64,
    step_bytes: u64,
}

impl Compaction {
    pub(crate) fn new(plan: CompactionPlan, options: &CompactOptions) -> Self {
        let rules = FilterRules {
            map: KeyMap::new(options.map_bytes_max, options.load_factor, options.secret),
            retained: None,
            mapped_end: plan.first_dirty,
            end: plan.end,
            last: plan.last.clone(),
            now_ms: options.now_ms,
            expired_until_ms: options.now_ms.min(options.replicated_as_of_ms),
            expirable_end: plan.end,
            may_expire_markers: true,
            delete_retention_ms: plan.config.delete_retention_ms,
            unread_from: plan.end,
            overdue_until_ms: i64::MIN,
        };
        Self {
            rules,
            stage: Stage::Begin,
            transactions: Transactions::default(),
            fresh_transactions: Transactions::default(),
            groups: Vec::new(),
            reader: BatchReader::new(options.buffer_bytes.max(CHUNK_BYTES_MIN)),
            block_indexes: BlockIndexes::new(options.map_bytes_max / BLOCK_INDEX_DIVISOR),
            scratch: FilterBuffers::default(),
            stats: CompactStats::default(),
            map_bytes_max: options.map_bytes_max,
            step_bytes: options.step_bytes.max(1),
            plan,
        }
    }

    /// Keeps the tombstones and transaction markers whose records a replica may still have that has
    /// compacted only up to `offset`. Call it before the first step.
    pub fn keep_deletions_from(&mut self, offset: Offset) {
        self.rules.expirable_end = offset;
        self.rules.may_expire_markers = offset >= self.plan.first_dirty;
    }

    /// Keeps the expired tombstones from `offset` on for a reader. The statistics name the last one,
    /// and the last whose delete horizon is at or before `overdue_until_ms`. Call it before the first
    /// step.
    pub fn keep_unread_tombstones(&mut self, offset: Offset, overdue_until_ms: i64) {
        self.rules.unread_from = offset;
        self.rules.overdue_until_ms = overdue_until_ms;
    }

    /// Replaces `delete.retention.ms` for the tombstones and markers that get their delete horizon in
    /// this compaction. Call it before the first step.
    pub fn keep_deletions_for(&mut self, retention_ms: i64) {
        self.rules.delete_retention_ms = retention_ms;
    }

    /// The partition whose log is being compacted.
    pub fn partition(&self) -> &TopicPartition {
        &self.plan.partition
    }

    /// Returns the byte and record counts of this compaction so far.
    pub fn stats(&self) -> CompactStats {
        let RecordCounts { read, kept, keyless, last_unread, last_overdue } = self.scratch.counts;
        CompactStats {
            records_read: read,
            records_kept: kept,
            keyless_records: keyless,
            last_unread_tombstone: last_unread,
            last_overdue_tombstone: last_overdue,
            ..self.stats
        }
    }

    /// Returns the start offset and exclusive end offset of the dirty (not yet compacted) records
    /// that this compaction covers.
    pub fn dirty_range(&self) -> (Offset, Offset) {
        (self.plan.first_dirty, self.rules.mapped_end)
    }

    pub(crate) fn is_cancelled_by(&self, token: &Arc<AtomicBool>) -> bool {
        Arc::ptr_eq(&self.plan.is_cancelled, token)
    }

    /// Returns the file rename that the partition log must perform next for this compaction, if
    /// any, and the compacted segment that it applies to.
    pub(crate) fn swap_step(&self) -> Option<(SwapStep, &CleanedSegment)> {
        match &self.stage {
            Stage::Commit { cleaned, swap_step, .. } => Some((*swap_step, cleaned)),
            Stage::Begin | Stage::Map | Stage::Filter(_) | Stage::Sync { .. } | Stage::Done => None,
        }
    }

    /// Records that the log performed the file rename that the compaction was waiting for.
    pub(crate) fn complete_swap_step(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Done) {
            Stage::Commit { group, cleaned, swap_step } => {
                Stage::Sync { group, cleaned, swap_step }
            }
            other => other,
        };
    }

    pub(crate) fn aborted(&self) -> CompactError {
        self.plan.aborted()
    }

    /// Performs one step of the compaction, blocking for a few megabytes of I/O. After an error the
    /// compaction is over and the caller must [`abandon`](Self::abandon) it.
    pub fn step(&mut self) -> Result<Step, CompactError> {
        self.plan.check()?;
        self.plan.shared.check()?;
        match std::mem::replace(&mut self.stage, Stage::Done) {
            Stage::Begin => self.begin(),
            Stage::Map => match self.plan.erased.clone() {
                Some(offsets) => self.find_erased(&offsets),
                None => self.map(),
            },
            Stage::Filter(filtering) => self.filter(filtering),
            stage @ Stage::Commit { .. } => {
                self.stage = stage;
                Ok(Step::Commit)
            }
            Stage::Sync { group, cleaned, swap_step } => self.sync(group, cleaned, swap_step),
            Stage::Done => Ok(Step::Done),
        }
    }

    /// Gives up the compaction and removes its uncommitted `.cleaned` output files. Blocks on I/O.
    pub fn abandon(self) {
        let base = match &self.stage {
            Stage::Filter(filtering) => filtering.output.base(),
            Stage::Commit { cleaned, swap_step: SwapStep::ToSwap, .. } => {
                cleaned.segment.base_offset
            }
            // A failed step has already removed its files.
            Stage::Begin | Stage::Map | Stage::Commit { .. } | Stage::Sync { .. } | Stage::Done => {
                return;
            }
        };
        self.remove_cleaned(base);
    }

    fn remove_cleaned(&self, base: Offset) {
        for kind in SegmentFile::OF_SEGMENT {
            let path = suffixed_path(&self.plan.dir, kind, base, FileMark::Cleaned);
            if let Err(error) = self.plan.shared.remove_if_there(&path) {
                tracing::warn!(
                    path = %path.display(), %error, "cannot remove a temporary compaction file"
                );
            }
        }
    }

    fn begin(&mut self) -> Result<Step, CompactError> {
        // Recovery must never begin among segments that have gaps.
        self.plan.shared.write_checkpoints()?;
        self.remove_leftovers()?;
        if self.is_erasure() {
            self.stage = Stage::Map;
            return Ok(Step::Worked { bytes: 0 });
        }

        let mut aborted = Vec::new();
        for base in &self.plan.bases {
            aborted.extend(self.read_aborted(*base)?);
        }
        self.fresh_transactions = Transactions::new(aborted);
        self.transactions = self.fresh_transactions.clone();
        let dirty = self.plan.sources.iter().position(|source| source.end > self.plan.first_dirty);
        if let Some(dirty) = dirty {
            self.reader.seek(dirty);
            self.stage = Stage::Map;
        }
        Ok(Step::Worked { bytes: 0 })
    }

    /// Reads the aborted transactions whose markers are in the segment at `base`.
    fn read_aborted(&self, base: Offset) -> Result<Vec<AbortedTxn>, CompactError> {
        let mut aborted = Vec::new();
        let path = SegmentFile::TxnIndex.path(&self.plan.dir, base);
        let Some(file) = open(&self.plan.shared, &path, OpenMode::Read)? else {
            return Ok(aborted);
        };
        let read = txn_index::for_each(file.as_ref(), |_, txn| {
            aborted.push(txn);
            true
        });
        match read {
            Ok(()) => Ok(aborted),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Err(self.plan.uncleanable(format!("{}: {error}", path.display())))
            }
            Err(error) => Err(self.plan.shared.failure("read", &path, error).into()),
        }
    }

    /// Removes `.cleaned` files that an interrupted compaction left behind. If they stayed,
    /// recovery after a restart would wrongly treat this compaction's `.swap` files as incomplete.
    fn remove_leftovers(&self) -> Result<(), CompactError> {
        let CompactionPlan { shared, dir, .. } = &self.plan;
        let entries = match shared.disk.list(dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(self.aborted()),
            Err(error) => return Err(shared.failure("list", dir, error).into()),
        };
        for entry in entries {
            let is_left = file_names::parse_file_name(&entry.name)
                .is_some_and(|(_, _, mark)| mark == FileMark::Cleaned);
            if is_left {
                shared.remove_if_there(&dir.join(&entry.name))?;
            }
        }
        Ok(())
    }

    /// Runs one step of compaction's first pass, which maps each record key to its newest offset.
    /// The step ends when it has read its share of bytes, when no uncompacted records remain, or
    /// when the map is full.
    fn map(&mut self) -> Result<Step, CompactError> {
        let mut bytes = 0;
        while bytes < self.step_bytes {
            let Some(source) = self.plan.sources.get(self.reader.source()).copied() else {
                self.stats.bytes_read += bytes;
                return self.mapped();
            };
            let Some(header) = self.reader.header(&self.plan, &source)? else {
                // Count a gap at the end of a segment as mapped.
                self.rules.mapped_end = self.rules.mapped_end.max(source.end);
                self.reader.seek(self.reader.source() + 1);
                continue;
            };
            if !self.map_batch(&source, &header)? {
                self.stats.bytes_read += bytes + self.reader.take_read();
                return self.mapped();
            }
            self.reader.pass(&header);
            bytes += self.reader.take_read();
        }
        self.stats.bytes_read += bytes;
        self.stage = Stage::Map;
        Ok(Step::Worked { bytes })
    }

    /// Adds the record keys of one batch to compaction's key map. Returns false if they do not all
    /// fit.
    fn map_batch(
        &mut self,
        source: &SourceSegment,
        header: &BatchHeader,
    ) -> Result<bool, CompactError> {
        let first_dirty = self.plan.first_dirty;
        if header.is_control() {
            let kind = self.reader.control_kind(&self.plan, source, header)?;
            self.transactions.on_control(header, kind);
        } else {
            let is_aborted = self.transactions.on_batch(header);
            let is_read = is_aborted || header.record_count == 0;
            if !is_read && header.last_offset() >= first_dirty {
                let spot = self.reader.spot(source);
                let records = self.reader.records(&self.plan, source, header)?;
                self.block_indexes.begin(records.ends);
                let mut rest = records.bytes;
                for _ in 0..header.record_count {
                    let start = records.bytes.len() - rest.len();
                    let record = take_record(&mut rest).map_err(|_| self.plan.bad_records(spot))?;
                    self.block_indexes
                        .record(start..start + record.bytes.len(), record.offset_delta);
                    let offset = header.base_offset + i64::from(record.offset_delta);
                    let Some(key) = record.key.filter(|_| offset >= first_dirty) else { continue };
                    let newest = NewestRecord { offset, is_tombstone: record.is_tombstone };
                    if self.rules.map.put(key, newest).is_err() {
                        return Ok(false);
                    }
                }
                if self.rules.map.flush().is_err() {
                    return Ok(false);
                }
                // The second pass reports any trailing bytes after the last record.
                if rest.is_empty() {
                    self.block_indexes.end(header);
                }
            }
        }
        if header.last_offset() >= first_dirty {
            self.rules.mapped_end = self.rules.mapped_end.max(header.next_offset());
        }
        Ok(true)
    }

    /// Finishes compaction's first pass: computes the offsets to retain and groups the segments
    /// that will be merged.
    fn mapped(&mut self) -> Result<Step, CompactError> {
        let (from, end) = (self.plan.first_dirty, self.rules.mapped_end);
        if end <= from {
            return Err(self.plan.uncleanable(format!(
                "the keys of the batch at offset {from} do not fit in {} bytes \
                 (log.cleaner.dedupe.buffer.size)",
                self.map_bytes_max
            )));
        }
        let map = &self.rules.map;
        self.stats.keys = map.keys();
        self.stats.map_utilization = map.utilization();
        self.rules.retained = RetainedOffsets::of(map, from, end, map.bytes_left());
        self.transactions = self.fresh_transactions.clone();
        self.plan.sources.retain(|source| source.base < end);
        let mut sizes = Vec::with_capacity(self.plan.sources.len());
        for source in &self.plan.sources {
            let (offset_index, time_index) = (
                self.index_size(SegmentFile::OffsetIndex, source.base)?,
                self.index_size(SegmentFile::TimeIndex, source.base)?,
            );
            sizes.push(SegmentSizes {
                base: source.base,
                log: source.size,
                offset_index,
                time_index,
            });
        }
        let LogConfig { segment_bytes, segment_index_bytes, .. } = self.plan.config;
        self.groups = group(&sizes, segment_bytes, segment_index_bytes, self.plan.end);
        self.begin_group(0)
    }

    fn index_size(&self, kind: SegmentFile, base: Offset) -> Result<u64, LogError> {
        let path = kind.path(&self.plan.dir, base);
        match self.plan.shared.disk.stat(&path) {
            Ok(found) => Ok(found.map_or(0, |(_, length)| length)),
            Err(error) => Err(self.plan.shared.failure("stat", &path, error)),
        }
    }

    fn begin_group(&mut self, group: usize) -> Result<Step, CompactError> {
        let Some(sources) = self.groups.get(group).cloned() else { return self.finish() };
        let members = self.plan.sources.get(sources.clone()).unwrap_or_default();
        let (Some(first), Some(last)) = (members.first(), members.last()) else {
            return self.finish();
        };
        let (base, created_ms) = (first.base, last.created_ms);
        let last = members.iter().rposition(|source| source.size > 0);
        let last = last.map(|index| sources.start + index);
        // An erasure keeps every transaction marker, and so every entry of the index.
        let aborted = if self.is_erasure() { self.read_aborted(base)? } else { Vec::new() };
        let CompactionPlan { shared, dir, config, .. } = &self.plan;
        let output = SegmentWriter::create(shared, dir, (base, created_ms), config)?;
        let mut output = output.ok_or_else(|| self.aborted())?;
        aborted.into_iter().for_each(|txn| output.push_aborted(txn));
        if self.is_erasure() {
            output.sync_often();
        }
        self.reader.seek(sources.start);
        self.stage = Stage::Filter(Box::new(Filtering { group, output, last }));
        Ok(Step::Worked { bytes: 0 })
    }

    /// Runs one step of compaction's second pass, which writes the retained batches to a new
    /// segment. The step ends when it has processed its share of bytes, or when the input segments
    /// for that new segment are exhausted.
    fn filter(&mut self, mut filtering: Box<Filtering>) -> Result<Step, CompactError> {
        let result = self.filter_some(&mut filtering);
        let base = filtering.output.base();
        match result {
            Ok((bytes, false)) => {
                self.stage = Stage::Filter(filtering);
                Ok(Step::Worked { bytes })
            }
            Ok((bytes, true)) => {
                let Filtering { group, output, .. } = *filtering;
                self.finish_group(group, output).inspect_err(|_| self.remove_cleaned(base))?;
                Ok(Step::Worked { bytes })
            }
            Err(error) => {
                drop(filtering);
                self.remove_cleaned(base);
                Err(error)
            }
        }
    }

    fn filter_some(&mut self, filtering: &mut Filtering) -> Result<(u64, bool), CompactError> {
        let members = self.groups.get(filtering.group).cloned().unwrap_or(0..0);
        let mut bytes = 0;
        let mut is_over = false;
        while bytes < self.step_bytes {
            let at = self.reader.source();
            let source = self.plan.sources.get(at).copied().filter(|_| members.contains(&at));
            let Some(source) = source else {
                is_over = true;
                break;
            };
            let Some(header) = self.reader.header(&self.plan, &source)? else {
                self.reader.seek(at + 1);
                continue;
            };
            let ends_group = filtering.last == Some(at) && self.reader.is_last(&source, &header);
            self.filter_batch(&source, &header, ends_group, &mut filtering.output)?;
            self.reader.pass(&header);
            let written = filtering.output.write_if_full(&self.plan.shared)?;
            self.stats.bytes_written += written;
            let read = self.reader.take_read();
            self.stats.bytes_read += read;
            bytes += written + read;
        }
        Ok((bytes, is_over))
    }

    fn filter_batch(
        &mut self,
        source: &SourceSegment,
        header: &BatchHeader,
        ends_group: bool,
        output: &mut SegmentWriter,
    ) -> Result<(), CompactError> {
        if let Some(offsets) = self.plan.erased.clone() {
            return self.erase_batch(source, header, &offsets, output);
        }

        let is_discardable = if header.is_control() {
            let kind = self.reader.control_kind(&self.plan, source, header)?;
            let verdict = self.transactions.on_control(header, kind);
            if let Some(txn) = verdict.aborted {
                output.push_aborted(txn);
            }
            verdict.is_discardable
        } else {
            self.transactions.on_batch(header)
        };
        let mut decision = self.rules.decide(header, is_discardable, ends_group);
        if let Decision::RecordFilter(filter) = decision {
            match self.filter_records(source, header, filter, output)? {
                FilterOutcome::Decided(decided) => decision = decided,
                FilterOutcome::Written(written) => return self.push(&written, output),
            }
        }
        let kept = match decision {
            Decision::Drop | Decision::RecordFilter(_) => return Ok(()),
            Decision::Copy => {
                let batch = self.reader.batch(&self.plan, source, header)?;
                output.buffer().extend_from_slice(batch);
                *header
            }
            Decision::Empty => {
                let (bytes, header) = empty(header);
                output.buffer().extend_from_slice(&bytes);
                header
            }
        };
        self.push(&kept, output)
    }

    /// Removes the obsolete records from one batch during compaction, decompressing as little of
    /// the batch as possible.
    fn filter_records(
        &mut self,
        source: &SourceSegment,
        header: &BatchHeader,
        filter: RecordFilter,
        output: &mut SegmentWriter,
    ) -> Result<FilterOutcome, CompactError> {
        let spot = self.reader.spot(source);
        let block_index = self.block_indexes.take(header);
        let ranges = self.rules.ranges(header, filter, block_index.as_ref());
        let whole;
        let payload = match &ranges {
            Some(ranges) => {
                let bytes = self.reader.ranges(&self.plan, source, header, ranges)?;
                Payload { bytes, ranges: &ranges.records, is_whole: false }
            }
            None => {
                let bytes = self.reader.records(&self.plan, source, header)?.bytes;
                whole = 0..bytes.len();
                Payload { bytes, ranges: std::slice::from_ref(&whole), is_whole: true }
            }
        };
        let outcome =
            self.rules.filter_records(header, payload, filter, &mut self.scratch, output.buffer());
        outcome.map_err(|error| match error {
            FilterError::Records => self.plan.bad_records(spot),
            FilterError::Build(reason) => self.plan.corrupt(spot, &reason),
        })
    }

    fn push(&self, header: &BatchHeader, output: &mut SegmentWriter) -> Result<(), CompactError> {
        output.push(header, &self.plan.config).map_err(|_| {
            let base = output.base();
            self.plan
                .uncleanable(format!("the segment at {base} would grow beyond 2147483647 bytes"))
        })
    }

    fn finish_group(
        &mut self,
        group: usize,
        mut output: SegmentWriter,
    ) -> Result<(), CompactError> {
        let members = self.groups.get(group).cloned().unwrap_or(0..0);
        let members = self.plan.sources.get(members).unwrap_or_default();
        let replaced: Vec<Offset> = members.iter().map(|source| source.base).collect();
        let before: u64 = members.iter().map(|source| source.size).sum();
        let path = SegmentFile::TxnIndex.path(&self.plan.dir, output.base());
        let has_old_txns = match self.plan.shared.disk.stat(&path) {
            Ok(found) => found.is_some(),
            Err(error) => return Err(self.plan.shared.failure("stat", &path, error).into()),
        };
        // `finish` writes the buffered remainder, which for a small segment is everything.
        let rest = output.buffer().len() as u64;
        let finished = output.finish(&self.plan.shared, has_old_txns)?;
        let (segment, kinds) = finished.ok_or_else(|| self.aborted())?;
        if kinds.contains(&SegmentFile::TxnIndex) {
            // Otherwise a power loss could keep the `.log.swap` and lose this index, without which
            // aborted records count as committed. The other indexes can be rebuilt.
            self.sync_dir()?;
        }
        self.stats.bytes_before += before;
        self.stats.bytes_after += segment.size;
        self.stats.bytes_written += rest;
        let cleaned = Box::new(CleanedSegment { segment, kinds, replaced, files: Vec::new() });
        self.stage = Stage::Commit { group, cleaned, swap_step: SwapStep::ToSwap };
        Ok(())
    }

    fn sync(
        &mut self,
        group: usize,
        mut cleaned: Box<CleanedSegment>,
        swap_step: SwapStep,
    ) -> Result<Step, CompactError> {
        self.sync_dir()?;
        let next = match swap_step {
            SwapStep::ToSwap => {
                let base = cleaned.segment.base_offset;
                for kind in &cleaned.kinds {
                    let path = suffixed_path(&self.plan.dir, *kind, base, FileMark::Swap);
                    let file = open(&self.plan.shared, &path, OpenMode::Read)?;
                    cleaned.files.push((*kind, file.ok_or_else(|| self.aborted())?));
                }
                SwapStep::Replace
            }
            SwapStep::Replace => {
                cleaned.files.clear();
                SwapStep::LogToFinal
            }
            SwapStep::LogToFinal => SwapStep::RestToFinal,
            SwapStep::RestToFinal => {
                self.begin_group(group + 1)?;
                return Ok(Step::Worked { bytes: 0 });
            }
        };
        self.stage = Stage::Commit { group, cleaned, swap_step: next };
        Ok(Step::Commit)
    }

    fn sync_dir(&self) -> Result<(), CompactError> {
        let dir: &Path = &self.plan.dir;
        match self.plan.shared.disk.sync_dir(dir) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(self.aborted()),
            Err(error) => Err(self.plan.shared.failure("sync", dir, error).into()),
        }
    }

    /// Checkpoints the end of the compacted range, where the next compaction starts.
    fn finish(&mut self) -> Result<Step, CompactError> {
        self.plan.check()?;
        if !self.is_erasure() {
            let shared = &self.plan.shared;
            shared.cleaned.set(&self.plan.partition, self.rules.mapped_end);
            shared.write_cleaned()?;
        }
        self.stage = Stage::Done;
        Ok(Step::Worked { bytes: 0 })
    }
}
