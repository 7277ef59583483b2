//! Validates a JSON value against a JSON Schema.
//!
//! `format` is not asserted, which is the drafts' default. A pattern that the `regex` crate cannot
//! compile (lookaround, backreferences) matches everything.

use super::Draft;
use super::check::is_metaschema;
use super::documents::Node;
use crate::json::Json;
use regex::RegexBuilder;
use std::cell::Cell;

/// The maximum depth of schema application, since references can be cyclic.
const DEPTH_MAX: usize = 200;

/// The maximum number of schema applications in one validation.
const STEPS_MAX: usize = 1_000_000;

/// The lower step limit for values validated during a compatibility check.
const QUICK_STEPS_MAX: usize = 5_000;

/// The size limit of a compiled pattern, because the matching cost per character grows with it.
const PATTERN_BYTES_MAX: usize = 256 << 10;

/// The current depth and remaining steps of a validation.
#[derive(Clone, Copy)]
struct Budget<'a> {
    levels: usize,
    /// The remaining steps, shared by the whole validation.
    steps: &'a Cell<usize>,
}

impl Budget<'_> {
    fn deeper(self) -> Self {
        Self { levels: self.levels + 1, ..self }
    }

    /// Uses one step. Returns whether the step or depth limit is exceeded.
    fn is_over(self) -> bool {
        let left = self.steps.get();
        self.steps.set(left.saturating_sub(1));
        left == 0 || self.levels > DEPTH_MAX
    }
}

/// Returns the first violation with its path, or `None` if the value is valid.
pub(super) fn problem(node: Node<'_>, value: &Json) -> Option<String> {
    let steps = Cell::new(STEPS_MAX);
    problem_at(node, value, "", Budget { levels: 0, steps: &steps })
}

/// Whether the value is valid. Returns `false` if that takes more than `QUICK_STEPS_MAX` steps.
pub(super) fn accepts(node: Node<'_>, value: &Json) -> bool {
    let steps = Cell::new(QUICK_STEPS_MAX);
    takes(node, value, Budget { levels: 0, steps: &steps })
}

fn problem_at(node: Node<'_>, value: &Json, path: &str, depth: Budget<'_>) -> Option<String> {
    let says =
        |reason: String| Some(format!("{}: {reason}", if path.is_empty() { "#" } else { path }));
    if depth.is_over() {
        return says("too many schemas apply to the value".to_owned());
    }
    let members = match node.json {
        Json::Bool(true) => return None,
        Json::Object(members) => members,
        _ => return says("nothing is allowed here".to_owned()),
    };
    if let Some(reference) = node.reference() {
        if !is_metaschema(reference) {
            let Some(target) = node.resolve(reference) else {
                return says(format!("{reference} leads nowhere"));
            };
            let found = problem_at(target, value, path, depth.deeper());
            if found.is_some() || node.is_only_reference() {
                return found;
            }
        } else if node.is_only_reference() {
            return None;
        }
    }
    if members.is_empty() {
        return None;
    }
    if !has_type(node, value) {
        let types = node.keyword("type").map(Json::to_text).unwrap_or_default();
        return says(format!("{} is not of type {types}", short(value)));
    }
    if let Some(values) = allowed(node)
        && !values.iter().any(|allowed| allowed.means(value))
    {
        return says(format!("{} is none of the allowed values", short(value)));
    }
    let own = match value {
        Json::Integer(_) | Json::Double(_) => number(node, value),
        Json::String(text) => string(node, text),
        Json::Array(values) => array(node, values, path, depth),
        Json::Object(members) => object(node, members, path, depth),
        Json::Null | Json::Bool(_) => None,
    };
    own.map(|reason| {
        if reason.starts_with('/') {
            reason
        } else {
            format!("{}: {reason}", if path.is_empty() { "#" } else { path })
        }
    })
    .or_else(|| combined(node, value, path, depth))
}

fn takes(node: Node<'_>, value: &Json, depth: Budget<'_>) -> bool {
    problem_at(node, value, "", depth).is_none()
}

/// The values that `const` or `enum` allows.
pub(super) fn allowed<'a>(node: Node<'a>) -> Option<&'a [Json]> {
    match node.keyword("const") {
        Some(one) if node.draft() >= Draft::Six => Some(std::slice::from_ref(one)),
        _ => node.keyword("enum").and_then(Json::as_array),
    }
}

/// Whether `pattern` matches anywhere in `text`. An unsupported or oversized pattern always
/// matches.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let built = RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
    built.map_or(true, |pattern| pattern.is_match(text))
}

fn short(value: &Json) -> String {
    const LENGTH_MAX: usize = 60;
    let text = value.to_text();
    match text.char_indices().nth(LENGTH_MAX) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text,
    }
}

fn has_type(node: Node<'_>, value: &Json) -> bool {
    let is = |word: &Json| match (word.as_str(), value) {
        (Some("null"), Json::Null)
        | (Some("boolean"), Json::Bool(_))
        | (Some("object"), Json::Object(_))
        | (Some("array"), Json::Array(_))
        | (Some("string"), Json::String(_))
        | (Some("number"), Json::Integer(_) | Json::Double(_))
        | (Some("integer"), Json::Integer(_)) => true,
        (Some("integer"), Json::Double(value)) => value.fract() == 0.0,
        _ => false,
    };
    match node.keyword("type") {
        None => true,
        Some(Json::Array(types)) => types.iter().any(is),
        Some(one) => is(one),
    }
}

fn count(node: Node<'_>, keyword: &str) -> Option<usize> {
    node.keyword(keyword)?.as_i64().and_then(|count| usize::try_from(count).ok())
}

/// Checks a count against a pair of minimum and maximum keywords.
fn counted(node: Node<'_>, found: usize, least: &str, most: &str) -> Option<String> {
    if let Some(bound) = count(node, least).filter(|bound| found < *bound) {
        return Some(format!("{found} is less than {least} {bound}"));
    }
    let bound = count(node, most).filter(|bound| found > *bound)?;
    Some(format!("{found} is more than {most} {bound}"))
}

fn number(node: Node<'_>, value: &Json) -> Option<String> {
    let number = value.as_f64()?;
    let bound = |keyword: &str| node.keyword(keyword).and_then(Json::as_f64);
    let is_strict = |keyword: &str| node.keyword(keyword) == Some(&Json::Bool(true));
    let breaks = |keyword: &str, is_broken: bool| {
        let value = value.to_text();
        is_broken
            .then(|| format!("{value} breaks {keyword} {}", bound(keyword).unwrap_or_default()))
    };
    let is_above = |most: f64| number > most || is_strict("exclusiveMaximum") && number == most;
    let is_below = |least: f64| number < least || is_strict("exclusiveMinimum") && number == least;
    breaks("maximum", bound("maximum").is_some_and(is_above))
        .or_else(|| breaks("minimum", bound("minimum").is_some_and(is_below)))
        .or_else(|| {
            let most = bound("exclusiveMaximum");
            breaks("exclusiveMaximum", most.is_some_and(|most| number >= most))
        })
        .or_else(|| {
            let least = bound("exclusiveMinimum");
            breaks("exclusiveMinimum", least.is_some_and(|least| number <= least))
        })
        .or_else(|| {
            let of = bound("multipleOf");
            breaks("multipleOf", of.is_some_and(|of| !is_multiple(number, of)))
        })
}

/// Whether `number` is a multiple of `of`, within floating-point tolerance.
pub(super) fn is_multiple(number: f64, of: f64) -> bool {
    let times = number / of;
    (times - times.round()).abs() <= 1e-9 * times.abs().max(1.0)
}

fn string(node: Node<'_>, text: &str) -> Option<String> {
    let counted = counted(node, text.chars().count(), "minLength", "maxLength");
    counted.or_else(|| {
        let pattern = node.keyword("pattern").and_then(Json::as_str)?;
        (!matches(pattern, text)).then(|| format!("the text does not match {pattern}"))
    })
}

fn array(node: Node<'_>, values: &[Json], path: &str, depth: Budget<'_>) -> Option<String> {
    if let Some(reason) = counted(node, values.len(), "minItems", "maxItems") {
        return Some(reason);
    }
    if node.keyword("uniqueItems") == Some(&Json::Bool(true)) {
        let repeated = values
            .iter()
            .enumerate()
            .find(|(place, value)| values.iter().take(*place).any(|earlier| earlier.means(value)));
        if let Some((place, _)) = repeated {
            return Some(format!("item {place} is there twice"));
        }
    }
    let (first, rest) = items(node);
    for (place, value) in values.iter().enumerate() {
        let schema = first.get(place).copied().or(rest);
        let path = format!("{path}/{place}");
        if let Some(found) =
            schema.and_then(|schema| problem_at(schema, value, &path, depth.deeper()))
        {
            return Some(found);
        }
        if schema.is_none()
            && let Some(schema) = node.schema("unevaluatedItems")
            && !is_item_evaluated(node, values, place, depth.deeper())
            && let Some(found) = problem_at(schema, value, &path, depth.deeper())
        {
            return Some(found);
        }
    }
    let contained = node.schema("contains").filter(|_| node.draft() >= Draft::Six)?;
    let found = values.iter().filter(|value| takes(contained, value, depth.deeper())).count();
    let least = count(node, "minContains").unwrap_or(1);
    if found < least || count(node, "maxContains").is_some_and(|most| found > most) {
        return Some(format!("{found} items are as `contains` has them"));
    }
    None
}

/// The schemas of an array's leading items, and of the remaining ones.
pub(super) fn items<'a>(node: Node<'a>) -> (Vec<Node<'a>>, Option<Node<'a>>) {
    if node.draft() >= Draft::Draft2020 {
        return (node.schemas("prefixItems"), node.schema("items"));
    }
    match node.keyword("items") {
        Some(Json::Array(_)) => (node.schemas("items"), node.schema("additionalItems")),
        Some(_) => (Vec::new(), node.schema("items")),
        None => (Vec::new(), None),
    }
}

fn object(
    node: Node<'_>,
    members: &crate::json::Object,
    path: &str,
    depth: Budget<'_>,
) -> Option<String> {
    if let Some(reason) = counted(node, members.len(), "minProperties", "maxProperties") {
        return Some(reason);
    }
    for name in names(node.keyword("required")) {
        if !members.contains_key(name) {
            return Some(format!("{name} is missing"));
        }
    }
    let name_schema = node.schema("propertyNames").filter(|_| node.draft() >= Draft::Six);
    let properties = node.named("properties");
    let patterns = node.named("patternProperties");
    let additional = node.schema("additionalProperties");
    let unevaluated = node.schema("unevaluatedProperties");
    for (name, value) in members {
        if let Some(schema) = name_schema
            && !takes(schema, &Json::String(name.clone()), depth.deeper())
        {
            return Some(format!("{name} is no name for a property here"));
        }
        let path = format!("{path}/{name}");
        let own = properties.get(name.as_str()).copied();
        let by_pattern = patterns.iter().filter(|(pattern, _)| matches(pattern, name));
        let mut schemas: Vec<Node<'_>> =
            own.into_iter().chain(by_pattern.map(|(_, s)| *s)).collect();
        if schemas.is_empty() {
            schemas.extend(additional);
        }
        if schemas.is_empty()
            && let Some(schema) = unevaluated
            && !is_property_evaluated(node, members, name, depth.deeper())
        {
            schemas.push(schema);
        }
        let found =
            schemas.into_iter().find_map(|schema| problem_at(schema, value, &path, depth.deeper()));
        if found.is_some() {
            return found;
        }
    }
    let value = || Json::Object(members.clone());
    for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
        let all = node.keyword(keyword).and_then(Json::as_object);
        for (name, needed) in all.into_iter().flatten() {
            if !members.contains_key(name) {
                continue;
            }
            if let Json::Array(_) = needed {
                let missing = names(Some(needed)).find(|needed| !members.contains_key(*needed));
                if let Some(missing) = missing {
                    return Some(format!("{missing} is missing beside {name}"));
                }
            } else if let Some(found) =
                problem_at(node.inner(needed), &value(), path, depth.deeper())
            {
                return Some(format!("beside {name}, {found}"));
            }
        }
    }
    None
}

/// The strings in a JSON array.
pub(super) fn names(value: Option<&Json>) -> impl Iterator<Item = &str> {
    value.and_then(Json::as_array).into_iter().flatten().filter_map(Json::as_str)
}

fn combined(node: Node<'_>, value: &Json, path: &str, depth: Budget<'_>) -> Option<String> {
    let says =
        |reason: &str| Some(format!("{}: {reason}", if path.is_empty() { "#" } else { path }));
    for schema in node.schemas("allOf") {
        let found = problem_at(schema, value, path, depth.deeper());
        if found.is_some() {
            return found;
        }
    }
    let accepting = |keyword: &str| {
        let schemas = node.schemas(keyword);
        schemas.iter().filter(|schema| takes(**schema, value, depth.deeper())).count()
    };
    if node.keyword("anyOf").is_some() && accepting("anyOf") == 0 {
        return says("no schema of anyOf accepts the value");
    }
    if node.keyword("oneOf").is_some() {
        match accepting("oneOf") {
            1 => {}
            0 => return says("no schema of oneOf accepts the value"),
            _ => return says("more than one schema of oneOf accepts the value"),
        }
    }
    if node.schema("not").is_some_and(|schema| takes(schema, value, depth.deeper())) {
        return says("`not` accepts the value");
    }
    let condition = node.schema("if").filter(|_| node.draft() >= Draft::Seven)?;
    let next = if takes(condition, value, depth.deeper()) { "then" } else { "else" };
    problem_at(node.schema(next)?, value, path, depth.deeper())
}

/// The subschemas that apply to the same value as `node` and accept it.
fn beside<'a>(node: Node<'a>, value: &Json, depth: Budget<'_>) -> Vec<Node<'a>> {
    let mut found = Vec::new();
    if let Some(target) = node.reference().and_then(|reference| node.resolve(reference)) {
        found.push(target);
    }
    for keyword in ["allOf", "anyOf", "oneOf"] {
        found.extend(node.schemas(keyword));
    }
    if let Some(condition) = node.schema("if") {
        found.push(condition);
        let next = if takes(condition, value, depth.deeper()) { "then" } else { "else" };
        found.extend(node.schema(next));
    }
    found.extend(node.named("dependentSchemas").into_values());
    found.retain(|schema| takes(*schema, value, depth.deeper()));
    found
}

/// Whether a subschema has evaluated property `name`, for `unevaluatedProperties`.
fn is_property_evaluated(
    node: Node<'_>,
    members: &crate::json::Object,
    name: &str,
    depth: Budget<'_>,
) -> bool {
    if depth.is_over() {
        return true;
    }
    let value = Json::Object(members.clone());
    beside(node, &value, depth).into_iter().any(|schema| {
        schema.named("properties").contains_key(name)
            || schema.named("patternProperties").keys().any(|pattern| matches(pattern, name))
            || schema.keyword("additionalProperties").is_some()
            || schema.keyword("unevaluatedProperties").is_some()
            || is_property_evaluated(schema, members, name, depth.deeper())
    })
}

/// Whether a subschema has evaluated the item at this index, for `unevaluatedItems`.
fn is_item_evaluated(node: Node<'_>, values: &[Json], place: usize, depth: Budget<'_>) -> bool {
    if depth.is_over() {
        return true;
    }
    let value = Json::Array(values.to_vec());
    beside(node, &value, depth).into_iter().any(|schema| {
        let (first, rest) = items(schema);
        place < first.len()
            || rest.is_some()
            || schema.keyword("unevaluatedItems").is_some()
            || is_item_evaluated(schema, values, place, depth.deeper())
    })
}
