//! The follower role: the position to fetch from, and handling of the leader's responses.
//!
//! ```text
//! position → Fetch → append_fetched            records, or none
//!                  → truncate_diverging        the logs diverge
//!                  → reset_to_leader           the offset is out of the leader's range
//!                  → repair_fetched            the log is damaged at the position
//! ```
//!
//! Invariants:
//!
//! - A response is applied only if the fetch offset and leader epoch are still those of the
//!   request.
//! - The log is truncated to the end of an epoch that both logs share, never to the high watermark.
//! - The leader's batches are appended unchanged or not at all.
//! - A damaged log fetches from its first damaged offset, so the leader never counts it as having
//!   the records from there on.

use crate::error::PartitionError;
use crate::partition::{AckPolicy, Partition};
use crate::partition_state::{CommitSlot, Role, State};
use bytes::Bytes;
use keld_log::{AppendError, AppendInfo, EpochEndOffset, LogError, PartitionLog, TruncationCause};
use keld_record::BatchHeader;
use keld_types::{BrokerId, InjectedBug, LeaderEpoch, Offset};
use parking_lot::MutexGuard;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The position from which a follower fetches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerPosition {
    /// The leader, or [`BrokerId::NONE`] if there is none.
    pub leader: BrokerId,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offset to fetch, which is the follower's log end offset unless `is_repair` is set.
    pub fetch_offset: Offset,
    /// The latest leader epoch in the follower's log.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The follower's log start offset, which the leader tracks to complete DeleteRecords.
    pub log_start: Offset,
    /// Whether the follower must wait until its log is synced to disk ([`Partition::durable`])
    /// before the leader may count this position.
    pub awaits_durability: bool,
    /// Whether the log is damaged at or after `fetch_offset`. The response then goes to
    /// [`Partition::repair_fetched`].
    pub is_repair: bool,
}

/// One partition's data from a leader's Fetch response.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The record batches, possibly none.
    pub records: Bytes,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
}

impl Fetched {
    /// Whether the first batch starts before `offset`. An empty log at that offset then restarts,
    /// so the append blocks on I/O.
    pub fn starts_before(&self, offset: Offset) -> bool {
        BatchHeader::parse_stored(&self.records).is_ok_and(|header| header.base_offset < offset)
    }
}

/// The result of a follower appending the records that it fetched from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerAppend {
    /// The number of fetched bytes that the follower appended to its log.
    pub bytes: usize,
    /// Whether the appended bytes count towards the follower replication throttle.
    pub is_throttled: bool,
    /// The offset and epochs with which the follower sends its next fetch to the leader.
    pub next: FollowerPosition,
}

/// The result of truncating a replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Truncated {
    /// The new log end offset.
    pub log_end: Offset,
    /// Whether committed records were removed, which indicates an unclean leader election.
    pub is_below_high_watermark: bool,
}

/// A future that completes when all records of a replica below an offset are synced to disk, or
/// when the replica's role changes.
#[derive(Debug)]
pub struct Durable {
    partition: Arc<Partition>,
    required: Offset,
    leader_epoch: LeaderEpoch,
    slot: Option<Arc<CommitSlot>>,
}

impl Partition {
    /// Returns the offset and epochs with which this replica should fetch from the leader, or
    /// `None` if this replica is not a follower.
    pub fn follower_position(&self) -> Result<Option<FollowerPosition>, PartitionError> {
        self.state().follower_position()
    }

    /// Whether this replica is in the ISR, and its next sync need not wait for the one in flight.
    pub fn can_fetch_ahead(&self) -> bool {
        self.peek(|state| {
            !state.is_out_of_sync && state.committer.as_ref().is_some_and(|it| it.overlaps_rounds())
        })
    }

    /// Whether the records below an earlier fetch position are durable and undamaged, and the leader
    /// epoch is still the same.
    pub fn has_synced(&self, position: &FollowerPosition) -> bool {
        self.peek(|state| {
            let current = state.follower_position().ok().flatten();
            let durable = state.log.as_ref().map(PartitionLog::durable_offset);
            current.is_some_and(|it| it.leader_epoch == position.leader_epoch && !it.is_repair)
                && durable >= Some(position.fetch_offset)
        })
    }

    /// Whether `follower.replication.throttled.replicas` covers this partition, so that its fetches
    /// from the leader are throttled while the replica is out of sync.
    pub fn is_throttled_following(&self) -> bool {
        self.settings().throttled_following.contains(self.topic_partition().partition)
    }

    /// Whether this follower of a mirror must be [reset](Self::reset_to_leader) instead of appending.
    /// After a failback, its leader may have restarted at the end of this log. A trim would then keep
    /// transactions that never end, and the leader's first batch may start below that end.
    pub fn needs_restart(&self, asked: &FollowerPosition, fetched: &Fetched) -> bool {
        fetched.log_start == asked.fetch_offset
            && asked.last_fetched_epoch.is_some()
            && self.settings().mirror.is_some()
            && (fetched.starts_before(asked.fetch_offset)
                || self.with_log(|log| log.first_unstable_offset()).flatten().is_some())
    }

    /// Applies a leader's Fetch response to this follower's log. Returns `None` and does nothing if
    /// the leader, leader epoch or fetch offset has changed since the request.
    pub fn append_fetched(
        &self,
        asked: &FollowerPosition,
        fetched: &Fetched,
    ) -> Result<Option<FollowerAppend>, PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        let mut woken = Vec::new();
        let mut state = self.state();
        if !state.is_at(asked)? {
            return Ok(None);
        }
        if fetched.log_start > asked.fetch_offset {
            // The leader would have returned OFFSET_OUT_OF_RANGE.
            return Err(state.refused(format!(
                "its log starts at {}, after the fetch offset {}",
                fetched.log_start, asked.fetch_offset
            )));
        }
        let settings = Arc::clone(&state.settings);
        let Some(log) = &mut state.log else { return Ok(None) };
        let before = log.high_watermark();
        let work =
            |log: &mut PartitionLog| append(log, &fetched.records, asked.leader_epoch, now_ms);
        let restarts =
            asked.fetch_offset == asked.log_start && fetched.starts_before(asked.log_start);
        let appended = if restarts {
            let (relocked, appended) = self.with_detached_log(state, work)?;
            state = relocked;
            appended
        } else {
            work(log)
        };
        let Some(log) = &mut state.log else { return Ok(None) };
        let (end, durable) = (log.log_end_offset(), log.durable_offset());
        if appended.is_ok() {
            log.set_high_watermark(fetched.high_watermark);
            let start = fetched.log_start.min(log.high_watermark());
            log.increment_log_start_now(start)?;
        } else if let Err(AppendError::Log(LogError::Full { .. } | LogError::NoSpace { .. })) =
            appended
        {
            // Only the leader's deletions free a follower's full disk.
            log.increment_log_start_now(fetched.log_start.min(before))?;
        }
        let has_moved = log.high_watermark() != before;
        state.has_caught_up |= end >= fetched.high_watermark;
        state.note_failure();
        let bytes = appended?.bytes;
        if bytes == 0 && !fetched.records.is_empty() {
            let reason = format!("it has no batch of epoch {} or earlier", asked.leader_epoch);
            return Err(state.refused(reason));
        }
        if has_moved && !state.waiters.is_empty() {
            state.waiters.add(usize::MAX >> 2, &mut woken);
        }
        let next = state.follower_position()?;
        let queued_in = state.committer.as_ref().filter(|_| state.is_submitted);
        let overlapping = queued_in.filter(|it| bytes > 0 && it.overlaps_rounds()).cloned();
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        let must_flush = durable < end
            && (settings.ack_policy == AckPolicy::Durable
                || settings.flushes_each_append(end - durable));
        if must_flush {
            self.start_flush();
            // An additional round may be due by now that was not when the partition was queued.
            if let Some(committer) = overlapping {
                committer.expedite();
            }
        }
        let is_throttled = settings.throttled_following.contains(self.topic_partition().partition);
        Ok(next.map(|next| FollowerAppend { bytes, is_throttled, next }))
    }

    /// Makes the log start offsets of `partitions` durable, with one checkpoint write per log
    /// directory. Returns each partition's result. Blocks on I/O.
    pub fn checkpoint_log_starts(partitions: &[Arc<Self>]) -> Vec<Result<(), PartitionError>> {
        let stage = |partition: &Arc<Self>| {
            let staged = partition.with_log(|log| log.stage_log_start());
            let partition = partition.topic_partition().clone();
            staged.ok_or(PartitionError::Offline { partition })
        };
        let staged: Vec<_> = partitions.iter().map(stage).collect();
        staged.into_iter().map(|staged| Ok(staged?.write()?)).collect()
    }

    /// Truncates the log where it diverges from the leader's (KIP-101, KIP-279). If this log lacks
    /// the diverging epoch, it is truncated to the end of the previous one and the caller fetches
    /// again. Returns `None` if the response is stale. Blocks on I/O.
    pub fn truncate_diverging(
        &self,
        asked: &FollowerPosition,
        diverging: EpochEndOffset,
    ) -> Result<Option<Truncated>, PartitionError> {
        let state = self.state();
        if !state.is_at(asked)? {
            return Ok(None);
        }
        let Some(target) = state.diverges_at(asked.last_fetched_epoch, diverging)? else {
            return Ok(None);
        };
        self.cut_detached(state, target, false).map(Some)
    }

    /// Truncates or restarts this follower's log after the leader answered a fetch with
    /// OFFSET_OUT_OF_RANGE. That error means that the leader's log ends before the follower's log
    /// end offset, or starts after it. Returns `None` if the leader's response is stale. Blocks on
    /// I/O.
    pub fn reset_to_leader(
        &self,
        asked: &FollowerPosition,
        leader_start: Offset,
        leader_end: Offset,
    ) -> Result<Option<Truncated>, PartitionError> {
        let mut state = self.state();
        if !state.is_at(asked)? {
            return Ok(None);
        }
        if leader_start < Offset::ZERO || leader_end < leader_start {
            let reason = format!("invalid offset range [{leader_start}, {leader_end})");
            return Err(state.refused(reason));
        }
        let is_mirror = state.settings.mirror.is_some();
        let Some(log) = &mut state.log else { return Ok(None) };
        let log_end = log.log_end_offset();
        if asked.is_repair {
            if asked.fetch_offset < leader_start && leader_start <= log.high_watermark() {
                // The damaged records have been deleted from the partition.
                log.increment_log_start_offset(leader_start)?;
            } else {
                log.refuse_patch();
            }
            return Ok(Some(Truncated {
                log_end: asked.fetch_offset,
                is_below_high_watermark: false,
            }));
        }
        if leader_end < log_end {
            return self.cut_detached(state, leader_end, false).map(Some);
        }
        if leader_start > log_end || is_mirror && leader_start == log_end {
            return self.cut_detached(state, leader_start, true).map(Some);
        }
        Ok(Some(Truncated { log_end, is_below_high_watermark: false }))
    }

    /// Whether this replica's log has damage that only [`truncate_damage`](Self::truncate_damage)
    /// removes, for example because a segment file is missing.
    pub fn needs_refetch(&self) -> bool {
        self.peek(|state| state.log.as_ref().and_then(PartitionLog::refetch_offset).is_some())
    }

    /// Truncates a follower's log where its lost records begin, so that it fetches them again.
    /// Returns `None` if no records are lost, or if `asked` is no longer the follower's fetch
    /// position. Blocks on I/O.
    ///
    /// The replica must be outside the ISR and the eligible leader replicas (ELR). Otherwise it
    /// could be elected with the shorter log, and make the other replicas truncate theirs.
    pub fn truncate_damage(
        &self,
        asked: &FollowerPosition,
    ) -> Result<Option<Truncated>, PartitionError> {
        let mut state = self.state();
        if !state.is_at(asked)? {
            return Ok(None);
        }
        let Some(log) = &mut state.log else { return Ok(None) };
        let Some(from) = log.refetch_offset() else { return Ok(None) };
        tracing::warn!(
            partition = %self.topic_partition(), %from, to = %log.log_end_offset(),
            "fetching the records that this replica has lost from the leader"
        );
        // The leader has these records, so this is not the data loss that `cut` reports.
        log.set_high_watermark(from.min(log.high_watermark()));
        self.cut_detached(state, from, false).map(Some)
    }

    /// Like [`State::cut`] for a follower, but without the partition lock.
    fn cut_detached(
        &self,
        state: MutexGuard<'_, State>,
        target: Offset,
        is_full: bool,
    ) -> Result<Truncated, PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        let leader_epoch = state.role.epoch();
        let (_state, cut) = self.with_detached_log(state, |log| {
            if !is_full {
                keep_committed(log, target, leader_epoch, now_ms);
            }
            cut_log(log, target, is_full, now_ms)
        })?;
        Ok(cut?)
    }

    /// Returns a future that completes when all records below the offset `required` are synced to
    /// disk, when the partition's leader epoch changes, or when the log is found damaged.
    pub fn durable(self: &Arc<Self>, required: Offset, leader_epoch: LeaderEpoch) -> Durable {
        Durable { partition: Arc::clone(self), required, leader_epoch, slot: None }
    }
}

/// Copies the committed records that a follower is about to truncate at `target`. Blocks on I/O.
fn keep_committed(log: &mut PartitionLog, target: Offset, leader_epoch: LeaderEpoch, now_ms: i64) {
    let high_watermark = log.high_watermark();
    if target >= high_watermark {
        return;
    }

    // A link raises the leader epoch beyond those of the records that it may truncate.
    let epochs = log.config().append.sequence_scope.epochs_per_cluster;
    if log.latest_epoch().get() / epochs != leader_epoch.get() / epochs {
        return log.keep_committed_from(target, now_ms, TruncationCause::Link);
    }
    tracing::error!(
        partition = %log.partition(), %target, %high_watermark, log_end = %log.log_end_offset(),
        "truncating committed records after an unclean leader election"
    );
    log.keep_committed_from(target, now_ms, TruncationCause::Election);
}

/// Truncates `log` to `target`, or restarts it there if `is_full` is set. Blocks on I/O.
fn cut_log(
    log: &mut PartitionLog,
    target: Offset,
    is_full: bool,
    now_ms: i64,
) -> Result<Truncated, LogError> {
    // Read the high watermark before the truncation lowers it (KAFKA-19474).
    let is_below_high_watermark = !is_full && target < log.high_watermark();
    let cut = if is_full {
        log.truncate_fully_and_start_at(target, now_ms)
    } else {
        log.truncate_to(target, now_ms).map(|_| ())
    };
    let log_end = log.log_end_offset();
    cut.map(|()| Truncated { log_end, is_below_high_watermark })
}

/// Appends fetched batches with one write, or batch by batch if they exceed the segment size.
pub(crate) fn append(
    log: &mut PartitionLog,
    records: &Bytes,
    epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<AppendInfo, AppendError> {
    match log.append_as_follower(records, epoch, now_ms) {
        Err(AppendError::UnexpectedOffset { first, .. }) if starts_before(log, records, first) => {
            // The log start offset lies inside the first batch, after a DeleteRecords.
            log.truncate_fully_and_start_at(first, now_ms)?;
            append(log, records, epoch, now_ms)
        }
        Err(AppendError::LargerThanSegment { .. }) => {
            let mut total = log.append_as_follower(&Bytes::new(), epoch, now_ms)?;
            let mut rest = records.clone();
            while let Ok(header) = BatchHeader::parse_stored(&rest)
                && header.size() <= rest.len()
            {
                let batch = rest.split_to(header.size());
                let info = log.append_as_follower(&batch, epoch, now_ms)?;
                if info.bytes == 0 {
                    break;
                }
                total.bytes += info.bytes;
            }
            Ok(total)
        }
        appended => appended,
    }
}

/// Whether the first batch in the fetched `records` starts before the follower's log and reaches
/// into it, while that log is empty. `first` is the base offset that the batch must have.
fn starts_before(log: &PartitionLog, records: &Bytes, first: Offset) -> bool {
    let (start, end) = (log.log_start_offset(), log.log_end_offset());
    let leading = keld_record::batches(records.clone()).next().and_then(Result::ok);
    start == end
        && leading.is_some_and(|batch| {
            let header = batch.header();
            header.base_offset == first
                && first >= Offset::ZERO
                && first < end
                && header.last_offset() >= end
        })
}

impl State {
    fn follower_position(&self) -> Result<Option<FollowerPosition>, PartitionError> {
        let Role::Follower { leader, epoch, .. } = &self.role else { return Ok(None) };
        if self.is_deleted {
            return Ok(None);
        }
        let Some(log) = self.log.as_ref().filter(|log| !log.is_failed()) else {
            return Err(PartitionError::Offline { partition: self.partition.clone() });
        };

        let only_durable = self.settings.ack_policy == AckPolicy::Durable
            && !InjectedBug::FollowerTellsUnsynced.is_injected();
        if let Some(mut from) = log.repair_offset() {
            // The leader counts this offset, and the records before a lost tail may be unsynced.
            if only_durable && log.lost_tail().is_some() {
                from = from.min(log.durable_offset().max(log.local_start_offset()));
            }
            let has_previous = from > log.log_start_offset();
            return Ok(Some(FollowerPosition {
                leader: *leader,
                leader_epoch: *epoch,
                fetch_offset: from,
                last_fetched_epoch: log.epoch_for_offset(from + -1).filter(|_| has_previous),
                log_start: log.log_start_offset(),
                awaits_durability: false,
                is_repair: true,
            }));
        }
        let last = log.latest_epoch();
        Ok(Some(FollowerPosition {
            leader: *leader,
            leader_epoch: *epoch,
            fetch_offset: log.log_end_offset(),
            last_fetched_epoch: (last != LeaderEpoch::NONE).then_some(last),
            log_start: log.log_start_offset(),
            awaits_durability: only_durable && log.durable_offset() < log.log_end_offset(),
            is_repair: false,
        }))
    }

    /// Whether this follower's leader, leader epoch and fetch offset are still those in `asked`,
    /// the position of an earlier Fetch request.
    pub(crate) fn is_at(&self, asked: &FollowerPosition) -> Result<bool, PartitionError> {
        Ok(self.follower_position()?.is_some_and(|now| {
            now.leader == asked.leader
                && now.leader_epoch == asked.leader_epoch
                && now.fetch_offset == asked.fetch_offset
                && now.is_repair == asked.is_repair
        }))
    }

    /// Returns the offset to which the follower must truncate its log so that it no longer diverges
    /// from the leader's. `diverging` is the epoch and end offset that the leader returned for a
    /// fetch that carried `last_fetched_epoch`.
    pub(crate) fn diverges_at(
        &self,
        last_fetched_epoch: Option<LeaderEpoch>,
        diverging: EpochEndOffset,
    ) -> Result<Option<Offset>, PartitionError> {
        let EpochEndOffset { leader_epoch: epoch, end_offset } = diverging;
        let is_possible = epoch >= LeaderEpoch::new(0)
            && end_offset >= Offset::ZERO
            && last_fetched_epoch.is_some_and(|last| epoch <= last);
        if !is_possible {
            return Err(self.refused(format!(
                "diverging epoch {epoch} at offset {end_offset} is impossible for last fetched \
                 epoch {last_fetched_epoch:?}"
            )));
        }
        let Some(log) = &self.log else { return Ok(None) };
        let target = match log.end_offset_for_epoch(epoch) {
            Some(own) if own.leader_epoch != epoch => own.end_offset,
            Some(own) => own.end_offset.min(end_offset),
            None => end_offset,
        };
        Ok(Some(target.min(log.log_end_offset())))
    }

    /// Builds the error with which a follower rejects an inconsistent Fetch response from its
    /// leader.
    pub(crate) fn refused(&self, reason: String) -> PartitionError {
        PartitionError::RefusedAnswer { partition: self.partition.clone(), reason }
    }

    /// Truncates the replica's log to the offset `target`. If `is_full` is set, deletes the whole
    /// log instead and restarts it empty at `target`. It keeps no copy of the records.
    pub(crate) fn cut(
        &mut self,
        target: Offset,
        is_full: bool,
        now_ms: i64,
    ) -> Result<Truncated, PartitionError> {
        let partition = &self.partition;
        let Some(log) = &mut self.log else {
            return Err(PartitionError::Offline { partition: partition.clone() });
        };
        let high_watermark = log.high_watermark();
        let cut = cut_log(log, target, is_full, now_ms);
        if log.high_watermark() != high_watermark {
            // Consumers fetching from this replica are now waiting beyond the log end.
            self.waiters.complete();
        }
        self.note_failure();
        Ok(cut?)
    }
}

impl Future for Durable {
    type Output = Result<(), PartitionError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut state = this.partition.state();
        let Some(log) = state.log.as_ref().filter(|log| !log.is_failed()) else {
            let partition = state.partition.clone();
            return Poll::Ready(Err(PartitionError::Offline { partition }));
        };
        let end = log.log_end_offset();
        let has_moved_on = state.role.epoch() != this.leader_epoch || end < this.required;
        // A damaged log is never flushed, and its repair needs the fetcher that waits here.
        if has_moved_on || log.durable_offset() >= this.required || log.repair_offset().is_some() {
            return Poll::Ready(Ok(()));
        }
        let submission = state.submission();
        let slot = this.slot.get_or_insert_default();
        if CommitSlot::arm(slot, context) {
            state.durables.push((this.required, Arc::clone(slot)));
        }
        drop(state);
        if let Some(committer) = submission {
            this.partition.submit_to(&committer);
        }
        Poll::Pending
    }
}
