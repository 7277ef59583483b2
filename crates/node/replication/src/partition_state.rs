//! The state behind a partition's mutex: its role, log and waiting requests.
//!
//! Role transitions: `Offline -> Leader | Follower` and `Leader <-> Follower` on a registration
//! whose partition epoch is not older, and any role `-> Offline` when the log directory fails.
//!
//! Invariants: the high watermark never exceeds the log end offset, the durable offset (if only
//! synced records count), or `held_at` while a required flush is outstanding. It never decreases
//! while this node is the leader.

use crate::delayed_fetch::Waiters;
use crate::error::PartitionError;
use crate::follower_progress::Followers;
use crate::fsync_batching::Committer;
use crate::pending_maintenance::DirtyFlag;
use crate::replication_context::ReplicationContext;
use crate::round_progress::RoundProgress;
use crate::settings::{AckPolicy, Settings};
use crate::tail_cache::TailCache;
use crate::transaction_verification::Verifications;
use crate::write_age::AppendTimes;
use keld_env::{Clock, Monotonic};
use keld_log::PartitionLog;
use keld_record::Validated;
use keld_types::{BrokerId, InjectedBug, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use parking_lot::{Mutex, MutexGuard};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Waker};

/// This node's role for a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// This node is the leader.
    Leader(Leadership),
    /// Another node is the leader, or there is none.
    Follower {
        /// The leader, or [`BrokerId::NONE`].
        leader: BrokerId,
        /// The leader epoch.
        epoch: LeaderEpoch,
        /// The partition epoch.
        partition_epoch: PartitionEpoch,
    },
}

/// The epochs and ISR of a partition that this node leads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// The log end offset when the leader epoch started.
    pub epoch_start: Offset,
    /// In-sync replicas.
    pub isr: Vec<BrokerId>,
    /// How many replicas are assigned.
    pub replicas: usize,
    /// How many of those a reassignment is still filling. They do not raise the minimum ISR.
    pub filling: usize,
}

impl Role {
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        match self {
            Self::Leader(leadership) => leadership.epoch,
            Self::Follower { epoch, .. } => *epoch,
        }
    }

    pub(crate) fn partition_epoch(&self) -> PartitionEpoch {
        match self {
            Self::Leader(leadership) => leadership.partition_epoch,
            Self::Follower { partition_epoch, .. } => *partition_epoch,
        }
    }
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) partition: TopicPartition,
    pub(crate) local: BrokerId,
    pub(crate) role: Role,
    /// The replica's log. `None` while the log directory is offline, and after the partition is
    /// deleted.
    pub(crate) log: Option<PartitionLog>,
    /// Set while a truncation has taken `log`. The role is then `Follower`, and does not change.
    pub(crate) detached: Option<Box<DetachedLog>>,
    pub(crate) is_deleted: bool,
    pub(crate) settings: Arc<Settings>,
    /// A new leader epoch and its start offset that are not yet in the log's leader epoch cache.
    /// The first append or a background task writes them there. Losing an epoch without records in
    /// a crash is harmless, because the next epoch starts at the same offset.
    pub(crate) pending_epoch: Option<(LeaderEpoch, Offset)>,
    /// The offset that the high watermark must not pass until a flush required by `flush.messages`
    /// completes.
    pub(crate) held_at: Option<Offset>,
    /// The offset after the last append with `acks` 0 or 1. The producer of such an append does not
    /// wait for it to be committed.
    pub(crate) acknowledged_end: Offset,
    pub(crate) append_times: AppendTimes,
    /// The group committer that syncs the partitions of this log's directory to disk.
    pub(crate) committer: Option<Arc<Committer>>,
    /// Whether the partition is queued for the next group commit round.
    pub(crate) is_submitted: bool,
    /// Whether the partition was just moved to its current group committer. A log directory has
    /// two: one writes the write-ahead journal and the other syncs segment files. Each can hand a
    /// queued partition to the other.
    pub(crate) was_handed_over: bool,
    /// The bytes appended to the log since the partition's last disk sync was started.
    /// `bytes_in_round` is at least the bytes that become readable when a sync in flight completes.
    pub(crate) bytes_appended: usize,
    pub(crate) bytes_in_round: usize,
    /// The number of group commit rounds that are syncing this log. They complete in any order.
    pub(crate) rounds_in_flight: usize,
    pub(crate) waiters: Waiters,
    pub(crate) tail: TailCache,
    /// Requests waiting for the high watermark to reach an offset.
    pub(crate) commits: Vec<(Offset, Arc<CommitSlot>)>,
    /// The requests that wait until the log is synced to disk up to an offset, each with that
    /// offset.
    pub(crate) durables: Vec<(Offset, Arc<CommitSlot>)>,
    /// Requests waiting for the low watermark to reach an offset.
    pub(crate) deletions: Vec<(Offset, Arc<CommitSlot>)>,
    /// The leader's view of the partition's followers. Empty unless this node is the leader.
    pub(crate) followers: Followers,
    /// The partition's access to broker metadata and to the controller. `None` if replication is
    /// not enabled for the partition.
    pub(crate) brokers: Option<Arc<dyn ReplicationContext>>,
    /// The partition's transaction verifications. Before a producer's first write of a transaction,
    /// the leader asks the transaction coordinator whether the partition belongs to that
    /// transaction.
    pub(crate) verifications: Verifications,
    /// Whether the partition is on the node's list of partitions that need background maintenance.
    pub(crate) dirty: DirtyFlag,
    /// Whether a leader refuses requests, because remote storage may have records beyond its log.
    pub(crate) awaits_remote_end: bool,
    /// Set while this node leads an object partition.
    pub(crate) rounds: Option<Box<RoundProgress>>,
    /// Whether this replica has had all committed records as a follower.
    pub(crate) has_caught_up: bool,
    /// When this replica last began a leader epoch other than the partition's first.
    pub(crate) elected_at: Option<Monotonic>,
    /// Whether the metadata lists this replica outside the ISR.
    pub(crate) is_out_of_sync: bool,
    /// The offset below which consumers are refused, because listed records are not erased yet.
    pub(crate) unerased_end: Option<Offset>,
    /// Why the log could not be opened.
    pub(crate) offline_reason: Option<String>,
}

/// Describes a follower's log as it was when a truncation took it (`detached_log.rs`).
#[derive(Debug)]
pub(crate) struct DetachedLog {
    pub(crate) log_dir: PathBuf,
    pub(crate) log_start: Offset,
    pub(crate) last_stable: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) log_end: Offset,
    pub(crate) size_bytes: u64,
    pub(crate) segment_count: usize,
    pub(crate) producer_count: usize,
    /// One waker for each task that awaits the log's return.
    pub(crate) wakers: Vec<Waker>,
}

/// Holds the waker of a request that waits until one of the partition's offsets, such as the high
/// watermark, reaches a target. The waker is removed when the request is woken.
#[derive(Debug, Default)]
pub(crate) struct CommitSlot {
    waker: Mutex<Option<Waker>>,
    /// When the leader's disk sync completed, in monotonic nanoseconds, if the append then still
    /// waited for followers. Otherwise 0.
    synced_ns: AtomicU64,
}

impl CommitSlot {
    pub(crate) fn waker(&self) -> MutexGuard<'_, Option<Waker>> {
        self.waker.lock()
    }

    /// Records that the leader's disk sync completed at `at` while the append still waited for
    /// followers.
    pub(crate) fn note_synced(&self, at: Monotonic) {
        let ns = u64::try_from(at.as_nanos()).unwrap_or(u64::MAX).max(1);
        self.synced_ns.store(ns, Ordering::Relaxed);
    }

    /// When the leader's disk sync completed, if the append then still waited for followers.
    pub(crate) fn synced_at(&self) -> Option<Monotonic> {
        let ns = self.synced_ns.load(Ordering::Relaxed);
        (ns > 0).then(|| Monotonic::from_nanos(ns))
    }

    /// Stores the waiting request's waker. Returns `true` if no waker was stored before, in which
    /// case the caller must add this slot to the partition's wait list.
    pub(crate) fn arm(&self, context: &mut Context<'_>) -> bool {
        let mut waker = self.waker();
        match &mut *waker {
            Some(held) => {
                held.clone_from(context.waker());
                false
            }
            None => {
                *waker = Some(context.waker().clone());
                true
            }
        }
    }
}

impl State {
    /// Returns the partition's log, and the leader's epochs and ISR. Fails if this node is not the
    /// leader or the caller's leader epoch is not the current one.
    pub(crate) fn leader(
        &mut self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&mut PartitionLog, &Leadership), PartitionError> {
        self.check_epoch(current_leader_epoch)?;
        let (partition, broker) = (&self.partition, self.local);
        if self.is_deleted {
            return Err(PartitionError::Deleted { partition: partition.clone() });
        }
        let is_lost = self.is_suspended();
        let Role::Leader(leadership) = &self.role else {
            return Err(PartitionError::NotLeader { partition: partition.clone(), broker });
        };
        if is_lost {
            return Err(PartitionError::NotLeader { partition: partition.clone(), broker });
        }
        match &mut self.log {
            Some(log) => Ok((log, leadership)),
            None => Err(PartitionError::Offline { partition: partition.clone() }),
        }
    }

    /// Returns the partition's log and leader epoch, whether this node is the leader or a follower.
    /// Fails if the caller's leader epoch is not the current one.
    pub(crate) fn replica(
        &mut self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&mut PartitionLog, LeaderEpoch), PartitionError> {
        self.check_epoch(current_leader_epoch)?;
        let (partition, epoch) = (&self.partition, self.role.epoch());
        if self.is_deleted {
            return Err(PartitionError::Deleted { partition: partition.clone() });
        }
        if epoch == LeaderEpoch::NONE || self.is_suspended() || self.detached.is_some() {
            // The registration is missing or may be outdated, or the log is being truncated.
            let broker = self.local;
            return Err(PartitionError::NotLeader { partition: partition.clone(), broker });
        }
        match &mut self.log {
            Some(log) => Ok((log, epoch)),
            None => Err(PartitionError::Offline { partition: partition.clone() }),
        }
    }

    /// Whether this leader must refuse requests for now.
    fn is_suspended(&self) -> bool {
        (self.awaits_remote_end && matches!(self.role, Role::Leader(_))) || self.has_lost_lease()
    }

    /// Whether this leader's process was paused for so long that another broker may have become the
    /// leader. Always `false` for a partition with no other replicas.
    fn has_lost_lease(&self) -> bool {
        matches!(self.role, Role::Leader(_))
            && !self.followers.is_empty()
            && self.brokers.as_ref().is_some_and(|brokers| !brokers.holds_lease())
    }

    fn check_epoch(&self, found: Option<LeaderEpoch>) -> Result<(), PartitionError> {
        let current = self.role.epoch();
        let partition = || self.partition.clone();
        match found {
            Some(found) if found < current => {
                Err(PartitionError::FencedLeaderEpoch { partition: partition(), found, current })
            }
            Some(found) if found > current => {
                Err(PartitionError::UnknownLeaderEpoch { partition: partition(), found, current })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// `min.insync.replicas`, capped at the number of replicas.
    pub(crate) fn min_isr(&self, leadership: &Leadership) -> usize {
        if InjectedBug::MinIsrIgnored.is_injected() {
            return 1;
        }
        self.settings
            .min_insync_replicas
            .min(leadership.replicas.saturating_sub(leadership.filling).max(1))
    }

    /// Advances the high watermark as far as allowed. Returns whether it moved.
    pub(crate) fn advance_high_watermark(&mut self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        if leadership.isr.len() < self.min_isr(leadership) {
            return false;
        }
        let held_at = self.held_at;
        let only_durable = self.settings.ack_policy == AckPolicy::Durable;
        let Some(log_end) = self.log.as_ref().map(PartitionLog::log_end_offset) else {
            return false;
        };
        let (stored_end, followers_end) = (self.stored_end(log_end), self.followers_end(log_end));
        let Some(log) = &mut self.log else { return false };

        let mut target = held_at.map_or(stored_end, |held| held.min(stored_end));
        // A damaged log is never flushed, and takes no appends that would wait for it.
        let counts_all = InjectedBug::LeaderCountsUnsynced.is_injected();
        if only_durable && log.damaged().is_empty() && !counts_all {
            target = target.min(log.durable_offset());
        }
        if !self.followers.is_empty() {
            let brokers = self.brokers.as_deref();
            target = self.followers.bound(target, followers_end, &leadership.isr, brokers);
        }
        if target <= log.high_watermark() {
            return false;
        }
        log.set_high_watermark(target);
        true
    }

    /// Adds appended batches to the in-memory cache that serves caught-up consumers.
    pub(crate) fn note_appended(&mut self, batches: &[Validated]) {
        if let Some(log) = &self.log {
            self.tail.push(log, batches);
        }
    }

    /// Wakes every waiting request, after a change of role, log or log start offset.
    pub(crate) fn wake_all(&mut self) {
        self.waiters.complete();
        self.followers.waiters.complete();
        self.followers.idle_sessions.notify(Waker::wake);
        let slots = self.commits.drain(..).chain(self.durables.drain(..));
        for (_, slot) in slots.chain(self.deletions.drain(..)) {
            if let Some(waker) = slot.waker().take() {
                waker.wake();
            }
        }
    }

    /// Collects the wakers of the requests whose offset is now committed.
    pub(crate) fn take_committed(&mut self, woken: &mut Vec<Waker>) {
        let Some(log) = &self.log else { return };
        take_reached(&mut self.commits, log.high_watermark(), woken);
    }

    /// Whether the leader must still sync its own log to disk before the high watermark can reach
    /// the offset `required`.
    pub(crate) fn awaits_disk(&self, required: Offset) -> bool {
        let counts_durable =
            self.settings.ack_policy == AckPolicy::Durable || self.held_at.is_some();
        counts_durable && self.log.as_ref().is_some_and(|log| log.durable_offset() < required)
    }

    /// Notes the current time in each waiting append that is now synced to the leader's disk (up to
    /// offset `durable`) but still waits for followers.
    pub(crate) fn note_synced(&self, durable: Offset, clock: &dyn Clock) {
        let mut now = None;
        for (required, slot) in &self.commits {
            if *required <= durable && slot.synced_at().is_none() {
                slot.note_synced(*now.get_or_insert_with(|| clock.monotonic()));
            }
        }
    }

    /// Collects the wakers of the requests whose offset is now durable.
    pub(crate) fn take_durable(&mut self, woken: &mut Vec<Waker>) {
        let Some(log) = &self.log else { return };
        take_reached(&mut self.durables, log.durable_offset(), woken);
    }

    /// Returns the number of bytes that became readable for consumers when the high watermark last
    /// advanced. `bytes` is the number of bytes appended since the advance before that, and is the
    /// result if the partition has no followers.
    pub(crate) fn readable(&mut self, bytes: usize) -> usize {
        match &self.log {
            Some(log) if !self.followers.is_empty() => {
                self.followers.take_readable(log.high_watermark())
            }
            Some(_) | None => bytes,
        }
    }

    /// Advances the high watermark after a follower has fetched further. Adds the wakers of the
    /// requests that can now proceed to `woken`.
    pub(crate) fn advance_for_followers(&mut self, woken: &mut Vec<Waker>) {
        if self.advance_high_watermark() {
            let bytes = self.readable(self.bytes_appended);
            self.waiters.add(bytes, woken);
            self.take_committed(woken);
        }
    }

    /// Marks the partition as queued for the next group commit round and returns the committer to
    /// submit it to. Returns `None` if the partition is already queued, or needs no further round.
    pub(crate) fn submission(&mut self) -> Option<Arc<Committer>> {
        let committer = self.committer.as_ref().filter(|_| !self.is_submitted)?;
        if self.log.as_ref().is_some_and(PartitionLog::is_covered_by_journal_write) {
            return None;
        }
        self.is_submitted = true;
        Some(Arc::clone(committer))
    }

    /// Whether this leader has unsynced records that hold back the high watermark.
    pub(crate) fn awaits_durability(&self) -> bool {
        let only_durable = self.settings.ack_policy == AckPolicy::Durable;
        let is_leader = matches!(self.role, Role::Leader(_));
        let is_behind = |log: &PartitionLog| log.durable_offset() < log.log_end_offset();
        let usable = |log: &&PartitionLog| log.damaged().is_empty() && !log.is_failed();
        only_durable && is_leader && self.log.as_ref().filter(usable).is_some_and(is_behind)
    }

    /// Runs `work` on the log. If that moves the log start offset, as retention does, the followers'
    /// next responses report it even for an idle partition.
    pub(crate) fn with_log<T>(&mut self, work: impl FnOnce(&mut PartitionLog) -> T) -> Option<T> {
        let log = self.log.as_mut()?;
        let start = log.log_start_offset();
        let result = work(log);

        if log.log_start_offset() != start {
            self.followers.idle_sessions.notify(Waker::wake);
        }
        self.note_failure();
        Some(result)
    }

    /// Wakes all waiting requests if the log has failed.
    pub(crate) fn note_failure(&mut self) {
        if self.log.as_ref().is_some_and(PartitionLog::is_failed) {
            self.wake_all();
        }
    }
}

/// Removes the waiting requests whose offset is at or below `reached` from the wait list, and
/// collects their wakers.
pub(crate) fn take_reached(
    waiting: &mut Vec<(Offset, Arc<CommitSlot>)>,
    reached: Offset,
    woken: &mut Vec<Waker>,
) {
    waiting.retain(|(required, slot)| {
        let waits = *required > reached;
        if !waits {
            woken.extend(slot.waker().take());
        }
        waits
    });
}
