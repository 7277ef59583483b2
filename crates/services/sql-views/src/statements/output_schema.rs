//! Registers the schema of a view's values, as the user.

use keld_client::{Client, RegistryRequest};
use keld_registry::{ApiRequest, Registry, ResponseBody, ServerInfo};
use keld_sql_engine::definitions::OutputFormat;
use keld_sql_engine::{ErrorKind, Result};
use serde_json::{Value, json};

/// Registers `text` under the subject `<view>-value`, and returns its ID.
pub(super) async fn register(
    client: &Client,
    view: &str,
    format: OutputFormat,
    text: &str,
) -> Result<i32> {
    let subject = format!("{view}-value");
    let path = ["subjects", subject.as_str(), "versions"];
    let schema_type = match format {
        OutputFormat::Avro => "AVRO",
        OutputFormat::Protobuf => "PROTOBUF",
    };
    let body = json!({ "schema": text, "schemaType": schema_type });
    let failed = |reason: String| {
        ErrorKind::Cluster
            .error(format!("cannot register the schema of subject {subject}: {reason}"))
            .with_hint("if an earlier view has left an incompatible subject, delete that first")
    };

    let response = match client.schema_registry() {
        Some(external) => {
            let sending = external.send(RegistryRequest {
                method: "POST",
                path: &path,
                query: &[],
                body: &body,
            });
            sending.await.map_err(|error| failed(error.to_string()))?
        }
        None => {
            let registry = Registry::start(client.env(), client.clone(), ServerInfo::default());
            let request = ApiRequest {
                method: "POST".to_owned(),
                path: path.map(str::to_owned).to_vec(),
                query: Default::default(),
                body: body.to_string().into_bytes(),
            };
            match registry.call(&request).await.map_err(|error| failed(error.message))? {
                ResponseBody::Json(value) => value,
                ResponseBody::Text(_) | ResponseBody::Empty => Value::Null,
            }
        }
    };

    let id = response["id"].as_i64().and_then(|id| i32::try_from(id).ok());
    id.ok_or_else(|| failed("the response has no schema ID".to_owned()))
}
