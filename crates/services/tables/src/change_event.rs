//! Turns the row change in a record into the fields of a table's row.

use std::sync::Arc;

use keld_pipes::change_event::{ChangeEvent, ChangeKind, is_unchanged, source_lsn, unwrap_payload};
use keld_pipes::lossless_text;
use serde_json::{Map, Value};

use crate::error::RecordError;
use crate::type_hints::TypeHint;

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
pub(crate) struct RowChange {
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

impl RowChange {
    /// Parses a record's value. `hint` comes from the value's registered schema.
    pub(crate) fn parse(
        value: Option<&[u8]>,
        mut hint: Option<Arc<TypeHint>>,
    ) -> Result<Self, RecordError> {
        let not_an_object = RecordError::NotAChange("the value is not a JSON object");
        let Ok(value) = value.map_or(Ok(Value::Null), serde_json::from_slice) else {
            return Err(not_an_object);
        };
        let ChangeEvent { kind, row, source, row_schema, .. } = ChangeEvent::new(value);
        let lsn = source_lsn(&source);
        let is_envelope = kind != ChangeKind::Plain;
        let operation = match kind {
            ChangeKind::Plain if row.is_null() => Operation::Delete,
            ChangeKind::Plain | ChangeKind::Update => Operation::Upsert,
            ChangeKind::Insert => Operation::Insert,
            ChangeKind::Delete => Operation::Delete,
            ChangeKind::Truncate => Operation::Truncate,
            ChangeKind::Unknown => {
                return Err(RecordError::NotAChange("`op` is not r, c, u, d or t"));
            }
        };
        if matches!(operation, Operation::Delete | Operation::Truncate) {
            return Ok(Self { operation, fields: Fields::default(), unchanged: Vec::new(), lsn });
        }

        if let Some(schema) = row_schema {
            hint = Some(Arc::new(TypeHint::of_connect(&schema)));
        } else if is_envelope {
            hint = hint.and_then(|hint| hint.field("after").cloned());
        }
        let Value::Object(mut values) = row else {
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

/// Converts a record key to a canonical text that identifies its row. For a JSON object, it ignores
/// spacing, field order and Kafka Connect's `schema` and `payload` wrapper.
pub(crate) fn canonical_key(bytes: &[u8]) -> String {
    match serde_json::from_slice(bytes) {
        Ok(key @ Value::Object(_)) => {
            let (_, mut key) = unwrap_payload(key);
            key.sort_all_objects();
            key.as_str().map_or_else(|| key.to_string(), str::to_owned)
        }
        _ => lossless_text(bytes).into_owned(),
    }
}
