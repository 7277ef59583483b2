//! Reads the row change in a record: a plain value or Debezium's envelope, with or without Kafka
//! Connect's `schema` and `payload` wrapper.
//!
//! The `postgres` and `table` sinks and the lookup tables of `enrich` all read records with it.

use bytes::Bytes;
pub use keld_schemas::unchanged_toast::{UNCHANGED, is_unchanged};
use serde_json::Value;

use crate::pipe_record::Item;

/// The header with the ID of the snapshot that a record belongs to or follows. A table's first
/// snapshot has none. The ID is the time at which the snapshot began, in milliseconds since the
/// epoch, and grows with each snapshot.
pub const SNAPSHOT: &str = "__keld.snapshot";

/// The header that marks the records before the last row of the snapshot [`SNAPSHOT`].
pub const SNAPSHOT_CONTINUES: &str = "__keld.snapshot.continues";

/// The header that marks the `TRUNCATE` event which stands for a snapshot without rows.
pub const SNAPSHOT_EMPTY: &str = "__keld.snapshot.empty";

/// What a record does to its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangeKind {
    /// The value has no envelope. It is the row, or null for a tombstone.
    Plain,
    /// An `INSERT`, or a row of a snapshot.
    Insert,
    /// An `UPDATE`.
    Update,
    /// A `DELETE`.
    Delete,
    /// A `TRUNCATE`.
    Truncate,
    /// An envelope with another `op`.
    Unknown,
}

/// A record value, taken apart.
#[derive(Clone, PartialEq, Debug)]
pub struct ChangeEvent {
    /// What the record does to its row.
    pub kind: ChangeKind,
    /// The envelope's `after`, or the whole value if it has no envelope.
    pub row: Value,
    /// The envelope's `before`, or null.
    pub before: Value,
    /// The position of the change in PostgreSQL's WAL.
    pub lsn: Option<i64>,
    /// The Kafka Connect schema of `row` and `before`, if the value has the wrapper.
    pub row_schema: Option<Value>,
}

impl ChangeEvent {
    /// Takes a record value apart. A tombstone is null.
    pub fn new(value: Value) -> Self {
        let (schema, mut value) = unwrap_payload(value);
        let kind = kind_of(&value);
        if kind == ChangeKind::Plain {
            return Self { kind, row: value, before: Value::Null, lsn: None, row_schema: schema };
        }

        let row_schema = schema.map(|schema| {
            let mut fields = schema["fields"].as_array().into_iter().flatten();
            fields.find(|field| field["field"] == "after").cloned().unwrap_or_default()
        });
        let lsn = value["source"]["lsn"].as_i64();
        Self { kind, row: value["after"].take(), before: value["before"].take(), lsn, row_schema }
    }
}

fn kind_of(value: &Value) -> ChangeKind {
    let has_row = value.get("after").is_some();
    let is_envelope =
        has_row || value.get("before").is_some() || value["source"]["connector"].is_string();
    match value["op"].as_str().filter(|_| is_envelope) {
        Some("c" | "r") => ChangeKind::Insert,
        Some("u") => ChangeKind::Update,
        Some("d") => ChangeKind::Delete,
        Some("t") => ChangeKind::Truncate,
        Some(_) if has_row || value["source"]["connector"].is_string() => ChangeKind::Unknown,
        _ => ChangeKind::Plain,
    }
}

/// Removes the wrapper that `JsonConverter` adds with `schemas.enable=true` from a key or a value.
/// Returns the schema, if there is a wrapper, and the payload.
pub fn unwrap_payload(mut value: Value) -> (Option<Value>, Value) {
    let is_wrapped =
        value.as_object().is_some_and(|it| it.len() == 2 && it.contains_key("payload"))
            && (value["schema"]["type"].is_string() || value.get("schema") == Some(&Value::Null));
    match is_wrapped {
        true => (Some(value["schema"].take()), value["payload"].take()),
        false => (None, value),
    }
}

/// If `dropped` ends or follows a repeated snapshot, returns a record without a row that tells a sink
/// so in its place.
pub fn snapshot_end(dropped: &Item) -> Option<Item> {
    let mark = SnapshotMark::of(&dropped.headers);
    (mark.id > 0 && mark.is_complete).then(|| Item {
        offset: dropped.offset,
        headers: vec![
            (SNAPSHOT.into(), Some(mark.id.to_string().into())),
            (SNAPSHOT_EMPTY.into(), Some("true".into())),
        ],
        ..Item::new(serde_json::json!({ "op": "t", "after": null }), dropped.timestamp_ms)
    })
}

/// The place of a record among the snapshots of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SnapshotMark {
    /// The header [`SNAPSHOT`], or 0.
    pub id: i64,
    /// Whether the source had written all rows of that snapshot with this record.
    pub is_complete: bool,
    /// Whether the record has no row, and only ends the snapshot.
    pub is_empty: bool,
}

impl SnapshotMark {
    /// Reads the headers of a record.
    pub fn of(headers: &[(Bytes, Option<Bytes>)]) -> Self {
        let header = |name: &str| headers.iter().rfind(|(known, _)| known == name);
        let id = || std::str::from_utf8(header(SNAPSHOT)?.1.as_deref()?).ok()?.parse().ok();
        Self {
            id: id().unwrap_or(0),
            is_complete: header(SNAPSHOT_CONTINUES).is_none(),
            is_empty: header(SNAPSHOT_EMPTY).is_some(),
        }
    }

    /// Whether the snapshot `newest` replaces the record, which has the timestamp `time_ms`.
    ///
    /// A later record without the header is from a source that took over the topic, and counts.
    pub fn is_replaced_by(self, newest: i64, time_ms: i64) -> bool {
        newest > 0 && self.id < newest && time_ms <= newest
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn envelopes_are_told_from_rows_with_and_without_the_wrapper() {
        for (value, kind, row) in [
            (json!({ "op": "r", "after": { "a": 1 } }), ChangeKind::Insert, json!({ "a": 1 })),
            (json!({ "op": "d", "before": { "a": 1 } }), ChangeKind::Delete, Value::Null),
            (json!({ "op": "m", "after": null }), ChangeKind::Unknown, Value::Null),
            (json!({ "op": "c" }), ChangeKind::Plain, json!({ "op": "c" })),
            (json!([1]), ChangeKind::Plain, json!([1])),
            (Value::Null, ChangeKind::Plain, Value::Null),
        ] {
            let wrapped = json!({ "schema": { "type": "struct" }, "payload": value });
            for event in [value, wrapped].map(ChangeEvent::new) {
                assert_eq!((event.kind, &event.row), (kind, &row));
            }
        }
    }
}
