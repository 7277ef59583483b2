//! Follows the columns that a source has renamed, dropped or excluded, and its renamed tables.
//!
//! A snapshot follows each such change. Its rows lack a lost column, which empties that column in a
//! table that the sink may not alter.

use std::collections::BTreeSet;

use keld_pipes::postgres::{identifier, literal, quoted};
use keld_types::TopicName;

use super::table_entries::TableEntry;
use super::{PostgresSink, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::{CapturedTable, TableEnd};

/// The maximum number of renames of one table that the sink follows at once.
const RENAMES_MAX: usize = 16;

impl PostgresSink {
    /// Renames the columns of the table `name` as `source` has if the table `evolves`, and drops those
    /// that it has lost if `sink.auto.alter` applies. The table's own columns stay.
    pub(super) async fn follow_lost_columns(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        name: &str,
        (source, evolves): (&CapturedTable, bool),
    ) -> Result<(), PipeError> {
        if source.lost_columns.is_empty() || !self.keeps_columns(source) || self.shares_table(topic)
        {
            return Ok(());
        }
        let entry = TableEntry::parse(&self.inspect(connection, topic, name).await?.entry);
        let key = connection.primary_key(name).await?;
        let columns = tables::columns(connection, name).await?;
        let mut columns: BTreeSet<String> = columns.into_iter().map(|it| it.name).collect();

        for (old, new) in &source.lost_columns {
            if !columns.contains(old) || !entry.fields.contains(old) {
                continue;
            }
            let action = match new.as_ref().filter(|new| !columns.contains(*new)) {
                Some(new) if evolves => {
                    columns.insert(new.clone());
                    format!("RENAME COLUMN {} TO {}", identifier(old), identifier(new))
                }
                None if self.covers(self.rules.alter, topic) && !key.contains(old) => {
                    format!("DROP COLUMN {}", identifier(old))
                }
                _ => continue,
            };

            // Another node may have been first, and a column that a view needs is only emptied.
            let block = format!(
                "BEGIN ALTER TABLE {} {action}; \
                 EXCEPTION WHEN undefined_column OR dependent_objects_still_exist THEN NULL; END",
                quoted(name)
            );
            let altered = connection.rows(&format!("DO {}", literal(&block))).await;
            altered.map_err(|error| error.context(format!("cannot alter table {name}")))?;
            tracing::info!(pipe = self.pipe, action, "altered table {name}");
        }
        Ok(())
    }

    /// The input topic that now has the changes of the renamed table of `topic`.
    pub(super) fn successor(&self, topic: &str) -> Option<TopicName> {
        let next = |topic: &String| match self.sources.known(topic)?.captured.end.clone()? {
            TableEnd::Renamed { topic } => Some(topic),
            TableEnd::Dropped => None,
        };
        let last = std::iter::successors(next(&topic.to_owned()), next).take(RENAMES_MAX).last()?;
        self.from.contains(&last).then(|| TopicName::new(last.as_str()))
    }

    /// Gives the missing table `name` of `topic` the rows, columns and indexes of the pipe's own copy
    /// under the source table's former name. Returns whether there was one.
    pub(super) async fn take_over(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        name: &str,
    ) -> Result<bool, PipeError> {
        // Only a repeated snapshot removes the rows that the former topic has not deleted yet.
        if self.sources.known(topic.as_str()).is_none_or(|it| it.captured.snapshot == 0) {
            return Ok(false);
        }
        let formers = self.from.iter().filter(|it| self.successor(it).as_ref() == Some(topic));
        let formers: Vec<TopicName> = formers.map(|it| TopicName::new(it.as_str())).collect();

        let (schema, new) = name.rsplit_once('.').unwrap_or(("", name));
        for former in formers {
            let old = self.claim_table(connection, &former).await?;
            let version = self.inspect(connection, &former, &old).await?;
            if version.oid == 0
                || !self.covers(self.rules.alter, &former)
                || !self.deletes_stale_rows(&former)
                || old.rsplit_once('.').map_or("", |(schema, _)| schema) != schema
            {
                continue;
            }

            let fields = TableEntry::parse(&version.entry).fields;
            self.update_entry(connection, topic, |it| it.fields.extend(fields.iter().cloned()))
                .await?;
            let rename =
                format!("ALTER TABLE IF EXISTS {} RENAME TO {}", quoted(&old), quoted(new));
            let renamed = connection.rows(&rename).await;
            renamed.map_err(|error| error.context(format!("cannot rename table {old}")))?;
            tracing::info!(pipe = self.pipe, "renamed table {old} to {name}");
            return Ok(true);
        }
        Ok(false)
    }

    /// Implements `Sink::follow_rename`.
    pub(super) async fn adopt_name(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
    ) -> Result<bool, PipeError> {
        let Some(successor) = self.successor(topic.as_str()) else { return Ok(false) };
        let old = self.claim_table(connection, topic).await?;
        let new = self.claim_table(connection, &successor).await?;
        if !tables::exists(connection, &new).await? {
            self.take_over(connection, &successor, &new).await?;
        }
        Ok(old == new || !tables::exists(connection, &old).await?)
    }
}
