//! A short-lived, in-process schema registry.
//!
//! It reads and writes `_schemas` as the brokers do, so it works without a registry served over
//! HTTP. For a client that has an external registry, every request goes there instead.

use keld_client::{Client, RegistryCallError, RegistryRequest, Schemas};
use keld_env::Env;
use keld_registry::{RegistryClient, RegistryError, RegistryErrorKind};
use keld_schemas::{Direction, Level, Policy, check};
use serde_json::Value;

use crate::command_error::Failure;

/// The error code for an external registry that gave no usable response.
const UNAVAILABLE: u32 = 503;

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

impl From<RegistryCallError> for RegistryRefusal {
    fn from(error: RegistryCallError) -> Self {
        match error {
            RegistryCallError::Rejected { code, message, .. } => Self { code, message },
            RegistryCallError::Unavailable(message) => Self { code: UNAVAILABLE, message },
        }
    }
}

impl From<RegistryRefusal> for Failure {
    fn from(refusal: RegistryRefusal) -> Self {
        Self::failed(refusal.message)
    }
}

/// The schema registry of one cluster.
#[derive(Clone, Debug)]
pub struct SchemaRegistry(RegistryClient);

impl SchemaRegistry {
    /// Creates a Schema Registry handle for the cluster that `client` connects to.
    pub fn open(env: &Env, client: Client) -> Self {
        Self(RegistryClient::with_env(env, client))
    }

    /// Creates a Schema Registry handle for the cluster that `client` connects to. Unlike `open`,
    /// it fails at once if no broker is reachable.
    pub async fn connect(client: &Client) -> Result<Self, Failure> {
        let env = client.env();
        if client.schema_registry().is_some() {
            return Ok(Self::open(env, client.clone()));
        }
        let connected = Client::connect(env.clone(), client.config().clone()).await?;
        Ok(Self::open(env, connected.with_outage_policy(client.outage_policy().cloned())))
    }

    /// Gets a schema or the versions of a subject. For a user who may not read `_schemas`, a broker
    /// answers by the ACLs of the subject.
    pub(crate) async fn look_up(&self, path: &[&str]) -> Result<Value, RegistryRefusal> {
        Ok(self.0.look_up(path).await?)
    }

    /// Lists the incompatibilities between two versions of a subject.
    pub async fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> Result<Vec<String>, RegistryRefusal> {
        let client = self.0.client();
        if client.schema_registry().is_none() {
            match self.0.embedded().compare(subject, from, to).await {
                Err(error) if error.reason == RegistryErrorKind::Forbidden => {}
                compared => return Ok(compared?),
            }
        }

        // The REST API checks only at the subject's own level, so compare the schemas here.
        let (mut cache, mut schemas) = (Schemas::new(client), Vec::new());
        for version in [from, to] {
            let path = ["subjects", subject, "versions", version];
            let id = self.look_up(&path).await?["id"].as_i64();
            let schema = cache.schema(id.unwrap_or_default()).await;
            let unusable = |message| RegistryRefusal { code: UNAVAILABLE, message };
            schemas.push(schema.map_err(|fault| unusable(fault.to_string()))?);
        }
        let findings = check(&schemas[1], &[&*schemas[0]], Level::Full, Policy::default());
        let describe = |finding: keld_schemas::Finding| {
            let (reader, writer) = match finding.direction {
                Direction::Backward => (to, from),
                Direction::Forward => (from, to),
            };
            let reason = finding.incompatibility;
            format!("version {reader} cannot read data written with version {writer}: {reason}")
        };
        Ok(findings.into_iter().map(describe).collect())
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
    Ok(registry.0.send(RegistryRequest { method, path, query, body: &body }).await?)
}
