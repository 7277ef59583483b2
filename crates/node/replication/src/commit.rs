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

/// With at least this many syncs, sync the whole volume instead (`docs/adr/0002-group-commit.md`).
const VOLUME_SYNCS_MIN: usize = 16;

/// Maximum number of concurrent syncs. The file system lets them share journal commits.
const SYNC_THREADS_MAX: usize = 16;

/// Maximum delay, in time and bytes, of a round that no request waits for.
const LAZY_DELAY: Duration = Duration::from_millis(5);
const LAZY_BYTES: usize = 1 << 20;

/// Initial estimate of the cost of one sync among many.
const SYNC_COST: Duration = Duration::from_micros(100);

/// A volume sync faster than this never counts as slow.
const VOLUME_COST_MIN: Duration = Duration::from_millis(4);

/// Maximum backoff, in rounds, after slow volume syncs.
const VOLUME_BACKOFF_MAX: u32 = 1024;

/// A node's group committers, one per log directory.
#[derive(Debug)]
pub struct GroupCommitters {
    env: Env,
    by_dir: Mutex<BTreeMap<PathBuf, Arc<Committer>>>,
}

/// The group committer of one log directory.
#[derive(Debug)]
pub(crate) struct Committer {
    env: Env,
    dir: PathBuf,
    /// `None` where volumes cannot be synced as a whole.
    volume: Option<Arc<dyn Volume>>,
    queue: Mutex<Queue>,
    /// Signalled when all appends that a lingering round expects have arrived.
    bell: Arc<dyn Wakeup>,
    /// Used by the round in flight only.
    costs: Mutex<SyncCosts>,
    /// Used by the round in flight only.
    linger: Mutex<Linger>,
}

/// Measured sync costs. A volume sync also writes other processes' dirty data, so it can be slower
/// than syncing each file.
#[derive(Debug)]
struct SyncCosts {
    /// Moving average of the cost of one file sync among many.
    of_sync: Duration,
    /// Rounds left before the next volume sync is tried. `next_backoff` is the next backoff.
    backoff: u32,
    next_backoff: u32,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Arc<Partition>>,
    /// The appends queued for the next round.
    demand: CommitDemand,
    /// Appends expected in the next round: those of the last round plus those that arrived during
    /// it.
    expected: usize,
    phase: Phase,
    /// Whether the round is lingering for the expected appends.
    is_gathering: bool,
    /// Whether a timer thread will start a round if the phase is still `Lazy` when it wakes.
    has_sleeper: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// Partitions are queued, but no request waits for them.
    Lazy,
    /// A round is in flight.
    Running,
}

/// The appends and bytes submitted to a group commit round.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct CommitDemand {
    pub(crate) appends: usize,
    pub(crate) bytes: usize,
    /// Whether a request is waiting for the round.
    pub(crate) is_awaited: bool,
}

/// A group commit round whose syncs run on several threads.
struct Round {
    committer: Arc<Committer>,
    begun: Monotonic,
    syncs: usize,
    appends: usize,
    parts: Vec<Mutex<SyncShard>>,
    /// Parts not yet synced.
    left: AtomicUsize,
}

/// The partitions that one thread of a round syncs sequentially.
#[derive(Default)]
struct SyncShard {
    jobs: Vec<(Arc<Partition>, FlushJob)>,
    outcomes: Vec<(Arc<Partition>, FlushOutcome)>,
}

impl GroupCommitters {
    /// Creates an empty set. A committer is created with the first partition of its directory.
    pub fn new(env: Env) -> Arc<Self> {
        Arc::new(Self { env, by_dir: Mutex::default() })
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// The committer of a log directory.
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
    /// The typical duration of a round in each log directory, from its first sync to its
    /// completion.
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
    /// Queues a partition for the next round. Pass `None` if it is already queued.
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

    /// Signals that a request now waits for the queued appends.
    pub(crate) fn expedite(self: &Arc<Self>) {
        self.submit(None, CommitDemand { is_awaited: true, ..CommitDemand::default() });
    }

    /// Starts a round after `LAZY_DELAY`, unless one has started by then.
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

    /// Runs one round, then further rounds while any is due.
    fn run(self: Arc<Self>) {
        if self.round() {
            self.run_due_rounds();
        }
        // Otherwise the last sync thread to finish continues.
    }

    /// Runs further rounds while any is due, then becomes idle or lazy.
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

    /// Runs one round. Returns false if other threads are still syncing.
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

    /// Lingers for new appends from the clients that the last round acknowledged.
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

    /// Waits until all expected appends have arrived or `until` passes. Returns whether they
    /// arrived.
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

    /// Syncs the jobs and completes the round. Returns false if other threads are still syncing.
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

    /// Applies the flush results to the partitions, then wakes the waiting requests.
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
    /// Whether the round has no reason to linger.
    fn is_complete(&self) -> bool {
        !self.demand.is_awaited || self.demand.appends >= self.expected
    }

    /// Whether the next round is to begin now.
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
    /// Whether this round syncs the whole volume.
    fn prefers_volume(&mut self, syncs: usize) -> bool {
        if syncs < VOLUME_SYNCS_MIN {
            return false;
        }
        let may = self.backoff == 0;
        self.backoff = self.backoff.saturating_sub(1);
        may
    }

    /// Records the duration of a volume sync that replaced `syncs` file syncs, backing off if it
    /// was slow.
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
    /// Syncs one part. True when it was the last one and the round is complete.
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
