//! Bundles a schema and everything it refers to into one draft 2020-12 document for `jsonschema`.
//!
//! A registry resolves `$ref` by reference name and mixes drafts, and a stored schema need not satisfy
//! its metaschema. After bundling, the library has nothing to fetch, and it follows the same
//! references as the compatibility check.
//!
//! ```text
//! {"$ref": "#/nodes/0", "nodes": [the root, each target of a reference, …]}
//! ```
//!
//! Every link to a node is conditional on `BUDGET_KEYWORD`, which bounds the validation.

use super::Draft;
use super::ref_resolution::{Node, REFERENCE_KEYWORDS};
use super::schema_validity::{Shape, is_metaschema, shape_of};
use super::unevaluated_depth_limit::check_depth;
use super::validate::{BUDGET_KEYWORD, portable_pattern, to_value};
use crate::SchemaError;
use crate::json::Json;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The maximum depth to which subschemas are inlined when a JSON Schema and its references are
/// merged into one document. Deeper subschemas become separate, referenced definitions, so that the
/// validation library recurses only shallowly between two references.
const INLINE_DEPTH_MAX: usize = 8;

/// The maximum number of subschemas in a bundle, the self-contained document built from a JSON
/// Schema and its references. Dynamic references can need several copies of a subschema.
const SUBSCHEMAS_MAX: usize = 200_000;

/// The values of the JSON Schema keyword `format` that are validated in drafts up to 7. From draft
/// 2019-09 on, `format` is only an annotation.
const FORMATS: [&str; 13] = [
    "date",
    "date-time",
    "time",
    "email",
    "hostname",
    "ipv4",
    "ipv6",
    "uri",
    "uri-reference",
    "uri-template",
    "json-pointer",
    "relative-json-pointer",
    "regex",
];

/// The scope in which a JSON Schema `$dynamicRef` is resolved. It lists the enclosing schema
/// resources that have dynamic anchors, outermost first. A resource is a document or a subschema
/// with its own ID.
type DynamicScope<'a> = Vec<Node<'a>>;

pub(super) fn bundle(root: Node<'_>) -> Result<Value, SchemaError> {
    let mut bundler = Bundler::default();
    let entry = bundler.link(root, &Vec::new());
    let mut nodes = Vec::new();
    while let Some((node, scope)) = bundler.nodes.get(nodes.len()).cloned() {
        nodes.push(bundler.translate(node, &scope, 0)?);
    }
    check_depth(&nodes)?;
    Ok(object([("allOf", vec![entry].into()), ("nodes", nodes.into())]))
}

#[derive(Default)]
struct Bundler<'a> {
    nodes: Vec<(Node<'a>, DynamicScope<'a>)>,
    /// Maps each JSON subschema that has already been copied into the merged schema document to its
    /// index in `nodes`. The key is a list of memory addresses: those of the schemas in the
    /// subschema's `$dynamicRef` scope, followed by its own.
    indexes: BTreeMap<Vec<usize>, usize>,
    subschemas: usize,
}

impl<'a> Bundler<'a> {
    fn link(&mut self, node: Node<'a>, scope: &DynamicScope<'a>) -> Value {
        let key = scope.iter().chain([&node]).map(Node::address).collect();
        let index = *self.indexes.entry(key).or_insert_with(|| {
            self.nodes.push((node, scope.clone()));
            self.nodes.len() - 1
        });
        object([
            ("if", object([(BUDGET_KEYWORD, true.into())])),
            ("then", object([("$ref", format!("#/nodes/{index}").into())])),
            ("else", false.into()),
        ])
    }

    fn translate(
        &mut self,
        node: Node<'a>,
        scope: &DynamicScope<'a>,
        depth: usize,
    ) -> Result<Value, SchemaError> {
        self.subschemas += 1 + scope.len();
        if self.subschemas > SUBSCHEMAS_MAX {
            return Err(SchemaError::new(
                "",
                format!("the schema has more than {SUBSCHEMAS_MAX} subschemas"),
            ));
        }
        let keywords = match node.json {
            Json::Bool(value) => return Ok((*value).into()),
            Json::Object(_) if depth > INLINE_DEPTH_MAX => return Ok(self.link(node, scope)),
            Json::Object(keywords) => keywords,
            other => {
                return Err(SchemaError::new(
                    "",
                    format!("expected a schema, found {}", other.abbreviated()),
                ));
            }
        };
        let mut scope = scope.clone();
        let entered = node.dynamic_resource();
        scope.extend(entered.filter(|new| scope.iter().all(|old| old.address() != new.address())));
        let mut all_of = self.references(node, &scope)?;
        let mut out = Map::new();
        for (name, value) in keywords.iter().filter(|_| !node.is_only_reference()) {
            let mut inner = |json: &'a Json| self.translate(node.inner(json), &scope, depth + 1);
            let is_tuple = matches!(node.keyword("items"), Some(Json::Array(_)));
            let shape = match name.as_str() {
                "const" if node.draft() >= Draft::Six => Shape::Values,
                "definitions" | "$defs" => continue,
                name => match shape_of(name, node.draft()) {
                    Some(shape) => shape,
                    None => continue,
                },
            };
            let (name, value) = match (name.as_str(), shape, value) {
                ("pattern", _, Json::String(pattern)) => {
                    ("pattern", portable_pattern(pattern).into())
                }
                ("format", _, Json::String(format))
                    if node.draft() <= Draft::Seven && FORMATS.contains(&format.as_str()) =>
                {
                    ("format", format.as_str().into())
                }
                ("additionalItems", ..) if is_tuple => ("items", inner(value)?),
                ("additionalItems", ..)
                | (_, Shape::Text, _)
                | (_, Shape::Exclusive, Json::Bool(false)) => continue,
                // In draft 4, this is a flag of `maximum` or `minimum`.
                (name, Shape::Exclusive, Json::Bool(true)) => {
                    let bound = node.keyword(if name == "exclusiveMaximum" {
                        "maximum"
                    } else {
                        "minimum"
                    });
                    let Some(bound) = bound else { continue };
                    (name, to_value(bound))
                }
                (name, Shape::Schemas | Shape::SchemaOrSchemas, Json::Array(schemas)) => {
                    let schemas = schemas.iter().map(inner).collect::<Result<Vec<_>, _>>()?;
                    if name == "allOf" {
                        all_of.extend(schemas);
                        continue;
                    }
                    (if name == "items" { "prefixItems" } else { name }, schemas.into())
                }
                (name, Shape::Schema | Shape::SchemaOrSchemas, _) => (name, inner(value)?),
                (name, Shape::SchemasByName, Json::Object(schemas)) => {
                    let mut translated = Map::new();
                    for (key, schema) in schemas {
                        let key = if name == "patternProperties" {
                            portable_pattern(key)
                        } else {
                            key.clone()
                        };
                        translated.insert(key, inner(schema)?);
                    }
                    (name, translated.into())
                }
                (_, Shape::Dependencies, Json::Object(dependencies)) => {
                    for (key, needed) in dependencies {
                        let (keyword, needed) = match needed {
                            Json::Array(_) => ("dependentRequired", to_value(needed)),
                            _ => ("dependentSchemas", inner(needed)?),
                        };
                        all_of.push(object([(keyword, object([(key, needed)]))]));
                    }
                    continue;
                }
                (name, ..) => (name, to_value(value)),
            };
            out.insert(name.to_owned(), value);
        }
        if !all_of.is_empty() {
            out.insert("allOf".to_owned(), all_of.into());
        }
        Ok(out.into())
    }

    /// Resolves the `$ref`, `$dynamicRef` and `$recursiveRef` of the JSON Schema `node` while a
    /// schema and its references are merged into one document. For each, returns a schema that
    /// refers to the target's copy in the merged document.
    fn references(
        &mut self,
        node: Node<'a>,
        scope: &DynamicScope<'a>,
    ) -> Result<Vec<Value>, SchemaError> {
        let mut links = Vec::new();
        for keyword in REFERENCE_KEYWORDS {
            let reference = node.keyword(keyword).and_then(Json::as_str);
            let Some(reference) = reference.filter(|to| !is_metaschema(to)) else { continue };
            let target = node.resolve(reference).ok_or_else(|| {
                SchemaError::new("", format!("cannot resolve the reference {reference}"))
            })?;
            // A dynamic reference whose target has the anchor goes to the outermost such anchor.
            let anchor = reference.split_once('#').map_or("", |(_, anchor)| anchor);
            let is_dynamic = keyword != "$ref" && target.dynamic_anchor() == Some(anchor);
            let outermost = scope.iter().filter(|_| is_dynamic).find_map(|resource| {
                resource.anchored(anchor).filter(|found| found.dynamic_anchor() == Some(anchor))
            });
            links.push(self.link(outermost.unwrap_or(target), scope));
        }
        Ok(links)
    }
}

fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    fields.into_iter().collect()
}
