//! Registers the schema of a view's values, as the user.

use keld_client::{Client, RegistryRequest, Schemas};
use keld_registry::RegistryClient;
use keld_sql_engine::definitions::OutputFormat;
use keld_sql_engine::{ErrorKind, Result};
use serde_json::json;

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

    let request = RegistryRequest { method: "POST", path: &path, query: &[], body: &body };
    let response = RegistryClient::new(client).send(request).await;
    let response = response.map_err(|error| failed(error.to_string()))?;
    let id = response["id"].as_i64().and_then(|id| i32::try_from(id).ok());
    let id = id.ok_or_else(|| failed("the response has no schema ID".to_owned()))?;

    // The registry adds the subject's rules to the schema.
    let mut schemas = Schemas::new(client);
    schemas.schema(id.into()).await.map_err(|error| failed(error.to_string()))?;
    let refused = |error| ErrorKind::Unsupported.error(format!("subject {subject}: {error}"));
    schemas.check_writable(id.into()).map_err(refused)?;
    Ok(id)
}
