//! A topology at work on a cluster.
//!
//! Each thread is a member of the application's group, with a consumer and a transactional producer. What it
//! writes, what it keeps and how far it has read are committed together, several times a second: after
//! whatever failure all of it is there, or none. Other processes with the same application id share the
//! work, and take over from those that end.

mod global;
mod layout;
mod logs;
mod process;
mod questions;
mod restore;
mod settings;
mod site;
mod worker;

pub use questions::QuestionError;
pub use settings::{GroupProtocol, Settings, Updates};

use crate::data::Data;
use crate::dsl::{Topology, TopologyError};
use crate::state::{Counts, StateError};
use futures_util::FutureExt as _;
use keld_client::{Client, ClientError, TransactionError};
use keld_env::os::OsRuntime;
use layout::Layout;
use process::Process;
use questions::Asker;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use worker::Worker;

/// Why an application ended, or did not begin.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApplicationError {
    /// The topology cannot run anywhere.
    #[error(transparent)]
    Topology(#[from] TopologyError),
    /// The topics are not as the topology needs them, or others use them.
    #[error("{0}")]
    Topics(String),
    /// The cluster does not answer, or refuses.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The cluster refuses transactions.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// What was kept cannot be read.
    #[error(transparent)]
    State(#[from] UnreadableState),
    /// State cannot be kept on disk: make room, or set another `directory`.
    #[error("no state can be kept in the directory: {0}")]
    Directory(String),
    /// Questions cannot be answered at the address of `serve_at`.
    #[error("{0}")]
    Listen(String),
    /// The same work fails again and again, as its transaction is refused or somebody does not answer.
    #[error("the same transaction was aborted again and again: {0}")]
    Stuck(String),
    /// The system has no threads left.
    #[error("cannot start threads: {0}")]
    Threads(#[from] std::io::Error),
    /// A function of a step with state, or of a table, panicked. Its transaction is not committed.
    #[error("a thread of the application panicked; its last words are on standard error")]
    Panic,
}

/// State that is not of the topology's types.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnreadableState(String);

impl From<StateError> for ApplicationError {
    fn from(error: StateError) -> Self {
        Self::State(UnreadableState(error.to_string()))
    }
}

/// An application that runs in threads of its own.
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
/// Dropping it ends it as a crash would: what was not committed is done again by others, once the group
/// has missed it.
#[derive(Debug)]
pub struct Application {
    asker: Asker,
    ended: Mutex<mpsc::Receiver<Result<(), ApplicationError>>>,
    threads: usize,
    runtime: OsRuntime,
}

impl Application {
    /// Makes the topics that the application keeps for itself, and begins.
    pub fn start(topology: Topology, settings: Settings) -> Result<Self, ApplicationError> {
        let description = topology.describe();
        let plan = Arc::new(topology.into_plan()?);
        let threads = settings.threads.max(1);
        // Those that write state wait for the disk half of the time.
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
        let asker = Asker { process: Arc::clone(&process), client: client.clone() };
        if let Some(at) = process.settings.serve_at.clone() {
            let opening = asker.clone();
            let opened = runtime.block_on(async move { site::open(opening, &at).await });
            // Nobody has set it before.
            process.endpoint.set(opened.ok_or(ApplicationError::Panic)??).ok();
        }
        let (end, ended) = mpsc::channel();
        if !process.layout.plan.globals.is_empty() {
            let (end, process) = (end.clone(), Arc::clone(&process));
            let task = async move {
                if let Err(error) = global::follow(process, client).await {
                    // Whoever started it may have stopped waiting.
                    end.send(Err(error)).ok();
                }
            };
            env.spawn.spawn_on(0, "streams globals", Box::pin(task));
        }
        for thread in 0..threads {
            let (end, work) = (end.clone(), Worker::run(Arc::clone(&process), thread));
            let task = async move {
                // Said at once: other threads may work on for ever.
                let ended = AssertUnwindSafe(work).catch_unwind().await;
                end.send(ended.unwrap_or(Err(ApplicationError::Panic))).ok();
            };
            env.spawn.spawn_on(thread, "streams", Box::pin(task));
        }
        Ok(Self { asker, ended: Mutex::new(ended), threads, runtime })
    }

    /// Waits until the application ends, which it does only when it cannot go on, or when
    /// [`stop`](Self::stop) is called.
    pub fn wait(&self) -> Result<(), ApplicationError> {
        let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        for _ in 0..self.threads {
            // Without an answer the thread's task is gone.
            let end = ended.recv().unwrap_or(Err(ApplicationError::Panic));
            self.asker.process.stop();
            end?;
        }
        Ok(())
    }

    /// Commits what is done, and leaves the rest to others at once.
    pub fn stop(self) -> Result<(), ApplicationError> {
        self.asker.process.stop();
        let ended = self.wait();
        drop(self.runtime);
        ended
    }

    /// How many records this process has read, and how many went another way than most.
    pub fn counts(&self) -> Counts {
        self.asker.process.counts()
    }

    /// Where questions are answered over HTTP, if [`Settings::serve_at`] says so.
    pub fn address(&self) -> Option<String> {
        self.asker.process.endpoint.get().cloned()
    }

    /// What a key has in a table or step, by the name of its state: as it was committed last, by whichever
    /// process has the key. Others are asked where they have a [`Settings::serve_at`].
    pub fn get<K: Data, V: Data>(&self, name: &str, key: &K) -> Result<Option<V>, QuestionError> {
        self.ask(self.asker.clone().get_as(name.to_owned(), key.clone()))
    }

    /// What a key has in each of its windows, by their starts.
    pub fn windows<K: Data, V: Data>(
        &self,
        name: &str,
        key: &K,
    ) -> Result<Vec<(i64, V)>, QuestionError> {
        self.ask(self.asker.clone().windows_as(name.to_owned(), key.clone()))
    }

    /// Keys from one to another, both included, in the order of their bytes; no more than so many.
    pub fn range<K: Data, V: Data>(
        &self,
        name: &str,
        (from, to): (&K, &K),
        count_max: usize,
    ) -> Result<Vec<(K, V)>, QuestionError> {
        let keys = (from.clone(), to.clone());
        self.ask(self.asker.clone().range_as(name.to_owned(), keys, count_max))
    }

    fn ask<T: Send + 'static>(
        &self,
        question: impl Future<Output = Result<T, QuestionError>> + Send + 'static,
    ) -> Result<T, QuestionError> {
        let gone = || QuestionError::NotNow("a thread of the application panicked".to_owned());
        self.runtime.block_on(question).unwrap_or_else(|| Err(gone()))
    }
}
