//! JSON Schema compatibility: whether the reader schema accepts every document that the writer
//! accepts.
//!
//! A schema is the conjunction of its own keywords, `allOf` and its `$ref` target. The writer's
//! schema must imply every part of the reader's, for each of its `anyOf` or `oneOf` alternatives. A
//! newly required property is accepted if it has a default.
//!
//! The check is conservative: it may reject a compatible change, but accepts no incompatible one,
//! except that `oneOf` is treated as `anyOf`.

mod flattened_constraints;
mod numeric_bounds;
mod objects;
mod validators;

use super::ref_resolution::Node;
use super::unchanged_subschemas::IdenticalSchemas;
use super::{Draft, JsonSchema};
use crate::compatibility::{Incompatibility, Policy, Rule};
use crate::json::Json;
use flattened_constraints::{Conjunction, Types};
use numeric_bounds::{counts, numbers};
use std::collections::{BTreeMap, BTreeSet};
use validators::Validators;

/// The maximum number of subschema pairs that one compatibility check compares. `anyOf` and `oneOf`
/// multiply the number of pairs.
const STEPS_MAX: usize = 20_000;
/// The maximum recursion depth when two JSON Schemas are compared for compatibility.
const DEPTH_MAX: usize = 100;
/// The maximum number of incompatibilities reported for one pair of schemas. A shared definition
/// repeats its incompatibilities at every use.
const FINDINGS_MAX: usize = 100;

/// Lists why `reader` may reject documents that `writer` accepts. Empty if it accepts them all.
pub fn incompatibilities(
    reader: &JsonSchema,
    writer: &JsonSchema,
    policy: Policy,
) -> Vec<Incompatibility> {
    let mut comparison =
        Comparison { is_lenient: policy == Policy::Lenient, ..Comparison::default() };
    let found = comparison.compare(&[writer.node()], &[reader.node()], "#");
    if comparison.steps > STEPS_MAX {
        let reason = format!("the comparison takes more than {STEPS_MAX} steps");
        return vec![Incompatibility::new(Rule::TooComplex, "#", reason)];
    }
    found
}

type Key = (Vec<usize>, Vec<usize>);

#[derive(Default)]
struct Comparison {
    /// The incompatibilities of each pair of old and new schemas compared so far. A pair that is
    /// still being compared counts as compatible, so that recursive schemas do not loop forever.
    known: BTreeMap<Key, Vec<Incompatibility>>,
    /// The pairs of old and new subschemas found compatible so far, in the order found. In a
    /// recursive schema, such a result may assume that an enclosing pair is compatible. If that
    /// pair turns out to be incompatible, the results found since then are discarded.
    compatible: Vec<Key>,
    /// The pairs of old and new subschemas that the compatibility check reached a second time, and
    /// for which it reused the cached result. For a pair that was still being compared, that result
    /// was only an assumption.
    reused: BTreeSet<Key>,
    identical: IdenticalSchemas,
    validators: Validators,
    steps: usize,
    depth: usize,
    is_lenient: bool,
}

impl Comparison {
    /// Compares two lists of JSON subschemas. Returns the reasons why a value that satisfies every
    /// schema in `old` might violate a schema in `new`.
    fn compare(&mut self, old: &[Node<'_>], new: &[Node<'_>], path: &str) -> Vec<Incompatibility> {
        if new.iter().all(|new| old.iter().any(|old| self.identical.contains(*old, *new))) {
            return Vec::new();
        }
        self.compare_parts(&Conjunction::of(old), &Conjunction::of(new), path)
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
        let key = (old.key(), new.key());
        if let Some(known) = self.known.get(&key) {
            self.reused.insert(key);
            return known.clone();
        }
        self.steps += 1;
        if self.depth > DEPTH_MAX {
            self.steps = STEPS_MAX + 1;
        }
        if self.steps > STEPS_MAX || old.is_false {
            return Vec::new();
        }
        let earlier = self.compatible.len();
        self.known.insert(key.clone(), Vec::new());
        self.depth += 1;
        let mut found = self.compare_each(old, new, path);
        self.depth -= 1;
        found.truncate(FINDINGS_MAX);
        if found.is_empty() {
            self.compatible.push(key);
            return found;
        }
        if self.reused.contains(&key) {
            for unproven in self.compatible.drain(earlier..) {
                self.known.remove(&unproven);
            }
        }
        self.known.insert(key, found.clone());
        found
    }

    fn compare_each(
        &mut self,
        old: &Conjunction<'_>,
        new: &Conjunction<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        if new.is_false {
            let reason = "the reader accepts no value here";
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
        if alternatives
            .iter()
            .any(|new| old.parts.iter().any(|old| self.identical.contains(*old, *new)))
        {
            return Vec::new();
        }
        for alternative in alternatives {
            if self.compare_parts(old, &Conjunction::of(&[*alternative]), path).is_empty() {
                return Vec::new();
            }
        }
        if let Some(values) = old.values(&mut self.validators)
            && values
                .iter()
                .all(|value| alternatives.iter().any(|one| self.validators.accepts(*one, value)))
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
        let reason = "no alternative of the reader accepts all of the writer's values";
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
        let are_listed = old
            .values(&mut self.validators)
            .is_some_and(|values| values.iter().all(|value| self.validators.rejects(node, value)));
        if is_kept || is_apart || are_listed {
            return Vec::new();
        }
        let reason = "the reader's `not` excludes values that the writer allows";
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
            parts.iter().all(|name| match (earlier.schema(name), node.schema(name)) {
                (Some(old), Some(new)) if *name == "if" => {
                    self.follows(&[old], &[new]) && self.follows(&[new], &[old])
                }
                (Some(old), Some(new)) => self.follows(&[old], &[new]),
                (_, new) => new.is_none(),
            })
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
        let reason = "the reader's condition rejects values that the writer allows";
        vec![Incompatibility::new(Rule::ConditionChanged, path, reason)]
    }

    /// Compares the keywords that a JSON Schema states directly, leaving out those that combine
    /// subschemas, such as `anyOf`.
    fn compare_own(
        &mut self,
        old: &Conjunction<'_>,
        new: Node<'_>,
        path: &str,
    ) -> Vec<Incompatibility> {
        if let Some(values) = old.values(&mut self.validators) {
            // Validating each listed value also covers its `properties`.
            let refused = values.iter().find(|value| !self.validators.accepts(new, value));
            return refused
                .map(|value| {
                    let reason = format!("the reader rejects {}", value.abbreviated());
                    Incompatibility::new(Rule::ValuesNarrowed, path, reason)
                })
                .into_iter()
                .collect();
        }
        let (types, new_types) = (old.types(), Types::of(new));
        if types.0 & !new_types.0 != 0 {
            let reason = format!(
                "the writer allows {} but the reader only {}",
                types.names(),
                new_types.names()
            );
            let rule =
                if types.0 & new_types.0 == 0 { Rule::TypeChanged } else { Rule::TypeNarrowed };
            return vec![Incompatibility::new(rule, path, reason)];
        }
        if let Some(values) = new.listed_values() {
            let reason = format!(
                "the reader allows only the values {}",
                Json::Array(values.to_vec()).abbreviated()
            );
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
                let reason = format!("the reader requires strings to match {}", pattern.to_text());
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
            let reason = "the reader requires unique items";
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
                let reason = "the reader's `contains` requires items that the writer does not";
                found.push(Incompatibility::new(Rule::LimitTightened, path, reason));
            }
        }
        found
    }
}

/// Returns the JSON Schemas for an array's items: one for each leading position (a tuple), and one
/// for all remaining items.
fn items_of<'a>(node: Node<'a>) -> (Vec<Node<'a>>, Option<Node<'a>>) {
    let (first, rest) = node.items();
    (first, rest.or_else(|| node.schema("unevaluatedItems")))
}
