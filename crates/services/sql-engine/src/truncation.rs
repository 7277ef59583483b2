//! Recognizes the `TRUNCATE` events of a change topic, and orders them among its other events.
//!
//! Such an event is in one partition, where it deletes the rows at lower offsets. In the others it
//! deletes the rows with a lower timestamp, and at the same timestamp those with a lower LSN.

use std::sync::Arc;

use datafusion::arrow::array::AsArray as _;
use keld_record::Record;
use keld_schemas::change_event::{ChangeEvent, ChangeKind, source_lsn};

use crate::decode::envelope::JsonText;
use crate::decode::{RecordDecoder, SchemaCache, envelope};
use crate::table::{Metadata, RowSource, TableSpec};

/// Whether `record` deletes all rows of `table`. Its schemas must be loaded.
pub fn is_truncation(table: &TableSpec, schemas: &Arc<SchemaCache>, record: &Record) -> bool {
    if !table.is_debezium || record.key.is_some() {
        return false;
    }

    // `_value` has the event as JSON in any format.
    let events = Arc::new(TableSpec {
        columns: Vec::new(),
        rows: RowSource::Records,
        is_debezium: false,
        ..table.clone()
    });
    let read = || {
        let column = Metadata::ALL.iter().position(|it| *it == Metadata::Value)?;
        let mut decoder = RecordDecoder::new(&events, &[column], schemas).ok()?;
        decoder.push(0, record).ok()?;
        let batch = decoder.finish().ok()?;
        let json = batch.column(0).as_string::<i32>().iter().next()??.as_bytes();
        Some(event(table, json)?.kind == ChangeKind::Truncate)
    };
    read().unwrap_or(false)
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
