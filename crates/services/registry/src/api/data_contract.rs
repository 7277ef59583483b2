//! The metadata and rules of a schema, which Confluent calls its data contract.
//!
//! Both are kept as the client sent them, because a schema's GUID depends on their JSON.

use crate::schema_contents::Content;
use serde_json::{Map, Value};

/// The name of the schema metadata property that holds the schema's version number. It makes two
/// versions distinct even if their schema texts are equal.
const VERSION_PROPERTY: &str = "confluent:version";

/// A schema's metadata and rule set.
#[derive(Clone, PartialEq, Default)]
pub(super) struct Contract {
    pub(super) metadata: Option<Value>,
    pub(super) rule_set: Option<Value>,
}

impl Contract {
    /// Builds a data contract from a request's metadata and rule set, dropping the nulls that
    /// clients send for unset values. Empty metadata stays, so that it replaces inherited metadata.
    pub(super) fn new(metadata: Option<Value>, rule_set: Option<Value>) -> Self {
        let clean = |value: Value| without(&value, &|_, value| value.is_null());
        Self { metadata: metadata.map(clean), rule_set: rule_set.map(clean).filter(has_fields) }
    }

    pub(super) fn of(content: &Content) -> Self {
        Self { metadata: content.metadata.clone(), rule_set: content.rule_set.clone() }
    }

    /// Takes the metadata or the rule set from `other` where this data contract has none.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            metadata: self.metadata.or(other.metadata),
            rule_set: self.rule_set.or(other.rule_set),
        }
    }

    /// Merges the metadata and rules of `above` into this data contract. `above` wins on conflicts.
    pub(super) fn merged(self, above: Self) -> Self {
        let merged = |below: Option<Value>, above| below.into_iter().chain(above).reduce(merge);
        Self {
            metadata: merged(self.metadata, above.metadata),
            rule_set: merged(self.rule_set, above.rule_set),
        }
    }

    /// Returns the metadata property `confluent:version`, which holds the schema's version number.
    pub(super) fn version(&self) -> Option<&str> {
        property(self.metadata.as_ref(), VERSION_PROPERTY)
    }

    /// Sets the metadata property `confluent:version` to the schema version `number`.
    pub(super) fn with_version(self, number: i32) -> Self {
        let properties: Value = [(VERSION_PROPERTY, number.to_string())].into_iter().collect();
        self.merged(Self {
            metadata: Some([("properties", properties)].into_iter().collect()),
            rule_set: None,
        })
    }

    /// Returns a copy of this data contract that is normalized for comparison. It omits
    /// `confluent:version`, and the empty values and defaults that only some clients send.
    pub(super) fn comparable(&self) -> Self {
        let is_empty = |value: &Value| {
            value.is_null()
                || value.as_object().is_some_and(Map::is_empty)
                || value.as_array().is_some_and(Vec::is_empty)
        };
        let is_noise = |name: &str, value: &Value| {
            is_empty(value) || name == VERSION_PROPERTY || name == "disabled" && *value == false
        };
        let clean = |value: &Option<Value>| {
            value.as_ref().map(|value| without(value, &is_noise)).filter(|value| !is_empty(value))
        };
        Self { metadata: clean(&self.metadata), rule_set: clean(&self.rule_set) }
    }
}

/// Whether `value` is anything but an empty object.
pub(super) fn has_fields(value: &Value) -> bool {
    value.as_object().is_none_or(|fields| !fields.is_empty())
}

/// Returns a property of a schema's metadata.
pub(super) fn property<'a>(metadata: Option<&'a Value>, name: &str) -> Option<&'a str> {
    metadata?.get("properties")?.get(name)?.as_str()
}

/// Removes the object fields that `is_dropped` selects, innermost first.
fn without(value: &Value, is_dropped: &dyn Fn(&str, &Value) -> bool) -> Value {
    match value {
        Value::Object(fields) => {
            let fields =
                fields.iter().map(|(name, value)| (name.as_str(), without(value, is_dropped)));
            fields.filter(|(name, value)| !is_dropped(name, value)).collect()
        }
        Value::Array(values) => values.iter().map(|value| without(value, is_dropped)).collect(),
        other => other.clone(),
    }
}

/// Deep-merges two JSON values, with `above` taking precedence. In arrays, an entry of `above`
/// replaces the entry of `below` that has the same name.
fn merge(below: Value, above: Value) -> Value {
    match (below, above) {
        (Value::Object(mut below), Value::Object(above)) => {
            for (name, value) in above {
                let merged = match below.remove(&name) {
                    Some(earlier) => merge(earlier, value),
                    None => value,
                };
                below.insert(name, merged);
            }
            Value::Object(below)
        }
        (Value::Array(mut below), Value::Array(above)) => {
            let is_replaced = |one: &Value| match one.get("name") {
                Some(name) => above.iter().any(|other| other.get("name") == Some(name)),
                None => above.contains(one),
            };
            below.retain(|one| !is_replaced(one));
            below.extend(above);
            Value::Array(below)
        }
        (_, above) => above,
    }
}
