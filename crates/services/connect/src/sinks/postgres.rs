//! The `postgres` sink: upserts and deletes rows by primary key.
//!
//! Offsets are stored in the table `keld_offsets`, in the same transaction as the rows, so
//! redelivered records are skipped, and a database that was restored gets its lost records again.
//!
//! `partition_order` writes each partition on its own, so a record may have to wait for those of
//! others. With `sink.transactions=true`, `database_copy::ordered` writes in commit order instead.

mod bisection;
mod bookkeeping;
mod change_logs;
mod copy_state;
mod ordered;
mod own_tables;
mod partition_order;
mod privileges;
mod rebuild;
mod renames;
mod review;
mod settings;
mod source_schema;
mod table_entries;
mod table_names;
mod tables;
mod target;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_env::{Env, Monotonic};
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::literal;
use keld_pipes::postgres_upsert::{TargetTable, ValueRules, new_table};
use keld_pipes::replay::RowIdentity;
use keld_pipes::{Item, Pipe, PipeDirection, TableStatuses};
use keld_types::{GroupId, Offset, TopicName, TopicPartition};
use serde_json::{Value, json};

use self::bisection::Insertion;
pub(crate) use self::bookkeeping::probe;
use self::copy_state::LockedCopy;
pub(crate) use self::ordered::open_ordered;
use self::own_tables::TableRules;
use self::settings::KIND;
pub(crate) use self::table_entries::find_table;
pub(crate) use self::table_names::is_one_table;
pub(crate) use self::tables::check;
use self::target::CachedTarget;
use crate::connector_traits::{
    Batch, Review, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome,
};
use crate::input_tables::InputTables;
use crate::pipe_context::group_id;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;
use crate::postgres::{PgConfig, PgConnection};
use crate::schema_decoding::Decoding;
use crate::sink_positions::{PartitionIdentity, TopicOrigins, position_note};
use crate::sink_progress::TopicEnds;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

/// The timeout for a statement, below the consumer's maximum poll interval.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(240);

struct PostgresSink {
    env: Env,
    client: keld_client::Client,
    pipe: String,
    group: GroupId,
    config: PgConfig,
    table: String,
    from: Vec<String>,
    definition: Arc<Pipe>,
    /// The tables of the topics, for messages.
    names: BTreeMap<TopicName, String>,
    connection: Option<PgConnection>,
    /// The ID and partition count of each input topic. A changed ID reveals a recreated topic.
    topics: BTreeMap<TopicName, (String, usize)>,
    origins: Arc<TopicOrigins>,
    sources: Arc<InputTables>,
    creates_tables: bool,
    rules: TableRules,
    /// The topics whose tables the pipe created, and nothing else writes.
    own_tables: BTreeSet<TopicName>,
    /// The topics whose tables the pipe is about to create.
    uncreated: BTreeSet<TopicName>,
    /// Whether the rows of each topic had a key at its last write. Unlike the stored state of a
    /// copy, this outlives a failed transaction.
    source_keys: BTreeMap<TopicName, bool>,
    /// Why the user may not turn foreign keys and triggers off for whole transactions.
    replica_role_error: Option<PipeError>,
    /// Whether the table `keld_moved_rows` is known to exist.
    has_moved_rows: bool,
    /// Whether the table `keld_stale_rows` is known to exist.
    has_stale_rows: bool,
    /// The setting `sink.transactions`.
    is_transactional: bool,
    value_rules: ValueRules,
    replaces_unsupported: bool,
    foreign_key_wait: Duration,
    /// For each partition with a deferred record: its offset, and when it was first deferred.
    waiting: BTreeMap<TopicPartition, (i64, Monotonic)>,
    targets: BTreeMap<TopicName, CachedTarget>,
    /// For each assigned partition, the offset that the database is known to have stored.
    written: BTreeMap<TopicPartition, i64>,
    /// When the sink last wrote rows of an incomplete snapshot, or its last row, for each topic.
    snapshot_rows_at: BTreeMap<TopicName, Monotonic>,
    /// For each topic, the ID of its newest complete snapshot, and offsets that follow all its rows.
    snapshot_ends: BTreeMap<TopicName, (i64, TopicEnds)>,
    /// When the next review of the database is due.
    review_at: Monotonic,
    /// Why a copy differed from its source at the last review.
    difference: Option<String>,
    /// The tables that differed at the last review.
    differing: TableStatuses,
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move {
        let mut sink = PostgresSink::new(&ctx)?;
        let connection = sink.connected().await?;
        sink.release(connection, true);
        Ok(Box::new(sink) as Box<dyn Sink>)
    })
}

impl PostgresSink {
    fn new(ctx: &SinkContext) -> Result<Self, PipeError> {
        Ok(Self {
            env: ctx.worker.env.clone(),
            client: ctx.worker.client.clone(),
            pipe: ctx.pipe.name.clone(),
            group: group_id(&ctx.pipe),
            config: PgConfig::new(&ctx.worker.folders, &ctx.options)?,
            table: ctx.options.text("table").to_owned(),
            from: match &ctx.pipe.way {
                PipeDirection::Out { from, .. } => from.clone(),
                PipeDirection::In { .. } => Vec::new(),
            },
            definition: Arc::clone(&ctx.pipe),
            names: BTreeMap::new(),
            connection: None,
            topics: BTreeMap::new(),
            origins: Arc::clone(&ctx.origins),
            creates_tables: ctx.options.is("auto.create"),
            rules: TableRules::new(&ctx.options)?,
            own_tables: BTreeSet::new(),
            uncreated: BTreeSet::new(),
            source_keys: BTreeMap::new(),
            replica_role_error: None,
            has_moved_rows: false,
            has_stale_rows: false,
            is_transactional: ctx.options.is("transactions"),
            value_rules: ValueRules {
                is_exact: ctx.options.is("exact"),
                uses_logical_types: ctx.pipe.uses_logical_types,
                replaces_nul: ctx.options.text("unsupported") == "replace",
            },
            foreign_key_wait: Duration::from_millis(ctx.options.number("foreign.key.wait.ms")),
            waiting: BTreeMap::new(),
            targets: BTreeMap::new(),
            written: BTreeMap::new(),
            snapshot_rows_at: BTreeMap::new(),
            snapshot_ends: BTreeMap::new(),
            review_at: Monotonic::default(),
            difference: None,
            differing: TableStatuses::default(),
            sources: Arc::clone(&ctx.tables),
            replaces_unsupported: ctx.options.text("unsupported") == "replace",
        })
    }

    async fn connected(&mut self) -> Result<PgConnection, PipeError> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let mut connection = PgConnection::open(&self.env, &self.config, false).await?;
        connection.set_local("lock_timeout = '30s'");
        if self.is_transactional {
            self.replica_role_error = self.take_replica_role(&mut connection).await?;
        }
        connection.timeout = Some(STATEMENT_TIMEOUT);
        self.prepare_offsets(&mut connection).await?;
        Ok(connection)
    }

    fn table_of(&self, topic: &TopicName) -> String {
        let usual = || table_names::table_name(&self.table, topic.as_str());
        self.names.get(topic).cloned().unwrap_or_else(usual)
    }

    /// Keeps the connection after a success. Dropping it rolls its transaction back, and the next
    /// one may reach a database with other tables.
    fn release(&mut self, connection: PgConnection, is_ok: bool) {
        if is_ok {
            self.connection = Some(connection);
        } else {
            self.targets.clear();
            (self.has_moved_rows, self.has_stale_rows) = (false, false);
        }
    }

    /// Identifies this pipe and `topic` among all pipes that write to the database.
    fn owner_of(&self, topic: &TopicName) -> String {
        format!("{}/{topic}", self.pipe)
    }

    /// Whether another topic of the pipe is written to the same table.
    fn shares_table(&self, topic: &TopicName) -> bool {
        is_one_table(&self.table) && self.from.iter().any(|other| other != topic.as_str())
    }

    fn deletes_stale_rows(&self, topic: &TopicName) -> bool {
        self.covers(self.rules.snapshot_delete, topic) && !self.shares_table(topic)
    }

    /// Follows the snapshots in `items`, and completes `target` with the state of its `copy`.
    /// Fails if the table must not be written.
    async fn prepare_copy(
        &mut self,
        connection: &mut PgConnection,
        (copy, target): (&mut LockedCopy, &mut TargetTable),
        topic: &TopicName,
        items: &[Item],
    ) -> Result<(), PipeError> {
        self.source_keys.insert(topic.clone(), copy.state.has_source_key() == Some(true));

        if !target.keys.is_empty() {
            target.referrers = std::mem::take(&mut copy.referrers);
        }
        copy.state.has_marks |= !target.referrers.is_empty();
        let was_complete = copy.state.is_complete;
        let start =
            copy.follow_snapshot(connection, target, items, self.deletes_stale_rows(topic)).await?;
        target.has_marks = copy.state.has_marks;
        // A log also needs the changes before a snapshot, in this batch and in other partitions.
        target.snapshot = if copy.state.is_change_log(target) { 0 } else { copy.state.snapshot };
        target.truncation.clone_from(&copy.state.truncation);
        self.check_intact(connection, (&mut copy.state, target), topic).await?;

        let now = self.env.clock.monotonic();
        if target.has_marks {
            self.create_stale_rows(connection).await?;
            self.review_at = now;
        }
        let continues = items.iter().any(|item| !SnapshotMark::of(&item.headers).is_complete);
        if continues || start.is_some() || was_complete != copy.state.is_complete {
            self.snapshot_rows_at.insert(topic.clone(), now);
        }
        match start {
            Some(sql) => connection.rows(&sql).await.map(drop),
            None => Ok(()),
        }
    }

    /// Writes a batch of records and the offset after it to PostgreSQL in one database transaction.
    /// Returns `None`, with nothing written, if the cached description of the table may be why a
    /// record failed.
    async fn carry(
        &mut self,
        connection: &mut PgConnection,
        batch: &Batch,
    ) -> Result<Option<WriteOutcome>, PipeError> {
        let TopicPartition { topic, partition } = &batch.partition;
        let is_cached = self.targets.contains_key(topic);
        let Some((oid, mut target)) = self.target(connection, topic, &batch.items).await? else {
            // A table that does not exist has no rows to delete.
            let refused = new_table::unreadable(&batch.items);
            return Ok(Some(WriteOutcome { refused, ..WriteOutcome::default() }));
        };
        self.create_moved_rows(connection, &target, &batch.items).await?;
        let (id, _) = self.topics.get(topic).cloned().unwrap_or_default();
        let place = format!(
            "pipe = {} AND topic = {} AND part = {partition}",
            literal(&self.pipe),
            literal(topic.as_str())
        );

        connection.rows("BEGIN").await?;
        let mut copy =
            LockedCopy::lock(connection, (&self.pipe, topic.as_str()), oid, &batch.items).await?;
        let first = format!(
            "INSERT INTO keld_offsets VALUES ({}, {}, {partition}, {}, 0, '[]') ON CONFLICT DO NOTHING",
            literal(&self.pipe),
            literal(topic.as_str()),
            literal(&id)
        );
        connection.rows(&first).await?;
        // The row lock serializes writers that both believe that they own the partition.
        let known =
            format!("SELECT topic_id, next, refused FROM keld_offsets WHERE {place} FOR UPDATE");
        let known = connection.rows(&known).await?.into_iter().next().unwrap_or_default();
        let (next, told) = match &known[..] {
            [Some(known), Some(next), Some(refused)] if *known == id => {
                (next.parse().unwrap_or(0), serde_json::from_str(refused).unwrap_or_default())
            }
            _ => (0, Value::Null),
        };
        if next == 0 {
            self.check_term(connection).await?;
        }
        if self.written.get(&batch.partition).is_some_and(|written| next < *written) {
            connection.rows("ROLLBACK").await?;
            self.written.insert(batch.partition.clone(), next);
            return Ok(Some(WriteOutcome {
                rewind: Some(Offset::new(next)),
                ..WriteOutcome::default()
            }));
        }

        let new = batch.items.partition_point(|item| item.offset < next && !item.is_redriven);
        let is_redrive = batch.items.first().is_some_and(|item| item.is_redriven);
        let (old, items) = batch.items.split_at(new);
        // The group offset was not committed, so these records may not have reached the dead-letter
        // topic.
        let mut refused: Vec<(usize, String)> = told
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|told| {
                let place = old.iter().position(|item| told[0] == item.offset)?;
                Some((place, told[1].as_str()?.to_owned()))
            })
            .collect();
        let mut deferred = None;
        let mut stored = next;
        if next < batch.next.get() || is_redrive {
            let table = (copy.as_mut(), &mut target);
            let outcome = self.write_partition(connection, table, &batch.partition, items).await?;
            if is_cached && outcome.is_err() {
                return connection.rows("ROLLBACK").await.map(|_| None);
            }
            let Insertion { refused: found, deferred: blocked, .. } = outcome?;
            // A wider column may take the rejected records.
            let may_evolve = copy.is_some() || self.own_tables.contains(topic);
            if is_cached && may_evolve && !found.is_empty() {
                return connection.rows("ROLLBACK").await.map(|_| None);
            }

            let blocked_at =
                blocked.as_ref().and_then(|(index, _)| Some(items.get(*index)?.offset));
            deferred = blocked.map(|(index, reason)| (new + index, reason.to_string()));
            let offsets = found.iter().filter_map(|(place, reason)| {
                items.get(*place).map(|item| json!([item.offset, reason]))
            });
            let offsets = literal(&offsets.collect::<Value>().to_string());
            stored = if is_redrive { next } else { blocked_at.unwrap_or(batch.next.get()) };
            let moved = format!(
                "UPDATE keld_offsets SET topic_id = {}, next = {stored}, refused = {offsets} WHERE {place}",
                literal(&id),
            );
            if !is_redrive {
                connection.rows(&moved).await?;
            }
            refused.extend(found.into_iter().map(|(place, reason)| (new + place, reason)));
        }
        connection.rows("COMMIT").await?;

        self.written.insert(batch.partition.clone(), stored);
        let note = position_note(&id, stored);
        Ok(Some(WriteOutcome { note, refused, deferred, ..WriteOutcome::default() }))
    }
}

impl Sink for PostgresSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        note: &'a str,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(async move {
            let topic = self.client.topic(&partition.topic, false).await;
            let topic = topic?;
            let id = self.origins.log_id(&partition.topic, topic.id);
            let identity = PartitionIdentity::new(partition, id.clone(), &self.origins);
            self.written.insert(partition.clone(), identity.position(note));
            self.topics.insert(partition.topic.clone(), (id, topic.partitions.len()));
            self.targets.remove(&partition.topic);
            self.review_at = self.env.clock.monotonic();
            Ok(())
        })
    }

    fn leave(&mut self, partitions: &[TopicPartition]) {
        self.written.retain(|partition, _| !partitions.contains(partition));
    }

    fn follows_snapshots(&self) -> bool {
        true
    }

    fn replaces_rows(&self, topic: &TopicName) -> bool {
        // A table that the sink has failed to create has no rows.
        self.deletes_stale_rows(topic) || self.uncreated.contains(topic)
    }

    fn may_be_change_log<'a>(&'a mut self, topic: &'a TopicName) -> BoxFuture<'a, bool> {
        // After an error, the caller reports the failed write, and asks again when it retries that.
        Box::pin(async move { self.detect_change_log(topic).await.unwrap_or(true) })
    }

    fn follow_schema<'a>(
        &'a mut self,
        topic: &'a TopicName,
        table: &'a CapturedTable,
    ) -> BoxFuture<'a, Result<bool, PipeError>> {
        Box::pin(async move {
            let mut connection = self.connected().await?;
            let followed = self.adopt_schema(&mut connection, topic, table).await;
            self.release(connection, followed.is_ok());
            followed
        })
    }

    fn follow_rename<'a>(
        &'a mut self,
        topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<bool, PipeError>> {
        Box::pin(async move {
            let mut connection = self.connected().await?;
            let followed = self.adopt_name(&mut connection, topic).await;
            self.release(connection, followed.is_ok());
            followed
        })
    }

    fn key_columns<'a>(
        &'a mut self,
        topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<Option<Vec<String>>, PipeError>> {
        Box::pin(async move {
            let mut connection = self.connected().await?;
            let found = self.target(&mut connection, topic, &[]).await;
            self.release(connection, found.is_ok());
            Ok(found?.map(|(_, target)| target.keys))
        })
    }

    fn row_identity<'a>(
        &'a mut self,
        topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<RowIdentity, PipeError>> {
        Box::pin(async move {
            Ok(match self.key_columns(topic).await? {
                // The table does not exist yet, and will get the record key as its primary key.
                None => RowIdentity::Key,
                Some(columns) if columns.is_empty() => RowIdentity::Unremovable,
                Some(columns) => RowIdentity::Columns(columns),
            })
        })
    }

    fn decoding(&self) -> Decoding {
        Decoding::Rows
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, PipeError>> {
        Box::pin(async move {
            let renamed = self.with_column_names(&batch.partition.topic, &batch.items).await?;
            let renamed = renamed.map(|items| Batch {
                partition: batch.partition.clone(),
                items,
                next: batch.next,
            });
            let batch = renamed.as_ref().unwrap_or(batch);

            let mut connection = self.connected().await?;
            // Without a cached description, `carry` has a result.
            let written = loop {
                if let Some(written) = self.carry(&mut connection, batch).await.transpose() {
                    break written;
                }
                self.targets.remove(&batch.partition.topic);
                self.has_stale_rows = false;
            };
            self.release(connection, written.is_ok());
            written.map_err(|error| self.explain(&batch.partition.topic, error))
        })
    }

    fn review(&mut self) -> BoxFuture<'_, Result<Review, PipeError>> {
        Box::pin(async move {
            if self.written.is_empty() {
                return Ok(Review::default());
            }
            if self.env.clock.monotonic() < self.review_at {
                let difference = self.difference.clone();
                return Ok(Review {
                    difference,
                    tables: self.differing.clone(),
                    ..Review::default()
                });
            }

            let mut connection = self.connected().await?;
            let review = self.review_database(&mut connection).await;
            self.release(connection, review.is_ok());
            match &review {
                Ok(review) => self.difference.clone_from(&review.difference),
                Err(_) => self.review_at = self.env.clock.monotonic(),
            }
            review
        })
    }
}
