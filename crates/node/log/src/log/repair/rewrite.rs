//! Repairs a range whose bytes are gone or have another length than on the other replicas, by
//! writing its segment again with their batches in it.
//!
//! The new file is written as `.fetched` without the partition lock, and then renamed over the old
//! one. A range at the end of a segment becomes a segment of its own. The damage mark covers the
//! rename, so that a crash rebuilds the indexes and producer state.

mod new_file;

use super::{DamageLocation, DamagedRange, PartitionLog};
use crate::directory_state::DirectoryState;
use crate::epochs::LeaderEpochCache;
use crate::error::LogError;
use crate::file_names::SegmentFile;
use crate::log::lost_ranges::Search;
use crate::segment::Segment;
use keld_env::{File, OpenMode};
use keld_types::{ErasedOffsets, LeaderEpoch, Offset};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// The offset from which a replica has records, if it has none.
const NEVER: Offset = Offset::new(i64::MAX);

/// The offsets that a replica has, as it reports them to the other replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaExtent {
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The offset below which the replica has removed every record that a later one there replaces.
    pub compacted_end: Offset,
    /// The corrupt and lost ranges. Any other gap is the result of compaction.
    pub unusable: Vec<DamagedRange>,
}

/// Another replica's response to a fetch at [`SegmentRewrite::next_offset`].
#[derive(Clone, Copy, Debug)]
pub struct PeerBatches<'a> {
    /// The record batches, possibly none.
    pub records: &'a [u8],
    /// The replica's high watermark.
    pub high_watermark: Offset,
    /// `None` for Apache Kafka and earlier versions of Keld.
    pub extent: Option<&'a ReplicaExtent>,
}

/// The result of reading from another replica during a rewrite.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Supply {
    /// The rewrite has reached a later offset.
    Advanced,
    /// The replica has no records of this log's history before the given offset.
    Lacks(Offset),
    /// The replica has lost the records too, up to the given offset.
    Damaged(Offset),
    /// The replica has no batch before the given offset. Compaction may have removed them, or the
    /// replica has not noticed a loss yet ([`SegmentRewrite::skip_gap`]).
    Gap(Offset),
    /// The response shows none of these.
    Unknown,
}

/// The segment that a rewrite replaces.
#[derive(Debug)]
struct OldSegment {
    /// `None` if the segment is empty.
    file: Option<Arc<dyn File>>,
    /// The bytes before the range.
    head: Range<u64>,
    /// The bytes after the range that are not copied yet.
    tail: Range<u64>,
}

/// A segment that is being written again. Dropping it removes its file, which blocks.
#[derive(Debug)]
pub struct SegmentRewrite {
    shared: Arc<DirectoryState>,
    dir: Arc<Path>,
    /// The log's identity and revision. The rewrite is void if either has changed.
    version: ((u64, u64), u64),
    /// The log's leader epochs, with `new_epochs`.
    epochs: LeaderEpochCache,
    /// The leader epochs that begin in the fetched batches, and that the log lacks.
    new_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The offset up to which a committed batch may add a leader epoch. Above its own high watermark,
    /// the log may have another history, and the new epoch would hide that from truncation.
    new_epochs_end: Offset,
    segment_bytes: u64,
    free_bytes_min: u64,
    /// The log's compacted end, if it may have gaps.
    compacted_end: Option<Offset>,
    is_suspected: bool,
    /// Whether the log is damaged, so that the range may never have been committed.
    is_damage: bool,
    /// Whether the range begins at the log start, which may be inside a batch.
    is_first: bool,
    /// Whether the replaced bytes may include intact batches, so that all of them must be fetched.
    must_be_whole: bool,
    /// The records to leave out, which another replica may not have erased yet.
    erased: Option<Arc<ErasedOffsets>>,
    target: DamagedRange,
    /// The part of `target` that belongs into this segment and is not fetched yet.
    missing: DamagedRange,
    base: Offset,
    old: Option<OldSegment>,
    /// Created with the first batch, so that a search without a result copies nothing.
    output: Option<Arc<dyn File>>,
    size: u64,
    /// The offset after the last fetched batch.
    fetched_end: Option<Offset>,
    has_transactions: bool,
    is_full: bool,
}

impl PartitionLog {
    /// The offsets that this replica can supply to another.
    pub fn extent(&self) -> ReplicaExtent {
        let lost =
            self.lost.iter().filter(|it| it.cause.is_some() || it.search != Search::Finished);
        let corrupt = self.scrub_findings.iter().map(|it| it.range);
        let unusable = self.damaged.iter().copied().chain(corrupt).chain(lost.map(|it| it.range));
        ReplicaExtent {
            log_start: self.log_start,
            log_end: self.log_end,
            compacted_end: self.first_dirty(),
            unusable: unusable.collect(),
        }
    }

    /// The ranges to request from other replicas now. `with_background` adds those that are searched
    /// for rarely.
    pub fn repair_targets(&self, with_background: bool) -> Vec<DamagedRange> {
        let mut ranges: Vec<DamagedRange> = self.damaged.first().copied().into_iter().collect();
        if ranges.is_empty() {
            let is_due = |search: Search| {
                search == Search::Urgent || (with_background && search == Search::Background)
            };
            ranges.extend(self.lost.iter().filter(|it| is_due(it.search)).map(|it| it.range));
            ranges.extend(self.scrub_findings.iter().map(|it| it.range));
        }

        ranges.iter_mut().for_each(|range| range.from = range.from.max(self.local_start));
        ranges.retain(|range| range.from < range.to);
        ranges
    }

    /// The end of the first local range that only remote storage can supply: it is lost on every
    /// replica, or corrupt on the only one.
    pub fn unrepairable_end(&self) -> Option<Offset> {
        let lost = self.lost.iter().filter(|it| it.cause.is_some() && it.search != Search::Urgent);
        let corrupt = self.scrub_findings.iter().filter(|_| !self.config.replicated);
        let ends = lost.map(|it| it.range.to).chain(corrupt.map(|it| it.range.to));
        ends.filter(|end| *end > self.local_start).min()
    }

    /// Starts to replace the [repair target](Self::repair_targets) that begins at `from`. Returns
    /// `None` if there is none now. Blocks on I/O.
    pub fn start_rewrite(&mut self, from: Offset) -> Result<Option<SegmentRewrite>, LogError> {
        self.check_usable()?;
        self.skipping_missing_segments(|log| log.plan_rewrite(from))
    }

    fn plan_rewrite(&mut self, from: Offset) -> Result<Option<SegmentRewrite>, LogError> {
        let target = self.repair_targets(true).into_iter().find(|range| range.from == from);
        let Some(target) = target.filter(|_| self.is_compaction_settled()) else { return Ok(None) };
        let later = self.segments.range(from.next()..).next().map(|(base, _)| *base);
        let mut missing = DamagedRange { from, to: target.to.min(later.unwrap_or(NEVER)) };

        let mut base = from;
        let mut old = None;
        if let Some((&around, _)) = self.segments.range(..=from).next_back() {
            // A corrupt range reaches the next segment that exists, so its repair covers this one.
            let mut corrupt = self.damage_locations.iter().chain(&self.scrub_findings);
            let is_covered = corrupt.any(|it| {
                it.base == around
                    && it.range.contains(from)
                    && it.range.from.max(self.local_start) < from
            });
            if is_covered {
                return Ok(None);
            }
            old = self.old_segment(around, &mut missing)?;
            base = if old.is_some() { around } else { from };
        }

        let lost = self.lost.iter().find(|lost| lost.range.contains(from));
        Ok(Some(SegmentRewrite {
            shared: Arc::clone(&self.shared),
            dir: Arc::clone(&self.dir),
            version: (self.identity(), self.revision),
            epochs: self.epochs.clone(),
            new_epochs: Vec::new(),
            new_epochs_end: self.epoch_for_offset(from).map_or(NEVER, |_| self.high_watermark),
            segment_bytes: self.config.segment_bytes,
            free_bytes_min: self.config.free_bytes_min,
            compacted_end: self.may_have_gaps().then(|| self.first_dirty()),
            is_suspected: self.damaged.is_empty() && lost.is_some_and(|it| it.cause.is_none()),
            is_damage: !self.damaged.is_empty(),
            is_first: from <= self.local_start,
            must_be_whole: lost.is_some_and(|it| it.unreadable.is_some()),
            erased: None,
            target,
            missing,
            base,
            old,
            output: None,
            size: 0,
            fetched_end: None,
            has_transactions: false,
            is_full: false,
        }))
    }

    /// Finds the bytes of the segment at `base` around `missing`, which may become shorter. Returns
    /// `None` if the segment is intact and ends before it.
    fn old_segment(
        &mut self,
        base: Offset,
        missing: &mut DamagedRange,
    ) -> Result<Option<OldSegment>, LogError> {
        let size = self.segment_size(base);
        if size == 0 {
            return Ok(Some(OldSegment { file: None, head: 0..0, tail: 0..0 }));
        }

        let from = missing.from;
        let is_here = |it: &&DamageLocation| it.base == base && it.range.contains(from);
        let corrupt = self.damage_locations.iter().chain(&self.scrub_findings).find(is_here);
        let lost = self.lost.iter().find(|lost| lost.range.from.max(self.local_start) == from);
        let replaced = match (corrupt.copied(), lost.and_then(|lost| lost.unreadable.clone())) {
            (Some(corrupt), _) => {
                missing.to = missing.to.min(corrupt.range.to);
                corrupt.start..corrupt.end.unwrap_or(size)
            }
            (None, Some(unreadable)) => unreadable,
            (None, None) => {
                let start = self.translate(base, from)?.map_or(size, |(position, _)| position);
                start..self.translate(base, missing.to)?.map_or(size, |(position, _)| position)
            }
        };
        let start = if from <= base.max(self.local_start) { 0 } else { replaced.start.min(size) };

        let path = SegmentFile::Log.path(&self.dir, base);
        let file = self.shared.open(&path, OpenMode::Read)?;
        let length = file.len().map_err(|error| self.shared.failure("stat", &path, error))?;
        let tail = replaced.end.clamp(start, size)..size;
        let is_intact = start == size && length == size;
        Ok((!is_intact).then_some(OldSegment { file: Some(file), head: 0..start, tail }))
    }

    /// Puts a [finished](SegmentRewrite::finish) segment into the log, durably. The rest of its range
    /// stays a repair target. Returns `false` if the log has changed meanwhile. Blocks on I/O.
    pub fn complete_rewrite(
        &mut self,
        rewrite: &mut SegmentRewrite,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        self.check_usable()?;
        self.marks.flush();
        let is_valid = rewrite.version == (self.identity(), self.revision)
            && rewrite.dir == self.dir
            && rewrite.can_complete()
            && self.local_start <= rewrite.target.from
            && self.is_compaction_settled();
        if !is_valid {
            return Ok(false);
        }

        let repaired = DamagedRange { from: rewrite.target.from, to: rewrite.missing.from };
        let result = match rewrite.is_suspected && rewrite.fetched_end.is_none() {
            true => self.end_search(repaired, true),
            false => self.apply_rewrite(rewrite, repaired, now_ms),
        };
        self.note(result).map(|()| true)
    }

    fn apply_rewrite(
        &mut self,
        rewrite: &mut SegmentRewrite,
        repaired: DamagedRange,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let was_damaged = !self.damaged.is_empty();
        self.prepare_replacement(rewrite, repaired, now_ms)?;
        if !was_damaged {
            self.damaged.push(repaired);
            self.write_damage_mark().inspect_err(|_| self.damaged.clear())?;
        }

        let base = rewrite.base;
        let has_file = rewrite.output.is_some();
        if has_file {
            self.replace_segment_file(rewrite, now_ms)?;
        }
        let log_end = self.log_end;
        let ends_in_gap = repaired.to >= log_end && rewrite.fetched_end != Some(log_end);
        if ends_in_gap && !self.segments.contains_key(&log_end) {
            // Without a segment there, recovery would take the gap for a loss.
            self.active_file.close();
            self.create_segment_file(log_end)?;
            self.segments.insert(log_end, Segment::alone(log_end, now_ms, self.jitter(log_end)));
        }
        self.shared.sync_dir(&self.dir)?;
        self.note_repaired(repaired);

        // Recovery reads the log to its end under the lock, so an old segment is indexed alone. In
        // a compacted log, aborted records may have come back whose marker is in any later segment.
        let is_old = !was_damaged
            && base < self.active_base()
            && self.snapshots.last().is_some_and(|last| *last >= repaired.to)
            && !(rewrite.has_transactions && rewrite.compacted_end.is_some());
        self.damaged.clear();
        if is_old && (!has_file || self.index_alone(rewrite, now_ms).unwrap_or(false)) {
            tracing::info!(partition = %self.partition, "repaired the log from another replica");
            return self.write_damage_mark();
        }
        self.damaged = vec![repaired];
        self.verify_repaired(now_ms)
    }

    /// Ends all work on the old segment, and copies the batches that were appended to it meanwhile.
    fn prepare_replacement(
        &mut self,
        rewrite: &mut SegmentRewrite,
        repaired: DamagedRange,
        now_ms: i64,
    ) -> Result<(), LogError> {
        self.flush(now_ms)?;
        self.interrupt_compaction()?;
        self.revoke_leases()?;
        // A removed segment with the same base offset may still have its files.
        self.removal().run()?;
        // The other replica may have records that this one had compacted away.
        self.shared.cleaned.lower(&self.partition, repaired.from);
        self.shared.write_cleaned()?;
        // Recovery adds only epochs that are newer than all others.
        if !rewrite.new_epochs.is_empty() {
            for &(epoch, start) in &rewrite.new_epochs {
                self.metadata_files.lacks_epochs |= self.epochs.insert(epoch, start);
            }
            self.write_epochs()?;
        }

        let size = self.segment_size(rewrite.base);
        if let Some(old) = &mut rewrite.old
            && old.tail.end < size
        {
            old.file = Some(self.plain_log_file(rewrite.base)?);
            old.tail.end = size;
            rewrite.finish()?;
        }

        self.truncations += 1;
        self.rewrites += 1;
        self.origin.is_unchanged = false;
        self.is_patch_refused = false;
        let rest = DamagedRange { from: repaired.to, to: rewrite.target.to };
        // Below this offset, recovery accepts the gaps of compaction, and finds a missing end.
        self.durable = self.durable.max(rest.to.min(self.log_end));
        self.shared.raise_recovery_point(&self.partition, self.recovery_point());
        self.shared.write_checkpoints()?;
        if rest.from < rest.to && (rest.to < self.log_end || rest.to <= self.active_base()) {
            self.note_unrepaired(repaired.from, rest)?;
        }
        Ok(())
    }

    fn replace_segment_file(
        &mut self,
        rewrite: &mut SegmentRewrite,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let base = rewrite.base;
        for kind in [SegmentFile::OffsetIndex, SegmentFile::TimeIndex] {
            self.shared.remove_if_there(&kind.path(&self.dir, base))?;
        }
        self.shared.rename(&rewrite.path(), &SegmentFile::Log.path(&self.dir, base))?;
        rewrite.output = None;

        let created_ms = self.segments.get(&base).map_or(now_ms, |old| old.created_ms);
        self.active_file.close();
        self.forget_segment(base);
        self.damage_locations.retain(|location| location.base != base);
        let segment = Segment::on_disk(base, rewrite.size, created_ms, self.jitter(base));
        self.segments.insert(base, segment);
        Ok(())
    }

    /// Builds the indexes of a rewritten sealed segment. Returns `false` if it has more corruption.
    fn index_alone(&mut self, rewrite: &SegmentRewrite, now_ms: i64) -> Result<bool, LogError> {
        let base = rewrite.base;
        self.recover_segment(base, None, base, &mut true)?;
        if !self.damaged.is_empty() {
            return Ok(false);
        }

        if rewrite.has_transactions {
            self.rebuild_txn_indexes(base, now_ms)?;
        }
        for file in self.seal(base)? {
            file.sync_data().map_err(|error| self.shared.failure("sync", &self.dir, error))?;
        }
        self.shared.sync_dir(&self.dir).map(|()| true)
    }
}
