//! The interface through which commands call the schema registry. The binary injects the
//! implementation from another crate.

use std::sync::Arc;

use keld_client::Client;
use keld_env::{BoxFuture, Env};
use serde_json::Value;

use crate::failure::Failure;

/// A request to the registry's REST API.
#[derive(Clone, Debug)]
pub struct RegistryCall {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: &'static str,
    /// The path segments.
    pub path: Vec<String>,
    /// The query parameters.
    pub query: Vec<(&'static str, &'static str)>,
    /// The body.
    pub body: Value,
}

/// An error response from the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegistryRefusal {
    /// The Schema Registry error code, such as 40401.
    pub code: u32,
    /// The human-readable message.
    pub message: String,
}

/// Handles schema registry requests.
pub trait SchemaRegistry: Send + Sync {
    /// Handles a request. Any change is written before the response is returned.
    fn call(&self, call: RegistryCall) -> BoxFuture<Result<Value, RegistryRefusal>>;

    /// Lists the incompatibilities between two versions of a subject.
    fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> BoxFuture<Result<Vec<String>, RegistryRefusal>>;
}

/// Opens the schema registry of a client's cluster.
pub type OpenRegistry = fn(&Env, Client) -> Arc<dyn SchemaRegistry>;

impl From<RegistryRefusal> for Failure {
    fn from(refusal: RegistryRefusal) -> Self {
        Self::failed(refusal.message)
    }
}

/// Builds a request from string slices and sends it.
pub async fn ask(
    registry: &dyn SchemaRegistry,
    method: &'static str,
    path: &[&str],
    query: &[(&'static str, &'static str)],
    body: Value,
) -> Result<Value, RegistryRefusal> {
    let path = path.iter().map(|part| (*part).to_owned()).collect();
    registry.call(RegistryCall { method, path, query: query.to_vec(), body }).await
}
