//! The `postgres` sink: upserts and deletes rows by primary key.
//!
//! Offsets are stored in the table `keld_offsets`, in the same transaction as the rows, so
//! redelivered records are skipped.
//!
//! A record that violates a foreign key is deferred, because the row that it needs may be in another
//! partition. So is the insert event of a key change that needs the old row's TOAST values. After
//! `sink.foreign.key.wait.ms` such a record goes to the dead-letter topic.

mod tables;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_env::{Env, Monotonic};
use keld_pipes::postgres::{literal, quoted};
use keld_pipes::postgres_upsert::{CREATE_MOVED_ROWS, TargetTable, UpsertError, new_table};
use keld_pipes::{Item, Kind, Setting, SettingType};
use keld_types::{TopicName, TopicPartition};
use serde_json::{Value, json};

pub(crate) use self::tables::check;
use crate::connector_traits::{
    Batch, Sink, SinkContext, SinkError, SinkFuture, SinkKind, WriteOutcome,
};
use crate::postgres::{PgConfig, PgConnection, config, is_data_error, sqlstate};
use crate::worker_context::CA_CERTIFICATES;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "postgres",
    about: "Upserts records into PostgreSQL tables by primary key. A tombstone deletes the row.",
    settings: &[
        config::HOST,
        config::PORT,
        config::TLS,
        CA_CERTIFICATES,
        config::SSL_MODE,
        config::SSL_ROOT_CERT,
        config::SSL_CERT,
        config::SSL_KEY,
        config::SSL_PASSWORD,
        config::CHANNEL_BINDING,
        config::DATABASE,
        Setting {
            name: "user",
            default: None,
            form: SettingType::Text,
            about: "a user that can write to the tables and create the table keld_offsets",
        },
        config::PASSWORD,
        Setting {
            name: "table",
            default: Some(""),
            form: SettingType::Text,
            about: "the target table; {topic} is replaced by the topic name; if empty, the last part of the topic name",
        },
        Setting {
            name: "auto.create",
            default: Some("false"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether to create a missing table from the first records",
        },
        Setting {
            name: "truncate",
            default: Some("false"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether a TRUNCATE event deletes all rows of the table; needs a topic with one partition",
        },
        Setting {
            name: "foreign.key.wait.ms",
            default: Some("300000"),
            form: SettingType::Number(0, 86_400_000),
            about: "how long a record that violates a foreign key, or needs the old row of a key change, waits for other records, in milliseconds",
        },
    ],
};

/// The timeout for a statement, below the consumer's maximum poll interval.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(240);

const FOREIGN_KEY_VIOLATION: &str = "23503";

/// The SQL that creates the table in which the sink stores its offsets. The column `refused` lists
/// the records of the last batch that the database rejected.
const OFFSETS: &str = "CREATE TABLE IF NOT EXISTS keld_offsets (pipe text, topic text, part int, \
                       topic_id text, next bigint, refused text, PRIMARY KEY (pipe, topic, part))";

struct PostgresSink {
    env: Env,
    client: keld_client::Client,
    pipe: String,
    config: PgConfig,
    table: String,
    connection: Option<PgConnection>,
    /// The ID and partition count of each input topic. A changed ID reveals a recreated topic.
    topics: BTreeMap<TopicName, (String, usize)>,
    creates_tables: bool,
    /// Whether the table `keld_moved_rows` is known to exist.
    has_moved_rows: bool,
    applies_truncate: bool,
    foreign_key_wait: Duration,
    /// For each partition with a record postponed by a foreign key violation: the record's offset,
    /// and when it was first postponed.
    waiting: BTreeMap<TopicPartition, (i64, Monotonic)>,
    targets: BTreeMap<TopicName, TargetTable>,
}

fn open(ctx: SinkContext) -> SinkFuture {
    let config = PgConfig::new(&ctx.place.folders, &ctx.options);
    let sink = |config| PostgresSink {
        env: ctx.place.env.clone(),
        client: ctx.place.client.clone(),
        pipe: ctx.pipe.name.clone(),
        config,
        table: ctx.options.text("table").to_owned(),
        connection: None,
        topics: BTreeMap::new(),
        creates_tables: ctx.options.is("auto.create"),
        has_moved_rows: false,
        applies_truncate: ctx.options.is("truncate"),
        foreign_key_wait: Duration::from_millis(ctx.options.number("foreign.key.wait.ms")),
        waiting: BTreeMap::new(),
        targets: BTreeMap::new(),
    };
    let sink = config.map(|config| Box::new(sink(config)) as Box<dyn Sink>);
    Box::pin(std::future::ready(sink))
}

impl PostgresSink {
    async fn connected(&mut self) -> Result<PgConnection, String> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let mut connection = PgConnection::open(&self.env, &self.config, false).await?;
        connection.rows("SET lock_timeout = '30s'").await?;
        connection.timeout = Some(STATEMENT_TIMEOUT);
        tables::create(&mut connection, &self.config, "keld_offsets", OFFSETS).await?;
        Ok(connection)
    }

    fn table_of(&self, topic: &TopicName) -> String {
        tables::table_name(&self.table, topic.as_str())
    }

    /// If `error` is a PostgreSQL permission error from writing the records of `topic`, adds the
    /// missing `GRANT` statement to its text.
    fn explain(&self, topic: &TopicName, error: String) -> String {
        let table = self.table_of(topic);
        let privilege = match table.split_once('.') {
            Some((schema, _)) if error.contains("for schema") => {
                format!("USAGE ON SCHEMA {}", quoted(schema))
            }
            _ if error.contains("for sequence") => {
                let schema = table.split_once('.').map_or("public", |(schema, _)| schema);
                format!("USAGE ON ALL SEQUENCES IN SCHEMA {}", quoted(schema))
            }
            _ if error.contains("row-level security") => return error,
            _ if error.contains("keld_moved_rows") => "ALL ON keld_moved_rows".into(),
            _ if error.contains("keld_offsets") => "SELECT, INSERT, UPDATE ON keld_offsets".into(),
            _ => format!("SELECT, INSERT, UPDATE, DELETE ON {}", quoted(&table)),
        };
        self.config.suggest_grant(error, &privilege)
    }

    /// Returns the columns and primary key of the PostgreSQL table that receives a topic's records.
    /// They are cached until a write fails. Returns `None` if the sink is to create the table, and
    /// `items` have no row from which to choose its columns.
    async fn target(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<Option<TargetTable>, String> {
        if let Some(target) = self.targets.get(topic) {
            return Ok(Some(target.clone()));
        }
        let mut name = self.table_of(topic);
        let mut columns = tables::columns(connection, &name).await?;
        if columns.is_empty()
            && self.table.is_empty()
            && let Some(source_name) = tables::source_name(&self.client, topic.as_str()).await?
        {
            name = source_name;
            columns = tables::columns(connection, &name).await?;
        }
        if columns.is_empty() {
            let create =
                tables::create_statement(&self.client, connection, &name, topic.as_str(), items);
            match (self.creates_tables, create.await?) {
                (true, None) => return Ok(None),
                (true, Some(create)) => {
                    tables::create(connection, &self.config, &name, &create).await?;
                    tracing::info!(pipe = self.pipe, statement = create, "created table {name}");
                    columns = tables::columns(connection, &name).await?;
                }
                (false, create) => {
                    let with = create.map(|create| format!(" with {create};")).unwrap_or_default();
                    return Err(format!(
                        "table {name} does not exist: set sink.auto.create=true, choose another \
                         with sink.table, or create it{with}"
                    ));
                }
            }
        }
        tables::adopt_source_precision(&self.client, topic.as_str(), &mut columns).await?;
        // Across partitions, rows that were inserted after the `TRUNCATE` could arrive before it.
        let is_ordered = self.topics.get(topic).is_some_and(|(_, partitions)| *partitions == 1);
        let applies_truncate = self.applies_truncate && is_ordered;
        let target = TargetTable {
            columns,
            keys: connection.primary_key(&name).await?,
            name,
            applies_truncate,
            is_ordered,
            owner: format!("{}/{topic}", self.pipe),
        };
        self.targets.insert(topic.clone(), target.clone());
        Ok(Some(target))
    }

    fn may_defer(&self, partition: &TopicPartition) -> bool {
        let now = self.env.clock.monotonic();
        let since = self.waiting.get(partition).map_or(now, |(_, since)| *since);
        now < since + self.foreign_key_wait
    }

    /// Records that the partition's record at `offset` is postponed because it violates a foreign
    /// key, or that none is if `offset` is `None`. The wait's start time is reset only by a batch
    /// without such a violation, not by a timeout. A series of rows with missing parent rows
    /// therefore waits only once.
    fn track_wait(
        &mut self,
        partition: &TopicPartition,
        offset: Option<i64>,
        refused: &[(usize, String)],
    ) {
        let known = self.waiting.get(partition).map(|(offset, _)| *offset);
        if let Some(offset) = offset.filter(|offset| known != Some(*offset)) {
            self.waiting.insert(partition.clone(), (offset, self.env.clock.monotonic()));
        } else if offset.is_none()
            && refused.iter().all(|(_, it)| sqlstate(it) != FOREIGN_KEY_VIOLATION)
        {
            self.waiting.remove(partition);
        }
    }

    /// Writes a batch of records and the offset after it to PostgreSQL in one database transaction.
    async fn carry(
        &mut self,
        connection: &mut PgConnection,
        batch: &Batch,
    ) -> Result<WriteOutcome, String> {
        let TopicPartition { topic, partition } = &batch.partition;
        let Some(target) = self.target(connection, topic, &batch.items).await? else {
            // A table that does not exist has no rows to delete.
            let refused = new_table::unreadable(&batch.items);
            return Ok(WriteOutcome { refused, ..WriteOutcome::default() });
        };
        if !self.has_moved_rows && target.needs_moved_rows(&batch.items) {
            tables::create(connection, &self.config, "keld_moved_rows", CREATE_MOVED_ROWS).await?;
            self.has_moved_rows = true;
        }
        let (id, _) = self.topics.get(topic).cloned().unwrap_or_default();
        let place = format!(
            "pipe = {} AND topic = {} AND part = {partition}",
            literal(&self.pipe),
            literal(topic.as_str())
        );
        connection.rows("BEGIN").await?;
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
        let new = batch.items.partition_point(|item| item.offset < next);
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
        if next < batch.next.get() {
            let WriteOutcome { refused: found, deferred: blocked, .. } =
                insert(connection, &target, items, self.may_defer(&batch.partition)).await?;
            let blocked_at =
                blocked.as_ref().and_then(|(index, _)| Some(items.get(*index)?.offset));
            self.track_wait(&batch.partition, blocked_at, &found);
            deferred = blocked.map(|(index, reason)| (new + index, reason));
            let offsets = found.iter().filter_map(|(place, reason)| {
                items.get(*place).map(|item| json!([item.offset, reason]))
            });
            let offsets = literal(&offsets.collect::<Value>().to_string());
            let moved = format!(
                "UPDATE keld_offsets SET topic_id = {}, next = {}, refused = {offsets} WHERE {place}",
                literal(&id),
                blocked_at.unwrap_or(batch.next.get())
            );
            connection.rows(&moved).await?;
            refused.extend(found.into_iter().map(|(place, reason)| (new + place, reason)));
        }
        connection.rows("COMMIT").await?;
        Ok(WriteOutcome { refused, deferred, ..WriteOutcome::default() })
    }
}

/// Writes records to PostgreSQL, and returns those that the database rejects, which it finds by
/// bisecting the batch. With `may_defer`, it stops at the first record that violates a foreign key.
async fn insert(
    connection: &mut PgConnection,
    target: &TargetTable,
    items: &[Item],
    may_defer: bool,
) -> Result<WriteOutcome, String> {
    let mut refused: Vec<(usize, String)> = Vec::new();
    // A stack of the ranges that remain to be written.
    let mut left = vec![(0, items)];
    while let Some((place, items)) = left.pop() {
        if items.is_empty() {
            continue;
        }
        let reason = match target.sql(items) {
            Ok(statements) => {
                connection.rows("SAVEPOINT batch").await?;
                // Deferrable constraints are checked once, after the last statement. A check at the
                // commit would not show which row violates them.
                let sql = format!(
                    "SET CONSTRAINTS ALL DEFERRED; {}; SET CONSTRAINTS ALL IMMEDIATE",
                    statements.join("; ")
                );
                match connection.attempt(&sql).await? {
                    Ok(()) => {
                        connection.rows("RELEASE batch").await?;
                        continue;
                    }
                    Err(reason) if !is_data_error(&reason) => return Err(reason),
                    Err(reason) => {
                        connection.rows("ROLLBACK TO batch").await?;
                        reason
                    }
                }
            }
            Err(UpsertError::Table(reason)) => return Err(reason),
            Err(UpsertError::Item(wrong, reason)) => {
                refused.push((place + wrong, reason));
                let (before, rest) = items.split_at(wrong);
                left.push((place + wrong + 1, rest.get(1..).unwrap_or_default()));
                left.push((place, before));
                continue;
            }
        };
        if let [_] = items {
            if may_defer && sqlstate(&reason) == FOREIGN_KEY_VIOLATION {
                refused.retain(|(index, _)| *index < place);
                let deferred = Some((place, reason));
                return Ok(WriteOutcome { refused, deferred, ..WriteOutcome::default() });
            }
            refused.push((place, reason));
            continue;
        }
        let (first, second) = items.split_at(items.len() / 2);
        left.push((place + first.len(), second));
        left.push((place, first));
    }
    Ok(WriteOutcome { refused, ..WriteOutcome::default() })
}

impl Sink for PostgresSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        _note: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let topic = self.client.topic(&partition.topic, false).await;
            let topic = topic.map_err(|error| error.to_string())?;
            self.topics
                .insert(partition.topic.clone(), (topic.id.to_string(), topic.partitions.len()));
            self.targets.remove(&partition.topic);
            Ok(())
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, SinkError>> {
        Box::pin(async move {
            let mut connection = self.connected().await?;
            let written = self.carry(&mut connection, batch).await;
            match &written {
                Ok(_) => self.connection = Some(connection),
                // Dropping the connection rolls the transaction back. The table may have been
                // altered.
                Err(_) => (self.targets, self.has_moved_rows) = (BTreeMap::new(), false),
            }
            written.map_err(|error| self.explain(&batch.partition.topic, error).into())
        })
    }
}
