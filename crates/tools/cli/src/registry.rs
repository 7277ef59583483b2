//! The schema registry as commands ask it. Another crate carries that out, which this one does not know:
//! the binary hands it in.

use std::sync::Arc;

use keld_client::Client;
use keld_env::{BoxFuture, Env};
use serde_json::Value;

use crate::failure::Failure;

/// A call of the registry's REST interface.
#[derive(Clone, Debug)]
pub struct RegistryCall {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: &'static str,
    /// The parts of the path.
    pub path: Vec<String>,
    /// What stands behind the path.
    pub query: Vec<(&'static str, &'static str)>,
    /// The body.
    pub body: Value,
}

/// Why the registry does not do what it was asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegistryRefusal {
    /// The code that its clients know, such as 40401.
    pub code: u32,
    /// For people.
    pub message: String,
}

/// Who answers calls.
pub trait SchemaRegistry: Send + Sync {
    /// Answers a call, after writing what it changes.
    fn call(&self, call: RegistryCall) -> BoxFuture<Result<Value, RegistryRefusal>>;

    /// What keeps two versions of a subject from reading each other's data.
    fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> BoxFuture<Result<Vec<String>, RegistryRefusal>>;
}

/// Gives the registry of the cluster that a client knows.
pub type OpenRegistry = fn(&Env, Client) -> Arc<dyn SchemaRegistry>;

impl From<RegistryRefusal> for Failure {
    fn from(refusal: RegistryRefusal) -> Self {
        Self::failed(refusal.message)
    }
}

/// Asks with words.
pub(crate) async fn ask(
    registry: &dyn SchemaRegistry,
    method: &'static str,
    path: &[&str],
    query: &[(&'static str, &'static str)],
    body: Value,
) -> Result<Value, RegistryRefusal> {
    let path = path.iter().map(|part| (*part).to_owned()).collect();
    registry.call(RegistryCall { method, path, query: query.to_vec(), body }).await
}
