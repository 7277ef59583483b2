//! The cluster's pipes as commands ask for them. Another crate carries that out, which this one does not
//! know: the binary hands it in.

use std::sync::Arc;

use keld_client::{Client, ClientError};
use keld_env::{BoxFuture, Env};
use keld_pipes::{Change, Classes, Item, Kinds, Latest, Pipe, Refused, State};

use crate::failure::Failure;

/// Why a change of pipes was not made.
pub type PipeRefusal = Refused<ClientError>;

/// Who knows the cluster's pipes.
pub trait Pipes: Send + Sync {
    /// Sources and sinks that there are.
    fn kinds(&self) -> Kinds;

    /// What is declared, and how it does.
    fn state(&self) -> BoxFuture<Result<State, ClientError>>;

    /// Makes a change. False if all is so already.
    fn change(&self, change: Change) -> BoxFuture<Result<bool, PipeRefusal>>;

    /// What a pipe's source makes of a sample, at a time in nanoseconds.
    fn sample(&self, pipe: &Pipe, bytes: &[u8], now_ns: i64) -> Result<Vec<Item>, String>;

    /// What the cluster has now of the topics in which a pipe's steps look keys up.
    fn latest(&self, pipe: &Pipe) -> BoxFuture<Result<Latest, String>>;

    /// Runs pipes in this process, under a name for this machine, until `end`; how they did.
    fn run(
        &self,
        pipes: Vec<Pipe>,
        classes: Classes,
        name: String,
        end: BoxFuture<()>,
    ) -> BoxFuture<State>;
}

/// Gives the pipes of the cluster that a client knows.
pub type OpenPipes = fn(&Env, Client) -> Arc<dyn Pipes>;

impl From<PipeRefusal> for Failure {
    fn from(refusal: PipeRefusal) -> Self {
        match refusal {
            PipeRefusal::Invalid(reason) => Self::failed(reason),
            PipeRefusal::Failed(error) => error.into(),
        }
    }
}
