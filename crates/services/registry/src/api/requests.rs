//! The bodies of API requests. Unknown fields are ignored, and `null` is the same as no value
//! unless a field says otherwise.

use crate::schema_contents::Reference;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// A JSON object that is stored as the client sent it.
pub(super) type Object = Map<String, Value>;

/// One field of a config update request. `None` means that the field is absent and keeps its value.
/// `Some(None)` means that it is `null`, which removes the value.
type Update<T> = Option<Option<T>>;

/// The request body for registering a schema, looking it up or checking its compatibility.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaBody {
    pub(super) schema: Option<String>,
    pub(super) schema_type: Option<String>,
    pub(super) references: Option<Vec<Reference>>,
    pub(super) metadata: Option<Object>,
    pub(super) rule_set: Option<Value>,
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
    pub(super) schema_tags_to_add: Option<Vec<SchemaTags>>,
    pub(super) schema_tags_to_remove: Option<Vec<SchemaTags>>,
    pub(super) propagate_schema_tags: Option<bool>,
}

/// The body of `POST /subjects/{subject}/versions/{version}/tags`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TagsBody {
    pub(super) new_version: Option<i32>,
    pub(super) tags_to_add: Option<Vec<SchemaTags>>,
    pub(super) tags_to_remove: Option<Vec<SchemaTags>>,
    pub(super) metadata: Option<Object>,
    pub(super) rule_set: Option<Value>,
    pub(super) rules_to_merge: Option<Value>,
    pub(super) rules_to_remove: Option<Vec<String>>,
}

/// The tags on one record type or field of a schema, as they appear in API requests and responses.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaTags {
    pub(super) schema_entity: SchemaEntity,
    pub(super) tags: Vec<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaEntity {
    pub(super) entity_path: String,
    pub(super) entity_type: EntityType,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
pub(super) enum EntityType {
    #[serde(rename = "sr_record", alias = "SR_RECORD")]
    Record,
    #[serde(rename = "sr_field", alias = "SR_FIELD")]
    Field,
}

/// The body of `PUT /config`. It serializes to the fields that the request changes.
#[derive(Deserialize, Serialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ConfigBody {
    #[serde(deserialize_with = "update", skip_serializing)]
    pub(super) compatibility: Update<String>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_level: Update<String>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    compatibility_policy: Update<CompatibilityPolicy>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    compatibility_group: Update<String>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    normalize: Update<bool>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    alias: Update<String>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    validate_fields: Update<bool>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    pub(super) validate_formats: Update<bool>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    validate_new_schemas: Update<bool>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    validate_rules: Update<bool>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    default_metadata: Update<Object>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    override_metadata: Update<Object>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    pub(super) default_rule_set: Update<Value>,
    #[serde(deserialize_with = "update", skip_serializing_if = "Option::is_none")]
    pub(super) override_rule_set: Update<Value>,
    /// Confluent's `aliasForDeks` setting. A request that sets it is refused, because Keld has no
    /// registry of data encryption keys (DEKs).
    #[serde(skip_serializing)]
    pub(super) alias_for_deks: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum CompatibilityPolicy {
    #[serde(alias = "strict")]
    Strict,
    #[serde(alias = "lenient")]
    Lenient,
}

/// The body of `PUT /mode`.
#[derive(Deserialize)]
pub(super) struct ModeBody {
    #[serde(default, deserialize_with = "update")]
    pub(super) mode: Update<String>,
}

fn update<'de, T: Deserialize<'de>, D: Deserializer<'de>>(input: D) -> Result<Update<T>, D::Error> {
    Option::deserialize(input).map(Some)
}
