//! The checks of a source's records that can interrupt its view.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use keld_record::Record;
use keld_sql_engine::change_events::{is_replaced, row_fields, snapshot_fields, snapshot_mark};
use keld_sql_engine::table::RowSource;
use keld_sql_engine::{
    Result, Settings, SqlError, StatementContext, changed_source_column, source_column_names,
    with_current_format,
};

use super::input_guard::{Interruption, stopping};
use super::source::TopicSource;
use crate::row_fields::{lost_column, missing_from_event};

impl TopicSource {
    pub(super) fn check(&self, records: &[(i32, Record)]) -> Result<()> {
        if self.client.guard.interruption.borrow().is_some() {
            return Err(stopping());
        }
        self.check_format(records)?;
        self.check_row_fields(records)?;

        if self.table.rows == RowSource::Records {
            if !self.event_fields.is_empty() {
                self.changed_column(records)?;
            }
            return self.await_lookups(records);
        }
        let Some(cause) = self.changed_column(records)? else { return Ok(()) };
        let is_declared = self.table.is_declared;
        Err(self.client.guard.interrupt(Interruption::ColumnChanged { cause, is_declared }))
    }

    /// The first values of a topic show whether they have an envelope.
    fn check_format(&self, records: &[(i32, Record)]) -> Result<()> {
        if !self.table.is_unsampled
            || self.passed.format.load(Ordering::Relaxed)
            || records.iter().all(|(_, record)| record.value.is_none())
        {
            return Ok(());
        }

        let table = Arc::clone(&self.table);
        let template = self.client.context.client().clone();
        let now = self.client.wait(async move {
            let context = StatementContext::new(&template, Settings::default());
            with_current_format(&context, &table).await
        })?;
        if now.is_debezium != self.table.is_debezium
            || now.has_connect_envelope != self.table.has_connect_envelope
            || now.has_record_types != self.table.has_record_types
            || now.encodings != self.table.encodings
        {
            let reason = format!("topic {} has shown its format", now.topic);
            return Err(self.client.guard.interrupt(Interruption::Restart(reason)));
        }
        self.passed.format.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn await_lookups(&self, records: &[(i32, Record)]) -> Result<()> {
        let guard = &self.client.guard;
        let Some((wait, covered)) = guard.lookups.get() else { return Ok(()) };
        let Some((partition, last)) = records.last() else { return Ok(()) };

        let mut covered = covered.lock();
        let end = covered.get(&self.table.topic).and_then(|ends| ends.get(partition));
        if end.is_none_or(|end| last.offset.get() >= *end) {
            let waited = self.client.wait(wait());
            *covered = waited.map_err(|it| guard.interrupt(Interruption::Restart(it.message)))?;
        }
        Ok(())
    }

    /// Compares the last row of a batch with the fields that the source had. A pipe starts a snapshot
    /// after a migration, but the first changes can precede it.
    fn check_row_fields(&self, records: &[(i32, Record)]) -> Result<()> {
        let table = &self.table;
        let known = self.client.view.row_fields.get(&table.name);
        let Some(known) = known.filter(|_| !self.event_fields.is_empty()) else { return Ok(()) };

        self.load_schemas(records)?;
        let last = records.iter().rev().find_map(|(partition, record)| {
            let is_new = record.timestamp >= known.time_ms && !is_replaced(record, table.snapshot);
            let fields =
                is_new.then(|| row_fields(table, self.client.context.schemas(), record))??;
            Some((*partition, record, fields))
        });
        let Some((partition, record, fields)) = last else { return Ok(()) };
        let Some(name) = missing_from_event(table, known, &self.event_fields, &fields) else {
            return Ok(());
        };

        // A rebuild would meet the same event again, unless a snapshot has replaced it.
        if !table.follows_snapshots() || !self.is_before_snapshot(partition, record)? {
            return Err(self.fail_without(name));
        }
        let cause = format!("column {name} of {} was renamed or dropped", table.name);
        let is_declared = table.is_declared;
        Err(self.client.guard.interrupt(Interruption::ColumnChanged { cause, is_declared }))
    }

    fn fail_without(&self, column: &str) -> SqlError {
        self.client.guard.interrupt(Interruption::Failed(lost_column(&self.table, column)))
    }

    /// Fails if the snapshot `id`, whose rows have the `fields`, lacks one that the view reads from
    /// events. A query that is newer than a migration can mean the old name, for the older events.
    fn check_event_fields(&self, id: i64, fields: &[String]) -> Result<()> {
        let view = &self.client.view;
        let known = view.row_fields.get(&self.table.name);
        // A snapshot's ID is its time.
        let is_later = id >= known.map_or(view.built_ms, |it| it.time_ms);
        let is_lost = |name: &&String| {
            !fields.contains(name) && known.is_none_or(|it| it.names.contains(*name))
        };
        match self.event_fields.iter().find(is_lost) {
            Some(name) if is_later && !fields.is_empty() => Err(self.fail_without(name)),
            _ => Ok(()),
        }
    }

    fn source_columns(&self) -> Result<Vec<String>> {
        let context = Arc::clone(&self.client.context);
        let topic = self.table.topic.clone();
        self.client.wait(async move { source_column_names(&context, &topic).await })
    }

    /// Every migration that changes a column's name or encoding starts a snapshot.
    fn changed_column(&self, records: &[(i32, Record)]) -> Result<Option<String>> {
        let table = &self.table;
        let mut checked = self.passed.fields.load(Ordering::Relaxed).max(table.snapshot);
        let reads_events = table.rows == RowSource::Records;
        for (_, record) in records.iter().filter(|_| table.is_debezium || reads_events) {
            let mark = snapshot_mark(record);
            if mark.id <= checked {
                continue;
            }

            if mark.id > self.passed.types.load(Ordering::Relaxed) {
                let source = self.clone();
                let change = self.client.wait(async move {
                    let client = &source.client;
                    changed_source_column(
                        &client.context,
                        &source.table,
                        &source.projection,
                        client.semantics,
                    )
                    .await
                })?;
                if change.is_some() {
                    return Ok(change);
                }
                if reads_events {
                    self.check_event_fields(mark.id, &self.source_columns()?)?;
                }
                self.passed.types.fetch_max(mark.id, Ordering::Relaxed);
            }

            // The rows also show a missing column to a server that may not read the stored types.
            let Some(mut fields) = snapshot_fields(record) else {
                checked = checked.max(mark.completed());
                continue;
            };
            if reads_events {
                self.check_event_fields(mark.id, &fields)?;
            } else {
                // A column can also be newer than this snapshot.
                fields.extend(self.source_columns()?);
                let mut selected = self.projection.iter().filter_map(|it| table.columns.get(*it));
                if let Some(column) = selected.find(|column| !fields.contains(&column.name)) {
                    let (column, table) = (&column.name, &table.name);
                    return Ok(Some(format!("column {column} of {table} was renamed or dropped")));
                }
            }
            checked = mark.id;
            self.passed.fields.fetch_max(mark.id, Ordering::Relaxed);
        }
        Ok(None)
    }
}
