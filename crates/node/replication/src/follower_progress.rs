//! The leader's view of its followers.
//!
//! Invariants: there is at most one [`RemoteReplica`] per broker and none for the leader itself.
//! Fetches with a stale broker epoch do not update it.

use crate::delayed_fetch::Waiters;
use crate::fetch_session_notifier::SessionWatchers;
use crate::isr::IsrChange;
use crate::replication_context::{BrokerStatus, ReplicationContext};
use keld_metadata::PartitionRegistration;
use keld_types::{BrokerEpoch, BrokerId, DirectoryId, InjectedBug, Offset};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

/// A timestamp earlier than any real one.
const NEVER_MS: i64 = i64::MIN / 2;
/// The placeholder broker epoch (−1) for a follower whose Fetch requests carry no broker epoch.
const NO_EPOCH: BrokerEpoch = BrokerEpoch::new(-1);
/// The maximum number of appends above the high watermark whose sizes the leader tracks
/// individually. Further appends are merged.
const UNCOMMITTED_MAX: usize = 1024;
/// A very large byte count that the leader uses when it does not know how many bytes are
/// uncommitted. The leader does not track the sizes of appends while the partition has no
/// followers.
const UNCOUNTED: usize = usize::MAX >> 2;

/// The leader's view of one follower's replication progress, as learned from the follower's Fetch
/// requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteReplica {
    /// The follower's broker ID.
    pub id: BrokerId,
    /// The follower's log end offset, or [`Offset::NONE`] before its first fetch.
    pub log_end: Offset,
    /// The follower's log start offset, or [`Offset::NONE`] before its first fetch.
    pub log_start: Offset,
    /// The leader's log end offset at the follower's last fetch.
    last_fetch_leader_end: Offset,
    pub(crate) last_fetch_ms: i64,
    /// When the follower was last fully caught up, in monotonic milliseconds.
    pub last_caught_up_ms: i64,
    /// The broker epoch of the follower's last fetch.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The follower's log directory, according to the cluster metadata.
    directory: Option<DirectoryId>,
}

/// The information that a follower reports about itself in a Fetch request to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerFetch {
    /// The follower's broker ID.
    pub id: BrokerId,
    /// The follower's broker epoch, or −1 if the request has none.
    pub broker_epoch: BrokerEpoch,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// When the follower's Fetch request arrived, in monotonic milliseconds. `None` when the leader
    /// reads again for a request that has been waiting, so that each request updates the follower's
    /// progress only once.
    pub arrived_ms: Option<i64>,
    /// Whether the request only reports that an earlier fetch offset has become durable. It uses
    /// another connection than the fetches, so they can overtake it.
    pub is_sync_report: bool,
    /// Whether the follower would download an object partition's records from the store.
    pub wants_pointers: bool,
}

/// The followers of a partition. Empty with a replication factor of one or if this node is not the
/// leader.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    replicas: Vec<RemoteReplica>,
    /// The change of the ISR that is in flight.
    pub(crate) pending: Option<Arc<IsrChange>>,
    /// Follower fetches waiting at the log end offset.
    pub(crate) waiters: Waiters,
    /// The followers' fetch sessions that skip this idle partition and must be notified when it
    /// changes.
    pub(crate) idle_sessions: SessionWatchers,
    /// The end offset and size of each append above the high watermark.
    uncommitted: VecDeque<(Offset, usize)>,
}

impl RemoteReplica {
    fn new(id: BrokerId) -> Self {
        Self {
            id,
            log_end: Offset::NONE,
            log_start: Offset::NONE,
            last_fetch_leader_end: Offset::NONE,
            last_fetch_ms: NEVER_MS,
            last_caught_up_ms: NEVER_MS,
            broker_epoch: None,
            directory: None,
        }
    }

    /// Whether the follower has caught up with the leader's log end offset, either now or at some
    /// time in the last `lag_max_ms` milliseconds.
    pub(crate) fn is_caught_up(&self, leader_end: Offset, now_ms: i64, lag_max_ms: i64) -> bool {
        self.log_end >= leader_end || now_ms - self.last_caught_up_ms <= lag_max_ms
    }

    /// Whether the broker is eligible for the ISR: not fenced, not shutting down, fetching with
    /// its registered broker epoch (KIP-903), and with the replica's log directory online.
    pub(crate) fn is_eligible(&self, brokers: &dyn ReplicationContext) -> bool {
        let status = brokers.broker(self.id);
        let (Some(fetched), Some(status)) = (self.broker_epoch, status) else { return false };
        !status.is_fenced
            && !status.is_shutting_down
            && (fetched == NO_EPOCH || fetched == status.epoch)
            && brokers.is_online(self.id, self.directory)
    }

    /// Returns the broker epoch that the leader reports for this follower in an AlterPartition
    /// request, or −1 if the epoch is unknown.
    pub(crate) fn epoch_for_isr_change(&self) -> BrokerEpoch {
        self.broker_epoch.unwrap_or(NO_EPOCH)
    }

    /// Whether a fetch has an outdated broker epoch.
    pub(crate) fn is_stale(fetch: &FollowerFetch, status: Option<BrokerStatus>) -> bool {
        let known = status.filter(|status| !status.is_fenced).map(|status| status.epoch);
        fetch.broker_epoch != NO_EPOCH && known.is_some_and(|known| known > fetch.broker_epoch)
    }

    /// Updates the leader's view of this follower from one of its Fetch requests. Returns whether
    /// the follower's log end offset changed.
    pub(crate) fn note_fetch(
        &mut self,
        fetch: &FollowerFetch,
        offset: Offset,
        leader_end: Offset,
        now_ms: i64,
    ) -> bool {
        if fetch.is_sync_report && (offset < self.log_end || fetch.log_start < self.log_start) {
            return false;
        }

        let caught_up_ms = if offset >= leader_end {
            now_ms
        } else if offset >= self.last_fetch_leader_end {
            self.last_fetch_ms
        } else {
            self.last_caught_up_ms
        };
        self.last_caught_up_ms = self.last_caught_up_ms.max(caught_up_ms);
        // Reports trail the log end by several fetches, so they would never reach a moving target.
        if !fetch.is_sync_report || offset >= self.last_fetch_leader_end {
            self.last_fetch_leader_end = self.last_fetch_leader_end.max(leader_end);
            self.last_fetch_ms = now_ms;
        }
        self.log_start = fetch.log_start;
        self.broker_epoch = Some(fetch.broker_epoch);
        std::mem::replace(&mut self.log_end, offset) != offset
    }

    /// Resets the leader's view of this follower for a new leader epoch that starts at offset
    /// `epoch_start`.
    fn reset(&mut self, now_ms: i64, epoch_start: Offset, is_new_leader: bool, in_sync: bool) {
        let then_ms = if in_sync { now_ms } else { NEVER_MS };
        self.last_caught_up_ms = then_ms;
        if is_new_leader {
            *self = Self {
                last_caught_up_ms: then_ms,
                directory: self.directory,
                ..Self::new(self.id)
            };
        } else {
            // An out-of-sync follower must fetch before it can rejoin the ISR.
            self.last_fetch_leader_end = epoch_start;
            self.last_fetch_ms = then_ms;
        }
    }
}

impl Followers {
    /// Whether the leader tracks no followers for the partition.
    pub(crate) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    pub(crate) fn replicas(&self) -> &[RemoteReplica] {
        &self.replicas
    }

    pub(crate) fn get(&self, id: BrokerId) -> Option<&RemoteReplica> {
        self.replicas.iter().find(|replica| replica.id == id)
    }

    pub(crate) fn get_mut(&mut self, id: BrokerId) -> Option<&mut RemoteReplica> {
        self.replicas.iter_mut().find(|replica| replica.id == id)
    }

    /// Updates the list of followers to those of `registration`, keeping the state of the
    /// followers that remain. If there were no followers before, the sizes of the uncommitted
    /// appends were not tracked and count as unknown.
    pub(crate) fn assign(
        &mut self,
        local: BrokerId,
        registration: &PartitionRegistration,
        log_end: Offset,
    ) {
        let others = || registration.replicas.iter().filter(|id| **id != local);
        let was_empty = self.is_empty();
        self.replicas.retain(|held| others().any(|id| *id == held.id));
        for id in others() {
            if self.get(*id).is_none() {
                self.replicas.push(RemoteReplica::new(*id));
            }
        }
        for replica in &mut self.replicas {
            replica.directory = registration.directory(replica.id);
        }
        self.replicas.sort_by_key(|replica| replica.id);
        if self.replicas.is_empty() {
            self.uncommitted = VecDeque::new();
        } else if was_empty {
            self.note_appended(log_end, UNCOUNTED);
        }
    }

    /// Keeps the replicas that the controller has removed from the ISR from holding back the high
    /// watermark, until they catch up again.
    pub(crate) fn note_removals(&mut self, old_isr: &[BrokerId], new_isr: &[BrokerId]) {
        for replica in &mut self.replicas {
            if old_isr.contains(&replica.id) && !new_isr.contains(&replica.id) {
                replica.last_caught_up_ms = NEVER_MS;
            }
        }
    }

    /// Forgets all followers when this node loses leadership of the partition.
    pub(crate) fn clear(&mut self) {
        self.replicas.clear();
        self.pending = None;
        self.uncommitted.clear();
    }

    /// Resets the leader's view of each follower's progress when a new leader epoch begins.
    pub(crate) fn reset(
        &mut self,
        now_ms: i64,
        epoch_start: Offset,
        is_new_leader: bool,
        isr: &[BrokerId],
    ) {
        for replica in &mut self.replicas {
            let in_sync = isr.contains(&replica.id);
            replica.reset(now_ms, epoch_start, is_new_leader, in_sync);
        }
    }

    /// Forgets the followers' progress after the leader's own log was truncated to `log_end`.
    pub(crate) fn begin_anew(&mut self, now_ms: i64, log_end: Offset, isr: &[BrokerId]) {
        self.reset(now_ms, log_end, true, isr);
        self.uncommitted.clear();
    }

    /// Whether replica `id` is in the ISR, or is being added by an ISR change that the controller
    /// has not confirmed yet. Kafka calls this set the maximal ISR.
    fn is_in_maximal(&self, isr: &[BrokerId], id: BrokerId) -> bool {
        isr.contains(&id) || self.pending.as_ref().is_some_and(|change| change.expands_by(id))
    }

    /// Whether the high watermark ignores replica `id` although its removal from the ISR is still
    /// pending. True only when a test injects this bug on purpose.
    fn is_left_out(&self, id: BrokerId) -> bool {
        let leaves = |change: &Arc<IsrChange>| change.isr.iter().all(|(stays, _)| *stays != id);
        InjectedBug::ShrinkCountsEarly.is_injected() && self.pending.as_ref().is_some_and(leaves)
    }

    /// The number of replicas that are in the ISR or are being added to it by a pending ISR change
    /// (the maximal ISR).
    pub(crate) fn maximal_size(&self, isr: &[BrokerId]) -> usize {
        let joins = |replica: &&RemoteReplica| {
            !isr.contains(&replica.id) && self.is_in_maximal(isr, replica.id)
        };
        isr.len() + self.replicas.iter().filter(joins).count()
    }

    /// Lowers a proposed high watermark to the smallest log end offset among the followers that are
    /// in the ISR or are being added to it.
    ///
    /// A follower outside the ISR also limits the high watermark if it is eligible to join and was
    /// recently caught up. Without that rule, it could never reach the high watermark and join the
    /// ISR.
    pub(crate) fn bound(
        &self,
        target: Offset,
        leader_end: Offset,
        isr: &[BrokerId],
        brokers: Option<&dyn ReplicationContext>,
    ) -> Offset {
        if InjectedBug::AnyFollowerCommits.is_injected() {
            let ends = self.replicas.iter().map(|replica| replica.log_end);
            return ends.max().map_or(target, |furthest| target.min(furthest));
        }
        let mut target = target;
        let mut times = None;
        for replica in &self.replicas {
            if replica.log_end >= target {
                continue;
            }
            let counts = self.is_in_maximal(isr, replica.id)
                || brokers.is_some_and(|brokers| {
                    let (now_ms, lag_max_ms) =
                        *times.get_or_insert_with(|| (brokers.now_ms(), brokers.lag_max_ms()));
                    replica.is_caught_up(leader_end, now_ms, lag_max_ms)
                        && replica.is_eligible(brokers)
                });
            if counts && !self.is_left_out(replica.id) {
                target = replica.log_end;
            }
        }
        target
    }

    /// The ISR members that are no longer caught up.
    pub(crate) fn out_of_sync(
        &self,
        leader_end: Offset,
        isr: &[BrokerId],
        now_ms: i64,
        lag_max_ms: i64,
    ) -> Vec<BrokerId> {
        let behind = |replica: &&RemoteReplica| {
            isr.contains(&replica.id) && !replica.is_caught_up(leader_end, now_ms, lag_max_ms)
        };
        self.replicas.iter().filter(behind).map(|replica| replica.id).collect()
    }

    /// Records that the leader appended `bytes` bytes that end at offset `end` and are still above
    /// the high watermark.
    pub(crate) fn note_appended(&mut self, end: Offset, bytes: usize) {
        let is_full = self.uncommitted.len() >= UNCOMMITTED_MAX;
        match self.uncommitted.back_mut().filter(|_| is_full) {
            Some(last) => *last = (end, last.1.saturating_add(bytes)),
            None => self.uncommitted.push_back((end, bytes)),
        }
    }

    /// Tells the followers' waiting fetches and idle fetch sessions that the leader appended
    /// `bytes` bytes. Adds the wakers to call to `woken`.
    pub(crate) fn wake(&mut self, bytes: usize, woken: &mut Vec<Waker>) {
        if !self.waiters.is_empty() {
            self.waiters.add(bytes, woken);
        }
        self.idle_sessions.notify(|waker| woken.push(waker));
    }

    /// Returns an upper bound on the bytes that consumers can newly read when the high watermark
    /// advances to `high_watermark`. If the new high watermark falls inside an append, that whole
    /// append is counted now and again at the next advance.
    pub(crate) fn take_readable(&mut self, high_watermark: Offset) -> usize {
        let mut bytes = 0_usize;
        while let Some((end, size)) = self.uncommitted.front() {
            bytes = bytes.saturating_add(*size);
            if *end > high_watermark {
                break;
            }
            self.uncommitted.pop_front();
        }
        bytes.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_sync_reports_keep_a_follower_in_sync_and_never_move_it_back() {
        let id = BrokerId::new(2);
        let report = FollowerFetch {
            wants_pointers: false,
            id,
            broker_epoch: NO_EPOCH,
            log_start: Offset::ZERO,
            arrived_ms: None,
            is_sync_report: true,
        };
        let mut replica = RemoteReplica::new(id);
        for now_ms in 0..100 {
            replica.note_fetch(&report, Offset::new(now_ms), Offset::new(now_ms + 3), now_ms);
        }
        assert!(replica.is_caught_up(Offset::new(103), 100, 10));

        for offset in [99, 50] {
            assert!(!replica.note_fetch(&report, Offset::new(offset), Offset::new(103), 200));
        }
        assert_eq!(replica.log_end, Offset::new(99));
        assert!(!replica.is_caught_up(Offset::new(103), 200, 10));
    }
}
