//! Group commit: the partitions of a log directory share rounds of fsyncs, one round at a time.
//!
//! A round takes every queued partition, prepares each under its lock, syncs them all off the
//! worker threads, completes each under its lock, and then wakes the waiting requests. Appends made
//! meanwhile go into the next round, so a request waits for at most two rounds.
//!
//! If no request is waiting (`acks=1` and no consumer at the log end), a round is delayed by up to
//! 5 ms or 1 MiB. Otherwise it lingers briefly for the clients that the previous round acknowledged
//! ([`linger`]). Without that, the clients split into two alternating groups and each round syncs
//! half of what it could.
//!
//! ```text
//! Idle → Lazy → Running → Idle | Lazy
//!    └────────────↑
//! ```
//!
//! Invariants: a directory has at most one round in flight, a partition is queued at most once, and
//! the phase is not `Idle` while any partition is queued.

mod linger;

use crate::partition::Partition;
use keld_env::{Env, Monotonic, Volume, Wakeup};
use keld_log::{FlushJob, FlushOutcome};
use linger::Linger;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

/// The number of file syncs at which a round of disk syncs (group commit) syncs the whole file
/// system volume in one call instead of each file (`docs/adr/0002-group-commit.md`).
const VOLUME_SYNCS_MIN: usize = 16;

/// The maximum number of concurrent file syncs in one group commit round. The file system lets
/// concurrent syncs share journal commits.
const SYNC_THREADS_MAX: usize = 16;

/// The longest that the disk sync of appended records is delayed when no request waits for it. The
/// sync also starts once `LAZY_BYTES` bytes have been appended.
const LAZY_DELAY: Duration = Duration::from_millis(5);
const LAZY_BYTES: usize = 1 << 20;

/// The initial estimate of the time that one file sync adds to a group commit round of many syncs.
const SYNC_COST: Duration = Duration::from_micros(100);

/// The duration below which a sync of the whole file system volume never counts as slow. After a
/// slow volume sync, the broker syncs individual files for a while instead.
const VOLUME_COST_MIN: Duration = Duration::from_millis(4);

/// The upper limit of the backoff after slow syncs of the whole file system volume, in rounds of
/// disk syncs (group commits). During the backoff, each round syncs individual files.
const VOLUME_BACKOFF_MAX: u32 = 1024;

/// A node's group committers, one per log directory. Each syncs the appends of its directory's
/// partitions to disk in shared rounds.
#[derive(Debug)]
pub struct GroupCommitters {
    env: Env,
    by_dir: Mutex<BTreeMap<PathBuf, Arc<Committer>>>,
}

/// Syncs the appends of one log directory's partitions to disk in shared rounds (group commit).
#[derive(Debug)]
pub(crate) struct Committer {
    env: Env,
    dir: PathBuf,
    /// The volume of the log directory, through which all its files can be synced in one call.
    /// `None` where volumes cannot be synced as a whole.
    volume: Option<Arc<dyn Volume>>,
    queue: Mutex<Queue>,
    /// Wakes a round of disk syncs (group commit) that is waiting for more appends to arrive.
    /// Signalled when as many appends as expected have arrived.
    bell: Arc<dyn Wakeup>,
    /// The measured costs of syncing files and whole volumes. Only the group commit round in flight
    /// uses them.
    costs: Mutex<SyncCosts>,
    /// Decides how long a group commit round waits for further appends before it syncs. Only the
    /// round in flight uses it.
    linger: Mutex<Linger>,
}

/// The measured durations of disk syncs, used to choose between syncing each file and syncing the
/// whole file system volume. A volume sync also writes other processes' dirty data, so it can be
/// the slower choice.
#[derive(Debug)]
struct SyncCosts {
    /// The moving average of the time that one file sync adds to a group commit round of many
    /// syncs.
    of_sync: Duration,
    /// The number of group commit rounds left before a sync of the whole volume is tried again. It
    /// is set to `next_backoff` after a slow volume sync.
    backoff: u32,
    next_backoff: u32,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Arc<Partition>>,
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

/// A group commit round whose syncs run on several threads.
struct Round {
    committer: Arc<Committer>,
    begun: Monotonic,
    syncs: usize,
    appends: usize,
    parts: Vec<Mutex<SyncShard>>,
    /// The number of threads in this group commit round that have not finished syncing their
    /// partitions.
    left: AtomicUsize,
}

/// The partitions that one thread of a group commit round syncs, one after another.
#[derive(Default)]
struct SyncShard {
    jobs: Vec<(Arc<Partition>, FlushJob)>,
    outcomes: Vec<(Arc<Partition>, FlushOutcome)>,
}

impl GroupCommitters {
    /// Creates a node's empty set of group committers. A log directory's committer is created when
    /// the directory's first partition needs it.
    pub fn new(env: Env) -> Arc<Self> {
        Arc::new(Self { env, by_dir: Mutex::default() })
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// Returns the group committer that syncs the partitions of the log directory `dir`.
    pub(crate) fn of(&self, dir: &Path) -> Arc<Committer> {
        let mut by_dir = self.by_dir.lock().unwrap_or_else(PoisonError::into_inner);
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
        let committer = Arc::new(Committer {
            env: self.env.clone(),
            dir: dir.to_owned(),
            volume: volume.ok(),
            queue: Mutex::default(),
            bell: self.env.spawn.bell(),
            costs: Mutex::new(SyncCosts::default()),
            linger: Mutex::default(),
        });
        by_dir.insert(dir.to_owned(), Arc::clone(&committer));
        committer
    }
}

impl GroupCommitters {
    /// Returns, for each log directory, the typical duration of one round of disk syncs (group
    /// commit), from the round's first sync to its completion.
    pub fn rounds(&self) -> Vec<(PathBuf, Duration)> {
        let by_dir = locked(&self.by_dir);
        let of = |(dir, committer): (&PathBuf, &Arc<Committer>)| {
            (dir.clone(), locked(&committer.linger).round())
        };
        by_dir.iter().map(of).collect()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Committer {
    /// Queues a partition and its appends for the next group commit round. Pass `None` as the
    /// partition if it is already queued.
    pub(crate) fn submit(
        self: &Arc<Self>,
        partition: Option<Arc<Partition>>,
        demand: CommitDemand,
    ) {
        let mut queue = locked(&self.queue);
        queue.waiting.extend(partition);
        queue.demand.appends += demand.appends;
        queue.demand.bytes += demand.bytes;
        queue.demand.is_awaited |= demand.is_awaited;
        if queue.is_gathering && queue.is_complete() {
            queue.is_gathering = false;
            self.bell.ring();
        }
        if queue.waiting.is_empty() || queue.phase == Phase::Running {
            return;
        }
        let this = Arc::clone(self);
        if queue.is_due() {
            queue.phase = Phase::Running;
            drop(queue);
            self.env.spawn.urgent("commit", Box::new(move || this.run()));
        } else {
            queue.phase = Phase::Lazy;
            if !std::mem::replace(&mut queue.has_sleeper, true) {
                drop(queue);
                self.env.spawn.urgent("commit", Box::new(move || this.sleep()));
            }
        }
    }

    /// Signals that a request now waits for the queued appends, so that their disk sync is no
    /// longer delayed.
    pub(crate) fn expedite(self: &Arc<Self>) {
        self.submit(None, CommitDemand { is_awaited: true, ..CommitDemand::default() });
    }

    /// Starts a group commit round after `LAZY_DELAY`, unless a round has started by then.
    fn sleep(self: Arc<Self>) {
        self.env.spawn.pause(LAZY_DELAY);
        let mut queue = locked(&self.queue);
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

    /// Runs rounds of disk syncs (group commits) until no further round has to start immediately.
    /// If partitions are still queued after that, schedules a delayed round for them. If none are
    /// queued, the committer becomes idle.
    fn run_due_rounds(self: Arc<Self>) {
        loop {
            {
                let mut queue = locked(&self.queue);
                if queue.waiting.is_empty() {
                    queue.phase = Phase::Idle;
                    return;
                }
                if !queue.is_due() {
                    queue.phase = Phase::Lazy;
                    if std::mem::replace(&mut queue.has_sleeper, true) {
                        return;
                    }
                    drop(queue);
                    let this = Arc::clone(&self);
                    self.env.spawn.urgent("commit", Box::new(move || this.sleep()));
                    return;
                }
            }
            if !self.round() {
                return;
            }
        }
    }

    /// Runs one group commit round. Returns `false` if other threads are still syncing the round's
    /// partitions.
    fn round(self: &Arc<Self>) -> bool {
        self.gather();
        let (partitions, demand) = {
            let mut queue = locked(&self.queue);
            (std::mem::take(&mut queue.waiting), std::mem::take(&mut queue.demand))
        };
        let is_lone = demand.is_awaited && partitions.len() == 1;
        let jobs: Vec<_> = partitions
            .into_iter()
            .filter_map(|partition| {
                let job = partition.prepare_commit(&self.dir, is_lone)?;
                Some((partition, job))
            })
            .collect();
        self.sync(jobs, demand.appends)
    }

    /// Briefly delays a round of disk syncs (group commit), so that clients that were acknowledged
    /// by the previous round can send their next appends in time to share this one.
    fn gather(&self) {
        if locked(&self.queue).is_complete() {
            return;
        }
        let linger_time = locked(&self.linger).linger_time();
        if linger_time.is_zero() {
            return;
        }
        let until = self.env.clock.monotonic() + linger_time;
        let all_came = self.wait(until);
        locked(&self.linger).note_wait(all_came);
    }

    /// Waits until all appends that are expected in the next group commit round have arrived, or
    /// until the time `until`. Returns whether the appends arrived.
    fn wait(&self, until: Monotonic) -> bool {
        loop {
            let left = until.saturating_sub(self.env.clock.monotonic());
            {
                let mut queue = locked(&self.queue);
                let is_complete = queue.is_complete();
                queue.is_gathering = !is_complete && !left.is_zero();
                if !queue.is_gathering {
                    return is_complete;
                }
            }
            if !self.bell.wait(left) {
                let mut queue = locked(&self.queue);
                queue.is_gathering = false;
                return queue.is_complete();
            }
        }
    }

    /// Runs the flush jobs of a group commit round and completes the round. Returns `false` if
    /// other threads are still running some of the jobs.
    fn sync(self: &Arc<Self>, jobs: Vec<(Arc<Partition>, FlushJob)>, appends: usize) -> bool {
        let syncs: usize = jobs.iter().map(|(_, job)| job.syncs()).sum();
        let begun = self.env.clock.monotonic();
        let prefers_volume = locked(&self.costs).prefers_volume(syncs);
        if let Some(volume) = self.volume.as_ref().filter(|_| prefers_volume) {
            let result = volume.sync();
            locked(&self.costs).note_volume(self.env.clock.monotonic() - begun, syncs);
            let done = |(partition, job): (Arc<Partition>, FlushJob)| {
                (partition, job.synced_with_volume(&result))
            };
            self.complete(jobs.into_iter().map(done).collect(), appends, begun);
            return true;
        }
        let threads = jobs.len().min(SYNC_THREADS_MAX);
        if threads <= 1 {
            let done = |(partition, job): (Arc<Partition>, FlushJob)| (partition, job.run());
            self.complete(jobs.into_iter().map(done).collect(), appends, begun);
            return true;
        }
        let mut parts: Vec<SyncShard> = Vec::new();
        parts.resize_with(threads, SyncShard::default);
        for (index, job) in jobs.into_iter().enumerate() {
            if let Some(part) = parts.get_mut(index % threads) {
                part.jobs.push(job);
            }
        }
        let round = Arc::new(Round {
            committer: Arc::clone(self),
            begun,
            syncs,
            appends,
            left: AtomicUsize::new(parts.len()),
            parts: parts.into_iter().map(Mutex::new).collect(),
        });
        for index in 1..threads {
            let round = Arc::clone(&round);
            let work = move || {
                if round.sync(index) {
                    Arc::clone(&round.committer).run_due_rounds();
                }
            };
            self.env.spawn.urgent("commit", Box::new(work));
        }
        round.sync(0)
    }

    /// Ends a round of disk syncs (group commit): applies each partition's sync result, then wakes
    /// the requests that waited for the syncs.
    fn complete(
        &self,
        outcomes: Vec<(Arc<Partition>, FlushOutcome)>,
        appends: usize,
        begun: Monotonic,
    ) {
        let now_ms = self.env.clock.wall_ms();
        let mut woken: Vec<Waker> = Vec::new();
        for (partition, outcome) in outcomes {
            partition.complete_commit(outcome, now_ms, &mut woken);
        }
        locked(&self.linger).note_round(self.env.clock.monotonic() - begun);
        {
            let mut queue = locked(&self.queue);
            queue.expected = appends + queue.demand.appends;
        }
        woken.into_iter().for_each(Waker::wake);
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

impl Default for SyncCosts {
    fn default() -> Self {
        Self { of_sync: SYNC_COST, backoff: 0, next_backoff: 1 }
    }
}

impl SyncCosts {
    /// Whether a group commit round that needs `syncs` file syncs should sync the whole volume
    /// instead.
    fn prefers_volume(&mut self, syncs: usize) -> bool {
        if syncs < VOLUME_SYNCS_MIN {
            return false;
        }
        let may = self.backoff == 0;
        self.backoff = self.backoff.saturating_sub(1);
        may
    }

    /// Records how long one sync of the whole file system volume took, where `syncs` file syncs
    /// would otherwise have been needed. If it was slow, the next rounds sync individual files.
    fn note_volume(&mut self, took: Duration, syncs: usize) {
        let each = self.of_sync.saturating_mul(u32::try_from(syncs).unwrap_or(u32::MAX));
        if took > each.saturating_mul(2).max(VOLUME_COST_MIN) {
            self.backoff = self.next_backoff;
            self.next_backoff = (self.next_backoff * 2).min(VOLUME_BACKOFF_MAX);
        } else {
            self.next_backoff = (self.next_backoff / 2).max(1);
        }
    }

    /// Records the total duration of `syncs` file syncs.
    fn note_each(&mut self, took: Duration, syncs: usize) {
        let each = took / u32::try_from(syncs).unwrap_or(u32::MAX).max(1);
        self.of_sync = (self.of_sync * 7 + each) / 8;
    }
}

impl Round {
    /// Syncs one thread's share (number `index`) of the partitions in a round of disk syncs.
    /// Returns `true` if this thread was the last to finish, so that the round is complete.
    fn sync(&self, index: usize) -> bool {
        if let Some(part) = self.parts.get(index) {
            let mut part = locked(part);
            let jobs = std::mem::take(&mut part.jobs);
            part.outcomes = jobs.into_iter().map(|(held, job)| (held, job.run())).collect();
        }
        if self.left.fetch_sub(1, Ordering::AcqRel) > 1 {
            return false;
        }
        let committer = &self.committer;
        locked(&committer.costs)
            .note_each(committer.env.clock.monotonic() - self.begun, self.syncs);
        let outcomes = |part: &Mutex<SyncShard>| std::mem::take(&mut locked(part).outcomes);
        let outcomes = self.parts.iter().flat_map(outcomes).collect();
        committer.complete(outcomes, self.appends, self.begun);
        true
    }
}

#[cfg(test)]
mod tests;
