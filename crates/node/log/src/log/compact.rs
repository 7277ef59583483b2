//! The log's side of compaction: finding the dirty range, creating the plan and swapping in the
//! cleaned segments.
//!
//! Only sealed, durable data below the last stable offset is compacted, so a crash cannot lose
//! records that the compaction relied on. [`CompactionState`] tracks a swap in progress. Any other
//! operation that changes segments first resolves it with [`PartitionLog::interrupt_compaction`].

use super::PartitionLog;
use crate::compact::{
    CleanedSegment, CompactError, CompactOptions, Compaction, CompactionPlan, LastOfProducer,
    SourceSegment, SwapStep, suffixed_path,
};
use crate::error::LogError;
use crate::file_names::{FileMark, SegmentFile};
use keld_env::File;
use keld_types::{ErasedOffsets, Offset};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The least age of a segment that is rolled for its records' timestamps, unless the lag itself is
/// shorter. Otherwise a producer of old timestamps would cause a roll at every check.
const ROLL_AGE_MIN_MS: i64 = 60_000;

/// The range and size of a log's compactable data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compactable {
    /// The first offset that has not been compacted yet.
    pub first_dirty: Offset,
    /// The first offset that is not yet eligible for compaction, always a segment's base offset.
    pub first_uncleanable: Offset,
    /// Total bytes of the segments that are already compacted, those below `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes of the dirty segments that can be compacted.
    pub cleanable_bytes: u64,
    /// Milliseconds by which the oldest uncompacted segment exceeds `max.compaction.lag.ms`, or 0.
    pub delay_ms: i64,
    /// Whether more of the log could be compacted once its unsynced records are flushed to disk.
    pub waits_for_flush: bool,
}

impl Compactable {
    /// The fraction of the log that is waiting for compaction, from 0 to 1: `cleanable_bytes`
    /// divided by `clean_bytes` plus `cleanable_bytes`.
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes.saturating_add(self.cleanable_bytes);
        if total == 0 { 0.0 } else { self.cleanable_bytes as f64 / total as f64 }
    }

    /// Whether the log is due for compaction, given `min.cleanable.dirty.ratio`.
    pub fn is_due(&self, min_ratio: f64) -> bool {
        (self.delay_ms > 0 && self.cleanable_bytes > 0) || self.dirty_ratio() > min_ratio
    }
}

/// The result of [`PartitionLog::start_erasure`].
#[derive(Debug)]
pub enum ErasureStart {
    /// No local segment has a listed offset.
    Unaffected,
    /// An affected segment is not synced yet. The caller flushes the log and tries again.
    AwaitsFlush,
    /// The caller runs this compaction.
    Started(Box<Compaction>),
}

/// The log's state for a running compaction. Dropping it cancels the compaction.
#[derive(Debug, Default)]
pub(super) struct CompactionState {
    /// The cancellation flag of the running compaction.
    is_cancelled: Option<Arc<AtomicBool>>,
    swap: Option<Swap>,
}

/// A compacted segment whose files are being renamed into place.
#[derive(Debug)]
struct Swap {
    base: Offset,
    kinds: Vec<SegmentFile>,
    /// Open handles of the compacted segment's files, once the log reads from them under their
    /// `.swap` names. Empty until then.
    files: Vec<(SegmentFile, Arc<dyn File>)>,
}

impl CompactionState {
    fn cancel(&mut self) {
        if let Some(token) = self.is_cancelled.take() {
            token.store(true, Ordering::Release);
        }
    }

    /// Returns an already open file of a compacted segment that is being renamed into place,
    /// selected by type `kind` and base offset `base`. `Some(None)` means that this segment has no
    /// file of that type. `None` means that the segment is not being renamed, so the caller should
    /// open the file by name.
    pub(super) fn pinned(&self, kind: SegmentFile, base: Offset) -> Option<Option<Arc<dyn File>>> {
        let swap = self.swap.as_ref().filter(|swap| swap.base == base)?;
        if swap.files.is_empty() {
            return None;
        }
        let file = swap.files.iter().find(|(held, _)| *held == kind);
        Some(file.map(|(_, file)| Arc::clone(file)))
    }
}

impl Drop for CompactionState {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl PartitionLog {
    /// Rolls the active segment if its first record is older than `max.compaction.lag.ms`. An
    /// append does the same, but an idle partition has none.
    pub fn roll_if_compaction_is_overdue(&mut self, now_ms: i64) -> Result<(), LogError> {
        let lag_ms = self.config.max_compaction_lag_ms;
        if !self.config.compact || lag_ms == i64::MAX || !self.damaged.is_empty() {
            return Ok(());
        }
        self.check_usable()?;

        let base = self.active_base();
        let loaded = self.load_first_timestamp(base);
        self.note(loaded)?;
        let is_overdue = self.segments.get(&base).is_some_and(|active| {
            let first_ms = active.first_timestamp.filter(|timestamp| *timestamp > 0);
            active.size > 0
                && now_ms.saturating_sub(first_ms.unwrap_or(active.created_ms)) > lag_ms
                && now_ms.saturating_sub(active.created_ms) >= lag_ms.min(ROLL_AGE_MIN_MS)
        });
        if is_overdue { self.roll(now_ms) } else { Ok(()) }
    }

    /// Keeps segments with a timestamp above `after_ms` from compaction, in addition to those within
    /// `min.compaction.lag.ms`. Erasures ignore it.
    pub fn protect_from_compaction(&mut self, after_ms: Option<i64>) {
        self.protected_after_ms = after_ms;
    }

    /// Returns the offset range and size of the data that compaction could process now, or `None`
    /// if the log cannot be compacted.
    pub fn compactable(&mut self, now_ms: i64) -> Result<Option<Compactable>, LogError> {
        self.check_usable()?;
        // A compaction would count the lost offsets as compacted.
        let is_whole = self.damaged.is_empty() && !self.awaits_lost_records();
        if !self.config.compact || !is_whole || self.segments.len() < 2 {
            return Ok(None);
        }
        self.skipping_missing_segments(|log| log.find_compactable(now_ms))
    }

    fn find_compactable(&mut self, now_ms: i64) -> Result<Option<Compactable>, LogError> {
        let first_dirty = self.first_dirty();
        let active = self.active_base();
        let stable = self.last_stable_offset();
        let lag = self.first_within_lag(first_dirty, now_ms)?;
        let limit = active.min(stable).min(lag.unwrap_or(active));
        let wanted = self.segment_start(limit.max(first_dirty));
        let first_uncleanable =
            self.segment_start(limit.min(self.recovery_point()).max(first_dirty));
        let first_uncleanable = first_uncleanable.min(active);
        let dirty_from = self.segment_start(first_dirty.min(first_uncleanable));
        let sum = |from: Offset, to: Offset| -> u64 {
            if from >= to {
                return 0;
            }
            self.segments.range(from..to).map(|(_, segment)| segment.size).sum()
        };
        let first = self.segments.first_key_value().map_or(first_dirty, |(base, _)| *base);
        // The segment in which the dirty part begins counts on both sides, as in Kafka.
        let clean_bytes = sum(first, first_dirty);
        let cleanable_bytes = sum(dirty_from, first_uncleanable);
        let delay_ms = self.compaction_delay(first_dirty, now_ms)?;
        let found = Compactable {
            first_dirty,
            first_uncleanable,
            clean_bytes,
            cleanable_bytes,
            delay_ms,
            waits_for_flush: first_uncleanable < wanted.min(active),
        };
        Ok(Some(found))
    }

    /// Whether compaction may have removed records that the log would otherwise have, whatever the
    /// cleanup policy is now.
    pub fn has_been_compacted(&self) -> bool {
        self.compacted_end().is_some()
    }

    /// The offset below which that is so.
    pub fn compacted_end(&self) -> Option<Offset> {
        self.shared.cleaned.get(&self.partition).filter(|end| *end > self.log_start)
    }

    /// Returns the first offset that is not compacted yet. This is the offset in the cleaner
    /// checkpoint if that is valid, or else the log start offset.
    pub(super) fn first_dirty(&self) -> Offset {
        let checkpointed = self.shared.cleaned.get(&self.partition);
        let start = self.local_start;
        match checkpointed {
            Some(offset) if offset >= start && offset <= self.log_end => offset,
            Some(offset) => {
                // Retention can leave the checkpoint below the start. Above the end is unexpected.
                if offset > self.log_end {
                    tracing::warn!(
                        partition = %self.partition, %offset, log_end = %self.log_end,
                        "the cleaner checkpoint is beyond the log end; compacting from the log \
                         start"
                    );
                }
                self.shared.cleaned.set(&self.partition, start);
                start
            }
            None => start,
        }
    }

    /// The base offset of the segment that contains, or would contain, `offset`.
    fn segment_start(&self, offset: Offset) -> Offset {
        let below = self.segments.range(..=offset).next_back();
        below.or_else(|| self.segments.first_key_value()).map_or(offset, |(base, _)| *base)
    }

    fn dirty_bases(&self, first_dirty: Offset) -> Vec<Offset> {
        let (from, active) = (self.segment_start(first_dirty), self.active_base());
        if from >= active {
            return Vec::new();
        }
        self.segments.range(from..active).map(|(base, _)| *base).collect()
    }

    /// The base offset of the first uncompacted segment that has a record younger than
    /// `min.compaction.lag.ms`, if any.
    fn first_within_lag(
        &mut self,
        first_dirty: Offset,
        now_ms: i64,
    ) -> Result<Option<Offset>, LogError> {
        let lag_ms = self.config.min_compaction_lag_ms;
        let own_ms = (lag_ms > 0).then(|| now_ms.saturating_sub(lag_ms));
        let Some(after_ms) = own_ms.into_iter().chain(self.protected_after_ms).min() else {
            return Ok(None);
        };
        for base in self.dirty_bases(first_dirty) {
            if self.load_max_timestamp(base)?.timestamp > after_ms {
                return Ok(Some(base));
            }
        }
        Ok(None)
    }

    /// Returns how overdue compaction is: the milliseconds by which the age of the oldest
    /// uncompacted segment exceeds `max.compaction.lag.ms`.
    fn compaction_delay(&mut self, first_dirty: Offset, now_ms: i64) -> Result<i64, LogError> {
        let lag_ms = self.config.max_compaction_lag_ms.max(0);
        if lag_ms == i64::MAX {
            return Ok(0);
        }
        let until = now_ms.saturating_sub(lag_ms);
        let mut oldest = i64::MAX;
        for base in self.dirty_bases(first_dirty) {
            self.load_first_timestamp(base)?;
            let first = self.segments.get(&base).and_then(|segment| segment.first_timestamp);
            oldest = oldest.min(first.filter(|timestamp| *timestamp > 0).unwrap_or(i64::MAX));
        }
        Ok(if oldest < until { until.saturating_sub(oldest) } else { 0 })
    }

    /// Starts compacting the range reported by [`compactable`](Self::compactable), cancelling any
    /// running compaction. Returns `None` if there is nothing to compact.
    pub fn start_compaction(
        &mut self,
        options: &CompactOptions,
    ) -> Result<Option<Compaction>, LogError> {
        if self.config.compact {
            // Otherwise every compaction would fail on the same missing file.
            self.forget_missing()?;
        }
        let Some(found) = self.compactable(options.now_ms)? else { return Ok(None) };
        let interrupted = self.interrupt_compaction();
        self.note(interrupted)?;
        let end = found.first_uncleanable;
        if found.first_dirty >= end {
            return Ok(None);
        }
        let sources = self.segment_sources().filter(|source| source.base < end).collect();
        let plan = self.plan_compaction(sources, found.first_dirty..end)?;
        Ok(Some(Compaction::new(plan, options)))
    }

    /// Starts a compaction that removes only the records in `offsets`, whatever the cleanup policy.
    /// Rolls the active segment first if it may hold one, and cancels any running compaction.
    pub fn start_erasure(
        &mut self,
        offsets: &Arc<ErasedOffsets>,
        options: &CompactOptions,
    ) -> Result<ErasureStart, LogError> {
        self.check_usable()?;
        self.forget_missing()?;
        if let Some(range) = self.damaged.first() {
            return Err(self.damaged_error(*range));
        }
        // Voids a running repair, which may have fetched listed records.
        self.revision += u64::from(!self.repair_targets(true).is_empty());

        let is_affected = |source: &SourceSegment| {
            source.size > 0 && offsets.overlaps(&(source.base..source.end))
        };
        let sources: Vec<SourceSegment> = self.segment_sources().filter(is_affected).collect();
        let (Some(first), Some(last)) = (sources.first().copied(), sources.last().copied()) else {
            return Ok(ErasureStart::Unaffected);
        };
        if last.base == self.active_base() {
            self.roll(options.now_ms)?;
            return Ok(ErasureStart::AwaitsFlush);
        }
        if self.recovery_point() < last.end {
            return Ok(ErasureStart::AwaitsFlush);
        }

        let interrupted = self.interrupt_compaction();
        self.note(interrupted)?;
        let plan = self.plan_compaction(sources, first.base..last.end)?;
        let plan = CompactionPlan { erased: Some(Arc::clone(offsets)), ..plan };
        Ok(ErasureStart::Started(Box::new(Compaction::new(plan, options))))
    }

    fn segment_sources(&self) -> impl Iterator<Item = SourceSegment> + '_ {
        let ends = self.segments.keys().skip(1).copied().chain([self.log_end]);
        self.segments.iter().zip(ends).map(|((base, segment), end)| SourceSegment {
            base: *base,
            size: segment.size,
            end,
            created_ms: segment.created_ms,
        })
    }

    /// Makes the compaction of `sources`, which are sealed and durable, the running one.
    fn plan_compaction(
        &mut self,
        sources: Vec<SourceSegment>,
        dirty: Range<Offset>,
    ) -> Result<CompactionPlan, LogError> {
        // Without an index, aborted records would replace committed ones.
        self.secure_txn_indexes(..)?;

        // The swap syncs the directory, and so this removal, before it replaces a segment.
        let removed = self.remove_leases(|base| base < dirty.end);
        self.note(removed)?;
        let last = self.producers.entries().iter().map(|(id, entry)| {
            let data = entry.window.last().map(|batch| batch.last_offset);
            (*id, LastOfProducer { data, epoch: entry.producer_epoch })
        });
        let last = last.collect();
        // Recovery must not start in segments with gaps. If compaction were later disabled for the
        // topic, it could not distinguish the gaps from data loss.
        self.shared.raise_recovery_point(&self.partition, self.recovery_point());
        let token = Arc::new(AtomicBool::new(false));
        self.compacting.is_cancelled = Some(Arc::clone(&token));
        Ok(CompactionPlan {
            shared: Arc::clone(&self.shared),
            partition: self.partition.clone(),
            dir: self.dir.to_path_buf(),
            config: self.config.clone(),
            sources,
            bases: self.segments.keys().copied().collect(),
            first_dirty: dirty.start,
            end: dirty.end,
            last,
            erased: None,
            is_cancelled: token,
        })
    }

    /// Performs the next file rename that swaps in a compacted segment. Call it when a compaction
    /// step returns `Step::Commit`.
    pub fn commit_compaction(
        &mut self,
        compaction: &mut Compaction,
        now_ms: i64,
    ) -> Result<(), CompactError> {
        self.check_usable()?;
        let token = self.compacting.is_cancelled.as_ref();
        let is_ours = token.is_some_and(|token| compaction.is_cancelled_by(token));
        if !is_ours {
            return Err(compaction.aborted());
        }
        if !self.config.compact && !compaction.is_erasure() {
            let interrupted = self.interrupt_compaction();
            self.note(interrupted)?;
            return Err(compaction.aborted());
        }
        let Some((swap_step, cleaned)) = compaction.swap_step() else { return Ok(()) };
        let result = match swap_step {
            SwapStep::ToSwap => self.name_swap(cleaned),
            SwapStep::Replace => self.replace_segments(cleaned, now_ms),
            SwapStep::LogToFinal => self.name_log(),
            SwapStep::RestToFinal => self.name_rest(),
        };
        self.note(result)?;
        compaction.complete_swap_step();
        Ok(())
    }

    /// Whether the log's segment files are stable, meaning that compaction is not in the middle of
    /// renaming a new segment into place.
    pub(super) fn is_compaction_settled(&self) -> bool {
        self.compacting.swap.is_none()
    }

    fn name_swap(&mut self, cleaned: &CleanedSegment) -> Result<(), LogError> {
        let base = cleaned.segment.base_offset;
        let kinds = cleaned.kinds.clone();
        self.compacting.swap = Some(Swap { base, kinds: kinds.clone(), files: Vec::new() });
        for kind in kinds {
            let from = suffixed_path(&self.dir, kind, base, FileMark::Cleaned);
            self.shared.rename(&from, &suffixed_path(&self.dir, kind, base, FileMark::Swap))?;
        }
        self.names.inside.made += 1;
        Ok(())
    }

    fn replace_segments(&mut self, cleaned: &CleanedSegment, now_ms: i64) -> Result<(), LogError> {
        let base = cleaned.segment.base_offset;
        let due_ms = now_ms.saturating_add(self.config.file_delete_delay_ms);
        // The new index is an empty file if compaction has removed every aborted transaction.
        let index = cleaned.files.iter().find(|(kind, _)| *kind == SegmentFile::TxnIndex);
        let index = index.map(|(_, file)| self.txn_index_content(base, Some(file.as_ref())));
        let index = index.transpose()?;

        for old in &cleaned.replaced {
            self.forget_segment(*old);
            for kind in SegmentFile::OF_SEGMENT {
                self.schedule_deletion(kind, *old, due_ms)?;
            }
            if *old != base && self.snapshots.remove(old) {
                self.schedule_deletion(SegmentFile::Snapshot, *old, due_ms)?;
            }
        }
        self.revision += 1;
        self.segments.insert(base, cleaned.segment.clone());
        self.note_right_txn_index(base, index.as_deref());
        if let Some(swap) = &mut self.compacting.swap {
            swap.files.clone_from(&cleaned.files);
        }
        self.names.inside.made += 1;
        Ok(())
    }

    fn name_log(&mut self) -> Result<(), LogError> {
        let Some(swap) = &mut self.compacting.swap else { return Ok(()) };
        let Some(log) = swap.kinds.iter().position(|kind| *kind == SegmentFile::Log) else {
            return Ok(());
        };
        let (kind, base) = (swap.kinds.remove(log), swap.base);
        let from = suffixed_path(&self.dir, kind, base, FileMark::Swap);
        self.shared.rename(&from, &kind.path(&self.dir, base))?;
        self.names.inside.made += 1;
        Ok(())
    }

    fn name_rest(&mut self) -> Result<(), LogError> {
        let Some(swap) = self.compacting.swap.take() else { return Ok(()) };
        for kind in swap.kinds {
            let from = suffixed_path(&self.dir, kind, swap.base, FileMark::Swap);
            self.shared.rename(&from, &kind.path(&self.dir, swap.base))?;
        }
        self.names.inside.made += 1;
        Ok(())
    }

    /// Cancels any running compaction. If a compacted segment is being renamed into place, rolls
    /// that back or completes it. The result is durable on return.
    pub(super) fn interrupt_compaction(&mut self) -> Result<(), LogError> {
        self.compacting.cancel();
        let Some(swap) = &self.compacting.swap else { return Ok(()) };
        if swap.files.is_empty() {
            let (base, kinds) = (swap.base, swap.kinds.clone());
            for kind in kinds {
                // Some files may not have been renamed yet.
                for mark in [FileMark::Swap, FileMark::Cleaned] {
                    self.shared.remove_if_there(&suffixed_path(&self.dir, kind, base, mark))?;
                }
            }
            self.compacting.swap = None;
        } else {
            self.shared.sync_dir(&self.dir)?;
            self.name_log()?;
            self.shared.sync_dir(&self.dir)?;
            self.name_rest()?;
        }
        self.shared.sync_dir(&self.dir)?;
        self.names.inside.made += 1;
        Ok(())
    }
}
