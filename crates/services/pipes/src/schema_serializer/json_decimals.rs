//! Writes decimals as the numbers or the digits that a JSON Schema declares.

use keld_schemas::{Node, TypeTree};
use serde_json::Value;

use crate::avro_paths::ITEMS;

/// How many `$ref`, `allOf`, `anyOf` and `oneOf` are followed for one value.
const SUBSCHEMAS_MAX: usize = 64;

/// The schemas `pending` of the document `root`, and those that they refer to or combine.
pub(super) fn expanded<'a>(root: &'a Value, mut pending: Vec<&'a Value>) -> Vec<&'a Value> {
    let mut all = Vec::new();
    while let Some(schema) = pending.pop().filter(|_| all.len() < SUBSCHEMAS_MAX) {
        let pointer = schema["$ref"].as_str().and_then(|it| it.strip_prefix('#'));
        pending.extend(pointer.and_then(|pointer| root.pointer(pointer)));
        let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|it| schema[it].as_array());
        pending.extend(lists.flatten());
        all.push(schema);
    }
    all
}

/// The schemas that `schemas` declare for the property `name`, or for their items with [`ITEMS`].
pub(super) fn children<'a>(root: &'a Value, schemas: &[&'a Value], name: &str) -> Vec<&'a Value> {
    let child = |it: &&'a Value| match name {
        ITEMS => it.get("items"),
        _ => it["properties"].get(name),
    };
    expanded(root, schemas.iter().filter_map(child).collect())
}

/// Converts the decimals in `value`, which `schemas` describe. The JSON parser's
/// depth limit bounds the recursion.
pub(super) fn convert<'a>(
    root: &'a Value,
    schemas: &[&'a Value],
    types: &TypeTree,
    value: &mut Value,
) {
    let allows = |wanted: &str| {
        let is_listed =
            |it: &Value| it.as_array().is_some_and(|all| all.iter().any(|it| it == wanted));
        schemas.iter().any(|it| it["type"] == wanted || is_listed(&it["type"]))
    };
    // Debezium's decimal with a variable scale stays an object if it can.
    let digits =
        Node { value, types }.decimal().filter(|_| !(value.is_object() && allows("object")));

    match (digits, value) {
        (Some(digits), value) => {
            let is_binary =
                |it: &&Value| it.get("contentEncoding").is_some() || it["connect.type"] == "bytes";
            if allows("number") || (allows("integer") && !allows("string")) {
                *value = digits.parse().unwrap_or_else(|_| digits.into());
            } else if allows("string") && !schemas.iter().any(is_binary) {
                *value = digits.into();
            }
        }
        (None, Value::Array(items)) => {
            let schemas = children(root, schemas, ITEMS);
            for (index, item) in items.iter_mut().enumerate() {
                convert(root, &schemas, types.item(index), item);
            }
        }
        (None, Value::Object(fields)) => {
            for (name, field) in fields {
                let mut own = children(root, schemas, name);
                if own.is_empty() {
                    let others = schemas.iter().filter_map(|it| it.get("additionalProperties"));
                    own = expanded(root, others.collect());
                }
                convert(root, &own, types.field(name), field);
            }
        }
        (None, _) => {}
    }
}
