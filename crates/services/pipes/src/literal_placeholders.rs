//! Tells a value that equals the placeholder for unchanged TOAST values from that placeholder.
//!
//! Keld's sources name the columns with such a value in the event's `source.literals`. Other events
//! do not have that field, and so keep Debezium's format.

use keld_schemas::unchanged_toast::{is_unchanged, may_have_unchanged};
use serde_json::{Map, Value};

/// The columns of one change event whose values only look like placeholders.
#[derive(Clone, Debug, Default)]
pub struct LiteralColumns(Vec<String>);

impl LiteralColumns {
    /// Reads them from an event's `source`.
    pub fn of_source(source: &Value) -> Self {
        let names = source["literals"].as_array().into_iter().flatten();
        Self(names.filter_map(Value::as_str).map(str::to_owned).collect())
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

    /// The text to append to the fields of `source`.
    pub(crate) fn into_field(self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        format!(",\"literals\":{}", Value::from(self.0))
    }
}
