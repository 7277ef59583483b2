//! The `postgres` sink: upserts and deletes rows by primary key.
//!
//! Offsets are stored in the table `keld_offsets`, in the same transaction as the rows, so
//! redelivered records are skipped.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use keld_env::Env;
use keld_pipes::postgres::{Type, literal, quoted};
use keld_pipes::upsert::{TargetTable, UpsertError};
use keld_pipes::{Form, Item, Kind, Setting};
use keld_types::{TopicName, TopicPartition};
use serde_json::{Value, json};

use crate::interface::{Batch, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome};
use crate::postgres::{self, PgConfig, PgConnection, is_data_error};
use crate::worker_context::CA_CERTIFICATES;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "postgres",
    about: "Upserts records into PostgreSQL tables by primary key. A tombstone deletes the row.",
    settings: &[
        postgres::HOST,
        postgres::PORT,
        postgres::TLS,
        CA_CERTIFICATES,
        postgres::DATABASE,
        Setting {
            name: "user",
            default: None,
            form: Form::Text,
            about: "a user that can write to the tables and create the table keld_offsets",
        },
        postgres::PASSWORD,
        Setting {
            name: "table",
            default: Some(""),
            form: Form::Text,
            about: "the target table; {topic} is replaced by the topic name; if empty, the last part of the topic name",
        },
    ],
};

/// Creates the offsets table. `refused` lists the records of the last batch that the database
/// rejected.
const OFFSETS: &str = "CREATE TABLE IF NOT EXISTS keld_offsets (pipe text, topic text, part int, \
                       topic_id text, next bigint, refused text, PRIMARY KEY (pipe, topic, part))";

struct PostgresSink {
    env: Env,
    client: keld_client::Client,
    pipe: String,
    login: PgConfig,
    table: String,
    wire: Option<PgConnection>,
    /// Topic ids, which reveal a recreated topic.
    ids: BTreeMap<TopicName, String>,
    targets: BTreeMap<TopicName, TargetTable>,
}

fn open(flow: SinkContext) -> SinkFuture {
    let login = PgConfig::new(&flow.place, &flow.options);
    let sink = |login| PostgresSink {
        env: flow.place.env.clone(),
        client: flow.place.client.clone(),
        pipe: flow.pipe.name.clone(),
        login,
        table: flow.options.text("table").to_owned(),
        wire: None,
        ids: BTreeMap::new(),
        targets: BTreeMap::new(),
    };
    let sink = login.map(|login| Box::new(sink(login)) as Box<dyn Sink>);
    Box::pin(std::future::ready(sink))
}

impl PostgresSink {
    async fn connected(&mut self) -> Result<PgConnection, String> {
        if let Some(wire) = self.wire.take() {
            return Ok(wire);
        }
        let mut wire = PgConnection::open(&self.env, &self.login, false).await?;
        // `literal` relies on standard string quoting, whatever the server's default is.
        wire.rows("SET standard_conforming_strings = on").await?;
        let schema = wire.value("SELECT quote_ident(coalesce(current_schema(), 'public'))").await?;
        let create = format!("USAGE, CREATE ON SCHEMA {schema}");
        wire.rows(OFFSETS).await.map_err(|error| self.login.suggest_grant(error, &create))?;
        Ok(wire)
    }

    fn table_of(&self, topic: &TopicName) -> String {
        match &*self.table {
            "" => topic.as_str().rsplit('.').next().unwrap_or_default().to_owned(),
            table => table.replace("{topic}", topic.as_str()),
        }
    }

    /// Adds the missing grant to a privilege error from writing a topic's records.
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
            _ if error.contains("keld_offsets") => "SELECT, INSERT, UPDATE ON keld_offsets".into(),
            _ => format!("SELECT, INSERT, UPDATE, DELETE ON {}", quoted(&table)),
        };
        self.login.suggest_grant(error, &privilege)
    }

    /// The columns and key of a topic's target table, cached until a write fails.
    async fn target(
        &mut self,
        wire: &mut PgConnection,
        topic: &TopicName,
    ) -> Result<TargetTable, String> {
        if let Some(target) = self.targets.get(topic) {
            return Ok(target.clone());
        }
        let name = self.table_of(topic);
        let columns = format!(
            "SELECT attname, atttypid, atttypmod FROM pg_attribute WHERE attrelid = {}::regclass AND attnum > 0 \
             AND NOT attisdropped AND attgenerated = ''",
            literal(&quoted(&name))
        );
        let columns = wire.rows(&columns).await?.into_iter().filter_map(|row| match &row[..] {
            [Some(name), Some(id), Some(modifier)] => Some((
                name.clone(),
                Type { id: id.parse().ok()?, modifier: modifier.parse().ok()? },
            )),
            _ => None,
        });
        let target =
            TargetTable { columns: columns.collect(), keys: wire.keys(&name).await?, name };
        self.targets.insert(topic.clone(), target.clone());
        Ok(target)
    }

    /// Writes a batch and its offset in one transaction.
    async fn carry(
        &mut self,
        wire: &mut PgConnection,
        batch: &Batch,
    ) -> Result<WriteOutcome, String> {
        let TopicPartition { topic, partition } = &batch.partition;
        let target = self.target(wire, topic).await?;
        let id = self.ids.get(topic).cloned().unwrap_or_default();
        let place = format!(
            "pipe = {} AND topic = {} AND part = {partition}",
            literal(&self.pipe),
            literal(topic.as_str())
        );
        wire.rows("BEGIN").await?;
        let first = format!(
            "INSERT INTO keld_offsets VALUES ({}, {}, {partition}, {}, 0, '[]') ON CONFLICT DO NOTHING",
            literal(&self.pipe),
            literal(topic.as_str()),
            literal(&id)
        );
        wire.rows(&first).await?;
        // The row lock serializes writers that both believe that they own the partition.
        let known =
            format!("SELECT topic_id, next, refused FROM keld_offsets WHERE {place} FOR UPDATE");
        let known = wire.rows(&known).await?.into_iter().next().unwrap_or_default();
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
        if next < batch.next.get() {
            let found = insert(wire, &target, items).await?;
            let offsets = found.iter().filter_map(|(place, reason)| {
                items.get(*place).map(|item| json!([item.offset, reason]))
            });
            let offsets = literal(&offsets.collect::<Value>().to_string());
            let moved = format!(
                "UPDATE keld_offsets SET topic_id = {}, next = {}, refused = {offsets} WHERE {place}",
                literal(&id),
                batch.next
            );
            wire.rows(&moved).await?;
            refused.extend(found.into_iter().map(|(place, reason)| (new + place, reason)));
        }
        wire.rows("COMMIT").await?;
        Ok(WriteOutcome { refused, ..WriteOutcome::default() })
    }
}

/// Writes items, and returns those that the database rejects. It finds them by bisecting the batch.
async fn insert(
    wire: &mut PgConnection,
    target: &TargetTable,
    items: &[Item],
) -> Result<Vec<(usize, String)>, String> {
    let mut refused = Vec::new();
    // A stack of the ranges that remain to be written.
    let mut left = vec![(0, items)];
    while let Some((place, items)) = left.pop() {
        if items.is_empty() {
            continue;
        }
        let reason = match target.sql(items) {
            Ok(statements) => {
                wire.rows("SAVEPOINT batch").await?;
                let sql = statements.join("; ");
                match wire.attempt(&sql).await? {
                    Ok(()) => {
                        wire.rows("RELEASE batch").await?;
                        continue;
                    }
                    Err(reason) if !is_data_error(&reason) => return Err(reason),
                    Err(reason) => {
                        wire.rows("ROLLBACK TO batch").await?;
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
            refused.push((place, reason));
            continue;
        }
        let (first, second) = items.split_at(items.len() / 2);
        left.push((place + first.len(), second));
        left.push((place, first));
    }
    Ok(refused)
}

impl Sink for PostgresSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        _note: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let topic = self.client.topic(&partition.topic, false).await;
            let id = topic.map_err(|error| error.to_string())?.id.to_string();
            self.ids.insert(partition.topic.clone(), id);
            Ok(())
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, String>> {
        Box::pin(async move {
            let mut wire = self.connected().await?;
            let written = self.carry(&mut wire, batch).await;
            match &written {
                Ok(_) => self.wire = Some(wire),
                // Dropping the connection rolls the transaction back. The table may have been
                // altered.
                Err(_) => self.targets.clear(),
            }
            written.map_err(|error| self.explain(&batch.partition.topic, error))
        })
    }
}
