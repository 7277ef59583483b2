//! Describes what no row shows: the states of tables, the columns of tables without a snapshot, and
//! new columns of tables without changes.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::postgres::{Column, PgOutputDecoder, Table, TableShape, WalPosition};
use keld_pipes::{TableState, TableStatuses};

use super::Session;
use super::checkpoint::{Checkpoint, NewColumns, unquoted};
use super::slot::parse_lsn;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::{WITHOUT_SNAPSHOT, is_extension, note_abandoned};
use crate::status::TableReporter;

/// The columns of `shape` that `old` lacks or has with another type.
async fn columns_since(
    control: &mut PgConnection,
    old: &TableShape,
    shape: &TableShape,
) -> Result<Vec<Column>, PipeError> {
    let mut columns = Vec::new();
    for column in &shape.columns {
        if !old.columns.iter().any(|it| it.name == column.name && it.of == column.of) {
            let mut of = column.of;
            control.resolve_domain(&mut of).await?;
            columns.push(Column { name: column.name.clone(), of, is_key: column.is_key });
        }
    }
    Ok(columns)
}

fn table_named(decoder: &PgOutputDecoder, qualified: &str, columns: Vec<Column>) -> Table {
    let (schema, name) = qualified.split_once('.').unwrap_or_default();
    decoder.new_table(schema.to_owned(), name.to_owned(), columns)
}

impl NewColumns {
    pub(super) async fn find(
        control: &mut PgConnection,
        name: &str,
        (old, shape): (&TableShape, &TableShape),
    ) -> Result<Option<Self>, PipeError> {
        let columns = columns_since(control, old, shape).await?;
        if columns.is_empty() {
            return Ok(None);
        }
        let query = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
                     ELSE pg_current_wal_flush_lsn() END";
        let lsn = parse_lsn(&control.value(query).await?)?;
        let created = (old.oid != shape.oid).then_some(shape.oid);
        Ok(Some(Self { table: unquoted(name), columns, lsn, created }))
    }
}

impl Session<'_> {
    /// Starts at `lsn` without the existing rows, for `source.snapshot.initial=false`.
    pub(super) async fn skip_snapshot(&mut self, lsn: u64) -> Result<(), PipeError> {
        for (name, shape) in self.checkpoint.shapes.clone() {
            let columns = columns_since(&mut self.control, &TableShape::default(), &shape).await?;
            let mut table = table_named(&self.changes, &unquoted(&name), columns);
            self.checkpoint.describe_table(&mut table);
            if let Some(mut description) = self.checkpoint.tables.remove(&table.topic) {
                description.topic.lacks_snapshot = true;
                self.checkpoint.store_table(&table.topic, description);
            }
        }
        self.checkpoint.position = Some(WalPosition { end: lsn, ..WalPosition::default() });
        self.checkpoint.save().await
    }

    /// Describes the columns that were added before `lsn`, up to which the stream is written.
    pub(super) fn describe_new_columns(&mut self, lsn: u64) {
        let due: Vec<_> = self.checkpoint.new_columns.extract_if(.., |it| it.lsn <= lsn).collect();
        for new in due {
            let mut tables = self.checkpoint.tables.values();
            let known = tables.find(|it| it.qualified_name() == new.table);
            if let Some(oid) = new.created {
                // A row or a snapshot describes the table itself.
                if known.is_none() && !self.checkpoint.pending.contains(&oid) {
                    let mut table = table_named(&self.changes, &new.table, new.columns);
                    self.checkpoint.describe_table(&mut table);
                }
                continue;
            }

            let Some(known) = known else { continue };
            let mut columns = known.columns.clone();
            for column in
                new.columns.into_iter().filter(|it| !known.former_columns.contains(&it.name))
            {
                match columns.iter_mut().find(|it| it.name == column.name) {
                    Some(old) => old.of = column.of,
                    None => columns.push(column),
                }
            }
            if let Some((schema, name)) =
                known.name.clone().filter(|_| is_extension(&known.columns, &columns))
            {
                self.checkpoint.describe_table(&mut self.changes.new_table(schema, name, columns));
            }
        }
    }
}

impl Checkpoint<'_> {
    /// Tells sinks which topics the source no longer writes. The caller must save the checkpoint.
    pub(super) fn note_abandoned_topics(&mut self, decoder: &PgOutputDecoder) {
        let shapes = self.shapes.iter().filter(|(name, shape)| {
            self.published.contains_key(&shape.oid) && !self.excludes(name)
        });
        let names: BTreeSet<String> = shapes.map(|(name, _)| unquoted(name)).collect();

        let mut captured = BTreeSet::new();
        for (topic, table) in &self.tables {
            let Some((schema, name)) = table.name.clone() else { continue };
            // A topic may have an earlier prefix, or end with a hash.
            let usual = decoder.new_table(schema, name, Vec::new()).topic;
            if names.contains(&table.qualified_name()) && topic.starts_with(&usual) {
                captured.insert(topic.clone());
            }
        }
        self.unsaved.extend(note_abandoned(&mut self.tables, &captured));
    }

    /// Reports the state of each table.
    pub(super) fn report_tables(&self, decoder: &PgOutputDecoder) {
        let mut topics: BTreeMap<String, String> =
            self.tables.iter().map(|(topic, it)| (it.qualified_name(), topic.clone())).collect();
        let mut statuses = TableStatuses::default();
        for (name, shape) in self.shapes.iter().filter(|(name, _)| !self.excludes(name)) {
            let Some(has_identity) = self.published.get(&shape.oid) else { continue };
            let table = unquoted(name);
            let topic = topics
                .remove(&table)
                .unwrap_or_else(|| table_named(decoder, &table, Vec::new()).topic);
            let lacks_snapshot = self.tables.get(&topic).is_some_and(|it| it.topic.lacks_snapshot);
            let (state, reason) = match self.positions.defects.first(&topic) {
                _ if self.pending.contains(&shape.oid) => {
                    (TableState::Copying, self.snapshot_error.trim_start_matches(": "))
                }
                Some(reason) => (TableState::Failed, reason),
                None if !has_identity => {
                    (TableState::Current, "only inserts are captured: add a primary key")
                }
                None => (TableState::Current, if lacks_snapshot { WITHOUT_SNAPSHOT } else { "" }),
            };
            statuses.raise(&topic, state, reason).table = table;
        }

        topics.retain(|_, topic| {
            self.tables.get(topic.as_str()).is_none_or(|it| !it.topic.is_retired())
        });
        for (table, topic) in topics {
            statuses
                .raise(&topic, TableState::Behind, "it is dropped or no longer captured")
                .table = table;
        }
        self.ctx.report.set_tables(TableReporter::Source, statuses);
    }
}
