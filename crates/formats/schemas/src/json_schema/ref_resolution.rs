//! JSON Schema documents and `$ref` resolution.

use super::Draft;
use crate::json::Json;
use percent_encoding::percent_decode_str;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// The keywords that refer to another schema.
pub(super) const REFERENCE_KEYWORDS: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

/// Keywords whose values are data, and so are not searched for subschemas.
const DATA: [&str; 4] = ["enum", "const", "default", "examples"];

/// Keywords whose values map arbitrary names to subschemas.
const MAPS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];

/// The base URI of a schema without an absolute ID.
const DEFAULT_BASE: &str = "json-schema:///";

/// The maximum length of a base URI in bytes. Longer ones are not used, because every nested schema
/// ID would copy them.
const BASE_BYTES_MAX: usize = 2048;

/// A root schema and its referenced documents.
#[derive(Debug)]
pub(super) struct Documents {
    /// The root JSON Schema document, followed by the documents that it references, each with its
    /// reference name.
    all: Vec<(String, Json)>,
    /// The lookup table of schema IDs and anchors, built at first use. It holds memory addresses,
    /// so a copied or changed document needs a new table.
    index: OnceLock<Index>,
}

/// A lookup table of the IDs and anchors in a JSON Schema and the documents that it references.
#[derive(Debug, Default)]
struct Index {
    by_uri: BTreeMap<String, Location>,
    /// The base URI of each resource (a document or a subschema with its own ID), keyed by the
    /// resource's memory address.
    bases: BTreeMap<usize, String>,
    /// The location of each JSON Schema anchor. The key is the memory address of the enclosing
    /// document or subschema with an ID, and the anchor's name. `$recursiveAnchor` has the empty
    /// name.
    anchors: BTreeMap<(usize, String), Location>,
    /// The memory addresses of the resources (documents or subschemas with their own ID) that have
    /// a dynamic anchor.
    dynamic: BTreeSet<usize>,
}

/// The path to a subschema: the index of its document, then the position of the object field or
/// array element at each level.
type Location = Vec<usize>;

/// A schema or subschema, with the context needed to resolve its references.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node<'a> {
    pub(super) json: &'a Json,
    documents: &'a Documents,
    /// The index of the JSON Schema document that contains this subschema.
    document: usize,
    /// The nearest enclosing JSON Schema with its own ID. A `$ref` of `#` resolves to it.
    resource: &'a Json,
}

impl Clone for Documents {
    fn clone(&self) -> Self {
        Self { all: self.all.clone(), index: OnceLock::new() }
    }
}

impl Documents {
    pub(super) fn new(root: Json, others: Vec<(String, Json)>) -> Self {
        let mut all = vec![(String::new(), root)];
        all.extend(others);
        Self { all, index: OnceLock::new() }
    }

    pub(super) fn root(&self) -> &Json {
        // `new` always stores the root first.
        &self.all[0].1
    }

    pub(super) fn root_mut(&mut self) -> &mut Json {
        self.index.take();
        &mut self.all[0].1
    }

    pub(super) fn node(&self) -> Node<'_> {
        let root = self.root();
        Node { json: root, documents: self, document: 0, resource: root }
    }

    fn at(&self, location: &[usize]) -> Option<Node<'_>> {
        let (document, steps) = location.split_first()?;
        let root = &self.all.get(*document)?.1;
        let start = Node { json: root, documents: self, document: *document, resource: root };
        steps.iter().try_fold(start, |node, step| match node.json {
            Json::Object(fields) => Some(node.inner(fields.get_index(*step)?.1)),
            other => Some(node.inner(other.as_array()?.get(*step)?)),
        })
    }

    fn index(&self) -> &Index {
        self.index.get_or_init(|| {
            let mut index = Index::default();
            // A reference name takes precedence over an ID.
            for (document, (name, _)) in self.all.iter().enumerate().skip(1) {
                index.add_uri(name, &[document]);
                index.add_uri(&join(DEFAULT_BASE, name), &[document]);
            }
            for (document, (name, _)) in self.all.iter().enumerate() {
                if let Some(root) = self.at(&[document]) {
                    let base = join(DEFAULT_BASE, name);
                    index.bases.insert(root.address(), base.clone());
                    index.add(root, &base, &mut vec![document], false);
                }
            }
            let base = index.bases.get(&self.node().address()).cloned().unwrap_or_default();
            for (document, (name, _)) in self.all.iter().enumerate().skip(1) {
                index.add_uri(&join(&base, name), &[document]);
            }
            index
        })
    }
}

impl Index {
    fn add_uri(&mut self, uri: &str, location: &[usize]) {
        self.by_uri
            .entry(uri.trim_end_matches('#').to_owned())
            .or_insert_with(|| location.to_vec());
    }

    /// Adds the JSON Schema IDs and anchors in and below `node` to the lookup table. `is_map` means
    /// that `node` is not a schema but a map of names to schemas, such as the value of
    /// `properties`.
    fn add(&mut self, node: Node<'_>, base: &str, location: &mut Location, is_map: bool) {
        let text = |name: &str| node.keyword(name).and_then(Json::as_str);
        let own_base = text(node.draft().id()).filter(|id| !id.starts_with('#')).map(|id| {
            let uri = join(base, id);
            self.add_uri(&uri, location);
            self.add_uri(id, location);
            self.bases.insert(node.address(), uri.clone());
            uri
        });
        let resource = std::ptr::from_ref(node.resource).addr();
        let in_id = |name: &str| text(name)?.strip_prefix('#');
        for anchor in [text("$anchor"), node.dynamic_anchor(), in_id("$id"), in_id("id")]
            .into_iter()
            .flatten()
        {
            self.anchors.entry((resource, anchor.to_owned())).or_insert_with(|| location.clone());
        }
        if node.dynamic_anchor().is_some() {
            self.dynamic.insert(resource);
        }
        let fields =
            node.json.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value));
        let elements = node.json.as_array().into_iter().flatten().map(|value| ("", value));
        for (position, (name, value)) in fields.chain(elements).enumerate() {
            if matches!(value, Json::Object(_) | Json::Array(_))
                && (is_map || !DATA.contains(&name))
            {
                location.push(position);
                self.add(
                    node.inner(value),
                    own_base.as_deref().unwrap_or(base),
                    location,
                    !is_map && MAPS.contains(&name),
                );
                location.pop();
            }
        }
    }
}

/// Resolves the URI `reference` against `base` by RFC 3986. A reference that is not a valid URI is
/// returned unchanged.
fn join(base: &str, reference: &str) -> String {
    let base = Some(base.split('#').next().unwrap_or_default())
        .filter(|base| base.len() <= BASE_BYTES_MAX);
    let base = base.and_then(|base| jsonschema::uri::from_str(base).ok());
    let joined =
        base.and_then(|base| jsonschema::uri::resolve_against(&base.borrow(), reference).ok());
    joined.map_or_else(|| reference.to_owned(), |uri| uri.as_str().to_owned())
}

impl<'a> Node<'a> {
    pub(super) fn draft(&self) -> Draft {
        let document = self.documents.all.get(self.document);
        document.map_or(Draft::Seven, |(_, root)| Draft::of(root))
    }

    /// The schema's memory address, which identifies it while the documents are borrowed.
    pub(super) fn address(&self) -> usize {
        std::ptr::from_ref(self.json).addr()
    }

    /// Creates the node for `json`, a subschema of this JSON Schema, with the context needed to
    /// resolve its references.
    pub(super) fn inner(&self, json: &'a Json) -> Self {
        let id = json.get(self.draft().id()).and_then(Json::as_str);
        let is_resource = id.is_some_and(|id| !id.starts_with('#'));
        Self { json, resource: if is_resource { json } else { self.resource }, ..*self }
    }

    /// Returns the value of the JSON Schema keyword `name`, if this schema has it.
    pub(super) fn keyword(&self, name: &str) -> Option<&'a Json> {
        self.json.get(name)
    }

    /// The subschema of keyword `name`.
    pub(super) fn schema(&self, name: &str) -> Option<Self> {
        self.keyword(name).map(|json| self.inner(json))
    }

    /// The subschemas of an array-valued keyword.
    pub(super) fn schemas(&self, name: &str) -> Vec<Self> {
        let schemas = self.keyword(name).and_then(Json::as_array).unwrap_or_default();
        schemas.iter().map(|json| self.inner(json)).collect()
    }

    /// The subschemas of a map-valued keyword, by key.
    pub(super) fn named(&self, name: &str) -> BTreeMap<&'a str, Self> {
        let members = self.keyword(name).and_then(Json::as_object);
        let members = members.into_iter().flatten();
        members.map(|(name, json)| (name.as_str(), self.inner(json))).collect()
    }

    /// Whether the schema has a `$ref` whose siblings are ignored (draft 7 and earlier).
    pub(super) fn is_only_reference(&self) -> bool {
        self.draft() <= Draft::Seven && self.keyword("$ref").is_some()
    }

    /// Returns the value of this JSON Schema's `$ref`, `$dynamicRef` or `$recursiveRef` keyword, if
    /// it has one.
    pub(super) fn reference(&self) -> Option<&'a str> {
        REFERENCE_KEYWORDS.into_iter().find_map(|name| self.keyword(name).and_then(Json::as_str))
    }

    /// The name of the schema's `$dynamicAnchor`, or the empty name for a `$recursiveAnchor`.
    pub(super) fn dynamic_anchor(&self) -> Option<&'a str> {
        let is_recursive = self.keyword("$recursiveAnchor") == Some(&Json::Bool(true));
        self.keyword("$dynamicAnchor").and_then(Json::as_str).or(is_recursive.then_some(""))
    }

    /// Returns the enclosing JSON Schema resource (the nearest document or subschema with its own
    /// ID), if that resource has a dynamic anchor.
    pub(super) fn dynamic_resource(&self) -> Option<Self> {
        let resource = Self { json: self.resource, ..*self };
        self.documents.index().dynamic.contains(&resource.address()).then_some(resource)
    }

    /// Returns the subschema that declares `anchor` within this JSON Schema resource (a document or
    /// a subschema with its own ID).
    pub(super) fn anchored(&self, anchor: &str) -> Option<Self> {
        let anchors = &self.documents.index().anchors;
        self.documents.at(anchors.get(&(self.address(), anchor.to_owned()))?)
    }

    /// Returns the subschema that declares `anchor` anywhere in this JSON Schema document, even
    /// under a different schema ID. Already registered schemas may rely on this lenient lookup.
    fn anchored_in_document(&self, anchor: &str) -> Option<Self> {
        let anchors = self.documents.index().anchors.iter();
        let found =
            anchors.filter(|((_, name), at)| name == anchor && at.first() == Some(&self.document));
        self.documents.at(found.map(|(_, at)| at).min()?)
    }

    /// Returns the values that this JSON Schema lists in its `const` or `enum` keyword.
    pub(super) fn listed_values(&self) -> Option<&'a [Json]> {
        match self.keyword("const") {
            Some(one) if self.draft() >= Draft::Six => Some(std::slice::from_ref(one)),
            _ => self.keyword("enum").and_then(Json::as_array),
        }
    }

    /// Returns the JSON Schemas for an array's items: one for each leading position (a tuple), and
    /// one for all remaining items.
    pub(super) fn items(&self) -> (Vec<Self>, Option<Self>) {
        match self.keyword("items") {
            Some(Json::Array(_)) => (self.schemas("items"), self.schema("additionalItems")),
            _ if self.draft() >= Draft::Draft2020 => {
                (self.schemas("prefixItems"), self.schema("items"))
            }
            _ => (Vec::new(), self.schema("items")),
        }
    }

    /// Resolves a reference to its target schema.
    pub(super) fn resolve(&self, reference: &str) -> Option<Self> {
        let (uri, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let start = if uri.is_empty() {
            let resource = self.resource;
            Node { json: resource, ..*self }
        } else {
            let index = self.documents.index();
            let base = index.bases.get(&std::ptr::from_ref(self.resource).addr());
            let joined = join(base.map_or(DEFAULT_BASE, String::as_str), uri);
            self.documents.at(index.by_uri.get(&joined).or_else(|| index.by_uri.get(uri))?)?
        };
        if fragment.is_empty() {
            return Some(start);
        }
        let Some(pointer) = fragment.strip_prefix('/') else {
            return start.anchored(fragment).or_else(|| start.anchored_in_document(fragment));
        };
        let mut at = start;
        for part in pointer.split('/') {
            let name =
                percent_decode_str(part).decode_utf8_lossy().replace("~1", "/").replace("~0", "~");
            let next = match at.json {
                Json::Object(members) => members.get(&name)?,
                Json::Array(values) => values.get(name.parse::<usize>().ok()?)?,
                _ => return None,
            };
            at = at.inner(next);
        }
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_resolve_against_their_base() {
        let cases = [
            (DEFAULT_BASE, "a.json", "json-schema:///a.json"),
            ("http://x/y/a.json", "../z/b.json", "http://x/z/b.json"),
            ("http://x/y/a.json", "not a uri", "not a uri"),
            ("http://x/y/a.json", "b.json", "http://x/y/b.json"),
            ("http://x/y/a.json", "/b.json", "http://x/b.json"),
            ("http://x", "b.json", "http://x/b.json"),
            ("http://x/a", "urn:b", "urn:b"),
        ];
        for (base, reference, expected) in cases {
            assert_eq!(join(base, reference), expected, "{reference} seen from {base}");
        }
    }

    #[test]
    fn references_resolve_by_pointer_anchor_id_and_name() {
        let root = r##"{"$id":"http://x/root","$defs":{
            "a/b":{"type":"string"}, "c":{"$anchor":"see","type":"integer"},
            "d":{"$id":"inner","$defs":{"e":{"type":"null"}}}}}"##;
        let other = r#"{"definitions":{"f":{"type":"array"}}}"#;
        let others = vec![("other.json".to_owned(), Json::parse(other).unwrap())];
        let documents = Documents::new(Json::parse(root).unwrap(), others);
        let word = |reference: &str| {
            let found = documents.node().resolve(reference)?;
            Some(found.keyword("type")?.as_str()?.to_owned())
        };
        assert_eq!(word("#/$defs/a~1b").as_deref(), Some("string"));
        assert_eq!(word("#/%24defs/a~1b").as_deref(), Some("string"));
        assert_eq!(word("#see").as_deref(), Some("integer"));
        assert_eq!(word("http://x/inner#/$defs/e").as_deref(), Some("null"));
        assert_eq!(word("inner#/$defs/e").as_deref(), Some("null"));
        assert_eq!(word("other.json#/definitions/f").as_deref(), Some("array"));
        assert_eq!(word("nowhere.json"), None);
        assert_eq!(word("#/$defs/none"), None);
    }
}
