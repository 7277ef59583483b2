//! Reads the row change in a record: a plain JSON object, a tombstone or Debezium's envelope, with or
//! without Kafka Connect's `schema` and `payload` wrapper.

use std::sync::Arc;

use keld_pipes::lossless_text;
use serde_json::{Map, Value};

use crate::error::RecordError;
use crate::type_hints::TypeHint;

/// The placeholder for an unchanged TOAST value, which PostgreSQL does not send.
pub(crate) const UNCHANGED: &str = "__debezium_unavailable_value";

/// The forms that the TOAST placeholder [`UNCHANGED`] takes in a `bytea`, a `uuid[]` and an
/// `hstore` column.
const UNCHANGED_FORMS: [&str; 3] = [
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];

/// The top-level fields of a row, with their declared types.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    pub(crate) values: Map<String, Value>,
    pub(crate) hint: Option<Arc<TypeHint>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    /// An `INSERT` or a snapshot row, which needs no key.
    Insert,
    Upsert,
    Delete,
    Truncate,
}

/// A record value parsed as a row change: a plain JSON object or a Debezium change event.
#[derive(Debug)]
pub(crate) struct ChangeEvent {
    pub(crate) operation: Operation,
    /// The new row, without its unchanged fields.
    pub(crate) fields: Fields,
    /// The names of the fields that keep their previous value, because PostgreSQL omitted them as
    /// unchanged TOAST values.
    pub(crate) unchanged: Vec<String>,
    /// The position of the change in PostgreSQL's WAL.
    pub(crate) lsn: Option<i64>,
}

impl Fields {
    /// Wraps the fields of a JSON object, and decodes those that `hint` declares as binary
    /// decimals.
    pub(crate) fn decoded(mut values: Map<String, Value>, hint: Option<Arc<TypeHint>>) -> Self {
        for (name, value) in &mut values {
            if let Some(hint) = hint.as_ref().and_then(|hint| hint.field(name)) {
                hint.decode_decimals(value);
            }
        }
        Self { values, hint }
    }

    pub(crate) fn hint(&self, name: &str) -> Option<&TypeHint> {
        self.hint.as_ref()?.field(name).map(Arc::as_ref)
    }
}

impl ChangeEvent {
    /// Parses a record's value. `hint` comes from the value's registered schema.
    pub(crate) fn parse(
        value: Option<&[u8]>,
        mut hint: Option<Arc<TypeHint>>,
    ) -> Result<Self, RecordError> {
        let not_an_object = RecordError::NotAChange("the value is not a JSON object");
        let Ok(mut value) = value.map_or(Ok(Value::Null), serde_json::from_slice) else {
            return Err(not_an_object);
        };
        if is_wrapped(&value) {
            hint = Some(Arc::new(TypeHint::of_connect(&value["schema"])));
            value = value["payload"].take();
        }
        let is_envelope = value["op"].is_string()
            && (value.get("after").is_some()
                || value.get("before").is_some()
                || value["source"]["connector"].is_string());
        let lsn = value["source"]["lsn"].as_i64().filter(|_| is_envelope);
        let operation = match value["op"].as_str().filter(|_| is_envelope) {
            None if value.is_null() => Operation::Delete,
            None | Some("u") => Operation::Upsert,
            Some("c" | "r") => Operation::Insert,
            Some("d") => Operation::Delete,
            Some("t") => Operation::Truncate,
            Some(_) => return Err(RecordError::NotAChange("`op` is not r, c, u, d or t")),
        };
        if matches!(operation, Operation::Delete | Operation::Truncate) {
            return Ok(Self { operation, fields: Fields::default(), unchanged: Vec::new(), lsn });
        }
        if is_envelope {
            hint = hint.and_then(|hint| hint.field("after").cloned());
            value = value["after"].take();
        }
        let Value::Object(mut values) = value else {
            let no_row = RecordError::NotAChange("the event has no row in `after`");
            return Err(if is_envelope { no_row } else { not_an_object });
        };
        let mut unchanged = Vec::new();
        values.retain(|name, value| {
            let is_kept = !is_unchanged(value);
            unchanged.extend((!is_kept).then(|| name.clone()));
            is_kept
        });
        Ok(Self { operation, fields: Fields::decoded(values, hint), unchanged, lsn })
    }
}

/// Whether a value has the wrapper that `JsonConverter` adds with `schemas.enable=true`.
fn is_wrapped(value: &Value) -> bool {
    value.as_object().is_some_and(|it| it.len() == 2 && it.contains_key("payload"))
        && (value["schema"]["type"].is_string() || value.get("schema") == Some(&Value::Null))
}

fn is_unchanged(value: &Value) -> bool {
    let [bytes, uuid, hstore] = UNCHANGED_FORMS;
    match value {
        Value::String(text) => [UNCHANGED, bytes, hstore].contains(&&**text),
        Value::Array(items) => match &items[..] {
            [only] => *only == UNCHANGED || *only == bytes || *only == uuid,
            // An array of integers has the placeholder's bytes.
            _ => items.iter().map(Value::as_u64).eq(UNCHANGED.bytes().map(|it| Some(it.into()))),
        },
        Value::Object(entries) => entries.len() == 1 && entries.contains_key(UNCHANGED),
        _ => false,
    }
}

/// Converts a record key to a canonical text that identifies its row. For a JSON object, it ignores
/// spacing, field order and Kafka Connect's `schema` and `payload` wrapper.
pub(crate) fn canonical_key(bytes: &[u8]) -> String {
    match serde_json::from_slice(bytes) {
        Ok(mut key @ Value::Object(_)) => {
            if is_wrapped(&key) {
                key = key["payload"].take();
            }
            key.sort_all_objects();
            key.as_str().map_or_else(|| key.to_string(), str::to_owned)
        }
        _ => lossless_text(bytes).into_owned(),
    }
}
