//! The bodies of API responses.

use super::requests::SchemaTags;
use crate::schema_contents::{Content, Reference};
use crate::state::Version;
use crate::subject::Subject;
use serde::Serialize;
use serde_json::Value;

/// A schema in an API response, together with those details of its subject and version that the
/// endpoint returns.
#[derive(Serialize, Default)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    guid: String,
    pub(super) schema: String,
    schema_type: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) schema_tags: Vec<SchemaTags>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) aliases: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
    /// The config `validateFormats`, if it is false and applies to this schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) validate_formats: Option<bool>,
    /// When the version's `_schemas` record was written, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
}

impl SchemaResponse {
    pub(super) fn of_content(content: &Content) -> Self {
        Self {
            guid: content.guid().to_string(),
            schema: content.text.clone(),
            schema_type: content.format.name(),
            references: content.references.clone(),
            metadata: content.metadata.clone(),
            rule_set: content.rule_set.clone(),
            ..Self::default()
        }
    }

    pub(super) fn of_version(subject: &Subject, number: i32, version: &Version) -> Self {
        Self {
            subject: Some(subject.key()),
            version: Some(number),
            id: Some(version.id),
            ts: version.timestamp_ms(),
            deleted: Some(version.is_deleted),
            ..Self::of_content(&version.content)
        }
    }

    /// Builds the response to a request that registers a schema. It is the same whether the request
    /// created the subject version or found an existing one.
    pub(super) fn of_registration(number: i32, version: &Version) -> Self {
        Self { version: Some(number), id: Some(version.id), ..Self::of_content(&version.content) }
    }
}

#[derive(Serialize)]
pub(super) struct SubjectVersion<'a> {
    pub(super) subject: &'a str,
    pub(super) version: i32,
}

#[derive(Serialize)]
pub(super) struct ContextId<'a> {
    pub(super) context: &'a str,
    pub(super) id: i32,
}

#[derive(Serialize)]
pub(super) struct CompatibilityResponse {
    pub(super) is_compatible: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) messages: Option<Vec<String>>,
}

#[derive(Serialize)]
pub(super) struct ModeResponse<'a> {
    pub(super) mode: Option<&'a str>,
}

#[derive(Serialize)]
pub(super) struct EmptyObject {}

#[derive(Serialize)]
pub(super) struct ClusterIdResponse<'a> {
    scope: ClusterScope<'a>,
    id: &'a str,
}

#[derive(Serialize)]
struct ClusterScope<'a> {
    path: [&'a str; 0],
    clusters: Clusters<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Clusters<'a> {
    kafka_cluster: &'a str,
    schema_registry_cluster: &'a str,
}

impl<'a> ClusterIdResponse<'a> {
    pub(super) fn new(kafka_cluster: &'a str) -> Self {
        let clusters = Clusters { kafka_cluster, schema_registry_cluster: "schema-registry" };
        Self { scope: ClusterScope { path: [], clusters }, id: "" }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServerVersionResponse<'a> {
    pub(super) version: &'a str,
    pub(super) commit_id: &'a str,
}

#[derive(Serialize)]
pub(super) struct DeploymentResponse {
    pub(super) attributes: [&'static str; 1],
}
