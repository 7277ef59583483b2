//! Applies the description of a captured table: its columns, under names that PostgreSQL can hold.

use keld_pipes::Item;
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
        for column in table.columns.iter_mut().filter(|_| self.replaces_unsupported) {
            if let Some(name) = replacements::column_name(&column.name) {
                column.name = name;
            }
        }
        table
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
        if !self.replaces_unsupported {
            return Ok(None);
        }
        self.sources.refresh_if_allowed(&self.client).await?;
        let Some(table) = self.sources.known(topic.as_str()) else { return Ok(None) };

        let CapturedTable { columns, former_columns, .. } = &table.captured;
        let mut names = columns.iter().map(|column| &column.name).chain(former_columns);
        let differs = names.any(|name| replacements::column_name(name).is_some());
        Ok(differs.then(|| items.iter().cloned().map(replacements::rename_columns).collect()))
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
        let (name, exists) =
            tables::find_table(connection, (&self.table, topic.as_str()), Some(&source)).await?;
        if !exists {
            // Records may have an earlier key or earlier types, so they create their table.
            if self.creates_tables && source.topic.is_unused {
                self.create_empty(connection, topic, &name, &wanted).await?;
            }
            return Ok(!self.creates_tables || source.topic.is_unused);
        }

        self.inspect(connection, topic, &name).await?;
        if !self.evolves(connection, topic, &[]).await? {
            return Ok(true);
        }
        let columns = tables::columns(connection, &name).await?;
        if let Some(alter) =
            tables::alter_statement(connection, &name, &columns, &source.columns, wanted).await?
        {
            let mark = mark_lost_columns((&self.pipe, topic.as_str()), &name, &source.columns);
            connection.rows(&mark).await?;

            let altered = connection.rows(&alter).await;
            altered.map_err(|error| error.context(format!("cannot alter table {name}")))?;
            tracing::info!(pipe = self.pipe, statement = alter, "altered table {name}");
        }
        Ok(true)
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
