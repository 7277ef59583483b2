//! The I/O thread and the connections that the applications of one process can share.

mod input_watcher;
mod worker_threads;

pub(super) use input_watcher::{InputWatcher, WatchedInputs};
pub(super) use worker_threads::WorkerThreads;

use super::ApplicationError;
use keld_client::{Client, ClientConfig};
use keld_env::Env;
use keld_env::os::OsRuntime;
use std::sync::Arc;

/// The threads that write the state of all applications to disk. They start on demand.
const BLOCKING_THREADS_MAX: usize = 16;

/// Makes idle applications cheap, for a process that runs many of them.
///
/// An application with a host ([`SettingsBuilder::host`](crate::SettingsBuilder::host)) stops
/// polling and closes its connections after 5 seconds without work. It keeps its tasks, its state
/// and its place in the group. The host sends its heartbeats, and waits for its next record with one
/// Fetch request per broker for all applications.
///
/// The watermark of an idle application follows the clock only when that closes a window. An
/// application does not become idle if it has topic patterns, global tables or
/// [`GroupProtocol::Streams`](crate::GroupProtocol::Streams), or if it uses watermarks and shares
/// its tasks with another process.
#[derive(Clone, Debug)]
pub struct Host(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    env: Env,
    heartbeat_client: Client,
    watcher: Arc<InputWatcher>,
    /// Dropping it stops the I/O thread.
    _runtime: OsRuntime,
}

impl Host {
    /// Starts the host's I/O thread. `client` must have the cluster and the credentials of the
    /// applications.
    pub fn start(client: ClientConfig) -> Result<Self, ApplicationError> {
        let runtime = OsRuntime::start(1, BLOCKING_THREADS_MAX)?;
        let env = runtime.env();
        let heartbeat_client = Client::lazy(env.clone(), client.clone());

        let watcher = Arc::new(InputWatcher::new(Client::lazy(env.clone(), client)));
        env.spawn.spawn("streams input watcher", Box::pin(Arc::clone(&watcher).run()));
        Ok(Self(Arc::new(Shared { env, heartbeat_client, watcher, _runtime: runtime })))
    }

    /// Starts the processing threads of one application.
    pub(super) fn start_threads(&self, count: usize) -> std::io::Result<WorkerThreads> {
        WorkerThreads::start(&self.0.env, count)
    }

    pub(super) fn heartbeat_client(&self) -> &Client {
        &self.0.heartbeat_client
    }

    pub(super) fn watcher(&self) -> &InputWatcher {
        &self.0.watcher
    }
}
