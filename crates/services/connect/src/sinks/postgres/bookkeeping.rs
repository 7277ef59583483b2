//! Creates the sink's own tables when they are first needed: `keld_offsets`, `keld_moved_rows` and
//! `keld_stale_rows`.

use keld_pipes::Item;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::{CREATE_MOVED_ROWS, CREATE_STALE_ROWS, TargetTable};
use keld_types::{PartitionIndex, TopicName, TopicPartition};

use super::{PostgresSink, tables};
use crate::connector_traits::SinkContext;
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection};
use crate::sink_positions::PartitionIdentity;
use crate::term_fence::TermFence;

/// The SQL that creates the table in which the sink stores its offsets. The column `refused` lists
/// the records of the last batch that the database rejected. The partition −1 is for `copy_state`,
/// −2 for `own_tables` and −3 for `table_entries`. With −4, `refused` has the term of the pipe's cluster.
const OFFSETS: &str = "CREATE TABLE IF NOT EXISTS keld_offsets (pipe text, topic text, part int, \
                       topic_id text, next bigint, refused text, PRIMARY KEY (pipe, topic, part))";

/// Fails if the sink of `ctx` must not write its database.
pub(crate) async fn probe(ctx: SinkContext) -> Result<(), PipeError> {
    let config = PgConfig::new(&ctx.worker.folders, &ctx.options)?;
    let mut connection = PgConnection::open(&ctx.worker.env, &config, false).await?;
    if connection.value("SELECT to_regclass('keld_offsets') IS NULL").await? == "t" {
        return Ok(());
    }
    check_claim(&mut connection, &ctx.origins.fence, &ctx.pipe.name).await.map(drop)
}

async fn check_claim(
    connection: &mut PgConnection,
    fence: &TermFence,
    pipe: &str,
) -> Result<String, PipeError> {
    let row = format!("keld_offsets WHERE pipe = {} AND part = -4", literal(pipe));
    let found = connection.texts::<1>(&format!("SELECT refused FROM {row}")).await?.pop();
    let [found] = found.unwrap_or_default();
    fence.check(&found, || format!("run `DELETE FROM {row}` in the database")).await?;
    Ok(found)
}

impl PostgresSink {
    /// Ensures that `keld_offsets` exists, and that its offsets refer to this cluster's topics.
    pub(super) async fn prepare_offsets(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<(), PipeError> {
        tables::create(connection, &self.config, "keld_offsets", OFFSETS).await?;
        let found = self.check_term(connection).await?;
        if self.origins.fence.claim(&found).is_none() {
            self.follow_renames(connection).await?;
            return self.inherit_offsets(connection, false).await;
        }

        // A predecessor reads the claim only once its offsets are gone, so both change at once.
        connection.rows("BEGIN").await?;
        let is_new = self.claim(connection).await?;
        self.follow_renames(connection).await?;
        self.inherit_offsets(connection, is_new).await?;
        connection.rows("COMMIT").await.map(drop)
    }

    /// Stores this cluster's term, unless a later one has claimed the pipe's rows. Returns false if
    /// another node of this cluster has stored it.
    async fn claim(&mut self, connection: &mut PgConnection) -> Result<bool, PipeError> {
        loop {
            let found = self.check_term(connection).await?;
            let Some(own) = self.origins.fence.claim(&found) else { return Ok(false) };
            let claim = format!(
                "INSERT INTO keld_offsets VALUES ({}, '', -4, '', 0, {}) ON CONFLICT (pipe, topic, part) \
                 DO UPDATE SET refused = excluded.refused WHERE coalesce(keld_offsets.refused, '') = {} \
                 RETURNING 1",
                literal(&self.pipe),
                literal(&own),
                literal(&found)
            );
            if !connection.rows(&claim).await?.is_empty() {
                return Ok(true);
            }
        }
    }

    /// Fails if a later term has claimed the pipe's rows. Returns the stored claim, which may be empty.
    ///
    /// Such a term has given the offsets its own topic IDs. So only a transaction that finds no offset
    /// for its topic ID must call this, after it has locked that row.
    pub(super) async fn check_term(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<String, PipeError> {
        check_claim(connection, &self.origins.fence, &self.pipe).await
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
    /// the current logs. If the claim `is_new`, all offsets are from earlier terms.
    async fn inherit_offsets(
        &mut self,
        connection: &mut PgConnection,
        is_new: bool,
    ) -> Result<(), PipeError> {
        let lock = if is_new { "FOR UPDATE" } else { "" };
        for topic in &self.from {
            let Some(origin) = self.origins.get(topic) else { continue };
            let rows = format!("pipe = {} AND topic = {}", literal(&self.pipe), literal(topic));
            let stored = format!(
                "SELECT part, topic_id, next FROM keld_offsets WHERE {rows} AND part >= 0 \
                 ORDER BY part {lock}"
            );
            for [index, id, next] in connection.texts(&stored).await? {
                let index = PartitionIndex::new(index.parse().map_err(PipeError::data)?);
                let partition = TopicPartition::new(TopicName::new(topic.as_str()), index);
                let identity = PartitionIdentity::new(&partition, origin.id.clone(), &self.origins);
                let note = format!("{id} {next}");
                let former = identity.before_failback(&note).filter(|_| is_new);
                if former.is_none() && !origin.shared.contains_key(&id) {
                    continue;
                }

                let note = former.unwrap_or(note);
                if let Some(surplus) = identity.surplus(&note) {
                    self.origins.fence.report_surplus(&partition, surplus).await?;
                }
                let update = format!(
                    "UPDATE keld_offsets SET topic_id = {}, refused = '[]', next = {} \
                     WHERE {rows} AND part = {index} AND topic_id = {}",
                    literal(&origin.id),
                    identity.position(&note),
                    literal(&id)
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
