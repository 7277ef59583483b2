//! The JSON Schema compatibility of objects: properties, required names and dependencies.

use super::Comparison;
use super::flattened_constraints::Conjunction;
use super::validators::Validators;
use crate::compatibility::{Incompatibility, Rule};
use crate::json::Json;
use crate::json_schema::Draft;
use crate::json_schema::ref_resolution::Node;
use std::collections::{BTreeMap, BTreeSet};

impl Comparison {
    pub(super) fn compare_properties(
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
            let written: Vec<Node<'_>> = old
                .own
                .iter()
                .flat_map(|node| schemas_of(*node, name, &mut self.validators))
                .collect();
            let expected = schemas_of(new, name, &mut self.validators);
            let differences = self.compare(&written, &expected, &path);
            if differences.is_empty() {
                continue;
            }
            let is_there = new.keyword("properties").is_some_and(|all| all.get(name).is_some());
            if !was_there && written.is_empty() {
                if !self.is_lenient {
                    let reason =
                        "the writer allows additional properties, so this one can have any value";
                    found.push(Incompatibility::new(Rule::PropertyAdded, &path, reason));
                }
            } else if was_there && !is_there {
                let reason =
                    "the reader lacks this property and does not accept it as an additional one";
                found.push(Incompatibility::new(Rule::PropertyRemoved, &path, reason));
            } else {
                found.extend(differences);
            }
        }
        found.extend(self.compare_others(old, new, path));
        found
    }

    /// Checks two versions of a JSON Schema for incompatible changes to `additionalProperties` and
    /// `patternProperties`.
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
            let reason = "the reader is stricter about additional properties";
            found.push(Incompatibility::new(Rule::OtherPropertiesNarrowed, path, reason));
        }
        found
    }

    pub(super) fn compare_required(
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
                let reason = "the reader requires this property and has no default";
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
                let reason = format!("the reader requires more when {name} is present");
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

    pub(super) fn compare_names(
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
                    .all(|name| self.validators.accepts(schema, &Json::from(name)))
        });
        if is_kept || are_known {
            return Vec::new();
        }
        let reason = "`propertyNames` allows fewer names";
        vec![Incompatibility::new(Rule::OtherPropertiesNarrowed, path, reason)]
    }
}

/// The strings in a JSON array.
fn names(value: Option<&Json>) -> impl Iterator<Item = &str> {
    value.and_then(Json::as_array).into_iter().flatten().filter_map(Json::as_str)
}

/// Returns the subschema that `node` applies to undeclared properties: its `additionalProperties`,
/// or else its `unevaluatedProperties`.
fn rest_of<'a>(node: Node<'a>) -> Option<Node<'a>> {
    node.schema("additionalProperties").or_else(|| node.schema("unevaluatedProperties"))
}

/// The subschemas of `node` that apply to property `name`.
fn schemas_of<'a>(node: Node<'a>, name: &str, validators: &mut Validators) -> Vec<Node<'a>> {
    let own = node.keyword("properties").and_then(|all| all.get(name)).map(|json| node.inner(json));
    let patterns = node.named("patternProperties");
    let by_pattern = patterns.iter().filter(|(pattern, _)| validators.matches(pattern, name));
    let mut schemas: Vec<Node<'a>> = own.into_iter().chain(by_pattern.map(|(_, s)| *s)).collect();
    if !schemas.is_empty() {
        return schemas;
    }
    if let Some(rest) = node.schema("additionalProperties") {
        schemas.push(rest);
    } else if let Some(rest) = node.schema("unevaluatedProperties")
        && !is_declared_in_subschema(node, name)
    {
        schemas.push(rest);
    }
    schemas
}

/// Whether the JSON Schema `node` declares the property `name` indirectly, in a `$ref` target or
/// under a combining keyword such as `allOf`.
fn is_declared_in_subschema(node: Node<'_>, name: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut pending = vec![node];
    while let Some(node) = pending.pop() {
        if node.keyword("properties").is_some_and(|all| all.get(name).is_some()) {
            return true;
        }
        if seen.insert(node.address()) {
            pending.extend(node.reference().and_then(|reference| node.resolve(reference)));
            pending.extend(
                ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| node.schemas(keyword)),
            );
        }
    }
    false
}
