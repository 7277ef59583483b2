//! Migrates a consumer's connection to the worker thread that keeps completing its fetches.
//!
//! Waking a sleeping worker costs a system call, an interrupt and a context switch, which is more
//! than serving a fetch of a few records. Producer connections never migrate, so two connections
//! cannot chase each other. A migrated connection (a guest) returns to its home worker when its
//! fetches stop waiting, as on a busy worker, or when its responses grow large. Bulk traffic thus
//! stays spread over all workers.
//!
//! ```text
//! home  ── another worker reaches SCORE_MAX and has a free slot ──→  guest
//! home  ←─ the score drops to zero ────────────────────────────────  guest
//! ```

use keld_env::Spawn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

/// The score at which a consumer's connection migrates to the worker thread that keeps waking its
/// fetches. Each fetch that this thread wakes raises the score, and any other fetch lowers it.
/// Reaching the score takes at least 32 fetches, and requires that this thread alone wakes over a
/// third of them. A migration costs about as much as one wakeup.
const SCORE_MAX: u32 = 64;
const HIT_REWARD: u32 = 2;
const MISS_PENALTY: u32 = 1;
const OTHER_WORKER_PENALTY: u32 = 8;

/// A consumer's connection can migrate to the worker thread that wakes its fetches. A fetch that
/// waited this long or longer is no reason to migrate: it has timed out, or is woken too rarely.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// A consumer's connection can migrate to the worker thread that wakes its fetches, to avoid
/// cross-thread wakeups. Fetch responses of this many bytes or more are no reason to migrate,
/// because sending them costs more than such a wakeup.
const ANSWER_BYTES_MAX: usize = 32 << 10;

/// The maximum number of consumer connections that may migrate to one worker thread. The limit
/// protects producer latency: the thread serves their fetches one after another, while the producer
/// whose append woke them waits.
const GUESTS_MAX: usize = 4;

/// A placeholder for the index of the worker thread that woke a fetch. It means that the fetch did
/// not wait, or that a thread other than a worker woke it.
const NO_WORKER: usize = usize::MAX;

/// For each worker thread, the number of connections that have migrated to it from another worker.
#[derive(Debug)]
pub(crate) struct GuestCounts {
    spawn: Arc<dyn Spawn>,
    guests: Box<[AtomicUsize]>,
}

/// Tracks which worker thread serves a connection, and whether the connection should migrate to the
/// worker that keeps waking its fetches.
#[derive(Debug)]
pub(crate) struct WorkerAffinity {
    guest_counts: Arc<GuestCounts>,
    home: usize,
    /// The index of the worker thread that serves the connection, or that the connection is about
    /// to migrate to.
    worker: usize,
    /// The index of the worker thread that woke the connection's recent fetches. `score` measures
    /// how consistently it did so.
    candidate: usize,
    score: u32,
    /// The waker that records which worker thread wakes the connection's fetches. Created when a
    /// fetch first waits in the connection's current task.
    watch: Option<(Arc<TrackingWaker>, Waker)>,
}

/// A waker that records which worker invoked it.
#[derive(Debug)]
struct TrackingWaker {
    spawn: Arc<dyn Spawn>,
    task: Waker,
    by: AtomicUsize,
}

impl Wake for TrackingWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.by.store(self.spawn.worker().unwrap_or(NO_WORKER), Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}

impl GuestCounts {
    pub(crate) fn new(spawn: Arc<dyn Spawn>) -> Arc<Self> {
        let guests = (0..spawn.workers().max(1)).map(|_| AtomicUsize::new(0)).collect();
        Arc::new(Self { spawn, guests })
    }

    /// Creates the worker thread affinity of a new connection that starts on the worker with index
    /// `worker`. The index is taken modulo the number of workers, as in [`Spawn::spawn_on`].
    pub(crate) fn at_home(self: &Arc<Self>, worker: usize) -> WorkerAffinity {
        let home = worker % self.guests.len();
        WorkerAffinity {
            guest_counts: Arc::clone(self),
            home,
            worker: home,
            candidate: home,
            score: 0,
            watch: None,
        }
    }

    fn admit(&self, worker: usize) -> bool {
        let one_more = |guests| (guests < GUESTS_MAX).then_some(guests + 1);
        self.guests.get(worker).is_some_and(|guests| {
            guests.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_ok()
        })
    }
}

impl WorkerAffinity {
    pub(crate) fn worker(&self) -> usize {
        self.worker
    }

    /// Returns the waker with which to poll a waiting Fetch request. That waker wakes `task` and
    /// records which worker thread invoked it.
    pub(crate) fn waker(&mut self, task: &Waker) -> &Waker {
        self.watch.take_if(|(watch, _)| !watch.task.will_wake(task));
        let (_, waker) = self.watch.get_or_insert_with(|| {
            let (spawn, by) = (Arc::clone(&self.guest_counts.spawn), AtomicUsize::new(NO_WORKER));
            let watch = Arc::new(TrackingWaker { spawn, task: task.clone(), by });
            (Arc::clone(&watch), Waker::from(watch))
        });
        waker
    }

    /// Updates the score that decides whether the connection migrates to another worker thread,
    /// after a fetch that waited for `waited` and returned `bytes` bytes.
    pub(crate) fn answered(&mut self, bytes: usize, waited: Duration) {
        let by = self.watch.as_ref().map(|(watch, _)| watch.by.swap(NO_WORKER, Ordering::Relaxed));
        let counts = bytes < ANSWER_BYTES_MAX && waited < WAIT_MAX;
        match by.filter(|by| counts && *by != NO_WORKER) {
            Some(by) if by == self.candidate => self.score = SCORE_MAX.min(self.score + HIT_REWARD),
            Some(by) if self.score == 0 && self.worker == self.home => {
                (self.candidate, self.score) = (by, HIT_REWARD);
            }
            Some(_) => self.score = self.score.saturating_sub(OTHER_WORKER_PENALTY),
            None => self.score = self.score.saturating_sub(MISS_PENALTY),
        }
    }

    /// Whether the connection should migrate now. If so, [`worker`](Self::worker) returns the
    /// target.
    pub(crate) fn should_migrate(&mut self) -> bool {
        let to = match self.score {
            0 => self.home,
            SCORE_MAX => self.candidate,
            _ => self.worker,
        };
        if to == self.worker || (to != self.home && !self.guest_counts.admit(to)) {
            return false;
        }
        self.leave();
        self.worker = to;
        true
    }

    fn leave(&self) {
        if let Some(guests) = self.guest_counts.guests.get(self.worker)
            && self.worker != self.home
        {
            guests.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for WorkerAffinity {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_env::os::OsRuntime;

    fn guest_counts() -> Arc<GuestCounts> {
        GuestCounts::new(OsRuntime::start(3, 1).unwrap().spawn())
    }

    /// A simulated Fetch request: the index of the worker thread that woke it, its response size in
    /// bytes, and its wait time.
    type Fetch = (usize, usize, Duration);

    const fn woken_by(worker: usize) -> Fetch {
        (worker, 100, Duration::ZERO)
    }

    /// Feeds the sequence `fetches` to `affinity`, repeated `times` times. Returns the index of the
    /// worker thread that then serves the connection.
    fn after(affinity: &mut WorkerAffinity, times: u32, fetches: &[Fetch]) -> usize {
        for (by, bytes, waited) in (0..times).flat_map(|_| fetches) {
            affinity.waker(Waker::noop());
            affinity.watch.as_ref().unwrap().0.by.store(*by, Ordering::Relaxed);
            affinity.answered(*bytes, *waited);
            affinity.should_migrate();
        }
        affinity.worker()
    }

    const IN_VAIN: [Fetch; 3] =
        [woken_by(NO_WORKER), (1, ANSWER_BYTES_MAX, Duration::ZERO), (1, 100, WAIT_MAX)];

    #[test]
    fn a_consumer_connection_moves_to_the_worker_that_consistently_wakes_it() {
        let mut affinity = guest_counts().at_home(3);
        assert_eq!(after(&mut affinity, 200, &IN_VAIN), 0);
        assert_eq!(after(&mut affinity, 200, &[woken_by(1), woken_by(1), woken_by(2)]), 0);
        assert_eq!(after(&mut affinity, 200, &[woken_by(0)]), 0);
        assert_eq!(after(&mut affinity, 31, &[woken_by(1)]), 0);
        assert_eq!(after(&mut affinity, 200, &[woken_by(1), woken_by(NO_WORKER)]), 1);
    }

    #[test]
    fn a_moved_connection_returns_to_its_home_worker_when_the_move_stops_helping() {
        let guest_counts = guest_counts();
        for (fetch, times) in IN_VAIN.map(|fetch| (fetch, 64)).into_iter().chain([(woken_by(2), 8)])
        {
            let mut affinity = guest_counts.at_home(0);
            assert_eq!(after(&mut affinity, 32, &[woken_by(1)]), 1);
            assert_eq!(after(&mut affinity, times - 1, &[fetch]), 1);
            assert_eq!(after(&mut affinity, 1, &[fetch]), 0);
            assert_eq!(guest_counts.guests[1].load(Ordering::Relaxed), 0);
        }
    }

    #[test]
    fn moved_connections_are_limited_per_worker_and_closing_one_frees_a_slot() {
        let guest_counts = guest_counts();
        let mut visits: Vec<WorkerAffinity> =
            (0..=GUESTS_MAX).map(|_| guest_counts.at_home(0)).collect();
        let workers = visits.iter_mut().map(|affinity| after(affinity, 32, &[woken_by(2)]));
        assert_eq!(workers.collect::<Vec<_>>(), [2, 2, 2, 2, 0]);
        visits.swap_remove(0);
        assert_eq!(after(&mut visits[0], 1, &[woken_by(2)]), 2);
    }
}
