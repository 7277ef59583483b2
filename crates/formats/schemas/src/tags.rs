//! Reads and edits the tags embedded in a schema's records and fields.
//!
//! | format | tag location | record path, field path |
//! |---|---|---|
//! | Avro | the property `confluent:tags` | `shop.Order`, `shop.Order.id` |
//! | JSON Schema | the keyword `confluent:tags` | `object`, `object.buyer.object.name` |
//! | Protobuf | `tags` of `(confluent.message_meta)` or `(confluent.field_meta)` | `Order`, `Order.id` |
//!
//! A path may start with a dot. JSON Schema paths name each step into a subschema (see
//! `json_schema/tags.rs`). Protobuf paths omit the package. Types defined by references are
//! excluded.

use crate::json::{Json, Object};
use crate::{Schema, SchemaError};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum length in bytes of the path that identifies a schema element in a request to change
/// Confluent tags.
const PATH_BYTES_MAX: usize = 10_000;

/// The maximum total size in bytes of the paths in a listing of a schema's tagged elements. A
/// deeply nested schema can have paths far longer than its text.
const PATHS_BYTES_MAX: usize = 4 << 20;

/// The attribute that holds tags in Avro and JSON Schema.
const ATTRIBUTE: &str = "confluent:tags";

/// A record type or field of a schema, with its Confluent tags.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tagged {
    /// The path that identifies the record type or field within its schema.
    pub path: String,
    /// Whether the path names a field of the schema rather than a record type.
    pub is_field: bool,
    /// The Confluent tags of the record type or field, in order.
    pub tags: Vec<String>,
}

/// Confluent tags to add to or remove from a record type or field of a schema.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TagChange {
    /// `true` to add the tags, `false` to remove them.
    pub is_added: bool,
    /// The schema's record type or field to change, and the Confluent tags to add or remove.
    pub of: Tagged,
}

/// A schema element that can carry tags.
pub(crate) trait Taggable {
    fn tags(&self) -> Vec<String>;
    /// Replaces the schema element's Confluent tags. An empty list removes the attribute that holds
    /// them.
    fn set_tags(&mut self, tags: Vec<String>);
}

/// A callback that is called once for each schema element that can carry Confluent tags. It
/// receives the element's path, whether the element is a field, and the element.
pub(crate) type TagVisitor<'a> = dyn FnMut(&str, bool, &mut dyn Taggable) + 'a;

impl Taggable for Object {
    fn tags(&self) -> Vec<String> {
        let tags = self.get(ATTRIBUTE).and_then(Json::as_array).unwrap_or_default();
        tags.iter().filter_map(Json::as_str).map(str::to_owned).collect()
    }

    fn set_tags(&mut self, tags: Vec<String>) {
        if tags.is_empty() {
            self.shift_remove(ATTRIBUTE);
        } else {
            let tags = tags.into_iter().map(Json::String).collect();
            self.insert(ATTRIBUTE.to_owned(), Json::Array(tags));
        }
    }
}

impl Schema {
    /// Calls `visit` for each record type and field of the schema. Used both to read and to edit
    /// tags.
    fn visit(&mut self, visit: &mut TagVisitor<'_>) {
        match self {
            Self::Avro(schema) => schema.visit_taggables(visit),
            Self::Json(schema) => schema.visit_taggables(visit),
            Self::Protobuf(schema) => schema.visit_taggables(visit),
        }
    }

    /// Returns every record type and field of the schema that has Confluent tags.
    pub fn tags(&mut self) -> Result<Vec<Tagged>, SchemaError> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        self.visit(&mut |path, is_field, place| {
            let tags = place.tags();
            if !tags.is_empty() && bytes <= PATHS_BYTES_MAX {
                bytes += path.len();
                found.push(Tagged { path: path.to_owned(), is_field, tags });
            }
        });
        if bytes > PATHS_BYTES_MAX {
            let reason = format!("the schema's tag paths exceed {PATHS_BYTES_MAX} bytes");
            return Err(SchemaError::new("", reason));
        }
        Ok(found)
    }

    /// Applies tag changes in order. Returns the changes whose path does not exist.
    pub fn change_tags<'a>(&mut self, changes: &'a [TagChange]) -> Vec<&'a TagChange> {
        let mut of_records: BTreeMap<&str, Vec<&TagChange>> = BTreeMap::new();
        let mut of_fields = of_records.clone();
        let mut missing = Vec::new();
        for change in changes {
            let path = change.of.path.strip_prefix('.').unwrap_or(&change.of.path);
            if path.len() > PATH_BYTES_MAX {
                missing.push(change);
            } else {
                let wanted = if change.of.is_field { &mut of_fields } else { &mut of_records };
                wanted.entry(path).or_default().push(change);
            }
        }
        self.visit(&mut |path, is_field, place| {
            let wanted = if is_field { &mut of_fields } else { &mut of_records };
            if path.len() <= PATH_BYTES_MAX
                && let Some(changes) = wanted.remove(path)
            {
                place.set_tags(changed(place.tags(), &changes));
            }
        });
        missing.extend(of_records.into_values().chain(of_fields.into_values()).flatten());
        missing
    }
}

/// Applies `changes` to a tag list, keeping its order and avoiding duplicates.
fn changed(known: Vec<String>, changes: &[&TagChange]) -> Vec<String> {
    let mut tags = known;
    for change in changes {
        let names = &change.of.tags;
        if change.is_added {
            let mut seen: BTreeSet<String> = tags.iter().cloned().collect();
            tags.extend(names.iter().filter(|name| seen.insert((*name).clone())).cloned());
        } else {
            let names: BTreeSet<&String> = names.iter().collect();
            tags.retain(|name| !names.contains(name));
        }
    }
    tags
}
