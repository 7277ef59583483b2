//! Avro schema normalization. Unlike Avro's Parsing Canonical Form, it keeps docs, defaults, aliases
//! and properties.

use super::{AvroSchema, Kind, Name};
use crate::json::Object;

/// The attributes of Avro logical types. A normalized schema lists them before all other
/// properties.
const LOGICAL: [&str; 3] = ["logicalType", "precision", "scale"];

/// Returns a copy of the Avro schema with its custom attributes and aliases sorted.
pub(super) fn sorted(schema: &AvroSchema) -> AvroSchema {
    let mut schema = schema.clone();
    for one in &mut schema.types {
        let logical = LOGICAL.iter().filter(|_| one.properties.contains_key("logicalType"));
        let mut properties: Object = logical
            .filter_map(|name| Some(((*name).to_owned(), one.properties.get(*name)?.clone())))
            .collect();
        add_sorted(&mut properties, &one.properties);
        one.properties = properties;
        if let Kind::Record(named, _) | Kind::Enum(named, _) | Kind::Fixed(named, _) = &mut one.kind
        {
            named.aliases.sort_by_cached_key(Name::full);
            named.aliases.dedup();
        }
        if let Kind::Record(_, record) = &mut one.kind {
            for field in &mut record.fields {
                field.aliases.sort();
                field.aliases.dedup();
                let properties = std::mem::take(&mut field.properties);
                add_sorted(&mut field.properties, &properties);
            }
        }
    }
    schema
}

fn add_sorted(object: &mut Object, properties: &Object) {
    let mut names: Vec<&String> = properties.keys().collect();
    names.sort_unstable();
    for name in names {
        if !object.contains_key(name)
            && let Some(value) = properties.get(name)
        {
            object.insert(name.clone(), value.sorted());
        }
    }
}
