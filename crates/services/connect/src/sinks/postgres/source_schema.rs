//! Applies the description of a captured table: its columns, under names that PostgreSQL can hold.

use std::collections::BTreeSet;

use keld_pipes::Item;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::{Column, literal, replacements};
use keld_types::TopicName;

use super::copy_state::{CopyState, mark_lost_columns};
use super::{PostgresSink, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::CapturedTable;
use crate::source_offsets::to_value;

impl PostgresSink {
    fn renamed(&self, table: &CapturedTable) -> CapturedTable {
        let mut table = table.clone();
        if self.replaces_unsupported {
            let replace = |name: String| replacements::column_name(&name).unwrap_or(name);
            for column in &mut table.columns {
                column.name = replace(std::mem::take(&mut column.name));
            }
            let lost = std::mem::take(&mut table.lost_columns).into_iter();
            table.lost_columns = lost.map(|(old, new)| (replace(old), new.map(replace))).collect();
        }
        table
    }

    /// Whether the sink's records have the columns of `source`, because neither pipe has transforms.
    pub(super) fn keeps_columns(&self, source: &CapturedTable) -> bool {
        self.definition.steps.is_empty() && source.topic.has_same_columns
    }

    /// The table whose changes go to `topic`, with the column names of its copy.
    pub(super) async fn source(
        &mut self,
        topic: &TopicName,
    ) -> Result<Option<CapturedTable>, PipeError> {
        let table = self.sources.current(&self.client, topic.as_str()).await?;
        Ok(table.map(|table| self.renamed(&table.captured)))
    }

    /// Returns `items` with the column names of the copy, if those differ.
    pub(super) async fn with_column_names(
        &mut self,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<Option<Vec<Item>>, PipeError> {
        if self.replaces_unsupported {
            self.sources.refresh_if_allowed(&self.client).await?;
        }
        let Some(table) = self.sources.known(topic.as_str()) else { return Ok(None) };
        let source = &table.captured;

        let mut names = source.columns.iter().map(|it| &it.name).chain(&source.former_columns);
        let replaces = self.replaces_unsupported
            && names.any(|name| replacements::column_name(name).is_some());
        // The records of a snapshot that began after the last migration have no lost names.
        let may_have_lost = !source.lost_columns.is_empty()
            && self.keeps_columns(source)
            && items.first().is_some_and(|first| {
                SnapshotMark::of(&first.headers).id < source.snapshot || !source.fits_snapshot()
            });
        if !replaces && !may_have_lost {
            return Ok(None);
        }

        let rename = |name: &str| {
            let name = match source.lost_columns.get(name).filter(|_| may_have_lost) {
                Some(new) => new.as_deref()?,
                None => name,
            };
            let replacement = replacements::column_name(name).filter(|_| replaces);
            Some(replacement.unwrap_or_else(|| name.to_owned()))
        };
        Ok(Some(items.iter().map(|it| replacements::rename_columns(it.clone(), rename)).collect()))
    }

    /// Implements `Sink::follow_schema`.
    pub(super) async fn adopt_schema(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        source: &CapturedTable,
    ) -> Result<bool, PipeError> {
        if self.shares_table(topic) {
            return Ok(true);
        }
        if self.may_be_create_only(connection).await? {
            return Ok(false);
        }

        let source = self.renamed(source);
        let wanted: Vec<Column> =
            source.columns.iter().map(|it| Column { of: it.of.portable(), ..it.clone() }).collect();
        let name = self.claim_table(connection, topic).await?;
        if !tables::exists(connection, &name).await?
            && !self.take_over(connection, topic, &name).await?
        {
            // Records may have an earlier key or earlier types, so they create their table.
            if self.creates_tables && source.topic.is_unused {
                self.create_empty(connection, topic, &name, &wanted).await?;
            }
            return Ok(!self.creates_tables || source.topic.is_unused);
        }

        self.inspect(connection, topic, &name).await?;
        let evolves = self.evolves(connection, topic, &[]).await?;
        self.follow_lost_columns(connection, topic, &name, (&source, evolves)).await?;
        let columns = tables::columns(connection, &name).await?;
        if evolves
            && let Some(alter) =
                tables::alter_statement(connection, &name, &columns, &source.columns, wanted)
                    .await?
        {
            let mark = mark_lost_columns((&self.pipe, topic.as_str()), &name, &source.columns);
            connection.rows(&mark).await?;

            let altered = connection.rows(&alter).await;
            altered.map_err(|error| error.context(format!("cannot alter table {name}")))?;
            tracing::info!(pipe = self.pipe, statement = alter, "altered table {name}");
        }
        self.note_source_fields(connection, topic, &name, &source.columns).await?;
        Ok(true)
    }

    /// Notes that `topic` fills the `source` columns of the table `name`, before any row has them.
    async fn note_source_fields(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        name: &str,
        source: &[Column],
    ) -> Result<(), PipeError> {
        let columns = tables::columns(connection, name).await?;
        let columns: BTreeSet<String> = columns.into_iter().map(|it| it.name).collect();
        let fields = source.iter().map(|it| (it.name.clone(), None)).collect();
        self.note_fields(connection, topic, (name, &columns), fields).await
    }

    /// Creates the table `name` together with its state, without which it could not be rebuilt.
    async fn create_empty(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        name: &str,
        columns: &[Column],
    ) -> Result<(), PipeError> {
        let Some(statement) = tables::create_statement(connection, name, columns).await? else {
            return Ok(());
        };
        connection.rows("BEGIN").await?;
        self.create(connection, name, &statement).await?;
        self.note_source_fields(connection, topic, name, columns).await?;

        let oid = self.inspect(connection, topic, name).await?.oid;
        let mut key: Vec<String> =
            columns.iter().filter(|it| it.is_key).map(|it| it.name.clone()).collect();
        key.sort_unstable();
        let insert = format!(
            "INSERT INTO keld_offsets VALUES ({}, {}, -1, '', 0, {}) ON CONFLICT DO NOTHING; COMMIT",
            literal(&self.pipe),
            literal(topic.as_str()),
            literal(&to_value(&CopyState::rebuilt(oid, key, 0)).to_string())
        );
        connection.rows(&insert).await.map(drop)
    }
}
