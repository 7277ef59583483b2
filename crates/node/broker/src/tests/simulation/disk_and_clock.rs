//! The machine of one simulated node: a disk that can be slow, and a wall clock that can be wrong.

use futures_util::FutureExt as _;
use keld_env::sim::{Process, off_worker};
use keld_env::{BoxFuture, Clock, Env, Monotonic, Spawn, Wakeup};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// The faults injected into a simulated machine, a slow disk and clock skew. They can change while
/// its node runs.
#[derive(Debug, Default)]
pub(in crate::tests) struct Machine {
    /// The delay that is added to each operation of the simulated disk, in milliseconds.
    disk_ms: AtomicU64,
    /// The delay that is added only to each round of partition syncs, in milliseconds.
    sync_ms: AtomicU64,
    /// The duration of each journal write that a worker starts, in milliseconds.
    write_ms: AtomicU64,
    /// Whether the next disk operation of a repair never ends.
    hangs_next_repair: AtomicBool,
    /// How far the simulated machine's wall clock is shifted from the true time, in milliseconds.
    wall_shift_ms: AtomicI64,
}

#[derive(Debug)]
struct ShiftedClock {
    clock: Arc<dyn Clock>,
    machine: Arc<Machine>,
}

#[derive(Debug)]
struct SlowSpawn {
    spawn: Arc<dyn Spawn>,
    clock: Arc<dyn Clock>,
    machine: Arc<Machine>,
}

impl Machine {
    /// The environment for a process on this simulated machine, with the machine's clock skew and
    /// disk delay applied.
    pub(in crate::tests) fn env(self: &Arc<Self>, process: &Process) -> Env {
        self.wrap(process.env())
    }

    pub(in crate::tests) fn wrap(self: &Arc<Self>, env: &Env) -> Env {
        let mut env = env.clone();
        env.clock = Arc::new(ShiftedClock { clock: env.clock, machine: Arc::clone(self) });
        env.spawn = Arc::new(SlowSpawn {
            spawn: env.spawn,
            clock: Arc::clone(&env.clock),
            machine: Arc::clone(self),
        });
        env
    }

    pub(super) fn slow_disk(&self, each: Duration) {
        let milliseconds = u64::try_from(each.as_millis()).unwrap();
        self.disk_ms.store(milliseconds, Ordering::Relaxed);
    }

    pub(in crate::tests) fn slow_sync(&self, each: Duration) {
        self.sync_ms.store(u64::try_from(each.as_millis()).unwrap(), Ordering::Relaxed);
    }

    /// Like `slow_sync`, but also delays each further round of a worker's task.
    pub(in crate::tests) fn slow_writes(&self, each: Duration) {
        self.slow_sync(each);
        self.write_ms.store(u64::try_from(each.as_millis()).unwrap(), Ordering::Relaxed);
    }

    pub(in crate::tests) fn hang_next_repair(&self) {
        self.hangs_next_repair.store(true, Ordering::Relaxed);
    }

    pub(in crate::tests) fn shift_wall(&self, milliseconds: i64) {
        self.wall_shift_ms.store(milliseconds, Ordering::Relaxed);
    }
}

impl Clock for ShiftedClock {
    fn wall_ms(&self) -> i64 {
        self.clock.wall_ms() + self.machine.wall_shift_ms.load(Ordering::Relaxed)
    }

    fn monotonic(&self) -> Monotonic {
        self.clock.monotonic()
    }

    fn sleep_until(&self, deadline: Monotonic) -> BoxFuture<()> {
        self.clock.sleep_until(deadline)
    }
}

impl SlowSpawn {
    /// The delay before a disk operation; `None` if the disk is not slow.
    fn wait(&self, name: &str) -> Option<BoxFuture<()>> {
        if name == "repair" && self.machine.hangs_next_repair.swap(false, Ordering::Relaxed) {
            return Some(Box::pin(std::future::pending()));
        }
        let sync_ms =
            if name == "commit" { self.machine.sync_ms.load(Ordering::Relaxed) } else { 0 };
        let wait = Duration::from_millis(self.machine.disk_ms.load(Ordering::Relaxed) + sync_ms);
        (!wait.is_zero()).then(|| self.clock.sleep_until(self.clock.monotonic() + wait))
    }
}

/// Lets a task of group commit start its write, which then takes until `wait` ends. A task that
/// leaves the write to a thread is not delayed, because that thread is.
pub(crate) fn delayed_in_flight(mut task: BoxFuture<()>, wait: BoxFuture<()>) -> BoxFuture<()> {
    Box::pin(async move {
        if task.as_mut().now_or_never().is_none() {
            wait.await;
            task.await;
        }
    })
}

impl Spawn for SlowSpawn {
    fn workers(&self) -> usize {
        self.spawn.workers()
    }

    fn spawn(&self, name: &'static str, mut task: BoxFuture<()>) {
        let latency = Duration::from_millis(self.machine.write_ms.load(Ordering::Relaxed));
        let has_fault = self.machine.disk_ms.load(Ordering::Relaxed) > 0;
        if name == "commit" && !latency.is_zero() && !has_fault {
            let clock = Arc::clone(&self.clock);
            let delayed = async move {
                // A simulated write yields twice: before and after it reaches the disk.
                while task.as_mut().now_or_never().is_none() {
                    clock.sleep_until(clock.monotonic() + latency / 2).await;
                }
            };
            return self.spawn.spawn(name, Box::pin(delayed));
        }

        // Only a round of group commit waits for the disk.
        let Some(wait) = (name == "commit").then(|| self.wait(name)).flatten() else {
            return self.spawn.spawn(name, task);
        };
        self.spawn.spawn(name, delayed_in_flight(task, wait));
    }

    fn spawn_on(&self, worker: usize, name: &'static str, task: BoxFuture<()>) {
        self.spawn.spawn_on(worker, name, task);
    }

    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        let Some(wait) = self.wait(name) else { return self.spawn.blocking(name, work) };
        let (done, finished) = tokio::sync::oneshot::channel();
        let task = async move {
            wait.await;
            off_worker(work);
            // The receiver is gone if the future was dropped.
            done.send(()).ok();
        };
        self.spawn.spawn(name, Box::pin(task));
        Box::pin(async move {
            finished.await.ok();
        })
    }

    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        let Some(wait) = self.wait(name) else { return self.spawn.urgent(name, work) };
        let task = async move {
            wait.await;
            off_worker(work);
        };
        self.spawn.spawn(name, Box::pin(task));
    }

    fn pause(&self, duration: Duration) {
        self.spawn.pause(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        self.spawn.bell()
    }
}
