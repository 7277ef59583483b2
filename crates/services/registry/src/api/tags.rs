//! Schema tags in API requests and responses.

use super::{RequestContext, given};
use crate::content::Content;
use crate::error::{RegistryError, RegistryErrorKind};
use keld_schemas::{Schema, SchemaError, TagChange, Tagged};
use serde_json::{Map, Value, json};

/// Parses the tag changes in the request fields `added` and `removed`.
pub(super) fn tag_changes(
    body: &Map<String, Value>,
    added: &str,
    removed: &str,
) -> Result<Vec<TagChange>, RegistryError> {
    let mut changes = Vec::new();
    for (name, is_added) in [(added, true), (removed, false)] {
        let Some(all) = given(body, name) else { continue };
        let read = |all: &Value| {
            let all = all.as_array()?.iter();
            all.map(|one| Some(TagChange { is_added, of: tagged(one)? }))
                .collect::<Option<Vec<_>>>()
        };
        changes.extend(read(all).ok_or_else(|| {
            let message = format!(
                "`{name}` must be an array of objects with tags and a schemaEntity: its entityPath, and the entityType sr_record or sr_field"
            );
            RegistryError::new(RegistryErrorKind::BadRequest, message)
        })?);
    }
    Ok(changes)
}

fn tagged(value: &Value) -> Option<Tagged> {
    let entity = value.get("schemaEntity")?;
    let is_field = match entity.get("entityType")?.as_str()? {
        "sr_field" => true,
        "sr_record" => false,
        _ => return None,
    };
    let tags = value.get("tags")?.as_array()?.iter();
    Some(Tagged {
        path: entity.get("entityPath")?.as_str()?.to_owned(),
        is_field,
        tags: tags.map(|tag| Some(tag.as_str()?.to_owned())).collect::<Option<_>>()?,
    })
}

fn tagged_json(tagged: &Tagged) -> Value {
    let kind = if tagged.is_field { "sr_field" } else { "sr_record" };
    json!({
        "schemaEntity": { "entityPath": tagged.path, "entityType": kind }, "tags": tagged.tags
    })
}

/// Applies tag changes to a schema. Fails if a path does not exist.
pub(super) fn change_tags(schema: &mut Schema, changes: &[TagChange]) -> Result<(), RegistryError> {
    let missing = schema.change_tags(changes);
    let Some(TagChange { of: Tagged { path, is_field, .. }, .. }) = missing.first() else {
        return Ok(());
    };
    let what = if *is_field { "field" } else { "record" };
    let message = format!("tags cannot be changed: {path}: the schema has no such {what}");
    Err(RegistryError::new(RegistryErrorKind::InvalidSchema, message))
}

impl RequestContext<'_> {
    /// Adds `schemaTags` to a response if the query has `findTags`.
    pub(super) fn add_tags(
        &self,
        members: &mut Map<String, Value>,
        content: &Content,
        context: &str,
    ) -> Result<(), RegistryError> {
        if self.flag("findTags") {
            let tags = self.tags_of(content, context)?;
            if !tags.is_empty() {
                let tags = tags.iter().map(tagged_json).collect();
                members.insert("schemaTags".to_owned(), Value::Array(tags));
            }
        }
        Ok(())
    }

    pub(super) fn tags_of(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<Vec<Tagged>, RegistryError> {
        let refused = |error: SchemaError| {
            RegistryError::new(RegistryErrorKind::InvalidSchema, error.to_string())
        };
        self.parse_stored(content, context)?.tags().map_err(refused)
    }
}
