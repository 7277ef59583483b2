//! JSON Schema compatibility: whether the reader schema accepts every document that the writer
//! accepts.
//!
//! A schema is the conjunction of its own keywords, `allOf` and its `$ref` target. The writer's
//! schema must imply every part of the reader's, for each of its `anyOf` or `oneOf` alternatives. A
//! newly required property is accepted if it has a default.
//!
//! The check is conservative: it may reject a compatible change, but accepts no incompatible one,
//! except that `oneOf` is treated as `anyOf`.

use super::check::is_metaschema;
use super::documents::Node;
use super::validate::{accepts, allowed, is_multiple, items, matches, names};
use super::{Draft, JsonSchema};
use crate::compatibility::{Incompatibility, Policy, Rule};
use crate::json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of schema pairs to compare, since alternatives multiply.
const STEPS_MAX: usize = 20_000;
/// The maximum recursion depth of a comparison.
const DEPTH_MAX: usize = 100;

/// Lists why `reader` may reject documents that `writer` accepts. Empty if it accepts them all.
pub fn incompatibilities(
    reader: &JsonSchema,
    writer: &JsonSchema,
    policy: Policy,
) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        known: BTreeMap::new(),
        steps: 0,
        depth: 0,
        is_lenient: policy == Policy::Lenient,
    };
    let found = comparison.compare(&[writer.node()], &[reader.node()], "#");
    if comparison.steps > STEPS_MAX {
        let reason = format!("comparing takes more than {STEPS_MAX} steps");
        return vec![Incompatibility::new(Rule::TooComplex, "#", reason)];
    }
    found
}

type Key = (Vec<usize>, Vec<usize>);

struct Comparison {
    /// Results by schema pair. A pair still being compared counts as compatible, which ends
    /// recursion.
    known: BTreeMap<Key, Vec<Incompatibility>>,
    steps: usize,
    depth: usize,
    is_lenient: bool,
}

/// A schema flattened into the parts of its conjunction.
#[derive(Clone, Default)]
struct Conjunction<'a> {
    /// The schemas whose own keywords apply.
    own: Vec<Node<'a>>,
    is_false: bool,
    /// `anyOf` and `oneOf`, each with its alternatives.
    sums: Vec<Vec<Node<'a>>>,
    nots: Vec<Node<'a>>,
    conditions: Vec<Node<'a>>,
    /// Restricts the comparison to these types, when types are checked one at a time.
    only: Option<Types>,
    seen: BTreeSet<usize>,
}

impl<'a> Conjunction<'a> {
    fn of(nodes: &[Node<'a>]) -> Self {
        let mut parts = Self::default();
        nodes.iter().for_each(|node| parts.add(*node));
        parts
    }

    fn add(&mut self, node: Node<'a>) {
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
        if let Some(reference) = node.reference().filter(|to| !is_metaschema(to)) {
            match node.resolve(reference) {
                Some(target) => self.add(target),
                // References were checked at registration. Treat an unresolved one as `false`.
                None => self.is_false = true,
            }
        }
        if node.is_only_reference() {
            return;
        }
        node.schemas("allOf").into_iter().for_each(|schema| self.add(schema));
        for keyword in ["anyOf", "oneOf"] {
            let alternatives = node.schemas(keyword);
            match &*alternatives {
                [] => {}
                [one] => self.add(*one),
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
        self.own.push(node);
    }

    /// Returns a copy with the `anyOf` or `oneOf` at index `sum` replaced by one alternative.
    fn with(&self, sum: usize, alternative: Node<'a>) -> Self {
        let mut parts = self.clone();
        parts.sums.remove(sum);
        parts.add(alternative);
        parts
    }

    fn types(&self) -> Types {
        let first = self.only.unwrap_or(Types::ALL);
        self.own.iter().fold(first, |types, node| Types(types.0 & Types::of(*node).0))
    }

    /// The allowed values, if they form a small finite set.
    fn values(&self) -> Option<Vec<Json>> {
        let listed = self.own.iter().find_map(|node| allowed(*node)).map(<[Json]>::to_vec);
        let types = self.types();
        let values = listed.or_else(|| match types {
            Types(Types::NULL) => Some(vec![Json::Null]),
            Types(Types::BOOLEAN) => Some(vec![Json::Bool(false), Json::Bool(true)]),
            _ => None,
        })?;
        let is_left = |value: &Json| self.own.iter().all(|node| accepts(*node, value));
        Some(values.into_iter().filter(is_left).collect())
    }
}

/// A bit set of JSON types. Numbers are split into integers and fractions.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Types(u8);

impl Types {
    const NULL: u8 = 1;
    const BOOLEAN: u8 = 2;
    const OBJECT: u8 = 4;
    const ARRAY: u8 = 8;
    const STRING: u8 = 16;
    const WHOLE: u8 = 32;
    const FRACTION: u8 = 64;
    const NUMBER: u8 = Self::WHOLE | Self::FRACTION;
    const ALL: Self = Self(127);
    const WORDS: [(&'static str, u8); 7] = [
        ("null", Self::NULL),
        ("boolean", Self::BOOLEAN),
        ("object", Self::OBJECT),
        ("array", Self::ARRAY),
        ("string", Self::STRING),
        ("number", Self::NUMBER),
        ("integer", Self::WHOLE),
    ];

    fn of(node: Node<'_>) -> Self {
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

    fn each(self) -> impl Iterator<Item = Self> {
        (0..7).map(|place| Self(1 << place)).filter(move |one| self.has(one.0))
    }

    fn has(self, bits: u8) -> bool {
        self.0 & bits != 0
    }

    fn names(self) -> String {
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

impl Comparison {
    /// Lists why a value accepted by all of `old` may be rejected by one of `new`.
    fn compare(&mut self, old: &[Node<'_>], new: &[Node<'_>], path: &str) -> Vec<Incompatibility> {
        let addresses = |nodes: &[Node<'_>]| nodes.iter().map(Node::address).collect::<Vec<_>>();
        let key = (addresses(old), addresses(new));
        if let Some(known) = self.known.get(&key) {
            return known.clone();
        }
        self.known.insert(key.clone(), Vec::new());
        let found = self.compare_parts(&Conjunction::of(old), &Conjunction::of(new), path);
        self.known.insert(key, found.clone());
        found
    }

    fn follows(&mut self, old: &[Node<'_>], new: &[Node<'_>]) -> bool {
        self.compare(old, new, "").is_empty()
    }

    fn compare_parts(
        &mut self,
        old: &Conjunction<'_>,
        new: &Conjunction<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        self.steps += 1;
        if self.depth > DEPTH_MAX {
            self.steps = STEPS_MAX + 1;
        }
        if self.steps > STEPS_MAX || old.is_false {
            return Vec::new();
        }
        self.depth += 1;
        let found = self.compare_each(old, new, path);
        self.depth -= 1;
        found
    }

    fn compare_each(
        &mut self,
        old: &Conjunction<'_>,
        new: &Conjunction<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        if new.is_false {
            let reason = "nothing is allowed here any more";
            return vec![Incompatibility::new(Rule::Forbidden, path, reason)];
        }
        let mut found = Vec::new();
        for node in &new.own {
            found.extend(self.compare_own(old, *node, path));
        }
        for alternatives in &new.sums {
            found.extend(self.compare_sum(old, alternatives, path));
        }
        for node in &new.nots {
            found.extend(self.compare_not(old, *node, path));
        }
        for node in &new.conditions {
            found.extend(self.compare_condition(old, *node, path));
        }
        if found.is_empty() || old.sums.is_empty() {
            return found;
        }
        // Retry with each of the writer's alternatives, which may imply more individually.
        let mut first = None;
        for (place, alternatives) in old.sums.iter().enumerate() {
            let broken = alternatives.iter().find_map(|alternative| {
                let found = self.compare_parts(&old.with(place, *alternative), new, path);
                (!found.is_empty()).then_some(found)
            });
            match broken {
                None => return Vec::new(),
                Some(found) => first = first.or(Some(found)),
            }
        }
        if old.own.iter().all(|node| Types::of(*node) == Types::ALL) {
            return first.unwrap_or(found);
        }
        found
    }

    fn compare_sum(
        &mut self,
        old: &Conjunction<'_>,
        alternatives: &[Node<'_>],
        path: &str,
    ) -> Vec<Incompatibility> {
        for alternative in alternatives {
            if self.compare_parts(old, &Conjunction::of(&[*alternative]), path).is_empty() {
                return Vec::new();
            }
        }
        if let Some(values) = old.values()
            && values.iter().all(|value| alternatives.iter().any(|one| accepts(*one, value)))
        {
            return Vec::new();
        }
        // One type at a time: {"type": ["string", "null"]} is the same as two alternatives.
        let types: Vec<Types> = old.types().each().collect();
        let is_covered = types.len() > 1
            && types.iter().all(|only| {
                let old = Conjunction { only: Some(*only), ..old.clone() };
                alternatives.iter().any(|alternative| {
                    self.compare_parts(&old, &Conjunction::of(&[*alternative]), path).is_empty()
                })
            });
        if is_covered {
            return Vec::new();
        }
        let reason = "no alternative accepts all that was accepted";
        vec![Incompatibility::new(Rule::AlternativesNarrowed, path, reason)]
    }

    fn compare_not(
        &mut self,
        old: &Conjunction<'_>,
        node: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let is_kept = old.nots.iter().any(|earlier| self.follows(&[node], &[*earlier]));
        let is_apart = old.types().0 & Conjunction::of(&[node]).types().0 == 0;
        let are_listed =
            old.values().is_some_and(|values| values.iter().all(|value| !accepts(node, value)));
        if is_kept || is_apart || are_listed {
            return Vec::new();
        }
        let reason = "`not` excludes more than before";
        vec![Incompatibility::new(Rule::NotExtended, path, reason)]
    }

    fn compare_condition(
        &mut self,
        old: &Conjunction<'_>,
        node: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let parts = ["if", "then", "else"];
        let is_same = |earlier: &Node<'_>| {
            parts.iter().all(|name| earlier.keyword(name) == node.keyword(name))
        };
        if old.conditions.iter().any(is_same) {
            return Vec::new();
        }
        // Either `then` or `else` applies, so it is enough that both are implied.
        let branches = [node.schema("then"), node.schema("else")];
        let follow = branches
            .into_iter()
            .flatten()
            .all(|branch| self.compare_parts(old, &Conjunction::of(&[branch]), path).is_empty());
        if follow {
            return Vec::new();
        }
        let reason = "the condition is new or another, and what it asks for was not asked for";
        vec![Incompatibility::new(Rule::ConditionChanged, path, reason)]
    }

    /// Compares one schema's own keywords, excluding combinators.
    fn compare_own(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        if let Some(values) = old.values() {
            // Validating each listed value also covers its `properties`.
            let refused = values.iter().find(|value| !is_taken(new, value));
            return refused
                .map(|value| {
                    let reason = format!("{} is no longer allowed", value.to_text());
                    Incompatibility::new(Rule::ValuesNarrowed, path, reason)
                })
                .into_iter()
                .collect();
        }
        let (types, new_types) = (old.types(), Types::of(new));
        if types.0 & !new_types.0 != 0 {
            let reason = format!("{} was allowed, now {}", types.names(), new_types.names());
            let rule =
                if types.0 & new_types.0 == 0 { Rule::TypeChanged } else { Rule::TypeNarrowed };
            return vec![Incompatibility::new(rule, path, reason)];
        }
        if let Some(values) = allowed(new) {
            let reason = format!("only {} values are allowed now", values.len());
            return vec![Incompatibility::new(Rule::ValuesNarrowed, path, reason)];
        }
        self.compare_limits(old, new, path, types)
    }

    fn compare_limits(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
        types: Types,
    ) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        if types.has(Types::NUMBER) {
            found.extend(numbers(old, new, path, types));
        }
        if types.has(Types::STRING) {
            found.extend(counts(old, new, path, ("minLength", "maxLength")));
            if let Some(pattern) = new.keyword("pattern")
                && !old.own.iter().any(|node| node.keyword("pattern") == Some(pattern))
            {
                let reason = format!("texts must match {} now", pattern.to_text());
                found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
            }
        }
        if types.has(Types::ARRAY) {
            found.extend(counts(old, new, path, ("minItems", "maxItems")));
            found.extend(self.compare_items(old, new, path));
        }
        if types.has(Types::OBJECT) {
            found.extend(counts(old, new, path, ("minProperties", "maxProperties")));
            found.extend(self.compare_properties(old, new, path));
            found.extend(self.compare_required(old, new, path));
            found.extend(self.compare_names(old, new, path));
        }
        found
    }

    fn compare_items(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let unique = Some(&Json::Bool(true));
        if new.keyword("uniqueItems") == unique
            && !old.own.iter().any(|node| node.keyword("uniqueItems") == unique)
        {
            let reason = "items must be unique now";
            found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
        }
        let written: Vec<_> = old.own.iter().map(|node| items_of(*node)).collect();
        let (first, rest) = items_of(new);
        let longest = written.iter().map(|(first, _)| first.len()).max().unwrap_or(0);
        let most = old.own.iter().filter_map(|node| node.keyword("maxItems")?.as_f64());
        let most = most.fold(f64::INFINITY, f64::min);
        let mut place = 0_u32;
        for at in 0..longest.max(first.len()) {
            if f64::from(place) >= most {
                return found;
            }
            place += 1;
            let old_item: Vec<Node<'_>> = written
                .iter()
                .filter_map(|(first, rest)| first.get(at).copied().or(*rest))
                .collect();
            if let Some(new_item) = first.get(at).copied().or(rest) {
                found.extend(self.compare(&old_item, &[new_item], &format!("{path}/items/{at}")));
            }
        }
        if let Some(rest) = rest
            && f64::from(place) < most
        {
            let old_rest: Vec<Node<'_>> = written.iter().filter_map(|(_, rest)| *rest).collect();
            found.extend(self.compare(&old_rest, &[rest], &format!("{path}/items")));
        }
        if let Some(contained) = new.schema("contains").filter(|_| new.draft() >= Draft::Six) {
            let count = |node: &Node<'_>, name: &str| node.keyword(name).and_then(Json::as_f64);
            let (least, most) =
                (count(&new, "minContains").unwrap_or(1.0), count(&new, "maxContains"));
            let is_kept = least == 0.0 && most.is_none()
                || old.own.iter().any(|node| {
                    let is_enough = count(node, "minContains").unwrap_or(1.0) >= least;
                    let is_bounded = most.is_none_or(|most| {
                        count(node, "maxContains").is_some_and(|earlier| earlier <= most)
                            && node.keyword("contains") == new.keyword("contains")
                    });
                    let earlier = node.schema("contains");
                    is_enough
                        && is_bounded
                        && earlier.is_some_and(|earlier| self.follows(&[earlier], &[contained]))
                });
            if !is_kept {
                let reason = "`contains` asks for items that did not have to be there";
                found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
            }
        }
        found
    }

    fn compare_properties(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut names: BTreeMap<&str, bool> = BTreeMap::new();
        names.extend(new.named("properties").into_keys().map(|name| (name, false)));
        for node in &old.own {
            names.extend(node.named("properties").into_keys().map(|name| (name, true)));
        }
        for (name, was_there) in names {
            let path = format!("{path}/properties/{name}");
            let written: Vec<Node<'_>> =
                old.own.iter().flat_map(|node| schemas_of(*node, name)).collect();
            let expected = schemas_of(new, name);
            let differences = self.compare(&written, &expected, &path);
            if differences.is_empty() {
                continue;
            }
            let is_there = new.named("properties").contains_key(name);
            if !was_there && written.is_empty() {
                if !self.is_lenient {
                    let reason = "other properties were allowed, so this one may hold anything";
                    found.push(Incompatibility::new(Rule::PropertyAdded, &path, reason));
                }
            } else if was_there && !is_there {
                let reason = "the property is gone and others are not allowed, or not such";
                found.push(Incompatibility::new(Rule::PropertyRemoved, &path, reason));
            } else {
                found.extend(differences);
            }
        }
        found.extend(self.compare_others(old, new, path));
        found
    }

    /// Compares the schemas for additional and pattern properties.
    fn compare_others(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let old_rest: Vec<Node<'_>> = old.own.iter().filter_map(|node| rest_of(*node)).collect();
        let mut is_narrowed = match rest_of(new) {
            Some(rest) => !self.follows(&old_rest, &[rest]),
            None => false,
        };
        let new_patterns = new.named("patternProperties");
        for (pattern, schema) in &new_patterns {
            let mut written: Vec<Node<'_>> = old
                .own
                .iter()
                .filter_map(|node| node.named("patternProperties").get(pattern).copied())
                .collect();
            if written.is_empty() {
                written.clone_from(&old_rest);
            }
            is_narrowed |= !self.follows(&written, &[*schema]);
        }
        for node in &old.own {
            for (pattern, schema) in node.named("patternProperties") {
                if !new_patterns.contains_key(pattern)
                    && let Some(rest) = rest_of(new)
                {
                    is_narrowed |= !self.follows(&[schema], &[rest]);
                }
            }
        }
        if is_narrowed && !self.is_lenient {
            let reason = "properties that no schema names were allowed more than now";
            found.push(Incompatibility::new(Rule::OtherPropertiesNarrowed, path, reason));
        }
        found
    }

    fn compare_required(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let required: BTreeSet<&str> =
            old.own.iter().flat_map(|node| names(node.keyword("required"))).collect();
        let properties = new.named("properties");
        let has_default = |name: &str| {
            properties.get(name).is_some_and(|schema| schema.keyword("default").is_some())
        };
        let mut found = Vec::new();
        for name in names(new.keyword("required")) {
            if !required.contains(name) && !has_default(name) {
                let path = format!("{path}/required/{name}");
                let reason = "the property did not have to be there and has no default";
                found.push(Incompatibility::new(Rule::RequiredAdded, &path, reason));
            }
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            let all = new.keyword(keyword).and_then(Json::as_object);
            for (name, needed) in all.into_iter().flatten() {
                if self.is_dependency_kept(old, new, (name, needed), &required) {
                    continue;
                }
                let path = format!("{path}/{keyword}/{name}");
                let reason = format!("what must be there beside {name} is more than before");
                found.push(Incompatibility::new(Rule::RequiredAdded, &path, reason));
            }
        }
        found
    }

    fn is_dependency_kept<'a>(
        &mut self,
        old: &Conjunction<'a>,
        new: Node<'a>,
        (name, needed): (&str, &'a Json),
        required: &BTreeSet<&str>,
    ) -> bool {
        let earlier: Vec<Node<'a>> = old
            .own
            .iter()
            .flat_map(|node| {
                ["dependencies", "dependentRequired", "dependentSchemas"]
                    .into_iter()
                    .filter_map(|keyword| Some(node.inner(node.keyword(keyword)?.get(name)?)))
            })
            .collect();
        if let Json::Array(_) = needed {
            let known: BTreeSet<&str> =
                earlier.iter().flat_map(|earlier| names(Some(earlier.json))).collect();
            return names(Some(needed))
                .all(|needed| known.contains(needed) || required.contains(needed));
        }
        let schema = new.inner(needed);
        earlier.iter().any(|earlier| {
            !matches!(earlier.json, Json::Array(_)) && self.follows(&[*earlier], &[schema])
        })
    }

    fn compare_names(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let Some(schema) = new.schema("propertyNames").filter(|_| new.draft() >= Draft::Six) else {
            return Vec::new();
        };
        let earlier: Vec<Node<'_>> =
            old.own.iter().filter_map(|node| node.schema("propertyNames")).collect();
        let is_kept = !earlier.is_empty() && self.follows(&earlier, &[schema]);
        // If the writer has a closed set of property names, validate each name.
        let are_known = old.own.iter().any(|node| {
            rest_of(*node).is_some_and(|rest| *rest.json == Json::Bool(false))
                && node.named("patternProperties").is_empty()
                && node
                    .named("properties")
                    .into_keys()
                    .all(|name| accepts(schema, &Json::from(name)))
        });
        if is_kept || are_known {
            return Vec::new();
        }
        let reason = "`propertyNames` allows fewer names";
        vec![Incompatibility::new(Rule::OtherPropertiesNarrowed, path, reason)]
    }
}

/// Whether the reader's schema accepts one of the writer's listed values.
fn is_taken(new: Node<'_>, value: &Json) -> bool {
    accepts(new, value)
}

/// The schemas of an array's leading items, and of the remaining ones.
fn items_of<'a>(node: Node<'a>) -> (Vec<Node<'a>>, Option<Node<'a>>) {
    let (first, rest) = items(node);
    (first, rest.or_else(|| node.schema("unevaluatedItems")))
}

/// The schema for undeclared properties.
fn rest_of<'a>(node: Node<'a>) -> Option<Node<'a>> {
    node.schema("additionalProperties").or_else(|| node.schema("unevaluatedProperties"))
}

/// The subschemas of `node` that apply to property `name`.
fn schemas_of<'a>(node: Node<'a>, name: &str) -> Vec<Node<'a>> {
    let own = node.named("properties").get(name).copied();
    let patterns = node.named("patternProperties");
    let by_pattern = patterns.iter().filter(|(pattern, _)| matches(pattern, name));
    let mut schemas: Vec<Node<'a>> = own.into_iter().chain(by_pattern.map(|(_, s)| *s)).collect();
    if !schemas.is_empty() {
        return schemas;
    }
    if let Some(rest) = node.schema("additionalProperties") {
        schemas.push(rest);
    } else if let Some(rest) = node.schema("unevaluatedProperties")
        && !is_named_beside(node, name, 0)
    {
        schemas.push(rest);
    }
    schemas
}

/// Whether a `$ref` target or combined subschema declares property `name`.
fn is_named_beside(node: Node<'_>, name: &str, depth: usize) -> bool {
    const DEPTH_MAX: usize = 20;
    if depth > DEPTH_MAX {
        return false;
    }
    let target = node.reference().and_then(|reference| node.resolve(reference));
    let mut beside: Vec<Node<'_>> = target.into_iter().collect();
    for keyword in ["allOf", "anyOf", "oneOf"] {
        beside.extend(node.schemas(keyword));
    }
    beside.into_iter().any(|schema| {
        schema.named("properties").contains_key(name) || is_named_beside(schema, name, depth + 1)
    })
}

/// Compares a pair of minimum and maximum count keywords, such as `minItems` and `maxItems`.
fn counts(
    old: &Conjunction<'_>,
    new: Node<'_>,
    path: &str,
    (least, most): (&str, &str),
) -> Vec<Incompatibility> {
    let bound = |node: Node<'_>, name: &str| node.keyword(name).and_then(Json::as_f64);
    let mut found = Vec::new();
    let mut note = |name: &str, now: f64| {
        let reason = format!("{name} is {now} now");
        found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
    };
    if let Some(now) = bound(new, least).filter(|now| *now > 0.0)
        && !old.own.iter().any(|node| bound(*node, least).is_some_and(|before| before >= now))
    {
        note(least, now);
    }
    if let Some(now) = bound(new, most)
        && !old.own.iter().any(|node| bound(*node, most).is_some_and(|before| before <= now))
    {
        note(most, now);
    }
    found
}

/// Compares numeric bounds and `multipleOf`.
fn numbers(old: &Conjunction<'_>, new: Node<'_>, path: &str, types: Types) -> Vec<Incompatibility> {
    let mut found = Vec::new();
    for (plain, exclusive, sign) in
        [("maximum", "exclusiveMaximum", 1.0), ("minimum", "exclusiveMinimum", -1.0)]
    {
        // Negate minimums so that both are upper bounds. A bound is its value and whether it is
        // exclusive.
        let bounds = |node: Node<'_>| {
            let number = |name: &str| node.keyword(name).and_then(Json::as_f64);
            let is_strict = node.keyword(exclusive) == Some(&Json::Bool(true));
            [(number(plain), is_strict), (number(exclusive), true)]
                .into_iter()
                .filter_map(move |(bound, is_strict)| Some((bound? * sign, is_strict)))
        };
        for (now, is_strict) in bounds(new) {
            let is_kept =
                old.own.iter().flat_map(|node| bounds(*node)).any(|(before, was_strict)| {
                    before < now || before == now && (was_strict || !is_strict)
                });
            if !is_kept {
                let reason = format!("{plain} is {} now", now * sign);
                found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
            }
        }
    }
    if let Some(of) = new.keyword("multipleOf").and_then(Json::as_f64) {
        let is_whole = !types.has(Types::FRACTION) && is_multiple(1.0, of);
        let is_kept = old.own.iter().any(|node| {
            let before = node.keyword("multipleOf").and_then(Json::as_f64);
            before.is_some_and(|before| is_multiple(before, of))
        });
        if !is_whole && !is_kept {
            let reason = format!("numbers must be multiples of {of} now");
            found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
        }
    }
    found
}
