//! Tags of records and fields, where they stand in a schema's own text.
//!
//! | format | where tags stand | the path of a record, and of a field |
//! |---|---|---|
//! | Avro | the property `confluent:tags` | `shop.Order`, `shop.Order.id` |
//! | JSON Schema | the keyword `confluent:tags` | `object`, `object.buyer.object.name` |
//! | Protobuf | `tags` of `(confluent.message_meta)` or `(confluent.field_meta)` | `Order`, `Order.id` |
//!
//! A path may begin with a dot. Those of JSON Schema name each step that leads into another schema
//! (`json_schema/tags.rs`); those of Protobuf leave the package out. What references define is not
//! the schema's own.

use crate::json::{Json, Object};
use crate::{Schema, SchemaError};
use std::collections::{BTreeMap, BTreeSet};

/// The longest path of a place whose tags are changed.
const PATH_BYTES_MAX: usize = 10_000;

/// The most that all paths of an answer may take: a deep schema could have paths that are far longer
/// than its text.
const PATHS_BYTES_MAX: usize = 4 << 20;

/// The attribute of Avro and JSON Schema.
const ATTRIBUTE: &str = "confluent:tags";

/// A record or field with its tags.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tagged {
    /// Where it is.
    pub path: String,
    /// Whether it is a field.
    pub is_field: bool,
    /// The tags, in their order.
    pub tags: Vec<String>,
}

/// Tags that a place gets or loses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TagChange {
    /// Whether it gets them.
    pub is_added: bool,
    /// The place, with the tags that it gets or loses.
    pub of: Tagged,
}

/// What has tags in the text of a schema.
pub(crate) trait Place {
    fn tags(&self) -> Vec<String>;
    /// No tags leave nothing behind.
    fn set_tags(&mut self, tags: Vec<String>);
}

/// Is shown each place once, with its path and whether it is a field.
pub(crate) type Visit<'a> = dyn FnMut(&str, bool, &mut dyn Place) + 'a;

impl Place for Object {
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
    /// The one walk to the places, whether tags are read or changed.
    fn visit(&mut self, visit: &mut Visit<'_>) {
        match self {
            Self::Avro(schema) => schema.visit_places(visit),
            Self::Json(schema) => schema.visit_places(visit),
            Self::Protobuf(schema) => schema.visit_places(visit),
        }
    }

    /// Every record and field that has tags.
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
            let reason = format!("the paths of its tags are over {PATHS_BYTES_MAX} bytes");
            return Err(SchemaError::new("", reason));
        }
        Ok(found)
    }

    /// Changes tags, one after the other. Gives the changes that found no place.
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

/// What becomes of tags; those that stay keep their order, and each is there once.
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
