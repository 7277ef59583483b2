//! The interface through which commands manage pipes (built-in connectors). The binary injects the
//! implementation from another crate.

use std::sync::Arc;

use keld_client::{Client, ClientError};
use keld_env::{BoxFuture, Env};
use keld_pipes::{Change, Classes, ConnectorTypes, Item, LookupTables, Pipe, Refused, State};

use crate::failure::Failure;

/// The error of a rejected or failed pipe change.
pub type PipeRefusal = Refused<ClientError>;

/// Manages a cluster's pipes.
pub trait Pipes: Send + Sync {
    /// The available source and sink types.
    fn kinds(&self) -> ConnectorTypes;

    /// Returns the pipe definitions and their status.
    fn state(&self) -> BoxFuture<Result<State, ClientError>>;

    /// Applies a change. Returns `false` if it had no effect.
    fn change(&self, change: Change) -> BoxFuture<Result<bool, PipeRefusal>>;

    /// Parses sample input with a pipe's source, at the time `now_ns` in nanoseconds.
    fn sample(&self, pipe: &Pipe, bytes: &[u8], now_ns: i64) -> Result<Vec<Item>, String>;

    /// Loads the current contents of the lookup topics that a pipe's transforms use.
    fn latest(&self, pipe: &Pipe) -> BoxFuture<Result<LookupTables, String>>;

    /// Runs pipes in this process, as the host `name`, until `end` completes. Returns their final
    /// status.
    fn run(
        &self,
        pipes: Vec<Pipe>,
        classes: Classes,
        name: String,
        end: BoxFuture<()>,
    ) -> BoxFuture<State>;
}

/// Opens the pipe manager for a client's cluster.
pub type OpenPipes = fn(&Env, Client) -> Arc<dyn Pipes>;

impl From<PipeRefusal> for Failure {
    fn from(refusal: PipeRefusal) -> Self {
        match refusal {
            PipeRefusal::Invalid(reason) => Self::failed(reason),
            PipeRefusal::Failed(error) => error.into(),
        }
    }
}
