//! Adds the columns of a captured table that have had no value, and creates the copy of an empty one.
//!
//! Their types are inferred from a sample row, so they are those that real rows would give them.

use std::sync::Arc;

use keld_pipes::Item;
use keld_pipes::postgres::{Column, event_types};
use keld_tables::{Layout, Mode, Record, TypeHint};
use keld_types::TopicName;
use serde_json::{Map, Value, json};

use super::settings::Settings;
use super::writer::TableWriter;
use super::{BufferedTable, TableSink};
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;

/// A value of `column` as the events of `table` have it.
fn sample(table: &CapturedTable, column: &Column) -> Value {
    let kind = table.definition.as_ref().and_then(|it| it.kind(&column.name)).unwrap_or_default();
    let is_spatial = ["geom", "point", "linestring", "polygon"].iter().any(|it| kind.contains(it));
    match kind {
        "time" => json!(0),
        _ if is_spatial => json!({ "wkb": "", "srid": 0 }),
        _ => column.of.sample(),
    }
}

impl BufferedTable {
    /// A warning if a migration of `source` has left a column that misrepresents its values.
    pub(super) async fn outdated_column_warning(
        &mut self,
        settings: &Settings,
        topic: &TopicName,
        source: &CapturedTable,
    ) -> Result<Option<String>, PipeError> {
        let is_copy = settings.rules.mode == Mode::Upsert && source.topic.has_same_columns;
        let is_migrated = !source.retyped_columns.is_empty() || !source.former_columns.is_empty();
        if !is_copy || !is_migrated || self.partitions.is_empty() {
            return Ok(None);
        }

        // A table of another mode fails when it is written, without stopping the others.
        let table = self.writer.catalog.recent().await?;
        let Ok(layout) = Layout::new(&settings.rules, &table) else { return Ok(None) };
        let outdated = layout.outdated_column(
            &source.columns,
            &source.retyped_columns,
            settings.has_source_times,
        );
        Ok(outdated.map(|name| {
            format!(
                "column {name} of the copy of {topic} has another type or spelling in the source: \
                 run `keld pipe rename-column PIPE --topic {topic} --from {name} --to {name}_old`, \
                 and then `keld pipe resync {topic}`"
            )
        }))
    }
}

impl TableSink {
    /// Implements `Sink::follow_schema`.
    pub(super) async fn adopt_schema(
        &mut self,
        topic: &TopicName,
        source: &CapturedTable,
    ) -> Result<bool, PipeError> {
        let mut opened;
        let writer = match self.tables.get_mut(topic) {
            Some(table) => &mut table.writer,
            None if source.topic.is_unused => {
                opened = TableWriter::open(&self.settings, topic.as_str()).await?;
                &mut opened
            }
            None => return Ok(false),
        };
        // Records may have earlier types, so they create their table.
        if !source.topic.is_unused && !writer.catalog.recent().await?.has_snapshot() {
            return Ok(false);
        }

        let row: Map<String, Value> =
            source.columns.iter().map(|it| (it.name.clone(), sample(source, it))).collect();
        let [_, types] = event_types(&source.columns);
        let hint = TypeHint::of_change_events(&source.columns, self.settings.has_source_times);
        let record = Record {
            value: Item::new(json!({ "op": "r", "after": row }), 0).bytes(),
            hint: Some(Arc::new(hint.with_types(&types, self.uses_logical_types))),
            ..Record::default()
        };

        let layout = Layout::new(&self.settings.rules, &writer.catalog.current().await?)?;
        match layout.with_columns_of(record) {
            Some(schema) => writer.catalog.commit(layout.change(schema)?).await,
            None => Ok(true),
        }
    }
}
