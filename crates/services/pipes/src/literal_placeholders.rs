//! Tells a value that equals the placeholder for unchanged TOAST values from that placeholder.
//!
//! Keld's sources name the columns with such a value in the event's `source.literals`. Other events
//! do not have that field, and so keep Debezium's format. If a transform removes `source`, the list
//! moves to the header [`LITERALS`].

use bytes::Bytes;
use keld_schemas::unchanged_toast::{is_unchanged, may_have_unchanged};
use serde_json::{Map, Value};

/// The header with the JSON array of `source.literals`, in a record without `source`.
const LITERALS: &str = "__keld.literals";

/// The columns of one change event whose values only look like placeholders.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LiteralColumns(Vec<String>);

impl LiteralColumns {
    /// Reads them from an event's `source`.
    pub fn of_source(source: &Value) -> Self {
        let names = source["literals"].as_array().into_iter().flatten();
        Self(names.filter_map(Value::as_str).map(str::to_owned).collect())
    }

    /// Reads them from a record's `source` and `headers`.
    pub fn of_record(source: &Value, headers: &[(Bytes, Option<Bytes>)]) -> Self {
        let header = headers.iter().rfind(|(name, _)| name == LITERALS);
        let listed = header.and_then(|(_, list)| serde_json::from_slice(list.as_deref()?).ok());
        listed.map_or_else(|| Self::of_source(source), Self)
    }

    /// Whether `value` stands for an unchanged value of `column`.
    pub fn is_unchanged(&self, column: &str, value: &Value) -> bool {
        is_unchanged(value) && !self.0.iter().any(|name| name == column)
    }

    /// Adds the columns of the JSON object `row` that look like a placeholder, except those for
    /// which the source itself has written one.
    pub(crate) fn find(&mut self, row: &[u8], is_placeholder: impl Fn(&str) -> bool) {
        if !may_have_unchanged(row) {
            return;
        }
        for (name, value) in serde_json::from_slice::<Map<String, Value>>(row).unwrap_or_default() {
            if self.is_unchanged(&name, &value) && !is_placeholder(&name) {
                self.0.push(name);
            }
        }
    }

    /// Notes whether a transform has given `column` a value that is no placeholder.
    pub(crate) fn set(&mut self, column: &str, is_literal: bool) {
        self.0.retain(|name| name != column);
        self.0.extend(is_literal.then(|| column.to_owned()));
    }

    /// Replaces the list in a record, whose value is `value` without a wrapper. It gets only the
    /// columns that still look like placeholders.
    pub(crate) fn store(&mut self, value: &mut Value, headers: &mut Vec<(Bytes, Option<Bytes>)>) {
        let rows = [&*value, &value["after"], &value["before"]];
        self.0.retain(|name| rows.iter().any(|row| is_unchanged(&row[name])));

        headers.retain(|(name, _)| name != LITERALS);
        let list = Value::from(self.0.clone());
        match value.pointer_mut("/source/literals") {
            Some(stored) => *stored = list,
            None if self.0.is_empty() => {}
            None => headers.push((LITERALS.into(), Some(list.to_string().into()))),
        }
    }

    /// The text to append to the fields of `source`.
    pub(crate) fn into_field(self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        format!(",\"literals\":{}", Value::from(self.0))
    }
}
