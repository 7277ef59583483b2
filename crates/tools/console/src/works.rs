//! The thread that the console works on, with a few more for what blocks.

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

/// Threads for what blocks.
const BLOCKING_THREADS_MAX: usize = 2;

/// Pages of records that are looked for at the same time, each with some answers of 1 MiB in memory.
const SEARCHES_MAX: usize = 4;

/// People who watch records come.
const TAILS_MAX: usize = 100;

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Works {
    pub(crate) env: Env,
    /// Who everybody is where nobody logs in.
    pub(crate) nobody: Option<Person>,
    pub(crate) people: People,
    pub(crate) searches: Arc<Semaphore>,
    pub(crate) tails: Arc<Semaphore>,
    pub(crate) jobs: Jobs,
    /// Consumers that programs lead by HTTP.
    pub(crate) consumers: Arc<Consumers>,
    /// Schemas that programs write and read by.
    pub(crate) schemas: Catalogues,
    /// Its threads end with it.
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

    /// Does something there. It is given up when nobody waits for it any more.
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
                // Whoever has just gone does not miss it.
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
