//! Calls the registry's API for a Kafka client: at its external registry, or else at a registry in
//! this process, which works even if no node serves the API over HTTP.

use std::fmt;
use std::sync::{Arc, OnceLock};

use keld_client::{Client, RegistryCallError, RegistryRequest};
use keld_env::Env;
use serde_json::Value;

use crate::api::{ApiRequest, ResponseBody, ServerInfo};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::service::Registry;

/// The registry's error code for a missing version.
const VERSION_NOT_FOUND: u32 = 40402;

/// The registry of the cluster that a client connects to, with that client's permissions.
#[derive(Clone)]
pub struct RegistryClient {
    env: Env,
    client: Client,
    embedded: Arc<OnceLock<Arc<Registry>>>,
}

impl RegistryClient {
    /// Creates a handle. The registry in this process starts on first use.
    pub fn new(client: &Client) -> Self {
        Self::with_env(client.env(), client.clone())
    }

    /// Like [`Self::new`], with the tasks of that registry in `env`.
    pub fn with_env(env: &Env, client: Client) -> Self {
        Self { env: env.clone(), client, embedded: Arc::default() }
    }

    /// The Kafka client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The registry in this process.
    pub fn embedded(&self) -> &Arc<Registry> {
        let start = || Registry::start(&self.env, self.client.clone(), ServerInfo::default());
        self.embedded.get_or_init(start)
    }

    /// Sends a request. Any change is written before this returns.
    pub async fn send(&self, request: RegistryRequest<'_>) -> Result<Value, RegistryCallError> {
        if let Some(external) = self.client.schema_registry() {
            return external.send(request).await;
        }

        let query = request.query.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        let request = ApiRequest {
            method: request.method.to_owned(),
            path: request.path.iter().map(|segment| (*segment).to_owned()).collect(),
            query: query.collect(),
            body: request.body.to_string().into_bytes(),
        };
        Ok(match self.embedded().call(&request).await.map_err(rejected)? {
            ResponseBody::Json(value) => value,
            ResponseBody::Text(text) => Value::String(text),
            ResponseBody::Empty => Value::Null,
        })
    }

    /// Gets a schema or the versions of a subject. For a user who may not read `_schemas`, a broker
    /// answers by the ACLs of the subject.
    pub async fn look_up(&self, path: &[&str]) -> Result<Value, RegistryCallError> {
        let request = RegistryRequest { method: "GET", path, query: &[], body: &Value::Null };
        match self.send(request).await {
            Err(RegistryCallError::Rejected { code, .. })
                if code == RegistryErrorKind::Forbidden.code()
                    && self.client.schema_registry().is_none() => {}
            response => return response,
        }

        let found = self.client.broker_schema_registry().send(request).await?;
        // Brokers also return soft-deleted versions, which records may still refer to.
        if found["deleted"] == true {
            let message = format!("version {} is deleted", found["version"]);
            return Err(RegistryCallError::Rejected {
                status: 404,
                code: VERSION_NOT_FOUND,
                message,
            });
        }
        Ok(found)
    }
}

impl fmt::Debug for RegistryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryClient").finish_non_exhaustive()
    }
}

fn rejected(RegistryError { reason, message, .. }: RegistryError) -> RegistryCallError {
    RegistryCallError::Rejected { status: reason.status(), code: reason.code(), message }
}
