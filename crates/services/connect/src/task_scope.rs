//! Cancels the tasks of a pipe when the pipe stops.

use std::sync::Arc;
use std::time::Duration;

use keld_env::{BoxFuture, Env, Spawn, Wakeup};
use tokio_util::sync::CancellationToken;

/// A guard that, when dropped, cancels all tasks that were spawned through the `Env` created with
/// it.
#[derive(Debug, Default)]
pub(crate) struct TaskScope(CancellationToken);

#[derive(Debug)]
struct ScopedSpawn {
    spawn: Arc<dyn Spawn>,
    end: CancellationToken,
}

impl TaskScope {
    pub(crate) fn env(&self, env: &Env) -> Env {
        let spawn = ScopedSpawn { spawn: Arc::clone(&env.spawn), end: self.0.clone() };
        Env { spawn: Arc::new(spawn), ..env.clone() }
    }
}

impl Drop for TaskScope {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl ScopedSpawn {
    fn bound(&self, task: BoxFuture<()>) -> BoxFuture<()> {
        let end = self.end.clone();
        Box::pin(async move {
            tokio::select! {
                biased;
                () = end.cancelled() => {}
                () = task => {}
            }
        })
    }
}

impl Spawn for ScopedSpawn {
    fn workers(&self) -> usize {
        self.spawn.workers()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<()>) {
        self.spawn.spawn(name, self.bound(task));
    }

    fn spawn_on(&self, worker: usize, name: &'static str, task: BoxFuture<()>) {
        self.spawn.spawn_on(worker, name, self.bound(task));
    }

    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        self.spawn.blocking(name, work)
    }

    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.spawn.urgent(name, work);
    }

    fn pause(&self, duration: Duration) {
        self.spawn.pause(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        self.spawn.bell()
    }
}
