//! Schema tags in API requests and responses.

use super::RequestContext;
use super::requests::{EntityType, SchemaEntity, SchemaTags};
use crate::error::RegistryError;
use crate::schema_contents::Content;
use keld_schemas::{Schema, TagChange, Tagged};

/// Converts a request's lists of schema tags to add and to remove into one list of tag changes.
pub(super) fn tag_changes(
    added: Option<Vec<SchemaTags>>,
    removed: Option<Vec<SchemaTags>>,
) -> Vec<TagChange> {
    let changes = [(added, true), (removed, false)].into_iter().flat_map(|(all, is_added)| {
        all.into_iter().flatten().map(move |SchemaTags { schema_entity, tags }| {
            let is_field = schema_entity.entity_type == EntityType::Field;
            TagChange { is_added, of: Tagged { path: schema_entity.entity_path, is_field, tags } }
        })
    });
    changes.collect()
}

/// Adds and removes tags in a schema. Fails if a change names a record type or field that the
/// schema does not have.
pub(super) fn change_tags(schema: &mut Schema, changes: &[TagChange]) -> Result<(), RegistryError> {
    if changes.is_empty() {
        return Ok(());
    }
    let missing = schema.change_tags(changes);
    let Some(TagChange { of: Tagged { path, is_field, .. }, .. }) = missing.first() else {
        return Ok(());
    };
    let kind = if *is_field { "field" } else { "record" };
    Err(RegistryError::invalid_schema(format!("cannot change tags: there is no {kind} {path}")))
}

impl RequestContext<'_> {
    /// Returns the schema's record types and fields that have one of the tags in the `findTags`
    /// query parameter. The values `*` and `true` match every tag.
    pub(super) fn found_tags(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<Vec<SchemaTags>, RegistryError> {
        let wanted: Vec<&str> = self.values("findTags").filter(|tag| *tag != "false").collect();
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let is_all = wanted.contains(&"*") || self.flag("findTags");
        let found = self.tags_of(content, context)?.into_iter();
        let found =
            found.filter(|one| is_all || one.tags.iter().any(|tag| wanted.contains(&tag.as_str())));
        let found = found.map(|Tagged { path, is_field, tags }| {
            let entity_type = if is_field { EntityType::Field } else { EntityType::Record };
            SchemaTags { schema_entity: SchemaEntity { entity_path: path, entity_type }, tags }
        });
        Ok(found.collect())
    }

    pub(super) fn tags_of(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<Vec<Tagged>, RegistryError> {
        self.parse_stored(content, context)?.tags().map_err(RegistryError::invalid_schema)
    }
}
