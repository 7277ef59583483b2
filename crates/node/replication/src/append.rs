//! The leader's append path, and waiting for an append to be committed.
//!
//! The batch is validated outside the partition lock, unless it is small. The sequence check, offset
//! assignment and write happen under it. If only durable records count as committed, or
//! `flush.messages` requires it, the high watermark stays below the append until a group commit
//! round has synced it.

use crate::error::PartitionError;
use crate::fsync_batching::{CommitDemand, Committer, Participant, PreparedFlush, RoundPlan};
use crate::partition::{AckPolicy, Partition, Settings};
use crate::partition_state::{CommitSlot, Role, State};
use keld_env::Monotonic;
use keld_log::{AppendInfo, AppendOrigin, FlushOutcome, LeaderAppend, PartitionLog};
use keld_record::{BatchHeader, Compression, CompressionTarget, RecordBatch, Validated, validate};
use keld_types::{InjectedBug, LeaderEpoch, Offset, RequiredAcks};
use parking_lot::MutexGuard;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The largest batch that is validated under the partition lock, which is then taken only once.
const LOCKED_VALIDATION_BYTES_MAX: usize = 1024;

/// A request to append one batch as the leader.
#[derive(Debug)]
pub struct Append<'a> {
    /// The record batch to append. The topic's settings may cause the broker to rewrite it.
    pub batch: &'a RecordBatch,
    /// Whether the append comes from a client or a coordinator.
    pub origin: AppendOrigin,
    /// The producer's `acks` setting.
    pub acks: RequiredAcks,
    /// If set, the append fails unless this is the partition's current leader epoch. Used by
    /// coordinators.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether a producer that the log does not know must begin with the sequence number 0.
    pub must_begin_at_zero: bool,
}

/// The result of a leader append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// The offsets and timestamps assigned by the log.
    pub info: AppendInfo,
    /// The offset that the partition's high watermark must reach for the appended records to be
    /// committed.
    pub required: Offset,
    /// The leader epoch in which the records were appended.
    pub leader_epoch: LeaderEpoch,
    /// Whether the high watermark has already passed the appended records, so that they are
    /// committed.
    pub is_committed: bool,
    /// Whether the topic's settings require the batch to be flushed to disk before it is
    /// acknowledged, whatever the producer's `acks`.
    pub must_be_durable: bool,
}

/// The last thing that an append waited for before it was committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitBottleneck {
    /// The append did not wait: it was already committed when its future was first polled.
    Nobody,
    /// The append was committed as soon as the leader's own disk sync finished.
    Disk,
    /// The append still waited for followers after the leader's own disk sync had finished. Holds
    /// the time of that sync.
    Replicas(Monotonic),
}

/// A future that completes when the high watermark reaches an offset, and fails if leadership or
/// the log is lost first.
#[derive(Debug)]
pub struct Committed {
    partition: Arc<Partition>,
    required: Offset,
    leader_epoch: LeaderEpoch,
    /// Holds this future's waker while it is in the partition's wait list. Allocated when the
    /// future first has to wait.
    slot: Option<Arc<CommitSlot>>,
}

impl Partition {
    /// Appends a batch as the leader.
    pub fn append(self: &Arc<Self>, append: &Append<'_>) -> Result<Appended, PartitionError> {
        self.append_if(append, |_, _, _| Ok(()))
    }

    /// Appends a batch as the leader. If `expected` is given, the append fails unless the log end
    /// offset equals it.
    pub fn append_at(
        self: &Arc<Self>,
        append: &Append<'_>,
        expected: Option<Offset>,
    ) -> Result<Appended, PartitionError> {
        self.append_if(append, |state, _, epoch| {
            let Some(expected) = expected else { return Ok(()) };
            let end = state.leader(Some(epoch))?.0.log_end_offset();
            if end == expected {
                return Ok(());
            }
            let partition = self.topic_partition().clone();
            Err(PartitionError::EndsElsewhere { partition, expected, end })
        })
    }

    /// Appends a record batch as the leader, unless the callback `check` rejects the append.
    /// `check` runs under the partition lock.
    #[inline]
    pub(crate) fn append_if(
        self: &Arc<Self>,
        append: &Append<'_>,
        check: impl FnOnce(&mut State, &BatchHeader, LeaderEpoch) -> Result<(), PartitionError>,
    ) -> Result<Appended, PartitionError> {
        let now_ms = self.env.clock.wall_ms();
        let mut state = self.state_now();
        let settings = Arc::clone(&state.settings);
        let epoch = state.leader(append.leader_epoch)?.1.epoch;
        let time_ms = state.append_time_ms(now_ms);
        let partition = self.topic_partition();
        let options = settings.log.validate_options(partition, append.origin, epoch, time_ms);

        let validated = if is_quick_to_validate(append.batch.header(), options.compression) {
            validate(append.batch, &options)?
        } else {
            drop(state);
            let validated = validate(append.batch, &options)?;
            state = self.state();
            validated
        };

        let mut batch = [validated];
        let Append { origin, must_begin_at_zero, .. } = *append;
        let by = AppendContext { settings: &settings, origin, must_begin_at_zero, epoch, now_ms };
        let [Validated { header, .. }] = &batch;
        check(&mut state, header, epoch)?;
        let mut appended = [state.append(&mut batch, append.acks, by)];
        self.finish(state, &mut appended, append.acks == RequiredAcks::AllInSync);
        let [appended] = appended;
        appended
    }

    /// Appends client batches in order, as [`append`](Self::append) would with
    /// [`must_begin_at_zero`](Append::must_begin_at_zero), and with a single write when possible.
    /// Returns one result per batch, but stops before the first that is out of sequence.
    pub fn append_each(
        self: &Arc<Self>,
        batches: &[(&RecordBatch, RequiredAcks)],
    ) -> Vec<Result<Appended, PartitionError>> {
        let origin = AppendOrigin::Client;
        let now_ms = self.env.clock.wall_ms();
        let (settings, epoch, time_ms) = {
            let state = self.state_now();
            (Arc::clone(&state.settings), state.role.epoch(), state.append_time_ms(now_ms))
        };
        let options = settings.log.validate_options(self.topic_partition(), origin, epoch, time_ms);
        let mut outcomes = Vec::with_capacity(batches.len());
        let mut valid = Vec::with_capacity(batches.len());
        let mut acks = Vec::with_capacity(batches.len());
        for (batch, wanted) in batches {
            outcomes.push(match validate(batch, &options) {
                Ok(batch) => {
                    valid.push(batch);
                    acks.push(*wanted);
                    // Filled in from the append results below.
                    None
                }
                Err(error) => Some(Err(error.into())),
            });
        }
        let by =
            AppendContext { settings: &settings, origin, must_begin_at_zero: true, epoch, now_ms };
        let mut state = self.state_now();
        let mut appended: Vec<_> = match state.append_together(&mut valid, &acks, by) {
            Some(appended) => appended.into_iter().map(Ok).collect(),
            None => {
                let each = valid.iter_mut().zip(&acks);
                each.map(|(batch, acks)| state.append(std::slice::from_mut(batch), *acks, by))
                    .take_while(|outcome| {
                        !outcome.as_ref().is_err_and(PartitionError::is_out_of_sequence)
                    })
                    .collect()
            }
        };
        self.finish(state, &mut appended, acks.contains(&RequiredAcks::AllInSync));
        let mut appended = appended.into_iter();
        outcomes.into_iter().map_while(|outcome| outcome.or_else(|| appended.next())).collect()
    }

    /// Does the work that follows appends to the leader's log: advances the high watermark, wakes
    /// waiting requests, and queues the partition for a disk sync (group commit) if needed.
    pub(crate) fn finish(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        outcomes: &mut [Result<Appended, PartitionError>],
        is_awaited: bool,
    ) {
        let mut woken = Vec::new();
        let appended_bytes = || outcomes.iter().flatten().map(|it| it.info.bytes).sum();
        if state.rounds.is_some() {
            // Followers wait for the round.
            state.queue_for_round(appended_bytes());
        } else if !state.followers.is_empty() {
            state.followers.wake(appended_bytes(), &mut woken);
        }
        if state.advance_high_watermark() {
            let bytes = std::mem::take(&mut state.bytes_appended);
            let bytes = state.readable(bytes);
            state.waiters.add(bytes, &mut woken);
            state.take_committed(&mut woken);
        }
        let only_durable = state.settings.ack_policy == AckPolicy::Durable;
        let mut must_commit = false;
        let is_awaited = is_awaited || !state.waiters.is_empty();
        let mut demand = CommitDemand { is_awaited, ..CommitDemand::default() };
        if let Some(log) = &state.log {
            let (high_watermark, durable) = (log.high_watermark(), log.durable_offset());
            for appended in outcomes.iter_mut().flatten() {
                appended.is_committed = high_watermark >= appended.required;
                must_commit |=
                    appended.must_be_durable || (only_durable && durable < appended.required);
                demand.appends += 1;
                demand.bytes += appended.info.bytes;
                demand.is_awaited |= appended.must_be_durable;
            }
        }
        let submission = state.committer.as_ref().filter(|_| must_commit).cloned();
        let submission =
            submission.map(|to| (to, !std::mem::replace(&mut state.is_submitted, true)));
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        if let Some((committer, is_new)) = submission {
            committer.submit(is_new.then(|| Arc::clone(self) as Arc<dyn Participant>), demand);
        }
    }

    /// Returns a future that completes when the high watermark reaches the offset `required` while
    /// this node is the partition's leader in `leader_epoch`.
    pub fn committed(self: &Arc<Self>, required: Offset, leader_epoch: LeaderEpoch) -> Committed {
        Committed { partition: Arc::clone(self), required, leader_epoch, slot: None }
    }

    /// Schedules a background flush of the log in its directory's next group commit round.
    pub fn start_flush(&self) {
        // Release the lock before submitting, which may start a round.
        let submission = self.state().submission();
        if let Some(committer) = submission {
            self.submit_to(&committer);
        }
    }

    /// Queues this partition for the next round of disk syncs (group commit) in its log directory.
    /// Get `committer` from [`State::submission`](crate::partition_state::State::submission).
    pub(crate) fn submit_to(&self, committer: &Arc<Committer>) {
        if let Some(this) = self.this() {
            committer.submit(Some(this), CommitDemand { appends: 1, bytes: 0, is_awaited: true });
        }
    }
}

/// Whether the batch is small, and its validation runs no codec.
fn is_quick_to_validate(header: &BatchHeader, target: CompressionTarget) -> bool {
    header.size() <= LOCKED_VALIDATION_BYTES_MAX
        && header.compression() == Some(Compression::None)
        && target == CompressionTarget::Producer
}

impl Participant for Partition {
    fn prepare_commit(&self, round: &mut RoundPlan<'_, '_>) -> Option<PreparedFlush> {
        let mut state = self.state();
        if !state.committer.as_ref().is_some_and(|own| Arc::ptr_eq(own, round.committer)) {
            // The replica moved to another log directory and was submitted there.
            return None;
        }
        let was_handed_over = std::mem::take(&mut state.was_handed_over);
        let prepared = state.log.as_mut().map(|log| round.add(log, was_handed_over));
        if let Some(Ok(Some(PreparedFlush::HandOver(other)))) = &prepared {
            state.committer = Some(Arc::clone(other));
            state.was_handed_over = true;
        } else {
            state.is_submitted = false;
            let earlier = if state.rounds_in_flight > 0 { state.bytes_in_round } else { 0 };
            let appended = std::mem::take(&mut state.bytes_appended);
            state.bytes_in_round = earlier.saturating_add(appended);
            state.rounds_in_flight += usize::from(matches!(prepared, Some(Ok(Some(_)))));
        }
        match prepared? {
            Ok(Some(prepared)) => Some(prepared),
            Ok(None) => {
                state.held_at = None;
                state.advance_high_watermark();
                state.wake_all();
                None
            }
            Err(error) => {
                tracing::error!(partition = %self.topic_partition(), %error, "cannot flush");
                state.wake_all();
                None
            }
        }
    }

    /// Applies the result of this partition's disk sync and advances the high watermark. Adds the
    /// wakers of waiting requests to `woken`; the caller wakes them when all partitions of the
    /// group commit round are complete.
    fn complete_commit(&self, outcome: FlushOutcome, now_ms: i64, woken: &mut Vec<Waker>) {
        let mut state = self.state();
        let is_here = |log: &PartitionLog| log.log_dir() == outcome.log_dir();
        if !state.log.as_ref().is_some_and(is_here) {
            return;
        }
        state.rounds_in_flight = state.rounds_in_flight.saturating_sub(1);
        let again = state.is_submitted || state.rounds_in_flight > 0;
        let bytes = state.bytes_in_round;
        let Some(log) = &mut state.log else { return };
        match log.complete_flush(outcome, now_ms) {
            Ok(durable) => {
                let end = log.log_end_offset();
                if state.held_at.is_some() {
                    state.held_at = (durable < end && again).then_some(durable);
                }
                if state.advance_high_watermark() {
                    let bytes = state.readable(bytes);
                    state.waiters.add(bytes, woken);
                    state.take_committed(woken);
                }
                state.note_synced(durable, &*self.env.clock);
                state.take_durable(woken);
                // A truncation during the flush invalidates it, so flush again.
                let is_overtaken =
                    !again && (state.awaits_durability() || !state.durables.is_empty());
                drop(state);
                if is_overtaken {
                    self.start_flush();
                }
            }
            Err(error) => {
                tracing::error!(partition = %self.topic_partition(), %error, "flush failed");
                state.wake_all();
            }
        }
    }
}

/// The context of one append to the leader's log: the topic's settings, whether a client or a
/// coordinator is writing, the leader epoch and the current time.
#[derive(Clone, Copy)]
pub(crate) struct AppendContext<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) origin: AppendOrigin,
    pub(crate) must_begin_at_zero: bool,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) now_ms: i64,
}

impl AppendContext<'_> {
    fn append(self, batches: &mut [Validated]) -> LeaderAppend<'_> {
        let Self { origin, must_begin_at_zero, epoch: leader_epoch, now_ms, .. } = self;
        LeaderAppend { batches, origin, must_begin_at_zero, leader_epoch, now_ms }
    }
}

impl State {
    pub(crate) fn append_time_ms(&self, own_ms: i64) -> i64 {
        let kind = self.settings.log.append.timestamp_type;
        self.brokers.as_ref().map_or(own_ms, |brokers| brokers.append_time_ms(own_ms, kind))
    }

    /// Returns the partition's log for an append. Fails unless this node is the leader in `epoch`
    /// and the ISR is large enough for the producer's `acks`.
    fn leader_for(
        &mut self,
        acks: RequiredAcks,
        epoch: LeaderEpoch,
    ) -> Result<&mut PartitionLog, PartitionError> {
        if acks == RequiredAcks::AllInSync
            && let Role::Leader(leadership) = &self.role
        {
            let (size, min) = (leadership.isr.len(), self.min_isr(leadership));
            if size < min && leadership.epoch == epoch && self.log.is_some() {
                let members = leadership.isr.iter().map(|member| member.to_string());
                let members = members.collect::<Vec<_>>().join(", ");
                let partition = self.partition.clone();
                return Err(PartitionError::NotEnoughReplicas { partition, size, min, members });
            }
        }
        Ok(self.leader(Some(epoch))?.0)
    }

    /// Fails if the ISR no longer meets `min.insync.replicas`, in which case a committed append
    /// must not be acknowledged.
    fn check_min_isr_after_append(&self) -> Result<(), PartitionError> {
        let Role::Leader(leadership) = &self.role else { return Ok(()) };
        let (size, min) = (self.followers.maximal_size(&leadership.isr), self.min_isr(leadership));
        if size >= min {
            return Ok(());
        }
        let partition = self.partition.clone();
        Err(PartitionError::NotEnoughReplicasAfterAppend { partition, size, min })
    }

    /// Rejects an append to a mirror, behind a write fence, or while the object store is stalled.
    /// Transaction markers pass the last two, and enter a mirror until it fetches from its source.
    #[inline]
    fn check_appendable(&self, batches: &[Validated]) -> Result<(), PartitionError> {
        let Settings { mirror, write_fence, .. } = &*self.settings;
        if mirror.is_none() && write_fence.is_none() && self.rounds.is_none() {
            return Ok(());
        }

        let are_markers = batches.iter().all(|batch| batch.header.is_control());
        if let Some(reason) = write_fence.as_ref().filter(|_| !are_markers) {
            let partition = self.partition.clone();
            return Err(PartitionError::WriteFenced { partition, reason: Arc::clone(reason) });
        }
        if let Some(waited_ms) = self.stalled_ms().filter(|_| !are_markers) {
            let partition = self.partition.clone();
            return Err(PartitionError::StoreStalled { partition, waited_ms });
        }
        if are_markers && mirror.as_ref().is_some_and(|mirror| !mirror.is_following) {
            return Ok(());
        }
        self.check_writable()
    }

    fn append(
        &mut self,
        batch: &mut [Validated],
        acks: RequiredAcks,
        by: AppendContext<'_>,
    ) -> Result<Appended, PartitionError> {
        self.check_appendable(batch)?;
        self.append_unchecked(batch, acks, by)
    }

    /// Appends also to a mirror, or behind a write fence.
    #[inline]
    pub(crate) fn append_unchecked(
        &mut self,
        batch: &mut [Validated],
        acks: RequiredAcks,
        by: AppendContext<'_>,
    ) -> Result<Appended, PartitionError> {
        let info = match self.leader_for(acks, by.epoch)?.append_as_leader(by.append(batch)) {
            Ok(info) => info,
            Err(error) => {
                self.note_failure();
                return Err(error.into());
            }
        };
        if !info.is_duplicate {
            self.note_appended(batch);
        }
        if acks != RequiredAcks::AllInSync {
            self.acknowledged_end = self.acknowledged_end.max(info.last_offset.next());
        }
        Ok(self.note(info, by))
    }

    /// Appends several record batches to the log with one write. Returns `None` if the caller must
    /// append the batches one by one instead.
    fn append_together(
        &mut self,
        batches: &mut [Validated],
        acks: &[RequiredAcks],
        by: AppendContext<'_>,
    ) -> Option<Vec<Appended>> {
        let strictest = match acks.contains(&RequiredAcks::AllInSync) {
            true => RequiredAcks::AllInSync,
            false => *acks.first()?,
        };
        self.check_appendable(batches).ok()?;
        let log = self.leader_for(strictest, by.epoch).ok()?;
        let infos = log.append_together(by.append(batches))?;
        if acks.iter().any(|acks| *acks != RequiredAcks::AllInSync) {
            self.acknowledged_end = log.log_end_offset();
        }
        self.note_appended(batches);
        Some(infos.into_iter().map(|info| self.note(info, by)).collect())
    }

    /// Updates the partition's state after one append and returns the append's result.
    /// `Partition::finish` sets the result's `is_committed` afterwards.
    pub(crate) fn note(&mut self, info: AppendInfo, by: AppendContext<'_>) -> Appended {
        let required = info.last_offset.next();
        let mut must_be_durable = false;
        if let Some(log) = &self.log {
            let (end, durable) = (log.log_end_offset(), log.durable_offset());
            let counted = if info.is_duplicate { end } else { required };
            self.append_times.note(by.epoch, counted, log.high_watermark(), by.now_ms);
            must_be_durable =
                durable < required && by.settings.flushes_each_append(counted - durable);
            if must_be_durable {
                self.held_at.get_or_insert(info.first_offset.min(end));
            }
        }
        // The log wrote the epoch before its first record.
        self.pending_epoch = self.pending_epoch.filter(|_| info.is_duplicate);
        self.bytes_appended += info.bytes;
        if !self.followers.is_empty() {
            self.followers.note_appended(required, info.bytes);
        }
        let leader_epoch = by.epoch;
        Appended { info, required, leader_epoch, is_committed: false, must_be_durable }
    }
}

impl Committed {
    /// Returns whether the append last waited for the leader's disk, for followers or not at all.
    /// Valid once the future has completed.
    pub fn bottleneck(&self) -> CommitBottleneck {
        match self.slot.as_ref().map(|slot| slot.synced_at()) {
            None => CommitBottleneck::Nobody,
            Some(None) => CommitBottleneck::Disk,
            Some(Some(at)) => CommitBottleneck::Replicas(at),
        }
    }
}

impl Future for Committed {
    type Output = Result<(), PartitionError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut state = this.partition.state_now();
        let not_leader = |state: &crate::partition_state::State| PartitionError::NotLeader {
            partition: state.partition.clone(),
            broker: state.local,
        };
        if state.is_deleted {
            return Poll::Ready(Err(not_leader(&state)));
        }
        match &state.role {
            Role::Leader(leadership) if leadership.epoch == this.leader_epoch => {}
            _ if InjectedBug::AcknowledgedAfterDeposed.is_injected() => return Poll::Ready(Ok(())),
            Role::Leader(_) | Role::Follower { .. } => return Poll::Ready(Err(not_leader(&state))),
        }
        let Some(log) = state.log.as_ref().filter(|log| !log.is_failed()) else {
            let partition = state.partition.clone();
            return Poll::Ready(Err(PartitionError::Offline { partition }));
        };
        let is_injected = InjectedBug::AcknowledgedUncommitted.is_injected();
        if log.high_watermark() >= this.required || is_injected {
            return Poll::Ready(state.check_min_isr_after_append());
        }
        let slot = this.slot.get_or_insert_default();
        let mut waker = slot.waker();
        match &mut *waker {
            Some(held) => held.clone_from(context.waker()),
            None => {
                *waker = Some(context.waker().clone());
                drop(waker);
                if !state.awaits_disk(this.required) {
                    slot.note_synced(Monotonic::ZERO);
                }
                state.commits.push((this.required, Arc::clone(slot)));
            }
        }
        Poll::Pending
    }
}
