//! Flattens a JSON Schema into a list of constraints that a value must all satisfy, and computes
//! the JSON types that those constraints allow.

use super::validators::Validators;
use crate::json::Json;
use crate::json_schema::Draft;
use crate::json_schema::ref_resolution::Node;
use crate::json_schema::schema_validity::{is_metaschema, shape_of};
use std::collections::BTreeSet;

/// The JSON Schema keywords that the compatibility check skips when it compares a schema's direct
/// constraints. Some combine or refer to other schemas, and are handled separately. The rest
/// constrain nothing.
const NOT_OWN: [&str; 13] = [
    "$ref",
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "$id",
    "$schema",
    "$anchor",
    "$comment",
    "$defs",
    "definitions",
    "title",
    "description",
];

/// A JSON Schema flattened into a list of constraints that a value must all satisfy.
#[derive(Clone, Default)]
pub(super) struct Conjunction<'a> {
    /// The JSON subschemas whose plain keywords, such as `type` or `minimum`, a value must satisfy.
    /// Their `$ref` and combining keywords, such as `anyOf`, are tracked in other fields.
    pub(super) own: Vec<Node<'a>>,
    pub(super) is_false: bool,
    /// The alternatives of each `anyOf` and `oneOf` keyword that a value must satisfy, one list per
    /// keyword.
    pub(super) sums: Vec<Vec<Node<'a>>>,
    pub(super) nots: Vec<Node<'a>>,
    pub(super) conditions: Vec<Node<'a>>,
    /// The JSON types that the compatibility check is currently considering, when it compares two
    /// schemas separately for each type. `None` means all types.
    pub(super) only: Option<Types>,
    /// Every JSON subschema that was merged into this list of constraints, directly or through a
    /// reference.
    pub(super) parts: Vec<Node<'a>>,
    pub(super) seen: BTreeSet<usize>,
}

impl<'a> Conjunction<'a> {
    pub(super) fn of(nodes: &[Node<'a>]) -> Self {
        let mut parts = Self::default();
        nodes.iter().for_each(|node| parts.add(*node));
        parts
    }

    /// Adds the constraints of the JSON Schema `node` and of all schemas that it includes. It does
    /// not recurse, because a chain of references can be too long for the stack.
    fn add(&mut self, node: Node<'a>) {
        let mut pending = vec![node];
        while let Some(node) = pending.pop() {
            self.add_one(node, &mut pending);
        }
    }

    fn add_one(&mut self, node: Node<'a>, pending: &mut Vec<Node<'a>>) {
        let members = match node.json {
            Json::Bool(is_true) => {
                self.is_false |= !is_true;
                return;
            }
            Json::Object(members) => members,
            _ => return,
        };
        if members.is_empty() || !self.seen.insert(node.address()) {
            return;
        }
        self.parts.push(node);
        if let Some(reference) = node.reference().filter(|to| !is_metaschema(to)) {
            match node.resolve(reference) {
                Some(target) => pending.push(target),
                // References were checked at registration. Treat an unresolved one as `false`.
                None => self.is_false = true,
            }
        }
        if node.is_only_reference() {
            return;
        }
        pending.extend(node.schemas("allOf").into_iter().rev());
        for keyword in ["anyOf", "oneOf"] {
            let alternatives = node.schemas(keyword);
            match &*alternatives {
                [] => {}
                [one] => pending.push(*one),
                _ => self.sums.push(alternatives),
            }
        }
        if let Some(excluded) = node.schema("not") {
            let is_everything = excluded.json.as_object().is_some_and(|members| members.is_empty());
            self.is_false |= is_everything || *excluded.json == Json::Bool(true);
            self.nots.push(excluded);
        }
        if node.draft() >= Draft::Seven && node.schema("if").is_some() {
            self.conditions.push(node);
        }
        // Otherwise every `$ref` to one definition would be a different conjunction.
        let is_own = |name: &String| {
            name == "const"
                || !NOT_OWN.contains(&name.as_str()) && shape_of(name, Draft::Draft2020).is_some()
        };
        if members.keys().any(is_own) {
            self.own.push(node);
        }
    }

    /// Returns a copy of these JSON Schema constraints in which one `anyOf` or `oneOf` is replaced
    /// by its branch `alternative`. `sum` is that keyword's index in `sums`.
    pub(super) fn with(&self, sum: usize, alternative: Node<'a>) -> Self {
        let mut parts = self.clone();
        parts.sums.remove(sum);
        parts.add(alternative);
        parts
    }

    /// Returns a cache key for this set of JSON Schema constraints, built from the memory addresses
    /// of its subschemas.
    pub(super) fn key(&self) -> Vec<usize> {
        let mut key = vec![usize::from(self.is_false), self.only.map_or(0, |only| only.0.into())];
        let sums: Vec<Node<'a>> = self.sums.iter().filter_map(|sum| sum.first().copied()).collect();
        for nodes in [&self.own, &sums, &self.nots, &self.conditions] {
            key.push(nodes.len());
            key.extend(nodes.iter().map(Node::address));
        }
        key
    }

    pub(super) fn types(&self) -> Types {
        let first = self.only.unwrap_or(Types::ALL);
        self.own.iter().fold(first, |types, node| Types(types.0 & Types::of(*node).0))
    }

    /// Returns all JSON values that satisfy these schema constraints, if they form a small finite
    /// set.
    pub(super) fn values(&self, validators: &mut Validators) -> Option<Vec<Json>> {
        let listed = self.own.iter().find_map(|node| node.listed_values()).map(<[Json]>::to_vec);
        let types = self.types();
        let values = listed.or_else(|| match types {
            Types(Types::NULL) => Some(vec![Json::Null]),
            Types(Types::BOOLEAN) => Some(vec![Json::Bool(false), Json::Bool(true)]),
            _ => None,
        })?;
        let is_left = |value: &Json| !self.own.iter().any(|node| validators.rejects(*node, value));
        Some(values.into_iter().filter(is_left).collect())
    }
}

/// A bit set of JSON types. Numbers are split into integers and fractions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Types(pub(super) u8);

impl Types {
    const NULL: u8 = 1;
    const BOOLEAN: u8 = 2;
    pub(super) const OBJECT: u8 = 4;
    pub(super) const ARRAY: u8 = 8;
    pub(super) const STRING: u8 = 16;
    const WHOLE: u8 = 32;
    pub(super) const FRACTION: u8 = 64;
    pub(super) const NUMBER: u8 = Self::WHOLE | Self::FRACTION;
    pub(super) const ALL: Self = Self(127);
    const WORDS: [(&'static str, u8); 7] = [
        ("null", Self::NULL),
        ("boolean", Self::BOOLEAN),
        ("object", Self::OBJECT),
        ("array", Self::ARRAY),
        ("string", Self::STRING),
        ("number", Self::NUMBER),
        ("integer", Self::WHOLE),
    ];

    pub(super) fn of(node: Node<'_>) -> Self {
        let bit = |word: Option<&str>| {
            let known = Self::WORDS.iter().find(|(known, _)| Some(*known) == word);
            known.map_or(0, |(_, bits)| *bits)
        };
        let named = match node.keyword("type") {
            None => Self::ALL.0,
            Some(Json::Array(types)) => types.iter().fold(0, |all, one| all | bit(one.as_str())),
            Some(one) => bit(one.as_str()),
        };
        Self(named)
    }

    pub(super) fn each(self) -> impl Iterator<Item = Self> {
        (0..7).map(|place| Self(1 << place)).filter(move |one| self.has(one.0))
    }

    pub(super) fn has(self, bits: u8) -> bool {
        self.0 & bits != 0
    }

    pub(super) fn names(self) -> String {
        if self == Self::ALL {
            return "any value".to_owned();
        }
        let mut names = Vec::new();
        let mut left = self.0;
        for (word, bits) in Self::WORDS {
            if left & bits == bits {
                names.push(word);
                left &= !bits;
            }
        }
        names.join(", ")
    }
}
