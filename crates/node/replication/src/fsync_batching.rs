//! Group commit: the partitions of a log directory share rounds of disk syncs.
//!
//! A directory has two committers that run independently. One writes small appends to the journal
//! ([`journal_routing`]) and the other syncs segment files ([`segment_syncs`]), so a small append does
//! not wait for a round of bulk data. A partition belongs to one of them at a time.
//!
//! A round takes every queued partition, prepares each under its lock, syncs them all, completes
//! each under its lock, and then wakes the waiting requests. Appends made meanwhile go into the next
//! round, so a request waits for at most two rounds. Rounds run on sync threads, except for journal
//! rounds that need not block ([`worker_rounds`]).
//!
//! If no request is waiting (`acks=1` and no consumer at the log end), a round is delayed by up to
//! 5 ms or 1 MiB. Otherwise a round lingers briefly for the clients that the previous round
//! acknowledged ([`linger`]), a journal round only on a slow disk ([`journal_linger`]). Without that,
//! the clients split into two alternating groups and each round syncs half of what it could.
//!
//! ```text
//! Idle → Lazy → Running → Idle | Lazy
//!    └────────────↑
//! ```
//!
//! On a slow disk, additional journal rounds run beside these regular ones ([`overlapping_rounds`]).
//!
//! Invariants: a committer has at most one regular round in flight, a partition is queued at most
//! once, and the phase is not `Idle` while any partition is queued.

mod checkpoints;
mod journal_bypass;
mod journal_linger;
mod journal_routing;
mod linger;
mod overlap_policy;
mod overlapping_rounds;
mod running_rounds;
mod segment_syncs;
mod worker_choice;
mod worker_rounds;
mod write_cost;

use journal_routing::{CommitterRole, SharedJournal};
use keld_env::{Device, Env, Monotonic, Volume, Wakeup};
use keld_log::{
    FlushJob, FlushOutcome, Journal, JournalWrite, JournaledFlush, LogError, PartitionLog,
};
use linger::Linger;
use overlap_policy::WRITES_MAX;
use parking_lot::{Mutex, MutexGuard};
use segment_syncs::{SYNC_THREADS_MAX, SyncCosts};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// The longest that the disk sync of appended records is delayed when no request waits for it. The
/// sync also starts once `LAZY_BYTES` bytes have been appended.
const LAZY_DELAY: Duration = Duration::from_millis(5);
const LAZY_BYTES: usize = 1 << 20;

/// A list with an item for each partition of a round. A round of one or two allocates nothing.
type RoundList<T> = SmallVec<T, 2>;

/// A partition as a group commit round sees it.
pub(crate) trait Participant: Send + Sync + std::fmt::Debug {
    /// Adds the partition's log to a round. Returns `None` if there is nothing to sync.
    fn prepare_commit(&self, round: &mut RoundPlan<'_, '_>) -> Option<PreparedFlush>;

    /// Applies the result of the log's sync, and adds the wakers of waiting requests to `woken`.
    fn complete_commit(&self, outcome: FlushOutcome, now_ms: i64, woken: &mut Vec<Waker>);
}

/// A node's group committers, by log directory. Each syncs the appends of its directory's
/// partitions to disk in shared rounds.
#[derive(Debug)]
pub struct GroupCommitters {
    env: Env,
    by_dir: Mutex<BTreeMap<PathBuf, Arc<Committer>>>,
    has_several_dirs: Arc<AtomicBool>,
}

/// Syncs the appends of one log directory's partitions to disk in shared rounds (group commit).
#[derive(Debug)]
pub(crate) struct Committer {
    env: Env,
    /// Whether this committer syncs segments or writes the journal. Unset if there is no journal.
    role: OnceLock<CommitterRole>,
    /// The volume of the log directory, through which all its files can be synced in one call.
    /// `None` where volumes cannot be synced as a whole.
    volume: Option<Arc<dyn Volume>>,
    queue: Mutex<Queue>,
    /// Wakes a round of disk syncs (group commit) that is waiting for more appends to arrive.
    /// Signalled when as many appends as expected have arrived.
    wakeup: Arc<dyn Wakeup>,
    /// The measured costs of syncing files and whole volumes. Only the group commit round in flight
    /// uses them.
    costs: Mutex<SyncCosts>,
    /// Decides how long a group commit round waits for further appends before it syncs. Only the
    /// round in flight uses it.
    linger: Mutex<Linger>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: RoundList<Arc<dyn Participant>>,
    /// The number and size of the appends that are queued for the next group commit round.
    demand: CommitDemand,
    /// The number of appends expected in the next group commit round: those of the last round plus
    /// those that arrived during it.
    expected: usize,
    phase: Phase,
    /// Whether a group commit round is delaying its start until the expected appends have arrived.
    is_gathering: bool,
    /// Whether a timer thread is running for a delayed disk sync. When the timer fires, the thread
    /// starts a round of disk syncs if partitions are still queued and no round is running.
    has_sleeper: bool,
    /// When the last round ended.
    last_round: Monotonic,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// Partitions are queued for a disk sync, but no request waits for the sync, so it is delayed.
    Lazy,
    /// A group commit round is syncing partitions to disk.
    Running,
}

/// The number of appends, and their total bytes, that are queued for the next round of disk syncs
/// (group commit).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct CommitDemand {
    pub(crate) appends: usize,
    pub(crate) bytes: usize,
    /// Whether a request is waiting for these appends to be synced to disk.
    pub(crate) is_awaited: bool,
}

/// A group commit round that is being prepared, to which each queued partition adds its log.
pub(crate) struct RoundPlan<'a, 'j> {
    pub(crate) committer: &'a Arc<Committer>,
    /// The journal record under construction, if this is a round of the journal's committer.
    record: Option<&'a mut JournalWrite<'j>>,
}

/// The partitions of a round, once each has added its log.
struct PreparedRound {
    journaled: RoundList<(Arc<dyn Participant>, JournaledFlush)>,
    jobs: Vec<(Arc<dyn Participant>, FlushJob)>,
    appends: usize,
}

/// The way in which a group commit round deals with one partition's log.
pub(crate) enum PreparedFlush {
    /// The log's new bytes are in the round's journal record.
    Journaled(JournaledFlush),
    /// The round syncs the log's files.
    Sync(Box<FlushJob>),
    /// The partition must be queued with the log directory's other committer.
    HandOver(Arc<Committer>),
}

impl GroupCommitters {
    /// Creates a node's empty set of group committers. A log directory's committer is created when
    /// the directory's first partition needs it.
    pub fn new(env: Env) -> Arc<Self> {
        Arc::new(Self { env, by_dir: Mutex::default(), has_several_dirs: Arc::default() })
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// Returns the group committer that syncs the partitions of the log directory `dir`.
    pub(crate) fn of(&self, dir: &Path) -> Arc<Committer> {
        let mut by_dir = self.by_dir.lock();
        if let Some(held) = by_dir.get(dir) {
            return Arc::clone(held);
        }
        let volume = self.env.disk.volume(dir);
        let volume = volume.inspect_err(|error| {
            tracing::debug!(
                dir = %dir.display(), %error,
                "cannot sync the whole volume; syncing each file instead"
            );
        });
        let committer = Committer::new(&self.env, volume.ok());
        by_dir.insert(dir.to_owned(), Arc::clone(&committer));
        self.has_several_dirs.store(by_dir.len() > 1, Ordering::Relaxed);
        // Each directory also has its journal rounds, and a timer for each committer.
        self.env.spawn.reserve_urgent(by_dir.len() * (SYNC_THREADS_MAX + WRITES_MAX + 2));
        committer
    }

    /// Lets the partitions in the log directory of `journal` commit small appends through it.
    /// Their segments are synced at least once per `checkpoint_period`.
    pub fn use_journal(&self, journal: Arc<Journal>, checkpoint_period: Duration) {
        let segments = self.of(journal.log_dir());
        let writer = Committer::new(&self.env, None);
        SharedJournal::start(
            &segments,
            writer,
            journal,
            checkpoint_period,
            Arc::clone(&self.has_several_dirs),
        );
    }

    /// The disk of the log directory `dir`, if it is known.
    pub fn device(&self, dir: &Path) -> Option<Arc<Device>> {
        self.by_dir.lock().get(dir)?.volume.as_ref()?.device().cloned()
    }

    /// Returns, for each log directory, the typical duration of one round of disk syncs (group
    /// commit), from the round's first sync to its completion. It is that of the directory's
    /// committer that ran last.
    pub fn rounds(&self) -> Vec<(PathBuf, Duration)> {
        let of = |(dir, segments): (&PathBuf, &Arc<Committer>)| {
            let journal = segments.role.get().and_then(CommitterRole::other);
            let last_round = |committer: &Committer| committer.queue.lock().last_round;
            let journal = journal.filter(|journal| last_round(journal) > last_round(segments));
            let round = journal.as_ref().unwrap_or(segments).linger.lock().round();
            (dir.clone(), round)
        };
        self.by_dir.lock().iter().map(of).collect()
    }
}

impl RoundPlan<'_, '_> {
    /// Adds a log to the round. Returns `None` if it has nothing to flush. `was_handed_over` means
    /// that the other committer has just declined the log.
    pub(crate) fn add(
        &mut self,
        log: &mut PartitionLog,
        was_handed_over: bool,
    ) -> Result<Option<PreparedFlush>, LogError> {
        match (self.committer.role.get(), &mut self.record) {
            (Some(role), Some(record)) => return Ok(role.journal_or_hand_over(log, record)),
            (Some(role), None) => {
                if let Some(other) = role.offer(log, was_handed_over) {
                    return Ok(Some(PreparedFlush::HandOver(other)));
                }
            }
            (None, _) => {}
        }
        Ok(log.prepare_flush()?.map(|job| PreparedFlush::Sync(Box::new(job))))
    }
}

impl Committer {
    fn new(env: &Env, volume: Option<Arc<dyn Volume>>) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            role: OnceLock::new(),
            volume,
            queue: Mutex::default(),
            wakeup: env.spawn.bell(),
            costs: Mutex::default(),
            linger: Mutex::default(),
        })
    }

    /// Queues a partition and its appends for the next group commit round. Pass `None` as the
    /// partition if it is already queued.
    pub(crate) fn submit(
        self: &Arc<Self>,
        partition: Option<Arc<dyn Participant>>,
        demand: CommitDemand,
    ) {
        let mut queue = self.queue.lock();
        queue.waiting.extend(partition);
        queue.demand.appends += demand.appends;
        queue.demand.bytes += demand.bytes;
        queue.demand.is_awaited |= demand.is_awaited;
        if queue.is_gathering && queue.is_complete() {
            queue.is_gathering = false;
            self.wakeup.ring();
        }
        if queue.phase == Phase::Running {
            return self.overlap_if_due(queue);
        }
        if queue.waiting.is_empty() {
            return;
        }
        if self.enter_next_phase(queue) && !self.start_on_worker() {
            self.start_on_thread();
        }
    }

    /// Returns `true` if the caller must run a round now. Otherwise schedules a delayed round for
    /// the queued partitions, or makes the committer idle if there are none.
    fn enter_next_phase(self: &Arc<Self>, mut queue: MutexGuard<'_, Queue>) -> bool {
        let phase = if queue.waiting.is_empty() {
            Phase::Idle
        } else if queue.is_due() {
            Phase::Running
        } else {
            Phase::Lazy
        };
        queue.phase = phase;

        if phase == Phase::Lazy && !std::mem::replace(&mut queue.has_sleeper, true) {
            drop(queue);
            let this = Arc::clone(self);
            self.env.spawn.urgent("commit", Box::new(move || this.sleep()));
        }
        phase == Phase::Running
    }

    /// Decides after a round whether the next one follows at once.
    fn is_round_due(self: &Arc<Self>) -> bool {
        self.enter_next_phase(self.queue.lock())
    }

    fn start_on_thread(self: &Arc<Self>) {
        let this = Arc::clone(self);
        self.env.spawn.urgent("commit", Box::new(move || this.run()));
    }

    /// Signals that a request now waits for the queued appends, so that their disk sync is no
    /// longer delayed.
    pub(crate) fn expedite(self: &Arc<Self>) {
        self.submit(None, CommitDemand { is_awaited: true, ..CommitDemand::default() });
    }

    /// Starts a group commit round after `LAZY_DELAY`, unless a round has started by then.
    fn sleep(self: Arc<Self>) {
        self.env.spawn.pause(LAZY_DELAY);
        let mut queue = self.queue.lock();
        queue.has_sleeper = false;
        if queue.phase == Phase::Lazy {
            queue.phase = Phase::Running;
            drop(queue);
            self.run();
        }
    }

    /// Runs one group commit round, then further rounds for as long as one is due.
    fn run(self: Arc<Self>) {
        if self.round() {
            self.run_due_rounds();
        }
        // Otherwise the last sync thread to finish continues.
    }

    /// Runs rounds on this thread until none is due, or until a worker or another thread continues.
    fn run_due_rounds(self: Arc<Self>) {
        while self.is_round_due() && !self.start_on_worker() && self.round() {}
    }

    /// Runs one group commit round. Returns `false` if other threads are still syncing the round's
    /// partitions.
    fn round(self: &Arc<Self>) -> bool {
        if let Some(shared) = self.journal() {
            if let Some(linger_time) = self.journal_linger(shared) {
                let all_came = self.wait(self.env.clock.monotonic() + linger_time);
                shared.policies.lock().linger.note_wait(all_came);
            }
            self.run_journal_round(shared);
            return true;
        }

        self.gather();
        let round = self.prepare(None);
        self.sync(round.jobs, round.appends)
    }

    /// Takes the queued partitions, and lets each add its log to the round.
    fn prepare(self: &Arc<Self>, record: Option<&mut JournalWrite<'_>>) -> PreparedRound {
        let (partitions, demand) = {
            let mut queue = self.queue.lock();
            (std::mem::take(&mut queue.waiting), std::mem::take(&mut queue.demand))
        };
        let mut plan = RoundPlan { committer: self, record };
        let mut journaled = RoundList::new();
        let (mut jobs, mut handed_over) = (Vec::new(), Vec::new());
        for partition in partitions {
            match partition.prepare_commit(&mut plan) {
                Some(PreparedFlush::Journaled(flush)) => journaled.push((partition, flush)),
                Some(PreparedFlush::Sync(job)) => jobs.push((partition, *job)),
                Some(PreparedFlush::HandOver(other)) => handed_over.push((partition, other)),
                None => {}
            }
        }
        let appends = demand.appends.saturating_sub(handed_over.len());
        for (partition, other) in handed_over {
            // The appends have had their delay here, so the other committer starts at once.
            let demand = CommitDemand { appends: 1, bytes: LAZY_BYTES, ..demand };
            other.submit(Some(partition), demand);
        }
        PreparedRound { journaled, jobs, appends }
    }

    /// Briefly delays a round of disk syncs (group commit), so that clients that were acknowledged
    /// by the previous round can send their next appends in time to share this one.
    fn gather(&self) {
        if self.queue.lock().is_complete() {
            return;
        }
        let linger_time = self.linger.lock().linger_time();
        if linger_time.is_zero() {
            return;
        }
        let until = self.env.clock.monotonic() + linger_time;
        let all_came = self.wait(until);
        self.linger.lock().note_wait(all_came);
    }

    /// Waits until all appends that are expected in the next group commit round have arrived, or
    /// until the time `until`. Returns whether the appends arrived.
    fn wait(&self, until: Monotonic) -> bool {
        loop {
            let left = until.saturating_sub(self.env.clock.monotonic());
            {
                let mut queue = self.queue.lock();
                let is_complete = queue.is_complete();
                queue.is_gathering = !is_complete && !left.is_zero();
                if !queue.is_gathering {
                    return is_complete;
                }
            }
            if !self.wakeup.wait(left) {
                let mut queue = self.queue.lock();
                queue.is_gathering = false;
                return queue.is_complete();
            }
        }
    }

    /// Ends a round of disk syncs (group commit): applies each partition's sync result, then wakes
    /// the requests that waited for the syncs. All syncs must have ended before the call.
    fn complete(
        &self,
        outcomes: impl IntoIterator<Item = (Arc<dyn Participant>, FlushOutcome)>,
        appends: usize,
        begun: Monotonic,
    ) {
        let now_ms = self.env.clock.wall_ms();
        let mut woken: Vec<Waker> = Vec::new();
        let mut has_synced = false;
        for (partition, outcome) in outcomes {
            partition.complete_commit(outcome, now_ms, &mut woken);
            has_synced = true;
        }
        let now = self.env.clock.monotonic();
        if has_synced {
            self.linger.lock().note_round(now - begun);
        }
        {
            let mut queue = self.queue.lock();
            queue.last_round = now;
            queue.expected = appends + queue.demand.appends;
        }
        woken.into_iter().for_each(Waker::wake);
        self.role.get().into_iter().for_each(CommitterRole::schedule_maintenance);
    }
}

impl Queue {
    /// Whether the next round of disk syncs (group commit) can start without waiting for more
    /// appends to arrive.
    fn is_complete(&self) -> bool {
        !self.demand.is_awaited || self.demand.appends >= self.expected
    }

    /// Whether the next group commit round must begin now.
    fn is_due(&self) -> bool {
        self.demand.is_awaited || self.demand.bytes >= LAZY_BYTES
    }
}

#[cfg(test)]
mod tests;
