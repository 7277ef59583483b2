//! A reader that one other worker keeps waking moves to that worker, for as long as it does.
//!
//! To wake a worker that sleeps costs a system call, an interrupt and a way through the scheduler, which
//! is more than it costs to answer a fetch of a few records. Who writes stays where he is, so that two
//! never chase each other. A reader who no longer waits for his host, as happens when that is busy, or
//! whose answers have grown long, goes home: bulk work is spread over all workers.
//!
//! ```text
//! at home  ── the score of another worker is full, and that has room ──→  guest
//! at home  ←─ the score of the host is gone ────────────────────────────  guest
//! ```

use keld_env::Spawn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

/// A fetch that a worker woke speaks for it; one that nobody woke, or another worker, against it. So the
/// score fills where more than a third are woken by one worker alone, after 32 at the soonest: a move costs as
/// much as one of them.
const SCORE_MAX: u32 = 64;
const FOR: u32 = 2;
const AGAINST: u32 = 1;
const FOR_ANOTHER: u32 = 8;

/// Who waits so long was woken by his timer, or too seldom to take a place.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// From this length on an answer is more work than a wake-up.
const ANSWER_BYTES_MAX: usize = 32 << 10;

/// Guests of a worker at most: the readers of a partition are answered one after the other there, and
/// its writer waits for them all.
const GUESTS_MAX: usize = 4;

/// No worker: a thread beside them, or nothing was waited for.
const NOBODY: usize = usize::MAX;

/// How many guests each worker has.
#[derive(Debug)]
pub(crate) struct Hosts {
    spawn: Arc<dyn Spawn>,
    guests: Box<[AtomicUsize]>,
}

/// Where one connection is, and where it would be better off.
#[derive(Debug)]
pub(crate) struct Visit {
    hosts: Arc<Hosts>,
    home: usize,
    /// Where it is, or is about to be.
    worker: usize,
    /// The worker that the last fetches speak for, and how much.
    wished: usize,
    score: u32,
    /// Made when a fetch first waits in a task.
    watch: Option<(Arc<Watch>, Waker)>,
}

/// Wakes a task, and notes by which worker.
#[derive(Debug)]
struct Watch {
    spawn: Arc<dyn Spawn>,
    task: Waker,
    by: AtomicUsize,
}

impl Wake for Watch {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.by.store(self.spawn.worker().unwrap_or(NOBODY), Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}

impl Hosts {
    pub(crate) fn new(spawn: Arc<dyn Spawn>) -> Arc<Self> {
        let guests = (0..spawn.workers().max(1)).map(|_| AtomicUsize::new(0)).collect();
        Arc::new(Self { spawn, guests })
    }

    /// A connection that begins on a worker, which is counted as [`Spawn::spawn_on`] does.
    pub(crate) fn at_home(self: &Arc<Self>, worker: usize) -> Visit {
        let home = worker % self.guests.len();
        Visit { hosts: Arc::clone(self), home, worker: home, wished: home, score: 0, watch: None }
    }

    fn admit(&self, worker: usize) -> bool {
        let one_more = |guests| (guests < GUESTS_MAX).then_some(guests + 1);
        self.guests.get(worker).is_some_and(|guests| {
            guests.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_ok()
        })
    }
}

impl Visit {
    pub(crate) fn worker(&self) -> usize {
        self.worker
    }

    /// What a fetch is to wake instead of its connection's task.
    pub(crate) fn waker(&mut self, task: &Waker) -> &Waker {
        self.watch.take_if(|(watch, _)| !watch.task.will_wake(task));
        let (_, waker) = self.watch.get_or_insert_with(|| {
            let (spawn, by) = (Arc::clone(&self.hosts.spawn), AtomicUsize::new(NOBODY));
            let watch = Arc::new(Watch { spawn, task: task.clone(), by });
            (Arc::clone(&watch), Waker::from(watch))
        });
        waker
    }

    /// A fetch is answered with so many bytes, after so long.
    pub(crate) fn answered(&mut self, bytes: usize, waited: Duration) {
        let by = self.watch.as_ref().map(|(watch, _)| watch.by.swap(NOBODY, Ordering::Relaxed));
        let counts = bytes < ANSWER_BYTES_MAX && waited < WAIT_MAX;
        match by.filter(|by| counts && *by != NOBODY) {
            Some(by) if by == self.wished => self.score = SCORE_MAX.min(self.score + FOR),
            Some(by) if self.score == 0 && self.worker == self.home => {
                (self.wished, self.score) = (by, FOR);
            }
            Some(_) => self.score = self.score.saturating_sub(FOR_ANOTHER),
            None => self.score = self.score.saturating_sub(AGAINST),
        }
    }

    /// Whether it is to move now; [`worker`](Self::worker) then says where to.
    pub(crate) fn moves(&mut self) -> bool {
        let to = match self.score {
            0 => self.home,
            SCORE_MAX => self.wished,
            _ => self.worker,
        };
        if to == self.worker || (to != self.home && !self.hosts.admit(to)) {
            return false;
        }
        self.leave();
        self.worker = to;
        true
    }

    fn leave(&self) {
        if let Some(guests) = self.hosts.guests.get(self.worker)
            && self.worker != self.home
        {
            guests.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_env::os::OsRuntime;

    fn hosts() -> Arc<Hosts> {
        Hosts::new(OsRuntime::start(3, 1).unwrap().spawn())
    }

    /// A fetch: who woke it, the bytes of its answer, and how long it waited.
    type Fetch = (usize, usize, Duration);

    const fn woken_by(worker: usize) -> Fetch {
        (worker, 100, Duration::ZERO)
    }

    /// Where a connection is after these fetches, so many times over.
    fn after(visit: &mut Visit, times: u32, fetches: &[Fetch]) -> usize {
        for (by, bytes, waited) in (0..times).flat_map(|_| fetches) {
            visit.waker(Waker::noop());
            visit.watch.as_ref().unwrap().0.by.store(*by, Ordering::Relaxed);
            visit.answered(*bytes, *waited);
            visit.moves();
        }
        visit.worker()
    }

    const IN_VAIN: [Fetch; 3] =
        [woken_by(NOBODY), (1, ANSWER_BYTES_MAX, Duration::ZERO), (1, 100, WAIT_MAX)];

    #[test]
    fn a_reader_moves_to_the_one_worker_that_often_wakes_it() {
        let mut visit = hosts().at_home(3);
        assert_eq!(after(&mut visit, 200, &IN_VAIN), 0);
        assert_eq!(after(&mut visit, 200, &[woken_by(1), woken_by(1), woken_by(2)]), 0);
        assert_eq!(after(&mut visit, 200, &[woken_by(0)]), 0);
        assert_eq!(after(&mut visit, 31, &[woken_by(1)]), 0);
        assert_eq!(after(&mut visit, 200, &[woken_by(1), woken_by(NOBODY)]), 1);
    }

    #[test]
    fn a_guest_goes_home_when_its_host_is_of_no_more_use() {
        let hosts = hosts();
        for (fetch, times) in IN_VAIN.map(|fetch| (fetch, 64)).into_iter().chain([(woken_by(2), 8)])
        {
            let mut visit = hosts.at_home(0);
            assert_eq!(after(&mut visit, 32, &[woken_by(1)]), 1);
            assert_eq!(after(&mut visit, times - 1, &[fetch]), 1);
            assert_eq!(after(&mut visit, 1, &[fetch]), 0);
            assert_eq!(hosts.guests[1].load(Ordering::Relaxed), 0);
        }
    }

    #[test]
    fn a_worker_has_few_guests_and_room_again_when_one_ends() {
        let hosts = hosts();
        let mut visits: Vec<Visit> = (0..=GUESTS_MAX).map(|_| hosts.at_home(0)).collect();
        let workers = visits.iter_mut().map(|visit| after(visit, 32, &[woken_by(2)]));
        assert_eq!(workers.collect::<Vec<_>>(), [2, 2, 2, 2, 0]);
        visits.swap_remove(0);
        assert_eq!(after(&mut visits[0], 1, &[woken_by(2)]), 2);
    }
}
