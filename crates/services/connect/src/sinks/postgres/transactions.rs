//! Writes the records of several topics, and their offsets, in one database transaction.
//!
//! Each transaction has `session_replication_role = replica`, as in PostgreSQL's own logical replication.
//! Foreign keys are neither checked nor cascaded, so no record waits for another.

use std::collections::BTreeMap;

use keld_pipes::Item;
use keld_pipes::commit_order::ORDER;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::{TargetTable, new_table};
use keld_types::{Offset, TopicName, TopicPartition};

use super::PostgresSink;
use super::bisection::{Deferral, insert};
use super::copy_state::LockedCopy;
use crate::input_tables::InputTables;
use crate::ordered_sink::rejection;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

const REPLICA_ROLE: &str = "session_replication_role = replica";

/// The reason why a transaction of the source was not written.
#[derive(Debug, thiserror::Error)]
enum TransactionError {
    /// The table, as it was described, does not admit a record.
    #[error("{0}")]
    UnfitTable(PipeError),
    #[error(transparent)]
    Database(#[from] PipeError),
}

/// Fails with the first of the `refused` records of `items`, if there is one.
fn check_refused(
    topic: &TopicName,
    items: &[Item],
    refused: Vec<(usize, String)>,
) -> Result<(), TransactionError> {
    match refused.into_iter().min() {
        Some((index, reason)) => {
            Err(TransactionError::UnfitTable(rejection(topic, &items[index], &reason)))
        }
        None => Ok(()),
    }
}

impl PostgresSink {
    /// Turns foreign keys and triggers off in each transaction of `connection`. Returns the error if
    /// the user may not.
    pub(super) async fn take_replica_role(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<Option<PipeError>, PipeError> {
        let Err(error) = connection.attempt(&format!("SET LOCAL {REPLICA_ROLE}")).await? else {
            connection.set_local(REPLICA_ROLE);
            return Ok(None);
        };

        // The user may have this setting already, without the privilege to change it.
        let role = connection.value("SHOW session_replication_role").await?;
        let privilege = "SET ON PARAMETER session_replication_role";
        Ok((role != "replica").then(|| self.config.suggest_grant(error, privilege)))
    }

    pub(super) fn topic_id(&self, topic: &TopicName) -> &str {
        self.topics.get(topic).map_or("", |(id, _)| id.as_str())
    }

    /// The offset that the database has stored for each partition of the sink, or 0.
    pub(super) async fn stored_offsets(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<BTreeMap<TopicPartition, i64>, PipeError> {
        let query = format!(
            "SELECT concat_ws(' ', topic, part, topic_id), next FROM keld_offsets \
             WHERE pipe = {} AND part >= 0 FOR UPDATE",
            literal(&self.pipe)
        );
        let rows = connection.texts::<2>(&query).await?;
        let rows: BTreeMap<String, String> =
            rows.into_iter().map(|[at, next]| (at, next)).collect();

        let stored = |at: &TopicPartition| {
            let key = format!("{} {} {}", at.topic, at.partition, self.topic_id(&at.topic));
            (at.clone(), rows.get(&key).and_then(|next| next.parse().ok()).unwrap_or(0))
        };
        Ok(self.written.keys().map(stored).collect())
    }

    /// Opens a transaction that excludes other writers of the pipe.
    pub(super) async fn begin_transaction(&mut self) -> Result<PgConnection, PipeError> {
        let mut connection = self.connected().await?;
        let name = literal(&format!("keld pipe {}", self.pipe));
        connection.rows(&format!("BEGIN; SELECT pg_advisory_xact_lock(hashtext({name}))")).await?;
        let stored = self.stored_offsets(&mut connection).await?;
        if stored.values().any(|next| *next == 0) {
            self.check_term(&mut connection).await?;
        }
        if stored != self.written {
            return Err(PipeError::unavailable(
                "keld_offsets has changed: the database was restored, or another pipe has this name",
            ));
        }
        Ok(connection)
    }

    /// Stores `positions` and commits.
    pub(super) async fn commit_transaction(
        &mut self,
        mut connection: PgConnection,
        positions: Vec<(TopicPartition, Offset)>,
    ) -> Result<(), PipeError> {
        let mut statements = Vec::new();
        for (at, next) in positions {
            if self.written.insert(at.clone(), next.get()) != Some(next.get()) {
                statements.push(format!(
                    "INSERT INTO keld_offsets VALUES ({}, {}, {}, {}, {}, '[]') \
                     ON CONFLICT (pipe, topic, part) DO UPDATE \
                     SET topic_id = excluded.topic_id, next = excluded.next, refused = '[]'",
                    literal(&self.pipe),
                    literal(at.topic.as_str()),
                    at.partition,
                    literal(self.topic_id(&at.topic)),
                    next.get()
                ));
            }
        }
        statements.push("COMMIT".to_owned());
        connection.rows(&statements.join("; ")).await?;
        self.release(connection, true);
        Ok(())
    }

    /// Writes records of `topic`, which are in commit order, in the open transaction.
    pub(super) async fn write_in_transaction(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<(), PipeError> {
        connection.rows("SAVEPOINT topic").await?;
        loop {
            let is_cached = self.targets.contains_key(topic);
            match self.write_topic(connection, topic, items).await {
                Ok(()) => break,
                Err(TransactionError::Database(error)) => {
                    return Err(self.explain(topic, error));
                }
                Err(TransactionError::UnfitTable(error)) if !is_cached => return Err(error),
                // The source table may have been altered since the target was described.
                Err(_) => {}
            }
            connection.rows("ROLLBACK TO topic").await?;
            self.targets.remove(topic);
            self.has_moved_rows = false;
            self.has_stale_rows = false;
        }
        connection.rows("RELEASE topic").await?;
        Ok(())
    }

    async fn write_topic(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<(), TransactionError> {
        let Some((oid, mut target)) = self.target(connection, topic, items).await? else {
            return check_refused(topic, items, new_table::unreadable(items));
        };
        if items.iter().all(|item| item.header(ORDER.as_bytes()).is_some()) {
            // Key changes keep using `keld_moved_rows`, where an unordered run may have left a row.
            target.is_ordered |= target.keys.is_empty();
        }
        self.create_moved_rows(connection, &target, items).await?;

        let mut copy =
            LockedCopy::lock(connection, (&self.pipe, topic.as_str()), oid, items).await?;
        if let Some(copy) = &mut copy {
            copy.referrers.clear();
            self.prepare_copy(connection, (copy, &mut target), topic, items).await?;
        }
        let may_sweep = target.has_marks && self.deletes_stale_rows(topic);
        let has_swept =
            write_all(connection, (&target, &self.sources), (topic, items), may_sweep).await?;
        if let Some(copy) = &mut copy {
            copy.state.is_blocked |= has_swept;
            copy.state.is_complete |= has_swept;
            copy.save(connection).await?;
        }
        Ok(())
    }
}

/// Writes all `items` or fails. With `may_sweep`, a row that collides with one that a repeated
/// snapshot has not written deletes all those rows. Returns whether that happened.
async fn write_all(
    connection: &mut PgConnection,
    (target, sources): (&TargetTable, &InputTables),
    (topic, mut items): (&TopicName, &[Item]),
    may_sweep: bool,
) -> Result<bool, TransactionError> {
    let mut has_swept = false;
    loop {
        let deferral = if may_sweep && !has_swept { Deferral::StaleRows } else { Deferral::Never };
        let outcome = insert(connection, target, items, deferral).await?;
        let outcome = outcome.map_err(TransactionError::UnfitTable)?;
        outcome.request_missing_rows(sources, topic);
        check_refused(topic, items, outcome.refused)?;

        let Some((index, _)) = outcome.deferred else { return Ok(has_swept) };
        connection.rows(&target.end_snapshot(&[])).await?;
        has_swept = true;
        items = &items[index..];
    }
}
