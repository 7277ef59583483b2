//! Avro schema normalization. Unlike Avro's Parsing Canonical Form, it keeps docs, defaults, aliases
//! and properties.

use super::{AvroSchema, Kind, Name, Named, Order, TypeId};
use crate::json::{Json, Object};
use std::collections::BTreeSet;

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

/// Returns the Avro schema's text in the normalized form of earlier Keld releases. Schema IDs that
/// those releases stored depend on this form.
pub(super) fn legacy(schema: &AvroSchema) -> String {
    let mut known = schema.referenced.clone();
    normal(schema, schema.root, &mut known).to_text()
}

fn normal(schema: &AvroSchema, id: TypeId, known: &mut BTreeSet<TypeId>) -> Json {
    let one = schema.get(id);
    let mut object = Object::new();
    let mut set = |name: &str, value: Json| {
        object.insert(name.to_owned(), value);
    };
    if let Some(named) = one.kind.named() {
        if !known.insert(id) {
            return Json::String(named.name.full());
        }
        set("name", Json::String(named.name.full()));
    }
    let word = Json::from(one.kind.word());
    match &one.kind {
        Kind::Union(branches) => {
            let branches = branches.iter().map(|branch| normal(schema, *branch, known));
            return Json::Array(branches.collect());
        }
        Kind::Array(of) => {
            set("type", word);
            set("items", normal(schema, *of, known));
        }
        Kind::Map(of) => {
            set("type", word);
            set("values", normal(schema, *of, known));
        }
        Kind::Enum(_, symbols) => {
            set("type", word);
            set("symbols", texts(symbols.symbols.iter().cloned()));
        }
        Kind::Fixed(_, size) => {
            set("type", word);
            set("size", Json::Integer(size.to_string()));
        }
        Kind::Record(_, record) => {
            set("type", word);
            let fields = record.fields.iter().map(|field| {
                let mut object = Object::new();
                object.insert("name".to_owned(), Json::String(field.name.clone()));
                object.insert("type".to_owned(), normal(schema, field.of, known));
                if field.order != Order::Ascending {
                    object.insert("order".to_owned(), Json::from(field.order.word()));
                }
                if let Some(doc) = &field.doc {
                    object.insert("doc".to_owned(), Json::String(doc.clone()));
                }
                if !field.aliases.is_empty() {
                    let aliases: BTreeSet<String> = field.aliases.iter().cloned().collect();
                    object.insert("aliases".to_owned(), texts(aliases.into_iter()));
                }
                if let Some(default) = &field.default {
                    object.insert("default".to_owned(), default.clone());
                }
                add_sorted(&mut object, &field.properties);
                Json::Object(object)
            });
            set("fields", Json::Array(fields.collect()));
        }
        _ if one.properties.is_empty() => return word,
        _ => set("type", word),
    }
    for name in LOGICAL {
        if let Some(value) = one.properties.get(name) {
            set(name, value.clone());
        }
    }
    if let Some(Named { doc, aliases, .. }) = one.kind.named() {
        if let Some(doc) = doc {
            set("doc", Json::String(doc.clone()));
        }
        if !aliases.is_empty() {
            let aliases: BTreeSet<String> = aliases.iter().map(Name::full).collect();
            set("aliases", texts(aliases.into_iter()));
        }
    }
    if let Kind::Enum(_, symbols) = &one.kind
        && let Some(default) = &symbols.default
    {
        set("default", Json::String(default.clone()));
    }
    add_sorted(&mut object, &one.properties);
    Json::Object(object)
}

fn texts(texts: impl Iterator<Item = String>) -> Json {
    Json::Array(texts.map(Json::String).collect())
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
