//! The leader role of a replicated partition: follower fetches, ISR changes and DeleteRecords.

use crate::delayed_fetch::ObservedState;
use crate::error::PartitionError;
use crate::fetch_session_notifier::SessionNotifier;
use crate::follower_progress::{FollowerFetch, RemoteReplica};
use crate::isr::{
    AlterPartitionResult, IsrChange, IsrChangeKind, IsrErrorAction, IsrOutcome, IsrProposer,
};
use crate::partition::Partition;
use crate::partition_state::{CommitSlot, Role, State, take_reached};
use crate::read::{Blocking, Read, ReadRequest, ServedBy};
use crate::replication_context::ReplicationContext;
use crate::round_pointers::RoundPointer;
use crate::throttle::{Allowance, Throttled};
use crate::trim_partial_batch::trim_partial_batch;
use keld_log::PartitionLog;
use keld_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The result of DeleteRecords on the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deleted {
    /// The offset below which deletion was requested.
    pub offset: Offset,
    /// The lowest log start offset of all live replicas. The DeleteRecords request completes when
    /// this reaches the requested offset.
    pub low_watermark: Offset,
    /// The leader epoch in which the leader handled the DeleteRecords request.
    pub leader_epoch: LeaderEpoch,
}

/// A future that completes when every live replica has deleted its records below the offset of a
/// DeleteRecords request. Its output is the partition's low watermark.
#[derive(Debug)]
pub struct LowWatermarkWait {
    partition: Arc<Partition>,
    deleted: Deleted,
    slot: Option<Arc<CommitSlot>>,
}

/// An ISR change, with the broker service that sends it to the controller.
type Proposal = (Arc<dyn ReplicationContext>, Arc<IsrChange>);

impl Partition {
    /// Serves a follower's fetch and records its progress. A diverged follower gets the diverging
    /// epoch, and its progress is not recorded. The throttle limits only out-of-sync followers,
    /// because throttling an in-sync one would push it out of the ISR.
    pub fn read_as_follower(
        self: &Arc<Self>,
        request: &ReadRequest,
        fetch: &FollowerFetch,
        allowance: Allowance,
        waiting: Blocking,
    ) -> Result<Read, PartitionError> {
        let mut woken = Vec::new();
        let (read, proposal) = {
            let mut state = self.state_now();
            state.check_follower(request, fetch)?;
            let (request, throttled) = state.throttle(request, fetch.id, allowance);
            let mut read = match state.rounds {
                None => self.read_in(&mut state, &request, ServedBy::Leader, waiting)?,
                Some(_) => self.read_uploaded(&mut state, request, fetch, waiting)?,
            };
            read.throttled = throttled;
            if throttled == Throttled::Counted
                && let Some(data) = &mut read.data
                && data.length >= request.bytes_max
                && !data.bytes.as_deref().is_some_and(RoundPointer::is_pointer_field)
            {
                trim_partial_batch(data);
            }
            let arrived_ms = fetch.arrived_ms.filter(|_| read.diverging.is_none());
            let proposal = match arrived_ms {
                Some(now_ms) => {
                    let end = read.seen.end;
                    state.note_follower_fetch(request.offset, fetch, end, now_ms, &mut woken);
                    self.propose_expansion(&mut state, fetch.id)
                }
                None => None,
            };
            (read, proposal)
        };
        woken.into_iter().for_each(Waker::wake);
        self.send(proposal);
        Ok(read)
    }

    /// Reads an object partition for a follower, which gets only records that are in the store.
    fn read_uploaded(
        &self,
        state: &mut State,
        mut request: ReadRequest,
        fetch: &FollowerFetch,
        waiting: Blocking,
    ) -> Result<Read, PartitionError> {
        // A replica that is moved or rebuilt gets bytes, which the throttles and the pacing count.
        let is_in_isr = matches!(&state.role, Role::Leader(it) if it.isr.contains(&fetch.id));
        let may_point = fetch.wants_pointers && is_in_isr && !fetch.is_sync_report;
        let pointers = may_point.then(|| state.pointers_from(request.offset)).flatten();
        if pointers.is_some() {
            (request.bytes_max, request.min_one_batch) = (0, false);
        }

        let uploaded = state.followers_end(Offset::new(i64::MAX));
        let mut read = self.read_below(state, &request, uploaded, ServedBy::Leader, waiting)?;
        if let (Some(data), Some(pointers)) = (&mut read.data, pointers) {
            // `has_more` makes the fetch respond at once, whatever its `min_bytes`.
            (data.length, data.has_more) = (pointers.len(), true);
            data.bytes = Some(pointers);
        }
        Ok(read)
    }

    /// Lets a follower's fetch session skip this partition for as long as it is idle. On the next
    /// append or role change, the partition sends the caller's token to `alarm`.
    ///
    /// Returns `true` only if the follower is in sync and fully caught up, all records are
    /// committed, and the log end offset and leader epoch still equal `seen`. In any other case,
    /// registers nothing and returns `false`.
    pub fn watch_idle(
        &self,
        alarm: &Arc<SessionNotifier>,
        token: u64,
        follower: BrokerId,
        seen: ObservedState,
    ) -> bool {
        let mut state = self.locked_now();
        let (Role::Leader(leadership), Some(log)) = (&state.role, &state.log) else { return false };
        let end = log.log_end_offset();
        let is_calm = seen == ObservedState { end, leader_epoch: leadership.epoch }
            && log.high_watermark() == end
            && !log.is_failed()
            && leadership.isr.contains(&follower)
            && state.followers.get(follower).is_some_and(|replica| replica.log_end == end);
        if is_calm {
            state.followers.idle_sessions.set(alarm, token);
        }
        is_calm
    }

    /// Returns the leader's view of each follower's replication progress. Empty unless this node is
    /// the leader.
    pub fn remote_replicas(&self) -> Vec<RemoteReplica> {
        self.peek_now(|state| state.followers.replicas().to_vec())
    }

    /// The change of the ISR that is in flight.
    pub fn pending_isr_change(&self) -> Option<Arc<IsrChange>> {
        self.peek_now(|state| state.followers.pending.clone())
    }

    /// Proposes removing lagging replicas from the ISR. Call it every `replica.lag.time.max.ms` /
    /// 2.
    pub fn shrink_isr(self: &Arc<Self>) {
        let may_shrink =
            |state: &State| !state.followers.is_empty() && state.followers.pending.is_none();
        if !self.peek_now(may_shrink) {
            return;
        }
        let mut state = self.state_now();
        if !may_shrink(&state) {
            return;
        }
        let proposal = self.propose_shrink(&mut state);
        drop(state);
        self.send(proposal);
    }

    /// Recomputes the high watermark and the low watermark (the lowest log start offset of the live
    /// replicas) after broker metadata changed. A newly fenced broker no longer holds them back,
    /// but it sends no fetch that would trigger the update.
    pub fn look_again(&self) {
        let mut woken = Vec::new();
        let mut state = self.state_now();
        state.advance_for_followers(&mut woken);
        state.advance_deletions(&mut woken);
        drop(state);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Proposes adding the newly eligible broker `id` to the ISR if its replica is caught up.
    /// Without this call the proposal would wait for the replica's next fetch, which the leader may
    /// be delaying.
    pub fn expand_isr(self: &Arc<Self>, id: BrokerId) {
        let mut state = self.state_now();
        let proposal = self.propose_expansion(&mut state, id);
        drop(state);
        self.send(proposal);
    }

    /// Applies the result of an ISR change. Ignores a result for any change but the pending one,
    /// which happens when a metadata update arrived first.
    pub fn finish_isr_change(
        &self,
        change: &Arc<IsrChange>,
        result: Result<AlterPartitionResult, ErrorCode>,
    ) -> IsrOutcome {
        let mut state = self.state_now();
        let is_pending =
            state.followers.pending.as_ref().is_some_and(|held| Arc::ptr_eq(held, change));
        let Role::Leader(leadership) = &mut state.role else { return IsrOutcome::Settled };
        if !is_pending {
            return IsrOutcome::Settled;
        }
        match result {
            Ok(answer) => {
                let is_stale = answer.leader_epoch != leadership.epoch
                    || answer.partition_epoch < leadership.partition_epoch;
                if is_stale {
                    return IsrOutcome::Settled;
                }
                tracing::info!(
                    partition = %self.topic_partition(), isr = ?answer.isr,
                    partition_epoch = %answer.partition_epoch, "ISR updated"
                );
                leadership.isr = answer.isr;
                leadership.partition_epoch = answer.partition_epoch;
                state.followers.pending = None;
                let mut woken = Vec::new();
                state.advance_for_followers(&mut woken);
                drop(state);
                woken.into_iter().for_each(Waker::wake);
            }
            Err(code) => {
                tracing::info!(
                    partition = %self.topic_partition(), ?code, isr = ?change.isr,
                    "the controller rejected the ISR change"
                );
                match IsrErrorAction::of(code) {
                    IsrErrorAction::Revert => state.followers.pending = None,
                    IsrErrorAction::Await => {}
                    IsrErrorAction::Retry => return IsrOutcome::Retry,
                }
            }
        }
        IsrOutcome::Settled
    }

    /// Returns a proposal to add replica `id` to the ISR, if it may join. The replica must have
    /// reached both the high watermark and the start of this leader epoch. Otherwise it could be
    /// elected without records that a former leader committed.
    fn propose_expansion(self: &Arc<Self>, state: &mut State, id: BrokerId) -> Option<Proposal> {
        let Role::Leader(leadership) = &state.role else { return None };
        let replica = state.followers.get(id)?;
        let log = state.log.as_ref()?;
        let brokers = state.brokers.clone()?;
        let may_join = state.followers.pending.is_none()
            && !leadership.isr.contains(&id)
            && replica.log_end >= log.high_watermark()
            && replica.log_end >= leadership.epoch_start
            && replica.is_eligible(&*brokers);
        if !may_join {
            return None;
        }
        let isr = leadership.isr.iter().copied().chain([id]).collect();
        self.propose(state, brokers, isr, IsrChangeKind::Expand(id))
    }

    fn propose_shrink(self: &Arc<Self>, state: &mut State) -> Option<Proposal> {
        let Role::Leader(leadership) = &state.role else { return None };
        let log = state.log.as_ref()?;
        let brokers = state.brokers.clone()?;
        let end = state.followers_end(log.log_end_offset());
        let (now_ms, lag_max_ms) = (brokers.now_ms(), brokers.lag_max_ms());
        let out = state.followers.out_of_sync(end, &leadership.isr, now_ms, lag_max_ms);
        if out.is_empty() {
            return None;
        }
        tracing::info!(
            partition = %self.topic_partition(), isr = ?leadership.isr, out_of_sync = ?out,
            high_watermark = %log.high_watermark(), log_end = %end, "shrinking the ISR"
        );
        let stays = |id: &BrokerId| !out.contains(id);
        let isr = leadership.isr.iter().copied().filter(stays).collect();
        self.propose(state, brokers, isr, IsrChangeKind::Shrink(out))
    }

    fn propose(
        &self,
        state: &mut State,
        brokers: Arc<dyn ReplicationContext>,
        isr: Vec<BrokerId>,
        kind: IsrChangeKind,
    ) -> Option<Proposal> {
        let Role::Leader(leadership) = &state.role else { return None };
        let epoch_of = |id: BrokerId| {
            if id == state.local {
                return brokers.local_epoch();
            }
            let replica = state.followers.get(id);
            replica.map_or(BrokerEpoch::new(-1), RemoteReplica::epoch_for_isr_change)
        };
        let change = Arc::new(IsrChange {
            topic_id: self.topic_id(),
            partition: self.topic_partition().partition,
            leader_epoch: leadership.epoch,
            partition_epoch: leadership.partition_epoch,
            isr: isr.into_iter().map(|id| (id, epoch_of(id))).collect(),
            kind,
        });
        state.followers.pending = Some(Arc::clone(&change));
        Some((brokers, change))
    }

    fn send(self: &Arc<Self>, proposal: Option<Proposal>) {
        if let Some((brokers, change)) = proposal {
            brokers.propose(Arc::<Self>::clone(self), change);
        }
    }

    /// Handles DeleteRecords on the leader: deletes the records below `offset`, or all records
    /// below the high watermark if `offset` is `None`.
    pub fn delete_records(&self, offset: Option<Offset>) -> Result<Deleted, PartitionError> {
        let mut state = self.state_now();
        let settings = Arc::clone(&state.settings);
        let (log, leadership) = state.leader(None)?;
        let leader_epoch = leadership.epoch;
        let partition = || self.topic_partition().clone();
        if !settings.log.delete && settings.log.compact {
            return Err(PartitionError::NotDeletable { partition: partition() });
        }
        let offset = offset.unwrap_or(log.high_watermark());
        if offset < Offset::ZERO {
            return Err(PartitionError::InvalidOffset { partition: partition(), offset });
        }
        let moved = log.increment_log_start_now(offset)?;
        let low_watermark = state.low_watermark();
        if moved {
            state.wake_all();
        }
        Ok(Deleted { offset, low_watermark, leader_epoch })
    }

    /// Returns a future that completes when every live replica has applied a DeleteRecords request.
    /// `deleted` is the leader's result for that request, and holds the offset to delete up to.
    pub fn all_deleted(self: &Arc<Self>, deleted: Deleted) -> LowWatermarkWait {
        LowWatermarkWait { partition: Arc::clone(self), deleted, slot: None }
    }
}

impl IsrProposer for Partition {
    fn pending_isr_change(&self) -> Option<Arc<IsrChange>> {
        Self::pending_isr_change(self)
    }

    fn finish_isr_change(
        &self,
        change: &Arc<IsrChange>,
        result: Result<AlterPartitionResult, ErrorCode>,
    ) -> IsrOutcome {
        Self::finish_isr_change(self, change, result)
    }
}

impl State {
    /// Checks that the fetch comes from a known replica with a current broker epoch.
    fn check_follower(
        &mut self,
        request: &ReadRequest,
        fetch: &FollowerFetch,
    ) -> Result<(), PartitionError> {
        let leadership = self.leader(request.current_leader_epoch)?.1;
        let (epoch, partition_epoch) = (leadership.epoch, leadership.partition_epoch);
        let partition = || self.partition.clone();
        if self.followers.get(fetch.id).is_none() {
            return Err(PartitionError::UnknownReplica {
                partition: partition(),
                replica: fetch.id,
                epoch,
                partition_epoch,
                names_epoch: request.current_leader_epoch.is_some(),
            });
        }
        let status = self.brokers.as_ref().and_then(|brokers| brokers.broker(fetch.id));
        if RemoteReplica::is_stale(fetch, status) {
            return Err(PartitionError::StaleReplica {
                partition: partition(),
                replica: fetch.id,
                found: fetch.broker_epoch,
            });
        }
        Ok(())
    }

    /// Applies the leader replication throttle to a follower's read. Returns the read request,
    /// limited to `allowance` if the follower is throttled, and how the throttle affected it.
    fn throttle(
        &self,
        request: &ReadRequest,
        follower: BrokerId,
        allowance: Allowance,
    ) -> (ReadRequest, Throttled) {
        let mut request = *request;
        if !self.settings.throttled_leading.contains(self.partition.partition) {
            return (request, Throttled::No);
        }
        let Role::Leader(leadership) = &self.role else { return (request, Throttled::No) };
        if leadership.isr.contains(&follower) {
            return (request, Throttled::Counted);
        }
        request.bytes_max = request.bytes_max.min(allowance.bytes_max());
        if allowance.pause().is_none() {
            return (request, Throttled::Counted);
        }
        request.min_one_batch = false;
        (request, Throttled::HeldBack)
    }

    fn note_follower_fetch(
        &mut self,
        offset: Offset,
        fetch: &FollowerFetch,
        leader_end: Offset,
        now_ms: i64,
        woken: &mut Vec<Waker>,
    ) {
        let Some(replica) = self.followers.get_mut(fetch.id) else { return };
        if replica.note_fetch(fetch, offset, leader_end, now_ms) {
            self.advance_for_followers(woken);
        }
        self.advance_deletions(woken);
    }

    fn advance_deletions(&mut self, woken: &mut Vec<Waker>) {
        if !self.deletions.is_empty() {
            let low_watermark = self.low_watermark();
            take_reached(&mut self.deletions, low_watermark, woken);
        }
    }

    /// The lowest log start offset of all live replicas.
    fn low_watermark(&self) -> Offset {
        let own = self.log.as_ref().map_or(Offset::ZERO, PartitionLog::log_start_offset);
        let is_alive = |replica: &&RemoteReplica| {
            let status = self.brokers.as_ref().and_then(|brokers| brokers.broker(replica.id));
            status.is_some_and(|status| !status.is_fenced)
        };
        let live = self.followers.replicas().iter().filter(is_alive);
        live.map(|replica| replica.log_start).fold(own, Offset::min)
    }
}

impl Future for LowWatermarkWait {
    type Output = Result<Offset, PartitionError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut state = this.partition.state_now();
        match state.leader(None) {
            Err(error) => return Poll::Ready(Err(error)),
            Ok((_, leadership)) if leadership.epoch != this.deleted.leader_epoch => {
                let (partition, broker) = (state.partition.clone(), state.local);
                return Poll::Ready(Err(PartitionError::NotLeader { partition, broker }));
            }
            Ok(_) => {}
        }
        let low_watermark = state.low_watermark();
        if low_watermark >= this.deleted.offset {
            return Poll::Ready(Ok(low_watermark));
        }
        let slot = this.slot.get_or_insert_default();
        if CommitSlot::arm(slot, context) {
            state.deletions.push((this.deleted.offset, Arc::clone(slot)));
        }
        Poll::Pending
    }
}
