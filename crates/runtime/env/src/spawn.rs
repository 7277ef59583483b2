//! Spawning of async tasks on worker threads and of blocking work on thread pools.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// A pinned, boxed future that can be sent to another thread.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

/// Starts tasks and blocking work. In the simulator both run on its one thread.
pub trait Spawn: Send + Sync + Debug {
    /// The number of worker threads (1 in the simulator).
    fn workers(&self) -> usize;

    /// The index of the current worker thread. `None` on other threads and in the simulator.
    fn worker(&self) -> Option<usize> {
        None
    }

    /// Runs a task on the caller's worker thread (on worker 0 when the caller is not on one).
    fn spawn(&self, name: &'static str, task: BoxFuture<()>);

    /// Runs a task on the worker `worker % workers()`.
    fn spawn_on(&self, worker: usize, name: &'static str, task: BoxFuture<()>);

    /// Runs blocking work (fsync, recovery, deletion) on the blocking pool. The future completes
    /// when the work has run, and dropping it does not cancel the work.
    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()>;

    /// Runs latency-critical blocking work, such as a group commit's sync, on a dedicated pool.
    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>);

    /// Runs blocking work at idle priority. It may be starved, so nothing may depend on it and it
    /// must not take a lock that other threads need.
    fn spare(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        drop(self.blocking(name, work));
    }

    /// Sleeps for `duration` inside latency-critical blocking work (`Spawn::urgent`), so that more
    /// work can accumulate for it, as in a group commit. Returns immediately in the simulator. Must
    /// not be called on a worker thread.
    fn pause(&self, duration: Duration);

    /// Creates a [`Wakeup`], a signal on which latency-critical blocking work (`Spawn::urgent`) can
    /// wait.
    fn bell(&self) -> Arc<dyn Wakeup>;
}

/// A signal on which a thread can block with a timeout. It avoids the spurious and late wakeups of
/// polling with short sleeps.
pub trait Wakeup: Send + Sync + Debug {
    /// Waits up to `at_most` for a signal and returns whether one arrived. A signal since the last
    /// wait counts. Returns immediately in the simulator. Must not be called on a worker thread.
    fn wait(&self, at_most: Duration) -> bool;

    /// Wakes the thread that is waiting on this signal. If none is waiting, the next wait returns
    /// immediately.
    fn ring(&self);
}
