//! The parsed config values of one resource, such as a broker or a topic. Each value has been
//! validated on its own, but not against the other options.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::{Definition, Scope};
use crate::definitions_parser::{definition, definitions_of};
use crate::error::ConfigError;
use crate::object_topics::is_object_durability;
use crate::support_level::Warning;
use crate::validator::Validator;
use crate::value::Value;

/// Parsed option values by name. `None` is a null value.
#[derive(Clone, Debug)]
pub(crate) struct Parsed {
    values: BTreeMap<&'static str, Option<Value>>,
    pub(crate) warnings: Vec<Warning>,
}

impl Parsed {
    /// Parses and validates every option of `scope`, using defaults for those not in `given`.
    pub(crate) fn new(scope: Scope, given: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        Self::of(definitions_of(scope), given)
    }

    /// Parses and validates the config options in `definitions`, using defaults for those that are
    /// not given.
    pub(crate) fn of(
        definitions: impl Iterator<Item = &'static Definition>,
        given: &BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let mut parsed = Self { values: BTreeMap::new(), warnings: Vec::new() };
        for row in definitions {
            let given = given.get(row.name).map(String::as_str);
            if given.is_none() && row.required {
                return Err(ConfigError::Missing { name: row.name.to_owned() });
            }
            if row.scope == Scope::Broker
                && given.is_some_and(|it| is_object_durability(row.name, it))
            {
                let why = "It cannot be a broker's default. Set it for each topic, with `keld config \
                           set topic:NAME keld.durability=object`";
                return Err(ConfigError::value(row.name, "object", why));
            }
            let value = given.or(row.default).map(|text| Value::parse(row.name, text, row.kind));
            let value = value.transpose()?.map(|value| parsed.without_duplicates(row, value));
            row.validator.check(row.name, value.as_ref())?;
            parsed.values.insert(row.name, value);
        }
        Ok(parsed)
    }

    fn without_duplicates(&mut self, row: &Definition, value: Value) -> Value {
        let (Validator::List(_), Value::List(items)) = (&row.validator, &value) else {
            return value;
        };
        let mut seen = BTreeSet::new();
        let unique: Vec<String> = items.iter().filter(|item| seen.insert(*item)).cloned().collect();
        if unique.len() == items.len() {
            return value;
        }
        self.warnings.push(Warning {
            name: row.name.to_owned(),
            message: format!("duplicate values are removed from {}", items.join(",")),
        });
        Value::List(unique)
    }

    /// Returns an option's value. An unknown name or a wrong type is a bug in this crate and
    /// panics, which any test that builds a `NodeConfig` or `TopicConfig` would reveal.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        match self.values.get(name) {
            Some(value) => value.as_ref(),
            None => panic!("{name} is not in the table"),
        }
    }

    pub(crate) fn boolean(&self, name: &str) -> bool {
        match self.get(name) {
            Some(Value::Boolean(value)) => *value,
            other => panic!("{name} is not a boolean: {other:?}"),
        }
    }

    pub(crate) fn int(&self, name: &str) -> i32 {
        self.int_or_null(name).unwrap_or_else(|| panic!("{name} is null"))
    }

    pub(crate) fn int_or_null(&self, name: &str) -> Option<i32> {
        match self.get(name) {
            Some(Value::Int(value)) => Some(*value),
            Some(Value::Short(value)) => Some(i32::from(*value)),
            None => None,
            other => panic!("{name} is not an integer: {other:?}"),
        }
    }

    pub(crate) fn short(&self, name: &str) -> i16 {
        match self.get(name) {
            Some(Value::Short(value)) => *value,
            other => panic!("{name} is not a short: {other:?}"),
        }
    }

    pub(crate) fn long(&self, name: &str) -> i64 {
        self.long_or_null(name).unwrap_or_else(|| panic!("{name} is null"))
    }

    pub(crate) fn long_or_null(&self, name: &str) -> Option<i64> {
        match self.get(name) {
            Some(Value::Long(value)) => Some(*value),
            None => None,
            other => panic!("{name} is not a long: {other:?}"),
        }
    }

    pub(crate) fn double(&self, name: &str) -> f64 {
        match self.get(name) {
            Some(Value::Double(value)) => *value,
            other => panic!("{name} is not a double: {other:?}"),
        }
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.text_or_null(name).unwrap_or_else(|| panic!("{name} is null"))
    }

    pub(crate) fn text_or_null(&self, name: &str) -> Option<&str> {
        match self.get(name) {
            Some(Value::String(value) | Value::Class(value)) => Some(value),
            None => None,
            other => panic!("{name} is not a string: {other:?}"),
        }
    }

    /// Returns the value of a password option.
    pub(crate) fn secret(&self, name: &str) -> Option<&str> {
        match self.get(name) {
            Some(Value::Password(value)) => Some(value),
            None => None,
            Some(_) => panic!("{name} is not a password"),
        }
    }

    pub(crate) fn list(&self, name: &str) -> &[String] {
        self.list_or_null(name).unwrap_or_default()
    }

    pub(crate) fn list_or_null(&self, name: &str) -> Option<&[String]> {
        match self.get(name) {
            Some(Value::List(items)) => Some(items),
            None => None,
            other => panic!("{name} is not a list: {other:?}"),
        }
    }
}

/// Normalizes a known option's value to the form that Kafka prints.
pub(crate) fn normal_form(scope: Scope, name: &str, text: &str) -> String {
    definition(scope, name)
        .and_then(|row| Value::parse(name, text, row.kind).ok())
        .map_or_else(|| text.to_owned(), |value| value.to_string())
}
