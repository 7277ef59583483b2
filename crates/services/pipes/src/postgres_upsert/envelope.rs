//! Reads the change that a record makes to the target table, with the logical types of Kafka
//! Connect's schema decoded.

use serde_json::{Map, Value};

use crate::change_event::{ChangeEvent, ChangeKind, unwrap_payload};
use crate::logical_types::{connect_decimal, decode_connect};
use crate::pipe_record::{Item, Payload};
use crate::postgres::Type;

/// A row as a JSON object.
pub(super) type Fields = Map<String, Value>;

/// The change that one Kafka record makes to the target PostgreSQL table.
pub(super) enum Operation {
    Upsert(Fields),
    /// Deletes a row. Holds the columns of the old row that the record contains.
    Delete(Fields),
    Truncate,
}

/// Why a record is no change of a row.
#[derive(Debug, thiserror::Error)]
pub(super) enum EnvelopeError {
    #[error("the value is not valid JSON: {0}")]
    InvalidJson(#[from] serde_json::Error),
    #[error("the value is not a JSON object")]
    NotAnObject,
}

pub(super) fn event(item: &Item) -> Result<ChangeEvent, EnvelopeError> {
    let mut event = ChangeEvent::new(match &item.value {
        Payload::Nothing => Value::Null,
        Payload::Json(value) => value.clone(),
        Payload::Bytes(bytes) => serde_json::from_slice(bytes)?,
    });
    if let Some(schema) = &event.row_schema {
        decode_connect(schema, &mut event.row, logical_text);
        decode_connect(schema, &mut event.before, logical_text);
    }
    Ok(event)
}

/// The row before an update or a delete, if the change event has it.
pub(super) fn old_row(item: &Item) -> Option<Fields> {
    match event(item).ok()? {
        ChangeEvent {
            kind: ChangeKind::Update | ChangeKind::Delete,
            before: Value::Object(row),
            ..
        } => Some(row),
        _ => None,
    }
}

pub(super) fn operation(item: &Item) -> Result<Operation, EnvelopeError> {
    let ChangeEvent { kind, row, before, .. } = event(item)?;
    match (kind, row, before) {
        (ChangeKind::Truncate, ..) => Ok(Operation::Truncate),
        (_, Value::Object(row), _) => Ok(Operation::Upsert(row)),
        (_, Value::Null, Value::Object(before)) => Ok(Operation::Delete(before)),
        (_, Value::Null, _) => Ok(Operation::Delete(Fields::new())),
        _ => Err(EnvelopeError::NotAnObject),
    }
}

/// Parses a record key as JSON. Text that is not JSON becomes a JSON string. Returns `None` for
/// binary data.
pub(super) fn key(bytes: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (schema, mut key) = unwrap_payload(text.parse().unwrap_or_else(|_| text.into()));
    decode_connect(&schema.unwrap_or_default(), &mut key, logical_text);
    Some(key)
}

/// The text of an encoded decimal, date or time.
fn logical_text(schema: &Value, value: &Value) -> Option<Value> {
    connect_decimal(schema, value).map(Value::from).or_else(|| temporal(schema, value))
}

/// Formats a date or a time in the unit that `schema` names, which may differ from the unit of the
/// target column.
fn temporal(schema: &Value, value: &Value) -> Option<Value> {
    let (name, mut number) = (schema["name"].as_str()?, value.as_i64()?);
    // The extremes stand for infinity.
    if name.starts_with("io.debezium.time.Nano") && ![i64::MIN, i64::MAX].contains(&number) {
        number = number.div_euclid(1000);
    }
    Some(Type::of_connect_schema(schema)).filter(|of| of.is_temporal())?.cell(&number.into())
}
