//! Reads the change that a record makes to the target table, with the logical types of Kafka
//! Connect's schema decoded.

use keld_schemas::{Detail, Leaf, Node, TypeTree};
use serde_json::{Map, Value};

use crate::change_event::{ChangeEvent, ChangeKind, LiteralColumns, unwrap_payload};
use crate::pipe_record::{Item, Payload};
use crate::postgres::Type;

/// A row as a JSON object.
pub(super) type Fields = Map<String, Value>;

/// The change that one Kafka record makes to the target PostgreSQL table.
pub(super) enum Operation {
    Upsert(Fields, TypeTree),
    /// Deletes a row. Holds the columns of the old row that the record contains.
    Delete(Fields, TypeTree),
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

fn undecoded_event(item: &Item) -> Result<ChangeEvent, EnvelopeError> {
    Ok(ChangeEvent::new(match &item.value {
        Payload::Nothing => Value::Null,
        Payload::Json(value) => value.clone(),
        Payload::Bytes(bytes) => serde_json::from_slice(bytes)?,
    }))
}

pub(super) fn event(item: &Item) -> Result<ChangeEvent, EnvelopeError> {
    let mut event = undecoded_event(item)?;
    if let Some(schema) = &event.row_schema {
        let types = TypeTree::of_connect(schema, Detail::Encodings);
        decode(&mut event.row, &types);
        decode(&mut event.before, &types);
    }
    Ok(event)
}

/// The count of the field `name`, if it has nanoseconds and [`decode`] has replaced it with the text
/// in `node`, which has microseconds. This parses the record again.
pub(super) fn nanosecond_count(item: &Item, name: &str, node: Node<'_>) -> Option<Value> {
    let (_, unit_ns) = node.types.leaf()?.unit()?;
    if unit_ns != 1 || !node.value.is_string() {
        return None;
    }
    undecoded_event(item).ok()?.row.get(name).cloned()
}

/// The `text` of a time with all nine fractional digits of its `count`, if six do not suffice.
pub(super) fn with_nanoseconds(text: &Value, count: &Value) -> Option<Value> {
    let nanos = count.as_i64()?.rem_euclid(1_000_000_000);
    // Infinity has no time of day.
    let seconds = text.as_str()?.split('.').next().filter(|it| it.contains(':'))?;
    (nanos % 1000 != 0).then(|| format!("{seconds}.{nanos:09}").into())
}

/// The columns whose values only look like placeholders. This parses the record again.
pub(super) fn literals(item: &Item) -> LiteralColumns {
    event(item).map(|it| LiteralColumns::of_record(&it.source, &item.headers)).unwrap_or_default()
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
    let ChangeEvent { kind, row, before, row_schema, .. } = event(item)?;
    let types = |part: &str| match &row_schema {
        Some(schema) => decoded_types(schema),
        None if kind == ChangeKind::Plain => item.types.clone(),
        None => item.types.field(part).clone(),
    };
    match (kind, row, before) {
        (ChangeKind::Truncate, ..) => Ok(Operation::Truncate),
        (ChangeKind::Delete, _, Value::Object(before))
        | (_, Value::Null, Value::Object(before)) => Ok(Operation::Delete(before, types("before"))),
        (ChangeKind::Delete, ..) | (_, Value::Null, _) => {
            Ok(Operation::Delete(Fields::new(), TypeTree::Unknown))
        }
        (_, Value::Object(row), _) => Ok(Operation::Upsert(row, types("after"))),
        _ => Err(EnvelopeError::NotAnObject),
    }
}

/// The types of a wrapped row after [`decode`]. Decimals and times are then text, and only durations
/// are still counts, because their form depends on the column.
fn decoded_types(schema: &Value) -> TypeTree {
    let TypeTree::Object(row) = TypeTree::of_connect(schema, Detail::Encodings) else {
        return TypeTree::Plain;
    };
    let fields = row.listed.iter().filter_map(|(name, types)| {
        let leaf = match types.leaf()? {
            Leaf::Decimal { scale, .. } => Leaf::Digits(scale),
            Leaf::VariableDecimal(_) => Leaf::Digits(0),
            Leaf::Bytes(_) => return None,
            count => count,
        };
        Some((name.as_str(), TypeTree::Leaf(leaf)))
    });
    TypeTree::object(fields, &TypeTree::Plain)
}

/// Parses a record key as JSON. Text that is not JSON becomes a JSON string. Returns `None` for
/// binary data.
pub(super) fn key(bytes: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (schema, mut key) = unwrap_payload(text.parse().unwrap_or_else(|_| text.into()));
    let types = schema.map(|it| TypeTree::of_connect(&it, Detail::Encodings));
    decode(&mut key, &types.unwrap_or_default());
    Some(key)
}

/// Replaces the binary decimals and the counts of times in `value` with their text.
fn decode(value: &mut Value, types: &TypeTree) {
    match (types, value) {
        (TypeTree::Array(_), Value::Array(items)) => {
            items.iter_mut().enumerate().for_each(|(index, it)| decode(it, types.item(index)));
        }
        (TypeTree::Object(_), Value::Object(fields)) => {
            fields.iter_mut().for_each(|(name, it)| decode(it, types.field(name)));
        }
        (TypeTree::Leaf(_), value) => {
            let node = Node { value, types };
            let text = node.decimal().map(Value::from).or_else(|| Type::time_text(node));
            *value = text.unwrap_or_else(|| value.take());
        }
        _ => {}
    }
}
