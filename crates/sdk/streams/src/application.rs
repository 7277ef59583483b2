//! Runs a topology against a cluster, with exactly-once processing.
//!
//! Each thread is a member of the application's group and has a consumer and a transactional
//! producer. Output records, state changes and input offsets are committed in one transaction,
//! several times per second. Processes with the same application ID share the tasks and take over
//! from failed ones.

mod changelog_reader;
mod global;
mod http;
mod layout;
mod process;
mod queries;
mod restore;
mod settings;
mod worker;

pub use queries::QueryError;
pub use settings::{GroupProtocol, Settings, Updates};

use crate::data::Data;
use crate::dsl::{Topology, TopologyError};
use crate::state::{Counts, StateError};
use futures_util::FutureExt as _;
use keld_client::{Client, ClientError, TransactionError};
use keld_env::os::OsRuntime;
use layout::Layout;
use process::Process;
use queries::QueryRouter;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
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
    /// A request to the cluster failed permanently.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The transactional producer failed permanently.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// Stored state cannot be deserialized.
    #[error(transparent)]
    State(#[from] UnreadableState),
    /// The state directory is unusable. Free disk space or change [`Settings::directory`].
    #[error("no state can be kept in the directory: {0}")]
    Directory(String),
    /// The HTTP server cannot listen on [`Settings::serve_at`].
    #[error("{0}")]
    Listen(String),
    /// A transaction was aborted more than 30 times in a row.
    #[error("the same transaction was aborted again and again: {0}")]
    Stuck(String),
    /// The operating system could not start the threads.
    #[error("cannot start threads: {0}")]
    Threads(#[from] std::io::Error),
    /// A user function of a stateful operator or a table panicked. Its transaction is not
    /// committed.
    #[error("a thread of the application panicked; its last words are on standard error")]
    Panic,
}

/// Stored state that does not match the topology's types.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnreadableState(String);

impl From<StateError> for ApplicationError {
    fn from(error: StateError) -> Self {
        Self::State(UnreadableState(error.to_string()))
    }
}

/// A running stream processing application, with its own threads.
///
/// ```no_run
/// use keld_streams::{Application, Settings, Topology};
///
/// let topology = Topology::new();
/// topology.stream::<String, i64>("orders").group_by_key().count("by-customer").to("counts");
/// let application = Application::start(topology, Settings::new("shop", "localhost:9092")?)?;
/// let ann: Option<u64> = application.get("by-customer", &"ann".to_owned())?;
/// application.wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Dropping it is equivalent to a crash: other instances redo the uncommitted work after the
/// session timeout. Use [`stop`](Self::stop) for a clean shutdown.
#[derive(Debug)]
pub struct Application {
    router: QueryRouter,
    ended: Mutex<mpsc::Receiver<Result<(), ApplicationError>>>,
    threads: usize,
    runtime: OsRuntime,
}

impl Application {
    /// Creates the missing internal and output topics and starts the processing threads.
    pub fn start(topology: Topology, settings: Settings) -> Result<Self, ApplicationError> {
        let description = topology.describe();
        let plan = Arc::new(topology.into_plan()?);
        let threads = settings.threads.max(1);
        // Extra blocking threads, because state writers spend half their time waiting for the disk.
        let runtime = OsRuntime::start(threads, 4)?;
        let env = runtime.env();
        let prepare = {
            let (env, settings) = (env.clone(), settings.clone());
            async move {
                let client = Client::connect(env, settings.client.clone()).await?;
                let layout = Layout::prepare(client.clone(), plan, &settings).await?;
                Ok::<_, ApplicationError>((client, layout))
            }
        };
        let (client, layout) = runtime.block_on(prepare).ok_or(ApplicationError::Panic)??;
        let process = Arc::new(Process::new(env.clone(), settings, layout, description)?);
        let router = QueryRouter { process: Arc::clone(&process), client: client.clone() };
        if let Some(at) = process.settings.serve_at.clone() {
            let opening = router.clone();
            let opened = runtime.block_on(async move { http::open(opening, &at).await });
            // This is the only place that sets the endpoint.
            process.endpoint.set(opened.ok_or(ApplicationError::Panic)??).ok();
        }
        let (end, ended) = mpsc::channel();
        if !process.layout.plan.globals.is_empty() {
            let (end, process) = (end.clone(), Arc::clone(&process));
            let task = async move {
                if let Err(error) = global::follow(process, client).await {
                    // The `Application` may have been dropped.
                    end.send(Err(error)).ok();
                }
            };
            env.spawn.spawn_on(0, "streams globals", Box::pin(task));
        }
        for thread in 0..threads {
            let (end, work) = (end.clone(), Worker::run(Arc::clone(&process), thread));
            let task = async move {
                // Report immediately, because the other threads may run forever.
                let ended = AssertUnwindSafe(work).catch_unwind().await;
                end.send(ended.unwrap_or(Err(ApplicationError::Panic))).ok();
            };
            env.spawn.spawn_on(thread, "streams", Box::pin(task));
        }
        Ok(Self { router, ended: Mutex::new(ended), threads, runtime })
    }

    /// Blocks until the application ends, which happens only on a fatal error or
    /// [`stop`](Self::stop).
    pub fn wait(&self) -> Result<(), ApplicationError> {
        let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        for _ in 0..self.threads {
            // A closed channel means that the worker task is gone.
            let end = ended.recv().unwrap_or(Err(ApplicationError::Panic));
            self.router.process.stop();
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

    /// Returns the address of the HTTP query server, if [`Settings::serve_at`] is set.
    pub fn address(&self) -> Option<String> {
        self.router.process.endpoint.get().cloned()
    }

    /// Returns the last committed value of `key` in the state store `name`.
    ///
    /// If another instance owns the key, the query is forwarded to it. That instance must have
    /// [`Settings::serve_at`] set.
    pub fn get<K: Data, V: Data>(&self, name: &str, key: &K) -> Result<Option<V>, QueryError> {
        self.ask(self.router.clone().get_as(name.to_owned(), key.clone()))
    }

    /// Returns `(window start, value)` for each window of `key` in the windowed store `name`.
    /// Window starts are Unix milliseconds.
    pub fn windows<K: Data, V: Data>(
        &self,
        name: &str,
        key: &K,
    ) -> Result<Vec<(i64, V)>, QueryError> {
        self.ask(self.router.clone().windows_as(name.to_owned(), key.clone()))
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
        self.ask(self.router.clone().range_as(name.to_owned(), keys, count_max))
    }

    fn ask<T: Send + 'static>(
        &self,
        question: impl Future<Output = Result<T, QueryError>> + Send + 'static,
    ) -> Result<T, QueryError> {
        let gone = || QueryError::NotNow("a thread of the application panicked".to_owned());
        self.runtime.block_on(question).unwrap_or_else(|| Err(gone()))
    }
}
