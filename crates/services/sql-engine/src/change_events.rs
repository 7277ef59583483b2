//! Recognizes the events that remove many rows of a table: `TRUNCATE` and repeated snapshots.
//!
//! A `TRUNCATE` is in one partition, where it deletes the rows at lower offsets. In the others it
//! deletes the rows with a lower timestamp, and at the same timestamp those with a lower LSN.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::AsArray as _;
use keld_record::{Header, Record};
use keld_schemas::change_event::{ChangeEvent, ChangeKind, source_lsn};
use keld_schemas::snapshot_mark::SHARED;
pub use keld_schemas::snapshot_mark::SnapshotMark;
pub use keld_schemas::unchanged_toast::may_have_unchanged_binary;
use serde::de::IgnoredAny;

use crate::decode::{RecordDecoder, SchemaCache};
use crate::envelope::{self, JsonText};
use crate::table::{Metadata, RowSource, TableSpec};

/// Whether `record` deletes all rows of `table`. Its schemas must be loaded.
pub fn is_truncation(table: &TableSpec, schemas: &Arc<SchemaCache>, record: &Record) -> bool {
    table.is_debezium
        && record.key.is_none()
        && !is_shared(record)
        && read_event(table, schemas, record, |event| Some(event.kind == ChangeKind::Truncate))
            .unwrap_or(false)
}

fn is_shared(record: &Record) -> bool {
    Header::last_value(&record.headers, SHARED).is_some()
}

/// Why `latest()` cannot use `record`, which has no key.
pub fn keyless_reason(record: &Record) -> &'static str {
    match is_shared(record) {
        true => {
            "the record empties or replaces one of several tables in its topic, and latest() cannot \
             tell their rows apart: give each table its own topic"
        }
        false => "the record has no key, which latest() needs",
    }
}

/// The fields of the row that the change event `record` writes, and whether each is null. Its schemas
/// must be loaded.
pub fn row_fields(
    table: &TableSpec,
    schemas: &Arc<SchemaCache>,
    record: &Record,
) -> Option<BTreeMap<String, bool>> {
    read_event(table, schemas, record, |event| {
        let row = event.row.filter(|_| event.kind != ChangeKind::Delete)?;
        let fields: BTreeMap<String, Option<IgnoredAny>> = serde_json::from_slice(row.0).ok()?;
        Some(fields.into_iter().map(|(name, value)| (name, value.is_none())).collect())
    })
}

fn read_event<T>(
    table: &TableSpec,
    schemas: &Arc<SchemaCache>,
    record: &Record,
    read: impl FnOnce(ChangeEvent<Option<JsonText<'_>>>) -> Option<T>,
) -> Option<T> {
    // `_value` has the event as JSON in any format.
    let events = Arc::new(TableSpec {
        columns: Vec::new(),
        rows: RowSource::Records,
        is_debezium: false,
        ..table.clone()
    });
    let column = Metadata::ALL.iter().position(|it| *it == Metadata::Value)?;
    let mut decoder = RecordDecoder::new(&events, &[column], schemas).ok()?;
    decoder.push(0, record).ok()?;
    let batch = decoder.finish().ok()?;
    let json = batch.column(0).as_string::<i32>().iter().next()??.as_bytes();
    read(event(table, json)?)
}

/// The place of `record` among the snapshots of its table.
pub fn snapshot_mark(record: &Record) -> SnapshotMark {
    SnapshotMark::of_pairs(record.headers.iter().map(|it| (&it.key[..], it.value.as_deref())))
}

/// Whether the snapshot with the ID `snapshot` replaces `record`.
pub fn is_replaced(record: &Record, snapshot: i64) -> bool {
    snapshot > 0 && snapshot_mark(record).is_replaced_by(snapshot, record.timestamp)
}

/// The error for a row of `topic` whose unchanged value no earlier event of its key has.
pub fn lost_value(topic: &str) -> String {
    format!(
        "a row of topic {topic} lacks a large value that an UPDATE left unchanged: set REPLICA \
         IDENTITY FULL on the source table, and run `keld pipe resync {topic}` or the connector's \
         own snapshot"
    )
}

/// The field names of `record`, if it is a snapshot's row in JSON. Changes can omit columns.
pub fn snapshot_fields(record: &Record) -> Option<Vec<String>> {
    let [operation, row] = envelope::fields(record.value.as_deref()?, ["op", "after"])?;
    let row = row.filter(|_| operation.is_some_and(|it| it == b"\"r\""))?;
    let fields: serde_json::Map<String, serde_json::Value> = serde_json::from_slice(row).ok()?;
    Some(fields.into_iter().map(|(name, _)| name).collect())
}

/// The position of a JSON change event in PostgreSQL's write-ahead log.
pub fn lsn(table: &TableSpec, record: &Record) -> Option<u64> {
    let json = record.value.as_deref().filter(|_| table.is_debezium)?;
    source_lsn(event(table, json)?.source?)?.try_into().ok()
}

fn event<'j>(table: &TableSpec, json: &'j [u8]) -> Option<ChangeEvent<Option<JsonText<'j>>>> {
    let payload = table.has_connect_envelope.then(|| envelope::connect_payload(json)).flatten();
    ChangeEvent::of_envelope(JsonText(payload.unwrap_or(json)))
}
