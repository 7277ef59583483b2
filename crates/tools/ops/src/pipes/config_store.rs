//! Reads and changes the pipe definitions in a cluster's `__keld_pipes` topic.

use std::time::Duration;

use keld_client::{Admin, Client, ClientError};
use keld_connect::{AllowedDirectories, KINDS, PipeStore, WorkerContext};
use keld_env::Env;
use keld_pipes::{Change, Classes, ConnectorTypes, Item, LookupTables, Pipe, Refused, State};

use crate::command_error::Failure;

/// The error of a rejected or failed pipe change.
pub type PipeRefusal = Refused<ClientError>;

/// The pipes of one cluster.
#[derive(Clone, Debug)]
pub struct Pipes {
    env: Env,
    client: Client,
}

impl Pipes {
    /// Opens the pipes of the cluster that `client` connects to. Sends no request.
    pub fn open(env: &Env, client: Client) -> Self {
        Self { env: env.clone(), client }
    }

    /// Opens the pipes of the cluster that `admin` connects to.
    pub fn of(admin: &Admin) -> Self {
        Self::open(admin.client().env(), admin.client().clone())
    }

    /// The available source and sink types.
    pub fn kinds(&self) -> ConnectorTypes {
        KINDS
    }

    /// Returns the pipe definitions and their status.
    pub async fn state(&self) -> Result<State, ClientError> {
        let mut store = PipeStore::new(&self.client);
        store.catch_up(Duration::ZERO).await?;
        Ok(store.state().clone())
    }

    /// Applies a change. Returns `false` if it had no effect.
    pub async fn change(&self, change: Change) -> Result<bool, PipeRefusal> {
        PipeStore::new(&self.client).change(&change, KINDS).await
    }

    /// Parses sample input with a pipe's source, at the time `now_ns` in nanoseconds.
    pub fn sample(&self, pipe: &Pipe, bytes: &[u8], now_ns: i64) -> Result<Vec<Item>, String> {
        keld_connect::sample(pipe, bytes, now_ns)
    }

    /// Loads the current contents of the lookup topics that a pipe's transforms use.
    pub async fn latest(&self, pipe: &Pipe) -> Result<LookupTables, String> {
        keld_connect::latest(&self.client, pipe).await
    }

    /// Runs pipes in this process, as the host `name`, until `end` completes. Returns their final
    /// status.
    pub async fn run(
        &self,
        pipes: Vec<Pipe>,
        classes: Classes,
        name: String,
        end: impl Future<Output = ()>,
    ) -> State {
        let (env, client) = (self.env.clone(), self.client.clone());
        let context =
            WorkerContext { env, client, name, folders: AllowedDirectories::Any, https: None };
        let worker = keld_connect::start_standalone(&context, pipes, classes);
        end.await;
        worker.stop(&context).await;
        worker.state(&context)
    }
}

impl From<PipeRefusal> for Failure {
    fn from(refusal: PipeRefusal) -> Self {
        match refusal {
            PipeRefusal::Invalid(reason) => Self::failed(reason),
            PipeRefusal::Failed(error) => error.into(),
        }
    }
}
