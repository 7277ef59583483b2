//! Creates the sink's own tables when they are first needed: `keld_offsets`, `keld_moved_rows` and
//! `keld_stale_rows`.

use keld_pipes::Item;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::{CREATE_MOVED_ROWS, CREATE_STALE_ROWS, TargetTable};

use super::{PostgresSink, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// The SQL that creates the table in which the sink stores its offsets. The column `refused` lists
/// the records of the last batch that the database rejected. The partition −1 is for `copy_state`,
/// −2 for `own_tables` and −3 for `table_entries`.
const OFFSETS: &str = "CREATE TABLE IF NOT EXISTS keld_offsets (pipe text, topic text, part int, \
                       topic_id text, next bigint, refused text, PRIMARY KEY (pipe, topic, part))";

impl PostgresSink {
    /// Ensures that `keld_offsets` exists, and that its offsets refer to this cluster's topics.
    pub(super) async fn prepare_offsets(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<(), PipeError> {
        tables::create(connection, &self.config, "keld_offsets", OFFSETS).await?;
        self.follow_renames(connection).await?;
        self.inherit_offsets(connection).await
    }

    /// Moves the rows of each renamed topic to its new name, so that its table stays the sink's own.
    async fn follow_renames(&mut self, connection: &mut PgConnection) -> Result<(), PipeError> {
        let renames = self.origins.progress.renames.iter();
        for (from, to) in renames.filter(|(from, _)| !self.from.contains(from)) {
            let (pipe, from, to) = (literal(&self.pipe), literal(from), literal(to));
            let update = format!(
                "UPDATE keld_offsets SET topic = {to} WHERE pipe = {pipe} AND topic = {from} \
                 AND NOT EXISTS (SELECT FROM keld_offsets WHERE pipe = {pipe} AND topic = {to})"
            );
            connection.rows(&update).await?;
        }
        Ok(())
    }

    /// Converts the offsets that the pipe stored in another cluster, or before a truncation, to those of
    /// the current logs.
    async fn inherit_offsets(&mut self, connection: &mut PgConnection) -> Result<(), PipeError> {
        for topic in &self.from {
            let Some(origin) = self.origins.get(topic) else { continue };
            for (source_id, ends) in &origin.shared {
                let update = format!(
                    "UPDATE keld_offsets SET topic_id = {}, refused = '[]', \
                     next = least(next, coalesce((ARRAY{ends:?}::bigint[])[part + 1], 0)) \
                     WHERE pipe = {} AND topic = {} AND topic_id = {}",
                    literal(&origin.id),
                    literal(&self.pipe),
                    literal(topic),
                    literal(source_id)
                );
                connection.rows(&update).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn create_moved_rows(
        &mut self,
        connection: &mut PgConnection,
        target: &TargetTable,
        items: &[Item],
    ) -> Result<(), PipeError> {
        if !self.has_moved_rows && target.needs_moved_rows(items) {
            tables::create(connection, &self.config, "keld_moved_rows", CREATE_MOVED_ROWS).await?;
            self.has_moved_rows = true;
        }
        Ok(())
    }

    pub(super) async fn create_stale_rows(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<(), PipeError> {
        if !self.has_stale_rows {
            tables::create(connection, &self.config, "keld_stale_rows", CREATE_STALE_ROWS).await?;
            self.has_stale_rows = true;
        }
        Ok(())
    }
}
