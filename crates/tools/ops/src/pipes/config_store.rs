//! Reads and changes the pipe definitions in a cluster's `__keld_pipes` topic.

use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, ApiError, Client, ClientError};
use keld_connect::{
    AllowedDirectories, KINDS, PipeStore, SecretSources, StoreError, WorkerContext,
};
use keld_env::Env;
use keld_pipes::whole_transactions::DatabaseSources;
use keld_pipes::{
    Change, ChangeError, Classes, ConnectorTypes, Item, LookupTables, Pipe, State, TOPIC,
};
use keld_types::ErrorCode;
use parking_lot::Mutex;

use crate::command_error::Failure;

/// A client that reads and changes the pipes (built-in connectors) of one cluster.
#[derive(Clone, Debug)]
pub struct Pipes {
    env: Env,
    client: Client,
    /// The store of the last call, so that the next one keeps its connections and reads only the new
    /// records.
    idle: Arc<Mutex<Option<PipeStore>>>,
}

impl Pipes {
    /// Creates a handle to the pipes (built-in connectors) of the cluster that `client` connects
    /// to. Sends no request.
    pub fn open(env: &Env, client: Client) -> Self {
        Self { env: env.clone(), client, idle: Arc::default() }
    }

    /// Creates a handle to the pipes (built-in connectors) of the cluster that `admin` connects to.
    pub fn of(admin: &Admin) -> Self {
        Self::open(admin.client().env(), admin.client().clone())
    }

    /// Returns the available types of source and sink connectors.
    pub fn kinds(&self) -> ConnectorTypes {
        KINDS
    }

    /// Reads the definitions and the status of the cluster's pipes (built-in connectors).
    pub async fn state(&self) -> Result<State, ClientError> {
        let mut store = self.take_store();
        store.catch_up(Duration::ZERO).await?;
        let mut state = store.state().clone();
        *self.idle.lock() = Some(store);
        // A stored status may contain the password of a URL.
        for ((name, _), status) in state.statuses.iter_mut().filter(|it| !it.1.reason.is_empty()) {
            let parsed = state.pipes.get(name).map(|it| it.parse(name, KINDS));
            if let Some(Ok(pipe)) = parsed {
                status.reason = pipe.redact(&status.reason);
            }
        }
        Ok(state)
    }

    /// Applies a change to the definitions of the cluster's pipes (built-in connectors). Returns
    /// `false` if it had no effect.
    pub async fn change(&self, change: Change) -> Result<bool, Failure> {
        let mut store = self.take_store();
        let changed = store.change(&change, KINDS).await;
        *self.idle.lock() = Some(store);

        changed.map_err(|error| match error {
            // A write to the topic has a message only if the broker has checked the owner. An ACL on
            // the topic would not help then.
            StoreError::Client(ClientError::Api {
                what,
                error:
                    ApiError { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, message: Some(reason) },
            }) if what == format!("{TOPIC}-0") => Failure::failed(reason),
            StoreError::Client(error) => error.into(),
            StoreError::Rejected(ChangeError::AlreadyExists(_)) => {
                Failure::failed(error.to_string()).with_hint("add --replace to overwrite it")
            }
            StoreError::Rejected(_) | StoreError::Conflict => Failure::failed(error.to_string()),
        })
    }

    /// Parses the sample input `bytes` into items, as the source connector of `pipe` would.
    /// `now_ns` is the current time in nanoseconds.
    pub fn sample(
        &self,
        pipe: &Pipe,
        bytes: &[u8],
        now_ns: i64,
    ) -> Result<Vec<Item>, keld_connect::PreviewError> {
        keld_connect::sample(pipe, bytes, now_ns)
    }

    /// Loads the current contents of the lookup topics that a pipe's transforms use.
    pub async fn latest(&self, pipe: &Pipe) -> Result<LookupTables, keld_connect::PreviewError> {
        keld_connect::latest(&self.client, pipe).await
    }

    /// Runs the cluster's pipes (built-in connectors) in this process until `end` completes, and
    /// returns their final status. `name` identifies this process as their host.
    pub async fn run(
        &self,
        pipes: Vec<Pipe>,
        classes: Classes,
        name: String,
        end: impl Future<Output = ()>,
    ) -> State {
        let (env, client) = (self.env.clone(), self.client.clone());
        let context = WorkerContext {
            env,
            client,
            name,
            folders: AllowedDirectories::Any,
            secrets: SecretSources::Any,
            https: None,
            http_security: None,
        };

        // A user who may not read the stored pipes has only the local sources.
        let stored = self.state().await.unwrap_or_default();
        let mut known = std::collections::BTreeMap::new();
        known.extend(stored.pipes.iter().map(|(name, pipe)| (name, pipe.chosen())));
        known.extend(pipes.iter().map(|pipe| (&pipe.name, pipe.chosen())));
        let sources = DatabaseSources::new(known);
        let pipes = pipes.into_iter().map(|pipe| sources.resolve(pipe)).collect();

        let worker = keld_connect::start_standalone(&context, pipes, classes);
        end.await;
        worker.stop(&context).await;
        worker.state(&context)
    }

    fn take_store(&self) -> PipeStore {
        let idle = self.idle.lock().take();
        idle.unwrap_or_else(|| PipeStore::new(&self.client))
    }
}
