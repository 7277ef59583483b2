//! A short-lived, in-process schema registry for CLI commands.
//!
//! It reads and writes `_schemas` as the brokers do, so it works without a registry served over
//! HTTP.

use std::sync::Arc;

use keld_cli::{RegistryCall, RegistryRefusal, SchemaRegistry};
use keld_client::Client;
use keld_env::{BoxFuture, Env};
use keld_registry::{ApiRequest, Registry, RegistryError, ResponseBody, ServerInfo};
use serde_json::Value;

/// Opens the schemas of the cluster that `client` connects to.
pub(crate) fn open(env: &Env, client: Client) -> Arc<dyn SchemaRegistry> {
    Arc::new(InProcessRegistry(Registry::start(env, client, ServerInfo::default())))
}

struct InProcessRegistry(Arc<Registry>);

fn refused(refusal: RegistryError) -> RegistryRefusal {
    RegistryRefusal { code: refusal.reason.code(), message: refusal.message }
}

impl SchemaRegistry for InProcessRegistry {
    fn call(&self, call: RegistryCall) -> BoxFuture<Result<Value, RegistryRefusal>> {
        let RegistryCall { method, path, query, body } = call;
        let query = query.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let call = ApiRequest {
            method: method.to_owned(),
            path,
            query: query.collect(),
            body: body.to_string().into_bytes(),
        };
        let registry = Arc::clone(&self.0);
        Box::pin(async move {
            Ok(match registry.call(&call).await.map_err(refused)? {
                ResponseBody::Json(value) => value,
                ResponseBody::Text(text) => Value::String(text),
                ResponseBody::Empty => Value::Null,
            })
        })
    }

    fn compare(
        &self,
        subject: &str,
        from: &str,
        to: &str,
    ) -> BoxFuture<Result<Vec<String>, RegistryRefusal>> {
        let registry = Arc::clone(&self.0);
        let [subject, from, to] = [subject, from, to].map(str::to_owned);
        Box::pin(async move { registry.compare(&subject, &from, &to).await.map_err(refused) })
    }
}
