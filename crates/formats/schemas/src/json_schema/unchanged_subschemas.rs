//! Finds the JSON subschemas that a new schema version has not changed. They are compatible without
//! a full comparison, however many `anyOf` or `oneOf` alternatives they have.

use super::ref_resolution::{Node, REFERENCE_KEYWORDS};
use super::schema_validity::{Shape, is_metaschema, shape_of};
use crate::json::Json;
use std::collections::BTreeSet;

/// The maximum number of JSON subschema pairs that one compatibility check tests for being
/// identical. It exceeds the number of subschemas in the largest allowed schema.
const PAIRS_MAX: usize = 3_000_000;

/// Keywords that do not affect which values are valid.
const ANNOTATIONS: [&str; 8] =
    ["title", "description", "$comment", "default", "examples", "$id", "$schema", "confluent:tags"];

type Pair<'a> = (Node<'a>, Node<'a>);

/// A cache of which pairs of JSON subschemas are identical apart from annotations, keyed by their
/// memory addresses.
#[derive(Default)]
pub(super) struct IdenticalSchemas {
    identical: BTreeSet<(usize, usize)>,
    different: BTreeSet<(usize, usize)>,
    pairs: usize,
}

impl IdenticalSchemas {
    /// Whether the JSON Schemas `old` and `new`, and all schemas that they refer to, are identical
    /// apart from annotations such as `title`.
    pub(super) fn contains(&mut self, old: Node<'_>, new: Node<'_>) -> bool {
        let mut seen = BTreeSet::new();
        let mut pending = vec![(old, new)];
        while let Some((a, b)) = pending.pop() {
            let key = (a.address(), b.address());
            if self.identical.contains(&key) || !seen.insert(key) {
                continue;
            }
            self.pairs += 1;
            if self.pairs > PAIRS_MAX
                || self.different.contains(&key)
                || !match_keywords(a, b, &mut pending)
            {
                self.different.extend([key, (old.address(), new.address())]);
                return false;
            }
        }
        self.identical.extend(seen);
        true
    }
}

/// Returns `false` if the JSON Schemas `a` and `b` differ in their direct keywords, ignoring
/// annotations. Pairs of their subschemas are added to `pending` to be compared later.
fn match_keywords<'a>(a: Node<'a>, b: Node<'a>, pending: &mut Vec<Pair<'a>>) -> bool {
    let (Json::Object(old), Json::Object(new)) = (a.json, b.json) else { return a.json == b.json };
    // A definition matters only where it is referenced, unless it can replace a dynamic anchor.
    let has_anchors = a.dynamic_resource().is_some() || b.dynamic_resource().is_some();
    let matters = |name: &&String| {
        !ANNOTATIONS.contains(&name.as_str())
            && (has_anchors || !matches!(name.as_str(), "definitions" | "$defs"))
    };
    if a.draft() != b.draft()
        || old.keys().filter(matters).count() != new.keys().filter(matters).count()
    {
        return false;
    }
    old.iter().filter(|(name, _)| matters(name)).all(|(name, x)| {
        let Some(y) = new.get(name) else { return false };
        if REFERENCE_KEYWORDS.contains(&name.as_str())
            && let (Json::String(x), Json::String(y)) = (x, y)
            && !is_metaschema(x)
        {
            return a.resolve(x).zip(b.resolve(y)).map(|targets| pending.push(targets)).is_some();
        }
        let mut add = |x: &'a Json, y: &'a Json| pending.push((a.inner(x), b.inner(y)));
        match (shape_of(name, super::Draft::Draft2020), x, y) {
            (Some(Shape::Schemas | Shape::SchemaOrSchemas), Json::Array(x), Json::Array(y)) => {
                x.iter().zip(y).for_each(|(x, y)| add(x, y));
                x.len() == y.len()
            }
            (
                Some(Shape::SchemasByName | Shape::Dependencies),
                Json::Object(x),
                Json::Object(y),
            ) => {
                x.len() == y.len()
                    && x.iter().all(|(key, x)| y.get(key).map(|y| add(x, y)).is_some())
            }
            (Some(Shape::Schema | Shape::SchemaOrSchemas), ..) => {
                add(x, y);
                true
            }
            _ => x == y,
        }
    })
}
