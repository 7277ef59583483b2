//! Lists, registers, checks and deletes schemas.
//!
//! The reports are the responses of the Schema Registry REST API. Those that carry a schema keep
//! all of the registry's fields, in its order.

use std::path::Path;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::command_error::Failure;
use crate::embedded_schema_registry::{RegistryRefusal, SchemaRegistry, ask};

/// A schema format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl Format {
    /// Detects the format from the file extension.
    pub fn of(file: &Path) -> Option<Self> {
        match file.extension()?.to_str()? {
            "avsc" => Some(Self::Avro),
            "json" => Some(Self::Json),
            "proto" => Some(Self::Protobuf),
            _ => None,
        }
    }

    /// The registry's `schemaType` name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "avro" => Ok(Self::Avro),
            "json" => Ok(Self::Json),
            "protobuf" => Ok(Self::Protobuf),
            _ => Err("expected avro, json or protobuf"),
        }
    }
}

/// A reference from one schema to a version of another subject.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Reference {
    /// Parses a schema reference of the form `NAME=SUBJECT:VERSION`.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let reference = text.split_once('=').and_then(|(name, rest)| {
            let (subject, version) = rest.rsplit_once(':')?;
            let version = version.parse().ok()?;
            Some(Self { name: name.to_owned(), subject: subject.to_owned(), version })
        });
        reference.ok_or_else(|| {
            Failure::usage(format!("--reference {text}: expected NAME=SUBJECT:VERSION"))
        })
    }
}

/// A schema to register or check.
#[derive(Clone, Debug)]
pub struct NewSchema {
    /// The subject under which the schema is registered or checked.
    pub subject: String,
    /// The schema text.
    pub text: String,
    /// The schema format.
    pub format: Format,
    /// The references from this schema to other registered schemas.
    pub references: Vec<Reference>,
}

impl NewSchema {
    fn body(&self) -> Result<Value, Failure> {
        // The registry reads an empty schema as "keep the latest version" and reports success.
        if self.text.trim().is_empty() {
            return Err(Failure::failed(format!("the schema for {} is empty", self.subject)));
        }
        Ok(json!({
            "schema": self.text,
            "schemaType": self.format.name(),
            "references": self.references,
        }))
    }
}

/// A registered schema, with every field that the registry returned.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RegisteredSchema(Map<String, Value>);

impl RegisteredSchema {
    /// Returns the subject under which the schema is registered, or `None` if the schema was looked
    /// up by ID.
    pub fn subject(&self) -> Option<&str> {
        self.0.get("subject")?.as_str()
    }

    /// Returns the schema's version number within its subject.
    pub fn version(&self) -> Option<i64> {
        self.0.get("version")?.as_i64()
    }

    /// The schema ID.
    pub fn id(&self) -> Option<i64> {
        self.0.get("id")?.as_i64()
    }

    /// The `schemaType`, such as `AVRO`.
    pub fn format(&self) -> Option<&str> {
        self.0.get("schemaType")?.as_str()
    }

    /// The schema text.
    pub fn text(&self) -> &str {
        self.0.get("schema").and_then(Value::as_str).unwrap_or_default()
    }
}

/// The result of a compatibility check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Compatibility {
    /// Whether the schema satisfies the subject's compatibility level.
    pub is_compatible: bool,
    /// A description of each incompatibility that the check found.
    #[serde(default)]
    pub messages: Vec<String>,
}

/// The schema versions that were deleted from a Schema Registry subject.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum DeletedVersions {
    /// A single schema version was deleted. The value is its version number.
    Version(i64),
    /// A whole Schema Registry subject was deleted. The values are the version numbers that it had.
    Subject(Vec<i64>),
}

/// The compatibility config or the mode (such as `READONLY`) of one subject or of the whole Schema
/// Registry, as the registry returned it in JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RegistrySettings(Map<String, Value>);

fn decode<T: for<'de> Deserialize<'de>>(response: Value) -> Result<T, Failure> {
    serde_json::from_value(response).map_err(|error| {
        Failure::failed(format!("unexpected response from the schema registry: {error}"))
    })
}

const fn flag(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// Lists the latest version of every subject, in all contexts.
pub async fn list(
    registry: &SchemaRegistry,
    include_deleted: bool,
) -> Result<Vec<RegisteredSchema>, Failure> {
    let query =
        [("subjectPrefix", ":*:"), ("latestOnly", "true"), ("deleted", flag(include_deleted))];
    match ask(registry, "GET", &["schemas"], &query, Value::Null).await {
        // Some external registries lack this route.
        Err(RegistryRefusal { code: 404 | 405, .. }) => {}
        response => return decode(response?),
    }
    let query = [("deleted", flag(include_deleted))];
    let names: Vec<String> =
        decode(ask(registry, "GET", &["subjects"], &query, Value::Null).await?)?;
    let mut latest = Vec::new();
    for name in &names {
        let path = ["subjects", name, "versions", "latest"];
        latest.push(decode(ask(registry, "GET", &path, &query, Value::Null).await?)?);
    }
    Ok(latest)
}

/// Lists all versions of a subject.
pub async fn versions(
    registry: &SchemaRegistry,
    subject: &str,
) -> Result<Vec<RegisteredSchema>, Failure> {
    let numbers = registry.look_up(&["subjects", subject, "versions"]).await?;
    let mut versions = Vec::new();
    for number in decode::<Vec<i64>>(numbers)? {
        let path = ["subjects", subject, "versions", &number.to_string()];
        versions.push(decode(registry.look_up(&path).await?)?);
    }
    Ok(versions)
}

/// Fetches a registered schema by subject and version. If `subject` is a number, it is taken as a
/// schema ID instead.
pub async fn get(
    registry: &SchemaRegistry,
    subject: &str,
    version: &str,
) -> Result<RegisteredSchema, Failure> {
    let path = match subject.parse::<i32>() {
        Ok(_) => vec!["schemas", "ids", subject],
        Err(_) => vec!["subjects", subject, "versions", version],
    };
    decode(registry.look_up(&path).await?)
}

/// Registers a schema under its subject. If the subject already has an equal schema, returns that
/// version instead.
pub async fn register(
    registry: &SchemaRegistry,
    schema: &NewSchema,
) -> Result<RegisteredSchema, Failure> {
    let path = ["subjects", &schema.subject, "versions"];
    decode(ask(registry, "POST", &path, &[], schema.body()?).await?)
}

/// Checks a schema against its subject's compatibility level.
pub async fn check(
    registry: &SchemaRegistry,
    schema: &NewSchema,
) -> Result<Compatibility, Failure> {
    decode(may_follow(registry, &schema.subject, schema.body()?).await?)
}

/// Checks a schema against the compatibility level of `subject`. Unlike [`check`], it takes and
/// returns the raw JSON bodies of the Schema Registry REST API.
pub async fn may_follow(
    registry: &SchemaRegistry,
    subject: &str,
    body: Value,
) -> Result<Value, RegistryRefusal> {
    let path = ["compatibility", "subjects", subject, "versions"];
    ask(registry, "POST", &path, &[("verbose", "true")], body).await
}

/// Deletes one schema version, or a whole Schema Registry subject. A `permanent` delete requires a
/// prior soft delete.
pub async fn delete(
    registry: &SchemaRegistry,
    subject: &str,
    version: Option<&str>,
    permanent: bool,
) -> Result<DeletedVersions, Failure> {
    let mut path = vec!["subjects", subject];
    path.extend(version.into_iter().flat_map(|version| ["versions", version]));
    let query = [("permanent", flag(permanent))];
    let response = ask(registry, "DELETE", &path, &query, Value::Null).await?;
    match version {
        Some(_) => decode(response).map(DeletedVersions::Version),
        None => decode(response).map(DeletedVersions::Subject),
    }
}

/// Sets the Schema Registry compatibility level to `level`, or reads it if `level` is `None`.
/// Without `subject`, this is the global level.
pub async fn compatibility_level(
    registry: &SchemaRegistry,
    subject: Option<&str>,
    level: Option<&str>,
) -> Result<RegistrySettings, Failure> {
    let body = level.map(|level| json!({ "compatibility": level }));
    get_or_put(registry, "config", subject, body).await
}

/// Sets the Schema Registry mode (such as `READONLY`) to `mode`, or reads it if `mode` is `None`.
/// Without `subject`, this is the global mode.
pub async fn mode(
    registry: &SchemaRegistry,
    subject: Option<&str>,
    mode: Option<&str>,
) -> Result<RegistrySettings, Failure> {
    get_or_put(registry, "mode", subject, mode.map(|mode| json!({ "mode": mode }))).await
}

async fn get_or_put(
    registry: &SchemaRegistry,
    resource: &str,
    subject: Option<&str>,
    body: Option<Value>,
) -> Result<RegistrySettings, Failure> {
    let path: Vec<&str> = std::iter::once(resource).chain(subject).collect();
    decode(match body {
        Some(body) => ask(registry, "PUT", &path, &[], body).await?,
        None => ask(registry, "GET", &path, &[("defaultToGlobal", "true")], Value::Null).await?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_schema_is_not_sent() {
        for text in ["", " \n"] {
            let schema = NewSchema {
                subject: "bills-value".to_owned(),
                text: text.to_owned(),
                format: Format::Avro,
                references: Vec::new(),
            };
            let failure = schema.body().expect_err("empty");
            assert_eq!(failure.message(), "the schema for bills-value is empty");
        }
    }
}
