//! JSON Schema documents and `$ref` resolution.

use super::Draft;
use crate::json::Json;
use std::collections::BTreeMap;

/// Keywords whose values are data, and so are not searched for subschemas.
const DATA: [&str; 4] = ["enum", "const", "default", "examples"];

/// A root schema and its referenced documents.
#[derive(Clone, Debug)]
pub(super) struct Documents {
    /// The root schema, then the referenced ones with their reference names.
    all: Vec<(String, Json)>,
}

/// A schema or subschema, with the context needed to resolve its references.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node<'a> {
    pub(super) json: &'a Json,
    documents: &'a Documents,
    /// The index of the containing document.
    document: usize,
    /// The nearest enclosing schema with its own ID, which `#` refers to.
    resource: &'a Json,
}

impl Documents {
    pub(super) fn new(root: Json, others: Vec<(String, Json)>) -> Self {
        let mut all = vec![(String::new(), root)];
        all.extend(others);
        Self { all }
    }

    pub(super) fn root(&self) -> &Json {
        // `new` always stores the root first.
        &self.all[0].1
    }

    pub(super) fn root_mut(&mut self) -> &mut Json {
        &mut self.all[0].1
    }

    pub(super) fn node(&self) -> Node<'_> {
        let root = self.root();
        Node { json: root, documents: self, document: 0, resource: root }
    }

    /// Finds the schema with the given reference name or ID.
    fn find(&self, uri: &str) -> Option<Node<'_>> {
        let wanted = uri.trim_end_matches('#');
        let by_name = self.all.iter().position(|(name, _)| name.trim_end_matches('#') == wanted);
        let at = |document: usize, json| Node { json, documents: self, document, resource: json };
        if let Some(document) = by_name.filter(|document| *document > 0) {
            return Some(at(document, &self.all[document].1));
        }
        self.all.iter().enumerate().find_map(|(document, (name, root))| {
            let id = Draft::of(root).id();
            let found = with_id(root, id, &mut name.clone(), wanted)?;
            Some(at(document, found))
        })
    }
}

/// Finds the schema whose ID, resolved against the enclosing IDs, is `wanted`.
fn with_id<'a>(json: &'a Json, keyword: &str, base: &mut String, wanted: &str) -> Option<&'a Json> {
    match json {
        Json::Object(members) => {
            let outer = base.clone();
            if let Some(id) = members.get(keyword).and_then(Json::as_str)
                && !id.starts_with('#')
            {
                *base = join(base, id);
                if base.trim_end_matches('#') == wanted || id.trim_end_matches('#') == wanted {
                    return Some(json);
                }
            }
            let inner = members.iter().filter(|(name, _)| !DATA.contains(&name.as_str()));
            let found = inner.filter_map(|(_, value)| with_id(value, keyword, base, wanted)).next();
            *base = outer;
            found
        }
        Json::Array(values) => {
            values.iter().find_map(|value| with_id(value, keyword, base, wanted))
        }
        _ => None,
    }
}

/// Finds the schema that declares `anchor`.
fn with_anchor<'a>(json: &'a Json, anchor: &str) -> Option<&'a Json> {
    match json {
        Json::Object(members) => {
            let is = |name: &str| members.get(name).and_then(Json::as_str) == Some(anchor);
            let by_id = |name: &str| {
                let id = members.get(name).and_then(Json::as_str);
                id.and_then(|id| id.strip_prefix('#')) == Some(anchor)
            };
            if is("$anchor") || is("$dynamicAnchor") || by_id("$id") || by_id("id") {
                return Some(json);
            }
            let inner = members.iter().filter(|(name, _)| !DATA.contains(&name.as_str()));
            inner.filter_map(|(_, value)| with_anchor(value, anchor)).next()
        }
        Json::Array(values) => values.iter().find_map(|value| with_anchor(value, anchor)),
        _ => None,
    }
}

/// Resolves `reference` against `base`, with as much of RFC 3986 as schema IDs need.
fn join(base: &str, reference: &str) -> String {
    let is_absolute = reference.split_once(':').is_some_and(|(scheme, _)| {
        !scheme.is_empty()
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'+')
    });
    if is_absolute || base.is_empty() {
        return reference.to_owned();
    }
    let base = base.split('#').next().unwrap_or_default();
    let authority_end = base.find("://").map_or(0, |at| {
        let rest = base.get(at + 3..).unwrap_or_default();
        rest.find('/').map_or(base.len(), |slash| at + 3 + slash)
    });
    let (authority, path) = base.split_at(authority_end);
    if reference.starts_with('/') {
        return format!("{authority}{reference}");
    }
    let folder = path.rfind('/').map_or("/", |at| path.get(..=at).unwrap_or("/"));
    let folder = if authority.is_empty() && !path.contains('/') { "" } else { folder };
    format!("{authority}{folder}{reference}")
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

    /// Wraps a subschema of this one.
    pub(super) fn inner(&self, json: &'a Json) -> Self {
        let id = json.get(self.draft().id()).and_then(Json::as_str);
        let is_resource = id.is_some_and(|id| !id.starts_with('#'));
        Self { json, resource: if is_resource { json } else { self.resource }, ..*self }
    }

    /// A keyword's value.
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

    /// The reference of this schema, if it has one.
    pub(super) fn reference(&self) -> Option<&'a str> {
        let names = ["$ref", "$dynamicRef", "$recursiveRef"];
        names.into_iter().find_map(|name| self.keyword(name).and_then(Json::as_str))
    }

    /// Resolves a reference to its target schema.
    pub(super) fn resolve(&self, reference: &str) -> Option<Self> {
        let (uri, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let start = if uri.is_empty() {
            let resource = self.resource;
            Node { json: resource, ..*self }
        } else {
            let own_id = self.resource.get(self.draft().id()).and_then(Json::as_str);
            let joined = join(own_id.unwrap_or_default(), uri);
            let documents = self.documents;
            documents.find(&joined).or_else(|| documents.find(uri))?
        };
        if fragment.is_empty() {
            return Some(start);
        }
        let Some(pointer) = fragment.strip_prefix('/') else {
            let found = with_anchor(start.json, fragment)?;
            return Some(start.inner(found));
        };
        let mut at = start;
        for part in pointer.split('/') {
            let name = percent_decoded(part).replace("~1", "/").replace("~0", "~");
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

fn percent_decoded(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let mut ahead = rest.clone();
        let digit = |next: Option<u8>| next.and_then(|next| char::from(next).to_digit(16));
        if byte == b'%'
            && let (Some(high), Some(low)) = (digit(ahead.next()), digit(ahead.next()))
        {
            bytes.push(u8::try_from(high * 16 + low).unwrap_or_default());
            rest = ahead;
        } else {
            bytes.push(byte);
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_seen_from_the_ids_around_them() {
        let cases = [
            ("", "a.json", "a.json"),
            ("a.json", "b.json", "b.json"),
            ("http://x/y/a.json", "b.json", "http://x/y/b.json"),
            ("http://x/y/a.json", "/b.json", "http://x/b.json"),
            ("http://x", "b.json", "http://x/b.json"),
            ("http://x/a", "urn:b", "urn:b"),
            ("/s/a", "b", "/s/b"),
        ];
        for (base, reference, expected) in cases {
            assert_eq!(join(base, reference), expected, "{reference} seen from {base}");
        }
    }

    #[test]
    fn references_lead_by_pointer_anchor_id_and_name() {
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
