//! Checks that a document is a valid JSON Schema: keyword values have the right type, and every
//! reference resolves.

use super::Draft;
use super::ref_resolution::{Documents, Node};
use crate::SchemaError;
use crate::json::Json;

/// The kind of JSON value that a JSON Schema keyword must have.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Schema,
    Schemas,
    /// The JSON Schema keyword takes a schema or an array of schemas, as `items` does.
    SchemaOrSchemas,
    SchemasByName,
    /// The JSON Schema keyword takes an object whose values are schemas or arrays of property
    /// names, as `dependencies` does.
    Dependencies,
    NamesByName,
    Names,
    Types,
    Count,
    Number,
    Positive,
    /// The value of `exclusiveMinimum` or `exclusiveMaximum`: a boolean in JSON Schema draft 4, and
    /// a number in later drafts.
    Exclusive,
    Bool,
    Text,
    Values,
}

const KEYWORDS: [(&str, Shape, Draft); 48] = [
    ("$id", Shape::Text, Draft::Six),
    ("$schema", Shape::Text, Draft::Four),
    ("$ref", Shape::Text, Draft::Four),
    ("$anchor", Shape::Text, Draft::Draft2019),
    ("$comment", Shape::Text, Draft::Seven),
    ("$defs", Shape::SchemasByName, Draft::Draft2019),
    ("title", Shape::Text, Draft::Four),
    ("description", Shape::Text, Draft::Four),
    ("type", Shape::Types, Draft::Four),
    ("enum", Shape::Values, Draft::Four),
    ("definitions", Shape::SchemasByName, Draft::Four),
    ("allOf", Shape::Schemas, Draft::Four),
    ("anyOf", Shape::Schemas, Draft::Four),
    ("oneOf", Shape::Schemas, Draft::Four),
    ("not", Shape::Schema, Draft::Four),
    ("if", Shape::Schema, Draft::Seven),
    ("then", Shape::Schema, Draft::Seven),
    ("else", Shape::Schema, Draft::Seven),
    ("multipleOf", Shape::Positive, Draft::Four),
    ("maximum", Shape::Number, Draft::Four),
    ("exclusiveMaximum", Shape::Exclusive, Draft::Four),
    ("minimum", Shape::Number, Draft::Four),
    ("exclusiveMinimum", Shape::Exclusive, Draft::Four),
    ("maxLength", Shape::Count, Draft::Four),
    ("minLength", Shape::Count, Draft::Four),
    ("pattern", Shape::Text, Draft::Four),
    ("format", Shape::Text, Draft::Four),
    ("items", Shape::SchemaOrSchemas, Draft::Four),
    ("prefixItems", Shape::Schemas, Draft::Draft2020),
    ("additionalItems", Shape::Schema, Draft::Four),
    ("unevaluatedItems", Shape::Schema, Draft::Draft2019),
    ("maxItems", Shape::Count, Draft::Four),
    ("minItems", Shape::Count, Draft::Four),
    ("uniqueItems", Shape::Bool, Draft::Four),
    ("contains", Shape::Schema, Draft::Six),
    ("maxContains", Shape::Count, Draft::Draft2019),
    ("minContains", Shape::Count, Draft::Draft2019),
    ("maxProperties", Shape::Count, Draft::Four),
    ("minProperties", Shape::Count, Draft::Four),
    ("required", Shape::Names, Draft::Four),
    ("properties", Shape::SchemasByName, Draft::Four),
    ("patternProperties", Shape::SchemasByName, Draft::Four),
    ("additionalProperties", Shape::Schema, Draft::Four),
    ("unevaluatedProperties", Shape::Schema, Draft::Draft2019),
    ("propertyNames", Shape::Schema, Draft::Six),
    ("dependencies", Shape::Dependencies, Draft::Four),
    ("dependentRequired", Shape::NamesByName, Draft::Draft2019),
    ("dependentSchemas", Shape::SchemasByName, Draft::Draft2019),
];

const TYPES: [&str; 7] = ["null", "boolean", "object", "array", "number", "string", "integer"];

/// Returns the kind of JSON value that the JSON Schema keyword `keyword` must have, or `None` if
/// `draft` lacks that keyword.
pub(super) fn shape_of(keyword: &str, draft: Draft) -> Option<Shape> {
    KEYWORDS
        .iter()
        .find(|(name, _, since)| *name == keyword && draft >= *since)
        .map(|(_, shape, _)| *shape)
}

pub(super) fn check(documents: &Documents) -> Result<(), SchemaError> {
    check_schema(documents.node(), "#")
}

fn check_schema(node: Node<'_>, path: &str) -> Result<(), SchemaError> {
    let members = match node.json {
        Json::Object(members) => members,
        Json::Bool(_) => return Ok(()),
        other => {
            let reason = format!("expected an object or a boolean, found {}", other.to_text());
            return Err(SchemaError::new(path, reason));
        }
    };
    if let Some(reference) = node.reference()
        && !is_metaschema(reference)
        && node.resolve(reference).is_none()
    {
        let reason = format!("cannot resolve {reference}; define it or add a reference");
        return Err(SchemaError::new(path, reason));
    }
    if node.is_only_reference() {
        // Siblings of `$ref` are ignored, except for the definitions they hold.
        for name in ["definitions", "$defs"] {
            for (inner, schema) in node.named(name) {
                check_schema(schema, &format!("{path}/{name}/{inner}"))?;
            }
        }
        return Ok(());
    }
    let draft = node.draft();
    for (name, value) in members {
        if let Some(shape) = shape_of(name, draft) {
            check_keyword(node, value, shape, &format!("{path}/{name}"))?;
        }
    }
    Ok(())
}

/// Whether `reference` names a metaschema. These are not loaded and accept any value.
pub(super) fn is_metaschema(reference: &str) -> bool {
    reference.contains("://json-schema.org/")
}

fn check_keyword<'a>(
    node: Node<'a>,
    value: &'a Json,
    shape: Shape,
    path: &str,
) -> Result<(), SchemaError> {
    let is_count = || value.as_i64().is_some_and(|count| count >= 0);
    let (is_right, expected) = match shape {
        Shape::Schema => return check_inner(node, value, path),
        Shape::Schemas => match value.as_array() {
            Some(schemas) => return check_all(node, schemas, path),
            None => (false, "an array of schemas"),
        },
        Shape::SchemaOrSchemas => match value.as_array() {
            Some(schemas) => return check_all(node, schemas, path),
            None => return check_inner(node, value, path),
        },
        Shape::SchemasByName | Shape::Dependencies => match value.as_object() {
            Some(members) => {
                for (name, inner) in members {
                    let path = format!("{path}/{name}");
                    if matches!(shape, Shape::Dependencies) && matches!(inner, Json::Array(_)) {
                        check_keyword(node, inner, Shape::Names, &path)?;
                    } else {
                        check_inner(node, inner, &path)?;
                    }
                }
                (true, "")
            }
            None => (false, "an object of schemas"),
        },
        Shape::NamesByName => {
            let are_right = value.as_object().is_some_and(|all| all.values().all(are_texts));
            (are_right, "an object of arrays of names")
        }
        Shape::Names => (are_texts(value), "an array of names"),
        Shape::Types => {
            let is_type = |value: &Json| value.as_str().is_some_and(|word| TYPES.contains(&word));
            let is_right = match value {
                Json::Array(types) => !types.is_empty() && types.iter().all(is_type),
                one => is_type(one),
            };
            (
                is_right,
                "null, boolean, object, array, number, string, integer, or an array of these",
            )
        }
        Shape::Count => (is_count(), "a non-negative integer"),
        Shape::Number => (value.as_f64().is_some(), "a number"),
        Shape::Positive => (value.as_f64().is_some_and(|value| value > 0.0), "a number above 0"),
        Shape::Exclusive if node.draft() == Draft::Four => {
            (value.as_bool().is_some(), "true or false")
        }
        Shape::Exclusive => (value.as_f64().is_some(), "a number"),
        Shape::Bool => (value.as_bool().is_some(), "true or false"),
        Shape::Text => (value.as_str().is_some(), "a string"),
        Shape::Values => (value.as_array().is_some(), "an array of values"),
    };
    if is_right { Ok(()) } else { Err(SchemaError::new(path, format!("expected {expected}"))) }
}

fn check_inner<'a>(node: Node<'a>, value: &'a Json, path: &str) -> Result<(), SchemaError> {
    check_schema(node.inner(value), path)
}

fn check_all<'a>(node: Node<'a>, schemas: &'a [Json], path: &str) -> Result<(), SchemaError> {
    for (place, schema) in schemas.iter().enumerate() {
        check_inner(node, schema, &format!("{path}/{place}"))?;
    }
    Ok(())
}

fn are_texts(value: &Json) -> bool {
    value.as_array().is_some_and(|values| values.iter().all(|value| value.as_str().is_some()))
}
