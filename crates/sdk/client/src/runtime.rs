//! The runtime on which a client runs: the application's Tokio runtime, or another [`Env`].

pub use keld_env::os::OsRuntime;
pub use keld_env::{BoxFuture, Clock, Disk, Env, Monotonic, Network, Random, Spawn, Wakeup};

use crate::error::ClientError;
use keld_env::os::{OsClock, OsDisk, OsNetwork, OsRandom, OsWakeup};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Returns an [`Env`] that runs its tasks on the current Tokio runtime. It starts no threads.
///
/// The runtime may be multi-thread or current-thread, and needs its I/O and time drivers, which
/// `#[tokio::main]` enables. Fails if it is called outside a runtime.
pub fn tokio_env() -> Result<Env, ClientError> {
    let handle = Handle::try_current().map_err(|_| {
        ClientError::Misuse(
            "no Tokio runtime is running: create the client in an async function, or pass an \
             `Env` to `ClientBuilder::env`"
                .to_owned(),
        )
    })?;
    Ok(Env {
        clock: Arc::new(OsClock::new()),
        random: Arc::new(OsRandom),
        disk: Arc::new(OsDisk),
        network: Arc::new(OsNetwork),
        spawn: Arc::new(TokioSpawn(handle)),
    })
}

/// Spawns the client's tasks on a Tokio runtime. It reports a single worker thread, because Tokio
/// does not let the caller choose a task's thread.
#[derive(Debug)]
struct TokioSpawn(Handle);

impl Spawn for TokioSpawn {
    fn workers(&self) -> usize {
        1
    }

    fn spawn(&self, _name: &'static str, task: BoxFuture<()>) {
        self.0.spawn(task);
    }

    fn spawn_on(&self, _worker: usize, name: &'static str, task: BoxFuture<()>) {
        self.spawn(name, task);
    }

    fn blocking(&self, _name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        let finished = self.0.spawn_blocking(work);
        Box::pin(async move {
            // An error means that the work panicked, which also counts as finished.
            finished.await.ok();
        })
    }

    fn urgent(&self, _name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.0.spawn_blocking(work);
    }

    #[expect(clippy::disallowed_methods, reason = "this implements `Spawn`, on a blocking thread")]
    fn pause(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        Arc::new(OsWakeup::default())
    }
}
