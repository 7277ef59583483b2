//! Tests of the two ways to write the journal: from a worker, and on a sync thread.

use super::*;
use keld_env::{BoxFuture, Spawn};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts how often group commit is started on a worker and on a thread.
#[derive(Debug)]
pub(super) struct CountingSpawn {
    spawn: Arc<dyn Spawn>,
    tasks: AtomicUsize,
    threads: AtomicUsize,
    /// Once set, the clock and randomness with which the workers' journal writes are delayed.
    pub(super) delays: OnceLock<Env>,
}

/// The starts of group commit since they were last taken.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Starts {
    pub(super) on_worker: usize,
    pub(super) on_thread: usize,
}

impl CountingSpawn {
    pub(super) fn new(spawn: Arc<dyn Spawn>) -> Arc<Self> {
        Arc::new(Self {
            spawn,
            tasks: AtomicUsize::new(0),
            threads: AtomicUsize::new(0),
            delays: OnceLock::new(),
        })
    }

    pub(super) fn take(&self) -> Starts {
        let take = |count: &AtomicUsize| count.swap(0, Ordering::Relaxed);
        Starts { on_worker: take(&self.tasks), on_thread: take(&self.threads) }
    }
}

impl Spawn for CountingSpawn {
    fn workers(&self) -> usize {
        self.spawn.workers()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<()>) {
        self.tasks.fetch_add(usize::from(name == "commit"), Ordering::Relaxed);
        match self.delays.get().filter(|_| name == "commit") {
            Some(env) => self.spawn.spawn(name, overlap::delayed(env.clone(), task)),
            None => self.spawn.spawn(name, task),
        }
    }

    fn spawn_on(&self, worker: usize, name: &'static str, task: BoxFuture<()>) {
        self.spawn.spawn_on(worker, name, task);
    }

    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        self.spawn.blocking(name, work)
    }

    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.threads.fetch_add(1, Ordering::Relaxed);
        self.spawn.urgent(name, work);
    }

    fn pause(&self, duration: Duration) {
        self.spawn.pause(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        self.spawn.bell()
    }
}

/// Appends to every partition, and returns where the round ran.
fn commit(world: &World) -> Starts {
    world.starts.take();
    assert!(outcomes(world).iter().all(Result::is_ok));
    world.starts.take()
}

/// Eight partitions with five records each, the last in the journal. A segment holds eight.
fn journaling() -> World {
    let world = world_with(3, 8, true);
    for _ in 0..5 {
        commit(&world);
    }
    world
}

fn on_journal_writes(world: &World, times: u64, effect: FaultEffect) {
    world.process.disk().inject(DiskFault {
        operation: Some(DiskOperation::Write),
        path_contains: "journal".to_owned(),
        skip: 0,
        times,
        effect,
    });
}

#[test]
fn committed_records_survive_every_crash_on_either_path() {
    for is_disk_slow in [false, true] {
        for (partitions, appends, burst) in [(1, 150, 1), (3, 40, 2)] {
            let world = world_with(7, partitions, true);
            if is_disk_slow {
                on_journal_writes(&world, 10_000, FaultEffect::Latency(Duration::from_millis(60)));
            }

            enumerate_in(&world, appends, burst, 7);

            let journal = world.process.disk().content(Path::new("/d/.keld-journal-0")).unwrap();
            assert!(journal.starts_with(b"KJR1"), "the journal was not used");
            assert_eq!(world.starts.take().on_worker == 0, is_disk_slow);
        }
    }
}

#[test]
fn a_round_wakes_no_thread_unless_the_disk_has_not_answered_lately() {
    let world = journaling();
    assert_eq!(commit(&world), Starts { on_worker: 1, on_thread: 0 });

    world.simulation.run_for(Duration::from_millis(50)).unwrap();
    assert_eq!(commit(&world), Starts { on_worker: 0, on_thread: 1 });
    assert_eq!(commit(&world), Starts { on_worker: 1, on_thread: 0 });
}

#[test]
fn rounds_run_on_threads_if_another_disk_could_block_the_worker() {
    let world = journaling();
    world.committers.of(Path::new("/other"));
    assert_eq!(commit(&world), Starts { on_worker: 0, on_thread: 1 });
}

#[test]
fn a_write_that_would_block_or_finds_the_disk_full_is_finished_on_a_thread() {
    for kind in [ErrorKind::WouldBlock, ErrorKind::StorageFull] {
        let world = journaling();
        on_journal_writes(&world, 1, FaultEffect::Error(kind));

        assert_eq!(commit(&world), Starts { on_worker: 1, on_thread: 1 }, "{kind}");

        let found = world.process.disk().crashed(Crash::PowerLossAll);
        check(&found, &[6; 8], &|| kind.to_string());
    }
}

#[test]
fn a_write_that_fails_on_a_worker_is_not_repeated() {
    let world = journaling();
    on_journal_writes(&world, 1, FaultEffect::Error(ErrorKind::Other));

    assert!(outcomes(&world).iter().all(Result::is_err));
    assert!(world.directory.is_offline());
}
