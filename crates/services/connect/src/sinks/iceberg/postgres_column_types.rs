//! Looks up the column types of a topic that the `postgres` source writes.
//!
//! Its change events have no schema, so a `numeric` value looks like any other string.

use std::collections::BTreeSet;
use std::sync::Arc;

use keld_client::Client;
use keld_pipes::Item;
use keld_pipes::change_event::{SnapshotMark, is_keld_source};
use keld_tables::{Layout, TypeHint};
use serde_json::Value;

use crate::connector_traits::Batch;
use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;

/// The cached column types of one topic.
#[derive(Default)]
pub(super) struct SourceTypes {
    /// The record field names for which the column types were last looked up, including names that
    /// the source table lacks.
    fields: BTreeSet<String>,
    /// The ID of the newest repeated snapshot, which follows each change of a type.
    snapshot: i64,
    hint: Option<Arc<TypeHint>>,
    /// The names of the `date` and `timestamp` columns. A `timestamptz` is never a number.
    times: Vec<String>,
}

impl SourceTypes {
    /// Returns the column types of the PostgreSQL table from which the records of `batch` were
    /// captured. The types are cached, and are reloaded when a record has a field that was not seen
    /// before, or starts a snapshot.
    pub(super) async fn hint(
        &mut self,
        (client, sources): (&Client, &InputTables),
        batch: &Batch,
        has_times: bool,
    ) -> Result<Option<Arc<TypeHint>>, PipeError> {
        let fields = newest_fields(&batch.items);
        let snapshot = batch.items.last().map_or(0, |item| SnapshotMark::of(&item.headers).id);
        if snapshot > self.snapshot || fields.iter().any(|name| !self.fields.contains(name)) {
            let columns = sources.columns(client, batch.partition.topic.as_str()).await?;
            self.hint = Some(Arc::new(TypeHint::of_change_events(&columns, has_times)));
            let times = columns.iter().filter(|column| {
                column.of.is_temporal() && column.of.debezium_time_name().is_some()
            });
            self.times = times.map(|column| column.name.clone()).collect();
            self.fields = fields.into_iter().collect();
            self.snapshot = self.snapshot.max(snapshot);
        }
        Ok(self.hint.clone())
    }

    /// Whether `items` have a date or a timestamp as a number, for a column that is text in `layout`.
    pub(super) fn has_numeric_times(&self, items: &[Item], layout: &Layout) -> bool {
        let names: Vec<&String> = self.times.iter().filter(|name| layout.is_text(name)).collect();
        !names.is_empty()
            && items.iter().filter_map(Item::bytes).any(|bytes| {
                let event: Value = serde_json::from_slice(&bytes).unwrap_or_default();
                names.iter().any(|name| event["after"][name.as_str()].is_number())
            })
    }
}

/// Returns the column names of the newest row among the change events `items`. Returns none if the
/// events do not come from Keld's `postgres` source.
fn newest_fields(items: &[Item]) -> Vec<String> {
    for bytes in items.iter().rev().filter_map(Item::bytes) {
        let event: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        if !is_keld_source(&event["source"]) {
            break;
        }
        if let Some(row) = event["after"].as_object() {
            return row.keys().cloned().collect();
        }
    }
    Vec::new()
}
