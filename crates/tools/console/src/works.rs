//! The console's worker thread, its blocking pool, and the state shared by all requests.

use std::sync::Arc;

use axum::http::StatusCode;
use keld_env::Env;
use keld_env::os::OsRuntime;
use tokio::sync::{Semaphore, oneshot};

use crate::door::Door;
use crate::jobs::Jobs;
use crate::people::{People, Person, secret};
use crate::rest::{Catalogues, Consumers};
use crate::trouble::Trouble;

const BLOCKING_THREADS_MAX: usize = 2;

/// Concurrent record searches. Each holds a few 1 MiB fetch responses in memory.
const SEARCHES_MAX: usize = 4;

/// Concurrent live tails.
const TAILS_MAX: usize = 100;

/// Created at the first request.
#[derive(Debug)]
pub(crate) struct Works {
    pub(crate) env: Env,
    /// The session of all requests if the listener has no authentication.
    pub(crate) nobody: Option<Person>,
    pub(crate) people: People,
    pub(crate) searches: Arc<Semaphore>,
    pub(crate) tails: Arc<Semaphore>,
    pub(crate) jobs: Jobs,
    /// Consumer instances of the REST proxy.
    pub(crate) consumers: Arc<Consumers>,
    /// Schema caches of the REST proxy.
    pub(crate) schemas: Catalogues,
    /// Dropping it stops the threads.
    _runtime: OsRuntime,
}

impl Works {
    pub(crate) fn start(door: &Door) -> Result<Self, String> {
        let runtime = OsRuntime::start(1, BLOCKING_THREADS_MAX)
            .map_err(|error| format!("cannot start a thread: {error}"))?;
        let env = runtime.env();
        let nobody = if door.has_login() {
            None
        } else {
            Some(Person { user: None, env: door.open(&env)?, token: secret()? })
        };
        Ok(Self {
            env,
            nobody,
            people: People::default(),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
            tails: Arc::new(Semaphore::new(TAILS_MAX)),
            jobs: Jobs::default(),
            consumers: Arc::default(),
            schemas: Catalogues::default(),
            _runtime: runtime,
        })
    }

    /// Runs `work` on the console's thread. It is cancelled if the returned future is dropped.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Trouble> {
        let (mut done, answer) = oneshot::channel();
        let task = async move {
            let value = tokio::select! {
                value = work => Some(value),
                () = done.closed() => None,
            };
            if let Some(value) = value {
                // Sending fails only if the caller has just gone away.
                done.send(value).ok();
            }
        };
        self.env.spawn.spawn_on(0, "console", Box::pin(task));
        answer.await.map_err(|_| {
            let error = "this request ended a task of the console: the node's log says how";
            Trouble::new(StatusCode::INTERNAL_SERVER_ERROR, error)
        })
    }
}
