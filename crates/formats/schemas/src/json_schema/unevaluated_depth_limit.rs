//! Limits the nesting depth of a JSON Schema below `unevaluatedProperties` and `unevaluatedItems`.
//!
//! To compile these keywords, `jsonschema` follows references recursively, with about 5 KiB of
//! stack per subschema. A chain of 150 references would overflow the stack and abort the process.

use crate::SchemaError;
use serde_json::Value;
use std::collections::BTreeMap;

/// The maximum nesting depth of subschemas below `unevaluatedProperties` or `unevaluatedItems`,
/// which protects the JSON Schema compiler's stack. Each reference counts as three levels.
const DEPTH_MAX: usize = 128;

/// The keywords whose subschemas apply to the same value as their parent.
const IN_PLACE: [&str; 7] = ["allOf", "anyOf", "oneOf", "if", "then", "else", "dependentSchemas"];

/// The kind of keyword through which the `jsonschema` library reaches a subschema while it compiles
/// a JSON Schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    /// The `jsonschema` library compiles the subschema normally, not while it collects the names
    /// or items for `unevaluatedProperties` or `unevaluatedItems`. The library itself then limits
    /// the nesting of references.
    Ordinary,
    /// The subschema is reached through a keyword in `IN_PLACE`, such as `allOf`, while the
    /// `jsonschema` library compiles `unevaluatedProperties` or `unevaluatedItems`.
    InPlace,
    /// The subschema is reached through `$ref` while the `jsonschema` library compiles
    /// `unevaluatedProperties` or `unevaluatedItems`.
    Reference,
}

/// Fails if compiling the JSON subschemas in `nodes` would recurse too deeply below
/// `unevaluatedProperties` or `unevaluatedItems`.
pub(super) fn check_depth(nodes: &[Value]) -> Result<(), SchemaError> {
    let mut heights = Heights { nodes, known: BTreeMap::new() };
    if nodes.iter().all(|node| heights.measure(node, Edge::Ordinary, 0).is_some()) {
        return Ok(());
    }
    let reason = "subschemas are nested too deeply below `unevaluatedProperties` or \
                  `unevaluatedItems`; shorten the chain of references";
    Err(SchemaError::new("", reason))
}

struct Heights<'a> {
    nodes: &'a [Value],
    /// A cache of how many levels of nesting lie below each JSON subschema. The key is the
    /// subschema's memory address and the way in which it was reached, such as by `$ref`. An entry
    /// is 0 while it is being computed, which stops reference cycles.
    known: BTreeMap<(usize, Edge), usize>,
}

impl Heights<'_> {
    /// Returns the number of subschema nesting levels below the JSON Schema `schema`, or `None` if
    /// that exceeds `DEPTH_MAX`. `edge` is how `schema` was reached, and `depth` is its own nesting
    /// level.
    fn measure(&mut self, schema: &Value, edge: Edge, depth: usize) -> Option<usize> {
        let Value::Object(keywords) = schema else { return Some(0) };
        let key = (std::ptr::from_ref(schema).addr(), edge);
        if let Some(height) = self.known.get(&key) {
            return Some(*height);
        }
        if depth > DEPTH_MAX {
            return None;
        }
        self.known.insert(key, 0);
        let nodes = self.nodes;
        let is_collecting =
            edge != Edge::Ordinary || keywords.keys().any(|name| name.starts_with("unevaluated"));
        let mut height: usize = 0;
        for (name, value) in keywords {
            let children: Vec<&Value> = match (name.as_str(), value) {
                ("$ref", Value::String(pointer)) if is_collecting => {
                    let index = pointer.rsplit('/').next()?.parse::<usize>().ok()?;
                    vec![nodes.get(index)?]
                }
                ("enum" | "const" | "dependentRequired", _) => continue,
                // The library needs only the names or the number of these in a reference's target.
                ("properties" | "items" | "prefixItems", _) if edge == Edge::Reference => continue,
                ("properties" | "patternProperties" | "dependentSchemas", Value::Object(all)) => {
                    all.values().collect()
                }
                (_, Value::Array(all)) => all.iter().collect(),
                _ => vec![value],
            };
            let next = match name.as_str() {
                "$ref" => Edge::Reference,
                keyword if is_collecting && IN_PLACE.contains(&keyword) => Edge::InPlace,
                _ => Edge::Ordinary,
            };
            for child in children {
                height = height.max(1 + self.measure(child, next, depth + 1)?);
            }
        }
        self.known.insert(key, height);
        (height <= DEPTH_MAX).then_some(height)
    }
}
