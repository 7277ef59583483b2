//! The local replica of one partition.

use crate::delayed_fetch::Waiters;
use crate::error::PartitionError;
use crate::follower_progress::Followers;
use crate::fsync_batching::GroupCommitters;
use crate::partition_state::{Leadership, Role, State};
use crate::pending_maintenance::{DirtyFlag, DirtyPartitions};
use crate::replication_context::ReplicationContext;
use crate::tail_cache::{TailCache, TailCaches};
use crate::write_age::AppendTimes;
use keld_env::Env;
use keld_log::{ExpectedFiles, LogConfig, LogError, PartitionLog};
use keld_metadata::PartitionRegistration;
use keld_types::{
    BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicId, TopicIdPartition, TopicPartition,
};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

pub use crate::settings::{AckPolicy, Mirror, Settings};

/// The local replica of one partition. All state is behind one mutex, which is held only for memory
/// and page cache work and never across a sync or an await.
#[derive(Debug)]
pub struct Partition {
    pub(crate) env: Env,
    committers: Arc<GroupCommitters>,
    /// A weak reference to this partition, with which it adds itself to the queue for disk syncs
    /// (group commit).
    this: Weak<Partition>,
    topic_partition: TopicPartition,
    topic_id: TopicId,
    /// The replica's mutable state. Lock it through [`Self::state`], which also marks the partition
    /// as needing background maintenance.
    state: Mutex<State>,
    /// Notified when a truncation has returned the log.
    pub(crate) reattached: Condvar,
    /// Whether the settings have [`AckPolicy::Durable`], so that `prepare_roll` needs no lock.
    pub(crate) is_durable: AtomicBool,
}

/// The local replica's role after it has applied the partition's latest metadata (leader, epochs
/// and ISR) from the controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Applied {
    /// The partition's metadata update had an older partition epoch than the replica's and was
    /// ignored.
    Stale,
    /// This node is the leader.
    Leader {
        /// Whether the leader epoch changed.
        is_new_epoch: bool,
    },
    /// This node is a follower.
    Follower {
        /// The leader, or [`BrokerId::NONE`] if there is none.
        leader: BrokerId,
        /// Whether the leader epoch changed. Fetching then restarts, even with the same leader.
        is_new_epoch: bool,
    },
}

impl Partition {
    /// Creates the local replica of a partition. It has no leader until the partition's metadata
    /// from the controller is applied. `log` is `None` if the log directory is offline.
    pub fn new(
        committers: &Arc<GroupCommitters>,
        topic_partition: TopicPartition,
        topic_id: TopicId,
        local: BrokerId,
        settings: Settings,
        log: Option<PartitionLog>,
    ) -> Arc<Self> {
        let mut log = log;
        if let Some(log) = &mut log {
            log.set_config(settings.log_config());
        }
        let committer = log.as_ref().map(|log| committers.of(log.log_dir()));
        let is_durable = AtomicBool::new(settings.ack_policy == AckPolicy::Durable);
        let state = State {
            partition: topic_partition.clone(),
            local,
            role: Role::Follower {
                leader: BrokerId::NONE,
                epoch: LeaderEpoch::NONE,
                partition_epoch: PartitionEpoch::new(-1),
            },
            log,
            detached: None,
            is_deleted: false,
            settings: Arc::new(settings),
            pending_epoch: None,
            held_at: None,
            acknowledged_end: Offset::ZERO,
            append_times: AppendTimes::NONE,
            committer,
            is_submitted: false,
            was_handed_over: false,
            bytes_appended: 0,
            bytes_in_round: 0,
            rounds_in_flight: 0,
            waiters: Waiters::default(),
            tail: TailCache::default(),
            commits: Vec::new(),
            durables: Vec::new(),
            deletions: Vec::new(),
            verifications: Default::default(),
            followers: Followers::default(),
            brokers: None,
            dirty: DirtyFlag::default(),
            awaits_remote_end: false,
            rounds: None,
            has_caught_up: false,
            elected_at: None,
            is_out_of_sync: false,
            unerased_end: None,
            offline_reason: None,
        };
        Arc::new_cyclic(|this| Self {
            env: committers.env().clone(),
            committers: Arc::clone(committers),
            this: this.clone(),
            topic_partition,
            topic_id,
            state: Mutex::new(state),
            reattached: Condvar::new(),
            is_durable,
        })
    }

    /// The topic name and partition index.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// The topic ID.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// The topic ID and partition index.
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.topic_id, partition: self.topic_partition.partition }
    }

    /// A strong reference to this partition, or `None` while it is being dropped.
    pub(crate) fn this(&self) -> Option<Arc<Self>> {
        self.this.upgrade()
    }

    /// Locks the partition's state for modification and marks the partition as needing background
    /// maintenance.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.locked();
        state.dirty.set(|| self.id());
        state
    }

    /// Locks the partition's state without marking the partition as needing background maintenance.
    /// Blocks while a truncation has the log.
    pub(crate) fn locked(&self) -> MutexGuard<'_, State> {
        let mut state = self.locked_now();
        self.reattached.wait_while(&mut state, |state| state.detached.is_some());
        state
    }

    /// Like [`state`](Self::state), for the callers that [`locked_now`](Self::locked_now) allows.
    pub(crate) fn state_now(&self) -> MutexGuard<'_, State> {
        let mut state = self.locked_now();
        state.dirty.set(|| self.id());
        state
    }

    /// Like [`peek`](Self::peek), for the callers that [`locked_now`](Self::locked_now) allows.
    pub(crate) fn peek_now<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.locked_now())
    }

    /// Locks the state without waiting for a truncation. The caller must not change a follower's
    /// role or settings, or take its missing log for an offline one.
    pub(crate) fn locked_now(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Runs `look` on the partition's state without marking the partition as needing background
    /// maintenance.
    pub(crate) fn peek<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.locked())
    }

    /// Like [`peek`](Self::peek), but returns `None` instead of waiting for the lock, which a write
    /// to a hung disk can hold.
    pub(crate) fn try_peek<T>(&self, look: impl FnOnce(&State) -> T) -> Option<T> {
        let state = self.state.try_lock()?;
        state.detached.is_none().then(|| look(&state))
    }

    /// Runs background maintenance on the log and clears the partition's dirty flag. `work` runs
    /// under the partition lock and must not block. Returns `None` if the log directory is offline.
    pub fn keep<T>(&self, work: impl FnOnce(&mut PartitionLog) -> T) -> Option<T> {
        let mut state = self.locked();
        state.dirty.clear();
        state.with_log(work)
    }

    /// Adds the partition to `touched`, the node's list of partitions that need background
    /// maintenance, now and whenever the partition is modified.
    pub fn report_to(&self, touched: &Arc<DirtyPartitions>) {
        let mut state = self.locked();
        state.dirty = DirtyFlag::on(Arc::clone(touched));
        state.dirty.set(|| self.id());
    }

    /// Lets the partition cache its most recent batches in memory for consumers that read at the
    /// log end. `tails` holds the node-wide memory budget of these caches.
    pub fn enable_tail_cache(&self, tails: &Arc<TailCaches>) {
        self.state().tail.allow(tails);
    }

    /// Whether this node leads or follows the partition, with the current epochs.
    pub fn role(&self) -> Role {
        self.peek_now(|state| state.role.clone())
    }

    /// The leader as far as this replica knows, and its epoch.
    pub fn leader_and_epoch(&self) -> (BrokerId, LeaderEpoch) {
        self.peek_now(|state| match &state.role {
            Role::Leader(leadership) => (state.local, leadership.epoch),
            Role::Follower { leader, epoch, .. } => (*leader, *epoch),
        })
    }

    /// When this replica last began a leader epoch other than the partition's first.
    pub fn elected_at(&self) -> Option<keld_env::Monotonic> {
        self.peek_now(|state| state.elected_at)
    }

    /// Applies the partition's metadata from the controller, which may change this replica's role
    /// or the ISR. Ignores metadata with an older partition epoch.
    pub fn apply(&self, registration: &PartitionRegistration) -> Applied {
        let mut state = self.state();
        if registration.partition_epoch < state.role.partition_epoch() {
            return Applied::Stale;
        }
        if registration.replicas.len() > 1 && !state.settings.log.replicated {
            Arc::make_mut(&mut state.settings).log.replicated = true;
            if let Some(log) = &mut state.log {
                log.set_config(LogConfig { replicated: true, ..log.config().clone() });
            }
        }
        state.is_out_of_sync = !registration.isr.contains(&state.local);
        state.has_caught_up &= !state.is_out_of_sync;
        if let State { role: Role::Leader(held), followers, .. } = &mut *state {
            followers.note_removals(&held.isr, &registration.isr);
        }
        let mut must_commit = false;
        let is_new_epoch = registration.leader_epoch > state.role.epoch();
        let leader = registration.leader;
        let applied = if leader == state.local {
            let was_leader = matches!(state.role, Role::Leader(_));
            let log_end = state.log.as_ref().map_or(Offset::ZERO, PartitionLog::log_end_offset);
            if is_new_epoch {
                // Record the epoch even if it never gets a record, so that a follower with a lost
                // epoch learns where to truncate.
                let is_mirror = state.settings.mirror.is_some();
                state.pending_epoch = (!is_mirror).then_some((registration.leader_epoch, log_end));
                let is_first_epoch = registration.leader_epoch == LeaderEpoch::new(0);
                state.elected_at = (!is_first_epoch).then(|| self.env.clock.monotonic());
            }
            let epoch_start = match &state.role {
                Role::Leader(held) if !is_new_epoch => held.epoch_start,
                Role::Leader(_) | Role::Follower { .. } => log_end,
            };
            // The controller may elect a replica from either ELR, so the high watermark waits for it.
            let eligible = [&registration.isr, &registration.elr, &registration.last_known_elr];
            let is_filling = |id: &&BrokerId| !eligible.iter().any(|set| set.contains(id));
            state.role = Role::Leader(Leadership {
                epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
                epoch_start,
                isr: registration.isr.clone(),
                replicas: registration.replicas.len(),
                filling: registration.adding_replicas.iter().filter(is_filling).count(),
            });
            let local = state.local;
            state.followers.assign(local, registration, log_end);
            // A newer partition epoch resolves the pending ISR change. A late or repeated copy of
            // the registration it was based on does not, because the controller may be applying the
            // change now.
            state
                .followers
                .pending
                .take_if(|change| change.partition_epoch != registration.partition_epoch);
            if is_new_epoch && !state.followers.is_empty() {
                let now_ms = state.brokers.as_ref().map_or(0, |brokers| brokers.now_ms());
                state.followers.reset(now_ms, epoch_start, !was_leader, &registration.isr);
            }
            if is_new_epoch {
                state.restart_rounds(self.id());
            }
            state.advance_high_watermark();
            must_commit = state.awaits_durability();
            Applied::Leader { is_new_epoch }
        } else {
            state.role = Role::Follower {
                leader: registration.leader,
                epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
            };
            state.held_at = None;
            state.acknowledged_end = Offset::ZERO;
            state.rounds = None;
            state.pending_epoch = None;
            state.followers.clear();
            Applied::Follower { leader, is_new_epoch }
        };
        state.wake_all();
        drop(state);
        if must_commit {
            self.start_flush();
        }
        applied
    }

    /// Whether the metadata lists this replica outside the ISR.
    pub fn is_out_of_sync(&self) -> bool {
        self.peek_now(|state| state.is_out_of_sync)
    }

    /// Connects the partition to broker metadata and the controller, which enables replication.
    pub fn replicate_with(&self, brokers: Arc<dyn ReplicationContext>) {
        self.state().brokers = Some(brokers);
    }

    /// Writes the current leader epoch to the log's leader epoch cache, if the epoch is new and no
    /// append has written it yet. May block the thread.
    pub fn write_epoch(&self) -> Result<(), PartitionError> {
        let mut state = self.state();
        let Some((epoch, start)) = state.pending_epoch else { return Ok(()) };
        let Some(log) = &mut state.log else { return Ok(()) };
        let written = log.assign_epoch(epoch, start);
        state.pending_epoch = None;
        state.note_failure();
        Ok(written?)
    }

    /// Applies new topic settings.
    pub fn configure(&self, mut settings: Settings) {
        let mut state = self.state();
        // The topic's settings do not show a single partition that has gained replicas.
        settings.log.replicated |= state.settings.log.replicated;
        let config = settings.log_config();
        let (was_mirror, is_mirror) = (state.settings.mirror.is_some(), settings.mirror.is_some());
        self.is_durable.store(settings.ack_policy == AckPolicy::Durable, Ordering::Relaxed);
        state.settings = Arc::new(settings);
        if was_mirror != is_mirror
            && let (Role::Leader(leadership), Some(log)) = (&state.role, &state.log)
        {
            // The records from here on switch between this cluster's epochs and the source's.
            let begun = (leadership.epoch, log.log_end_offset());
            state.pending_epoch = (!is_mirror).then_some(begun);
        }
        if let Some(log) = &mut state.log {
            log.set_config(config);
        }
        // Followers that waited for a round can now have the records.
        if state.update_rounds(self.id()) | state.advance_high_watermark() {
            state.wake_all();
        }
        let must_commit = state.awaits_durability();
        drop(state);
        if must_commit {
            self.start_flush();
        }
    }

    /// The current topic settings.
    pub fn settings(&self) -> Arc<Settings> {
        self.peek_now(|state| Arc::clone(&state.settings))
    }

    /// Runs `work` on the partition's log under the partition lock, so `work` must not block.
    /// Returns `None` while the log directory is offline.
    pub fn with_log<T>(&self, work: impl FnOnce(&mut PartitionLog) -> T) -> Option<T> {
        self.state().with_log(work)
    }

    /// The number of producers whose state this replica keeps in memory.
    pub fn producer_count(&self) -> usize {
        self.peek_now(|state| match &state.detached {
            Some(log) => log.producer_count,
            None => state.log.as_ref().map_or(0, PartitionLog::producer_count),
        })
    }

    /// Whether [`log_dir`](Self::log_dir) is `dir`. Never waits: `false` if the partition is locked.
    pub fn has_log_dir(&self, dir: Option<&Path>) -> bool {
        self.try_peek(|state| state.log.as_ref().map(PartitionLog::log_dir) == dir).unwrap_or(false)
    }

    /// The replica's log directory, or `None` while it is offline.
    pub fn log_dir(&self) -> Option<PathBuf> {
        self.peek_now(|state| match &state.detached {
            Some(log) => Some(log.log_dir.clone()),
            None => state.log.as_ref().map(|log| log.log_dir().to_owned()),
        })
    }

    /// Whether the replica's log is available for reads and writes.
    pub fn is_online(&self) -> bool {
        self.peek_now(|state| {
            state.detached.is_some() || state.log.as_ref().is_some_and(|log| !log.is_failed())
        })
    }

    /// Records why the log could not be opened.
    pub fn set_offline(&self, reason: String) {
        self.locked().offline_reason = Some(reason);
    }

    /// Gives a replica that was created without a log its log. Like a new replica, it then has no
    /// leader until the partition's metadata is applied.
    pub fn set_online(&self, mut log: PartitionLog) {
        let mut state = self.state();
        log.set_config(state.settings.log_config());
        state.committer = Some(self.committers.of(log.log_dir()));
        state.log = Some(log);
        state.rounds_in_flight = 0;
        state.offline_reason = None;
        (state.rounds, state.has_caught_up) = (None, false);
        state.role = Role::Follower {
            leader: BrokerId::NONE,
            epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch::new(-1),
        };
        state.pending_epoch = None;
        state.followers.clear();
    }

    /// Finds segment files that were removed or truncated externally, so that
    /// [`trouble`](Self::trouble) reports them before any read fails. Blocks.
    pub fn check_files(&self) -> Result<(), LogError> {
        let expected = self.peek(|state| state.log.as_ref().map(PartitionLog::expected_files));
        for base in expected.iter().flat_map(ExpectedFiles::suspects) {
            let checked = self.with_log(|log| log.staging_marks(|log| log.check_segment(base)));
            self.write_marks();
            checked.transpose()?;
        }
        Ok(())
    }

    /// Returns a message about any problem that affects only this replica, such as lost records or
    /// a log that failed to open. An offline log directory is not reported here. May do file I/O.
    pub fn trouble(&self) -> Option<String> {
        let mut state = self.locked();
        match &mut state.log {
            Some(log) => log.trouble(),
            None => state.offline_reason.clone().filter(|_| !state.is_deleted),
        }
    }

    /// Marks the partition as deleted, wakes all waiting requests and returns the log.
    pub fn delete(&self) -> Option<PartitionLog> {
        let mut state = self.state();
        state.is_deleted = true;
        let log = state.log.take();
        state.wake_all();
        log
    }

    /// Removes the log from the partition and returns it. Used after a log directory has failed,
    /// and at shutdown.
    pub fn take_log(&self) -> Option<PartitionLog> {
        let mut state = self.state();
        let log = state.log.take();
        state.wake_all();
        log
    }

    /// Like [`with_log`](Self::with_log), but `work` may replace the log with one in another log
    /// directory.
    pub fn exchange_log<T>(&self, work: impl FnOnce(&mut PartitionLog) -> T) -> Option<T> {
        let mut state = self.state();
        let log = state.log.as_mut()?;
        let before = log.log_dir().to_owned();
        let result = work(log);
        let (now, log_end) = (log.log_dir().to_owned(), log.log_end_offset());
        state.note_failure();
        if now == before {
            return Some(result);
        }
        if let Some((_, start)) = &mut state.pending_epoch {
            *start = log_end;
        }
        state.committer = Some(self.committers.of(&now));
        // A round of the old directory's committer does not sync the new log.
        state.is_submitted = false;
        state.rounds_in_flight = 0;
        state.advance_high_watermark();
        state.wake_all();
        let must_commit = state.held_at.is_some() || state.awaits_durability();
        drop(state);
        if must_commit {
            self.start_flush();
        }
        Some(result)
    }

    /// Wakes all waiting requests, for example at shutdown.
    pub fn wake(&self) {
        self.state_now().wake_all();
    }
}

#[cfg(test)]
pub(crate) mod tests;
