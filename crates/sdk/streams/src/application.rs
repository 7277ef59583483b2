//! Runs a topology against a cluster, with exactly-once processing.
//!
//! Each thread is a member of the application's group and has a consumer and a transactional
//! producer. Output records, state changes and input offsets are committed in one transaction,
//! several times per second. Processes with the same application ID share the tasks and take over
//! from failed ones.

mod added_partitions;
mod builder;
mod changelog_reader;
mod events;
mod global_tables;
mod host;
mod http_server;
mod idleness;
mod input_ids;
mod input_outages;
mod instance_state;
mod manifest;
mod mirrored_state;
mod offset_metadata;
pub(crate) mod partition_counts;
mod pattern_inputs;
mod queries;
mod reset;
mod restore;
mod resume_check;
mod settings;
mod start_position;
mod topic_configs;
mod topic_layout;
mod worker;

pub use builder::{InvalidSettings, SettingsBuilder};
pub use events::Event;
pub use host::Host;
pub use queries::QueryError;
pub use settings::{GroupProtocol, Guarantee, Settings, StartPosition, Updates};

use crate::dsl::{Topology, TopologyError};
use crate::serdes::Data;
use crate::task_state::{Counts, StateError};
use crate::topology_graph::Plan;
use futures_util::FutureExt as _;
use host::WorkerThreads;
use input_ids::InputIds;
use instance_state::Process;
use keld_client::{Client, ClientError, TransactionError};
use keld_env::Env;
use keld_env::os::OsRuntime;
use parking_lot::Mutex;
use queries::QueryRouter;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use topic_layout::Layout;
use worker::Worker;

/// Why an application failed to start or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApplicationError {
    /// The topology is invalid.
    #[error(transparent)]
    Topology(#[from] TopologyError),
    /// A topic is missing or has the wrong partition count, or a different topology uses the
    /// application ID.
    #[error("{0}")]
    Topics(String),
    /// An input topic has more partitions than when the application started. The next start reads
    /// them, or explains why the state does not allow that.
    #[error("topic {topic} has grown from {before} to {now} partitions: restart the application")]
    #[non_exhaustive]
    PartitionsAdded {
        /// The input topic.
        topic: String,
        /// Its partition count when the application started.
        before: i32,
        /// Its current partition count.
        now: i32,
    },
    /// A new topic matches the pattern of [`Topology::stream_matching`]. The next start reads it.
    #[error("the new topic {topic} matches an input pattern: restart the application")]
    #[non_exhaustive]
    TopicAdded {
        /// The new topic.
        topic: String,
    },
    /// The group's offsets or a changelog are gone, so the state no longer fits the input.
    #[error("{cause}. If you know the right offsets, set them. To start over, {advice}")]
    #[non_exhaustive]
    CannotResume {
        /// The missing offset or changelog.
        cause: String,
        /// How to reset the application.
        advice: String,
    },
    /// The topology has chosen to stop, for example in [`Topology::on_error`]. The next start
    /// processes the same records again.
    #[error("{0}")]
    Stopped(String),
    /// A request to the cluster failed permanently.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The transactional producer failed permanently.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The contents of a state store cannot be deserialized.
    #[error(transparent)]
    State(#[from] UnreadableState),
    /// The state directory is unusable. Free disk space or change [`Settings::directory`].
    #[error("the state directory is unusable: {0}")]
    Directory(String),
    /// The HTTP server cannot listen on [`Settings::serve_at`].
    #[error("{0}")]
    Listen(String),
    /// The application cannot make progress, for example because a transaction was aborted more
    /// than 30 times in a row.
    #[error("the same transaction was aborted repeatedly: {0}")]
    Stuck(String),
    /// The operating system could not start the threads.
    #[error("cannot start threads: {0}")]
    Threads(#[from] std::io::Error),
    /// A user-supplied function panicked in a stateful operator or a table operator. The
    /// transaction that was open at the time is not committed.
    #[error("a thread of the application panicked; see standard error for the panic message")]
    Panic,
}

/// The error for a state store whose contents cannot be deserialized as the types that the topology
/// declares.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnreadableState(String);

impl From<StateError> for ApplicationError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Stopped(reason) => Self::Stopped(reason),
            error => Self::State(UnreadableState(error.to_string())),
        }
    }
}

/// A running stream processing application, with its own threads.
///
/// The [crate documentation](crate) has a complete program.
///
/// Dropping it is equivalent to a crash: other instances redo the uncommitted work after the
/// session timeout. Use [`stop`](Self::stop) for a clean shutdown.
///
/// Each method that blocks has an `_async` counterpart for use in a Tokio runtime.
#[derive(Debug)]
pub struct Application {
    router: QueryRouter,
    ended: Mutex<mpsc::Receiver<Result<(), ApplicationError>>>,
    /// Becomes `true` when the first of the application's threads has ended, so that async callers
    /// can wait for that without blocking.
    has_ended: watch::Sender<bool>,
    threads: usize,
    runtime: Runtime,
}

/// The threads of an application, which stop when this is dropped.
#[derive(Debug)]
enum Runtime {
    Own(OsRuntime),
    Hosted(WorkerThreads),
}

impl Runtime {
    fn env(&self) -> Env {
        match self {
            Self::Own(runtime) => runtime.env(),
            Self::Hosted(threads) => threads.env(),
        }
    }
}

/// Runs `future` on the first thread of `env`, and blocks until it ends. `None` if it panicked.
fn block_on<T: Send + 'static>(
    env: &Env,
    future: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let (sender, result) = mpsc::sync_channel(1);
    let task = async move {
        // The receiver waits for as long as this task lives.
        sender.send(future.await).ok();
    };
    env.spawn.spawn_on(0, "streams block_on", Box::pin(task));
    result.recv().ok()
}

impl Application {
    /// Creates the missing internal and output topics and starts the processing threads.
    pub fn start(topology: Topology, settings: Settings) -> Result<Self, ApplicationError> {
        let description = topology.describe();
        Self::start_plan(topology.into_plan()?, description, settings, std::future::pending())
    }

    /// Like [`start`](Self::start), without blocking the current Tokio runtime. Dropping the future
    /// cancels the start.
    pub fn start_async(
        topology: Topology,
        settings: Settings,
    ) -> impl Future<Output = Result<Self, ApplicationError>> + Send {
        let description = topology.describe();
        let plan = topology.into_plan();
        async move {
            let (_wanted, is_dropped) = oneshot::channel::<()>();
            let cancelled = is_dropped.map(drop);
            unblock(move || Self::start_plan(plan?, description, settings, cancelled)).await
        }
    }

    fn start_plan(
        mut plan: Plan,
        description: String,
        settings: Settings,
        cancelled: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Self, ApplicationError> {
        let threads = if settings.is_standby_cluster { 1 } else { settings.threads.max(1) };
        let runtime = match &settings.host {
            Some(host) => Runtime::Hosted(host.start_threads(threads)?),
            // Extra blocking threads, because state writers spend half their time waiting for the disk.
            None => Runtime::Own(OsRuntime::start(threads, 4)?),
        };
        let env = runtime.env();
        let prepare = {
            let (env, settings) = (env.clone(), settings.clone());
            async move {
                let client = Client::connect(env, settings.client.clone()).await?;
                pattern_inputs::expand(&client, &mut plan, &settings).await?;
                let layout = Layout::prepare(client.clone(), plan, &settings).await?;
                if !settings.is_standby_cluster {
                    start_position::apply(&client, &layout, &settings).await?;
                }
                Ok::<_, ApplicationError>((client, layout))
            }
        };
        let prepare = async move {
            tokio::select! {
                biased;
                () = cancelled => Err(ApplicationError::Stopped("the start was cancelled".to_owned())),
                prepared = prepare => prepared,
            }
        };
        let (client, layout) = block_on(&env, prepare).ok_or(ApplicationError::Panic)??;
        if settings.host.is_some() {
            client.close_connections();
        }
        let ids = InputIds::of(&layout, &client.metadata());
        let process = Arc::new(Process::new(env.clone(), settings, layout, ids, description)?);
        let router = QueryRouter { process: Arc::clone(&process), client: client.clone() };
        if let Some(at) = process.settings.serve_at.clone() {
            let opening = router.clone();
            let opened = block_on(&env, async move { http_server::open(opening, &at).await });
            // This is the only place that sets the endpoint.
            process.endpoint.set(opened.ok_or(ApplicationError::Panic)??).ok();
        }
        let (results, ended) = mpsc::channel();
        let has_ended = watch::Sender::new(false);
        let end = {
            let has_ended = has_ended.clone();
            move |result| {
                // The `Application` may have been dropped.
                results.send(result).ok();
                has_ended.send_replace(true);
            }
        };
        if !process.layout.plan.globals.is_empty() {
            let (end, process, client) = (end.clone(), Arc::clone(&process), client.clone());
            let task = async move {
                if let Err(error) = global_tables::follow(process, client).await {
                    end(Err(error));
                }
            };
            env.spawn.spawn_on(0, "streams globals", Box::pin(task));
        }
        for thread in 0..threads {
            let (end, process) = (end.clone(), Arc::clone(&process));
            let work = match process.settings.is_standby_cluster {
                true => mirrored_state::follow(process, client.clone()).left_future(),
                false => Worker::run(process, thread).right_future(),
            };
            let task = async move {
                // Report immediately, because the other threads may run forever.
                let ended = AssertUnwindSafe(work).catch_unwind().await;
                end(ended.unwrap_or(Err(ApplicationError::Panic)));
            };
            env.spawn.spawn_on(thread, "streams", Box::pin(task));
        }
        Ok(Self { router, ended: Mutex::new(ended), has_ended, threads, runtime })
    }

    /// Blocks until the application ends, which happens only on a fatal error or
    /// [`stop`](Self::stop).
    pub fn wait(&self) -> Result<(), ApplicationError> {
        let ended = self.ended.lock();
        for _ in 0..self.threads {
            // A closed channel means that the worker task is gone.
            let end = ended.recv().unwrap_or(Err(ApplicationError::Panic));
            self.router.process.stop();
            end?;
        }
        Ok(())
    }

    /// Like [`wait`](Self::wait), without blocking the current Tokio runtime. Cancel safe, so it
    /// can wait beside a shutdown signal in `tokio::select!`.
    pub async fn wait_async(&self) -> Result<(), ApplicationError> {
        // `self` holds a sender, so the channel cannot close.
        self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await.ok();
        // While `self` is borrowed, only an error ends a thread, and `wait` returns it immediately.
        self.wait()
    }

    /// Like [`stop`](Self::stop), without blocking the current Tokio runtime.
    pub async fn stop_async(self) -> Result<(), ApplicationError> {
        unblock(move || self.stop()).await
    }

    /// Like [`stop_async`](Self::stop_async), but drops the application if a thread needs longer than
    /// `timeout`, as one does that writes to a deleted topic.
    pub async fn stop_within(self, timeout: Duration) -> Result<(), ApplicationError> {
        unblock(move || self.stop_or_drop(timeout)).await
    }

    fn stop_or_drop(mut self, timeout: Duration) -> Result<(), ApplicationError> {
        self.router.process.stop();
        let ended = self.ended.get_mut();
        for _ in 0..self.threads {
            let Ok(end) = ended.recv_timeout(timeout) else {
                let reason = format!("a thread did not stop within {timeout:?}");
                return Err(ApplicationError::Stopped(reason));
            };
            end?;
        }
        Ok(())
    }

    /// Commits the work done so far and leaves the group, so that other instances can take over.
    pub fn stop(self) -> Result<(), ApplicationError> {
        self.router.process.stop();
        let ended = self.wait();
        drop(self.runtime);
        ended
    }

    /// Returns this process's counts of read, late and dead-lettered records.
    pub fn counts(&self) -> Counts {
        self.router.process.counts()
    }

    /// Returns the late and dead-letter records of the tasks that this process has run, including
    /// those that their earlier owners committed. [`Counts::committed`] has those of all tasks.
    pub fn total_counts(&self) -> Counts {
        self.router.process.total_counts()
    }

    /// Returns the approximate memory use of this process's state stores, in bytes.
    pub fn state_bytes(&self) -> usize {
        self.router.process.state_bytes()
    }

    /// Returns the lowest watermark of this process's tasks in Unix milliseconds. It is `None`
    /// if the topology has none, and until every input has reported.
    pub fn watermark(&self) -> Option<i64> {
        self.router.process.watermark()
    }

    /// Like [`watermark`](Self::watermark), but it also follows the clock while the application is
    /// [idle](Self::is_idle). It is −1 while unknown, and `None` if this process has no task.
    pub fn event_time_progress(&self) -> Option<i64> {
        self.router.process.event_time_progress()
    }

    /// With [`Settings::is_standby_cluster`], whether the state directory has caught up once.
    pub fn has_copied_state(&self) -> bool {
        self.router.process.has_copied_state.load(Ordering::Relaxed)
    }

    /// Whether all threads are asleep until they have work. That needs a [`Host`].
    pub fn is_idle(&self) -> bool {
        self.router.process.idleness.is_idle()
    }

    /// Waits until the application is not [idle](Self::is_idle). Cancel safe.
    pub async fn wait_until_active(&self) {
        self.router.process.idleness.wait_until_active().await;
    }

    /// Returns the address of the HTTP query server, if [`Settings::serve_at`] is set.
    pub fn address(&self) -> Option<String> {
        self.router.process.endpoint.get().cloned()
    }

    /// Returns the last committed value of `key` in the state store `name`.
    ///
    /// If another instance owns the key, the query is forwarded to it. That instance must have
    /// [`Settings::serve_at`] set.
    pub fn get<K: Data, V: Data>(&self, name: &str, key: &K) -> Result<Option<V>, QueryError> {
        self.query(self.router.clone().get_as(name.to_owned(), key.clone()))
    }

    /// Returns `(window start, value)` for each window of `key` in the windowed store `name`.
    /// Window starts are Unix milliseconds.
    pub fn windows<K: Data, V: Data>(
        &self,
        name: &str,
        key: &K,
    ) -> Result<Vec<(i64, V)>, QueryError> {
        self.query(self.router.clone().windows_as(name.to_owned(), key.clone()))
    }

    /// Returns up to `count_max` entries of store `name` with keys in `from..=to`, ordered by their
    /// serialized bytes.
    pub fn range<K: Data, V: Data>(
        &self,
        name: &str,
        (from, to): (&K, &K),
        count_max: usize,
    ) -> Result<Vec<(K, V)>, QueryError> {
        let keys = (from.clone(), to.clone());
        self.query(self.router.clone().range_as(name.to_owned(), keys, count_max))
    }

    /// Like [`get`](Self::get), without blocking the current Tokio runtime.
    pub async fn get_async<K: Data, V: Data>(
        &self,
        name: &str,
        key: &K,
    ) -> Result<Option<V>, QueryError> {
        self.query_async(self.router.clone().get_as(name.to_owned(), key.clone())).await
    }

    /// Like [`windows`](Self::windows), without blocking the current Tokio runtime.
    pub async fn windows_async<K: Data, V: Data>(
        &self,
        name: &str,
        key: &K,
    ) -> Result<Vec<(i64, V)>, QueryError> {
        self.query_async(self.router.clone().windows_as(name.to_owned(), key.clone())).await
    }

    /// Like [`range`](Self::range), without blocking the current Tokio runtime.
    pub async fn range_async<K: Data, V: Data>(
        &self,
        name: &str,
        (from, to): (&K, &K),
        count_max: usize,
    ) -> Result<Vec<(K, V)>, QueryError> {
        let keys = (from.clone(), to.clone());
        self.query_async(self.router.clone().range_as(name.to_owned(), keys, count_max)).await
    }

    fn query<T: Send + 'static>(
        &self,
        query: impl Future<Output = Result<T, QueryError>> + Send + 'static,
    ) -> Result<T, QueryError> {
        block_on(&self.router.process.env, query).unwrap_or_else(|| Err(query_panicked()))
    }

    async fn query_async<T: Send + 'static>(
        &self,
        query: impl Future<Output = Result<T, QueryError>> + Send + 'static,
    ) -> Result<T, QueryError> {
        let (done, result) = oneshot::channel();
        let task = async move {
            // The caller may have been cancelled.
            done.send(query.await).ok();
        };
        self.router.process.env.spawn.spawn_on(0, "streams query", Box::pin(task));
        result.await.unwrap_or_else(|_| Err(query_panicked()))
    }
}

fn query_panicked() -> QueryError {
    QueryError::NotNow("a thread of the application panicked".to_owned())
}

/// Runs blocking `work` on the blocking pool of the current Tokio runtime.
async fn unblock<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApplicationError> + Send + 'static,
) -> Result<T, ApplicationError> {
    tokio::task::spawn_blocking(work).await.unwrap_or(Err(ApplicationError::Panic))
}
