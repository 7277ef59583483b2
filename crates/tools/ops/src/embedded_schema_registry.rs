//! A short-lived, in-process schema registry.
//!
//! It reads and writes `_schemas` as the brokers do, so it works without a registry served over
//! HTTP.

use std::fmt;
use std::sync::Arc;

use keld_client::Client;
use keld_env::Env;
use keld_registry::{ApiRequest, Registry, RegistryError, ResponseBody, ServerInfo};
use serde_json::Value;

use crate::command_error::Failure;

/// An error response from the Schema Registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegistryRefusal {
    /// The Schema Registry error code, such as 40401.
    pub code: u32,
    /// The human-readable message.
    pub message: String,
}

impl From<RegistryError> for RegistryRefusal {
    fn from(error: RegistryError) -> Self {
        Self { code: error.reason.code(), message: error.message }
    }
}

impl From<RegistryRefusal> for Failure {
    fn from(refusal: RegistryRefusal) -> Self {
        Self::failed(refusal.message)
    }
}

/// The schema registry of one cluster.
#[derive(Clone)]
pub struct SchemaRegistry(Arc<Registry>);

impl fmt::Debug for SchemaRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SchemaRegistry").finish_non_exhaustive()
    }
}

impl SchemaRegistry {
    /// Creates a Schema Registry handle for the cluster that `client` connects to.
    pub fn open(env: &Env, client: Client) -> Self {
        Self(Registry::start(env, client, ServerInfo::default()))
    }

    /// Creates a Schema Registry handle for the cluster that `client` connects to. Unlike `open`,
    /// it fails at once if no broker is reachable.
    pub async fn connect(client: &Client) -> Result<Self, Failure> {
        let env = client.env();
        Ok(Self::open(env, Client::connect(env.clone(), client.config().clone()).await?))
    }

    /// Lists the incompatibilities between two versions of a subject.
    pub async fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> Result<Vec<String>, RegistryRefusal> {
        Ok(self.0.compare(subject, from, to).await?)
    }
}

/// Sends a request of the registry's REST API. Any change is written before this returns.
pub async fn ask(
    registry: &SchemaRegistry,
    method: &'static str,
    path: &[&str],
    query: &[(&'static str, &'static str)],
    body: Value,
) -> Result<Value, RegistryRefusal> {
    let request = ApiRequest {
        method: method.to_owned(),
        path: path.iter().map(|part| (*part).to_owned()).collect(),
        query: query.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        body: body.to_string().into_bytes(),
    };
    Ok(match registry.0.call(&request).await? {
        ResponseBody::Json(value) => value,
        ResponseBody::Text(text) => Value::String(text),
        ResponseBody::Empty => Value::Null,
    })
}
