//! The interface to a schema registry that runs outside the cluster, such as Confluent's.

use std::fmt::Debug;

use keld_env::BoxFuture;
use serde_json::Value;

/// A client of the Schema Registry REST API. Attach one with
/// [`Client::with_schema_registry`](crate::Client::with_schema_registry).
pub trait ExternalRegistry: Debug + Send + Sync {
    /// Sends a request, and returns the JSON body of a successful response.
    fn send(&self, request: RegistryRequest<'_>) -> BoxFuture<Result<Value, RegistryCallError>>;
}

/// A request of the Schema Registry REST API.
#[derive(Clone, Copy, Debug)]
pub struct RegistryRequest<'a> {
    /// The HTTP method, such as `GET`.
    pub method: &'a str,
    /// The segments of the request's URL path, without percent-encoding.
    pub path: &'a [&'a str],
    /// The query parameters, without percent-encoding.
    pub query: &'a [(&'a str, &'a str)],
    /// The JSON body of the HTTP request. With `Null`, no body is sent.
    pub body: &'a Value,
}

/// The error of a request to an [`ExternalRegistry`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RegistryCallError {
    /// The registry responded with an error.
    #[error("{message}")]
    Rejected {
        /// The HTTP status, such as 404.
        status: u16,
        /// The registry's error code, such as 40401, or else the HTTP status.
        code: u32,
        /// The registry's message.
        message: String,
    },
    /// The registry is misconfigured or unreachable, or its response is invalid.
    #[error("{0}")]
    Unavailable(String),
}

/// Sends a GET request for `path` to the external Schema Registry and returns the JSON response.
/// Returns `None` if the registry responds with 404.
pub(crate) async fn fetch(
    registry: &dyn ExternalRegistry,
    path: &[&str],
    query: &[(&str, &str)],
) -> Result<Option<Value>, RegistryCallError> {
    match registry.send(RegistryRequest { method: "GET", path, query, body: &Value::Null }).await {
        Err(RegistryCallError::Rejected { status: 404, .. }) => Ok(None),
        response => response.map(Some),
    }
}
