//! Describes what no row shows: the states of tables, the columns of tables without a snapshot, and
//! new columns of tables without changes.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::postgres::{Column, PgOutputDecoder, Table, TableShape, WalPosition, literal};
use keld_pipes::source_lag::BEHIND_DATABASE;
use keld_pipes::{TableState, TableStatuses};

use super::Session;
use super::checkpoint::{Checkpoint, NewColumns, unquoted};
use super::slot::wal_end;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::{
    CapturedTable, TableEnd, WITHOUT_SNAPSHOT, is_extension, note_abandoned,
};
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
        let lsn = wal_end(control).await?;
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
        self.checkpoint.position = Some(WalPosition::of_new_slot(lsn));
        self.checkpoint.save().await
    }

    /// Reads which type is `citext`, and notes that in the descriptions that lack it.
    pub(super) async fn describe_citext(&mut self) -> Result<(), PipeError> {
        let found = self.control.texts::<1>("SELECT oid FROM pg_type WHERE typname = 'citext'");
        let types = found.await?.into_iter().filter_map(|[oid]| oid.parse().ok()).collect();
        let checkpoint = &mut self.checkpoint;
        checkpoint.citext_types = Some(types);

        let outdated =
            checkpoint.tables.iter().filter(|(_, it)| it.citext != checkpoint.citext_of(it));
        for (topic, table) in
            Vec::from_iter(outdated.map(|(topic, it)| (topic.clone(), it.clone())))
        {
            checkpoint.store_table(&topic, table);
        }
        Ok(())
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
    pub(super) fn citext_of(&self, table: &CapturedTable) -> Option<u32> {
        let Some(types) = &self.citext_types else { return table.citext };
        table.columns.iter().map(|it| it.of.id).find(|id| types.contains(id))
    }

    /// Tells sinks which former columns of the table of `topic` the catalog lacks too, or are excluded.
    /// The WAL alone cannot tell, because it omits generated columns and is sometimes sent again.
    pub(super) fn note_lost_columns(&mut self, topic: &str) {
        let table = self.tables.get_mut(topic).filter(|it| !it.former_columns.is_empty());
        let Some(table) = table else { return };
        let name = table.qualified_name();
        let mut shapes = self.shapes.iter().filter(|(_, shape)| !shape.columns.is_empty());
        let Some((_, shape)) = shapes.find(|(quoted, _)| unquoted(quoted) == name) else { return };

        let is_lost = |old: &str| !shape.has_column(old) || self.exclusions.has_column(&name, old);
        let is_renamed = |old: &str, new: &str| shape.renamed_columns.get(old) == Some(new);
        if table.note_lost_columns(is_lost, is_renamed) {
            self.unsaved.push(table.position(topic));
        }
    }

    /// The topic that the table `SCHEMA.TABLE` has, or will get.
    fn topic_of(&self, decoder: &PgOutputDecoder, table: &str) -> String {
        let usual = table_named(decoder, table, Vec::new()).topic;
        let mut own = self.tables.iter().filter(|(topic, _)| topic.starts_with(&usual));
        own.find(|(_, it)| it.qualified_name() == table)
            .map_or(usual.clone(), |(topic, _)| topic.clone())
    }

    /// Finds out what became of the table `SCHEMA.TABLE`, which no longer exists under that name.
    fn end_of(&self, decoder: &PgOutputDecoder, table: &str) -> TableEnd {
        let old = self.shapes.iter().find(|(name, _)| unquoted(name) == table);
        let oid = old.and_then(|(_, shape)| shape.renamed_table);
        let oid = oid.filter(|oid| self.published.contains(oid));
        match self.shapes.iter().find(|(name, it)| Some(it.oid) == oid && !self.excludes(name)) {
            Some((name, _)) => TableEnd::Renamed { topic: self.topic_of(decoder, &unquoted(name)) },
            None => TableEnd::Dropped,
        }
    }

    /// Tells sinks which topics the source no longer writes, and which tables and columns are gone.
    /// The caller must save the checkpoint.
    pub(super) async fn note_removals(
        &mut self,
        control: &mut PgConnection,
        decoder: &PgOutputDecoder,
    ) -> Result<(), PipeError> {
        let shapes = self
            .shapes
            .iter()
            .filter(|(name, shape)| self.published.contains(&shape.oid) && !self.excludes(name));
        let names: BTreeSet<String> = shapes.map(|(name, _)| unquoted(name)).collect();

        let mut captured = BTreeSet::new();
        let mut others = Vec::new();
        for (topic, table) in &self.tables {
            let Some((schema, name)) = table.name.clone() else { continue };
            // A topic may have an earlier prefix, or end with a hash.
            let usual = decoder.new_table(schema.clone(), name.clone(), Vec::new()).topic;
            if names.contains(&table.qualified_name()) && topic.starts_with(&usual) {
                captured.insert(topic.clone());
            } else if !table.topic.is_unused && !self.exclusions.has_table(&table.qualified_name())
            {
                others.push(format!(
                    "({})",
                    [topic, &schema, &name].map(|it| literal(it)).join(", ")
                ));
            }
        }

        let mut ends = BTreeMap::new();
        if !others.is_empty() {
            let query = format!(
                "SELECT topic, s || '.' || t FROM (VALUES {}) v (topic, s, t) WHERE NOT EXISTS (\
                 SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
                 WHERE n.nspname = s::name AND c.relname = t::name AND c.relkind IN ('r', 'p'))",
                others.join(", ")
            );
            let gone = control.texts(&query).await?.into_iter();
            ends.extend(gone.map(|[topic, table]| (topic, self.end_of(decoder, &table))));
        }
        self.unsaved.extend(note_abandoned(&mut self.tables, &captured, &ends));
        captured.iter().for_each(|topic| self.note_lost_columns(topic));
        Ok(())
    }

    /// Reports the state of each table.
    pub(super) fn report_tables(&self, decoder: &PgOutputDecoder) {
        let mut topics: BTreeMap<String, String> =
            self.tables.iter().map(|(topic, it)| (it.qualified_name(), topic.clone())).collect();
        let mut statuses = TableStatuses::default();
        for (name, shape) in self.shapes.iter().filter(|(name, _)| !self.excludes(name)) {
            if !self.published.contains(&shape.oid) {
                continue;
            }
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
                None if self.lag.is_behind() => (TableState::Behind, BEHIND_DATABASE),
                None => (TableState::Current, if lacks_snapshot { WITHOUT_SNAPSHOT } else { "" }),
            };
            statuses.raise(&topic, state, reason).table = table;
            if let Some((state, reason)) = self.unpublished.state(shape.oid) {
                statuses.raise(&topic, state, reason);
            }
        }
        for table in self.unpublished.unlogged.iter().map(|name| unquoted(name)) {
            let reason = "it is unlogged or foreign, so PostgreSQL sends none of its changes: run \
                          ALTER TABLE … SET LOGGED, or add it to source.exclude.tables";
            topics.remove(&table);
            let topic = self.topic_of(decoder, &table);
            statuses.raise(&topic, TableState::Failed, reason).table = table;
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
