//! Follows which units of Keld's database sources are complete (`docs/design/commit-boundaries.md`).
//! A server reads their positions once for all its views, and only when one of them asks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{ClientError, Offset, SharedLog, TopicPartition};
use keld_definitions::PIPE_POSITIONS_TOPIC;
use keld_sql_engine::{ErrorKind, Result, StatementContext};
use keld_streams::Boundaries;
use keld_transport::timer;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::sync::Mutex;

const FETCH_BYTES: i32 = 1 << 20;

/// The pause while a transaction in the positions topic is still open.
const COMMIT_POLL: Duration = Duration::from_millis(5);

/// Each denied request is written to the audit log.
const DENIED_BACKOFF: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct SourceUnits(Mutex<PositionReader>);

/// The topic of a table whose source numbers its records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SourceTopic {
    pub(super) pipe: String,
    /// The source's first unit that is not complete.
    pub(super) open: i64,
    /// `None` while the topic has only a part of the table's snapshot.
    pub(super) boundaries: Option<Boundaries>,
}

/// How current the result of [`SourceUnits::read`] is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    /// It waits for the open transactions, so it covers every record that a consumer has seen.
    AfterCommits,
    Stable,
}

#[derive(Debug, Default)]
struct PositionReader {
    /// The partition and the next offset, once the topic exists.
    position: Option<(TopicPartition, Offset)>,
    denied_until: Duration,
    sources: BTreeMap<String, Source>,
}

#[derive(Debug, Default)]
struct Source {
    /// `None` with `source.transactions=false`.
    open: Option<i64>,
    /// By topic.
    tables: BTreeMap<String, Table>,
    /// The OID of each PostgreSQL table, by its name without quotes.
    oids: BTreeMap<String, u32>,
    postgres: PostgresSnapshots,
    mysql: MySqlSnapshots,
}

#[derive(Debug, Default)]
struct Table {
    description: Description,
    /// Whether a snapshot has been incomplete since `first` was set.
    was_copying: bool,
    /// A boundary after its last snapshot.
    first: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Description {
    name: Option<(String, String)>,
    since_ms: i64,
    is_snapshot_open: bool,
    /// Present if the table was dropped or renamed, so that no snapshot will follow.
    end: Option<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PostgresSnapshots {
    pending: BTreeSet<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MySqlSnapshots {
    /// By table.
    topics: BTreeMap<String, String>,
    pending: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct Counter {
    unit: i64,
}

#[derive(Deserialize)]
struct Shape {
    oid: u32,
}

impl SourceUnits {
    /// Those of `topics` that have a source. None has if the server may not read the positions.
    pub(super) async fn read(
        &self,
        context: &StatementContext,
        topics: &BTreeSet<&str>,
        freshness: Freshness,
    ) -> Result<BTreeMap<String, SourceTopic>> {
        let clock = &*context.client().env().clock;
        if topics.is_empty() || clock.monotonic() < self.0.lock().await.denied_until {
            return Ok(BTreeMap::new());
        }

        let mut end = None;
        loop {
            let mut reader = self.0.lock().await;
            match reader.catch_up(context, &mut end).await {
                Ok(false) if freshness == Freshness::AfterCommits => {}
                Ok(_) => return Ok(topics.iter().filter_map(|it| reader.topic(it)).collect()),
                Err(error) if error.kind == ErrorKind::Denied => {
                    let denied_until = clock.monotonic() + DENIED_BACKOFF;
                    *reader = PositionReader { denied_until, ..PositionReader::default() };
                    return Ok(BTreeMap::new());
                }
                Err(error) => {
                    // The topic may have been recreated or restored.
                    *reader = PositionReader::default();
                    return Err(error);
                }
            }
            drop(reader);
            timer::sleep(clock, COMMIT_POLL).await;
        }
    }
}

impl PositionReader {
    /// Reads the committed records below `end`, which it first sets to the high watermark. Returns
    /// `false` if an open transaction is in the way.
    async fn catch_up(
        &mut self,
        context: &StatementContext,
        end: &mut Option<Offset>,
    ) -> Result<bool> {
        if self.position.is_none() {
            let range = match context.offsets_now(PIPE_POSITIONS_TOPIC).await {
                Err(error) if error.kind == ErrorKind::UnknownTable => None,
                found => found?.ranges.pop(),
            };
            self.position = range.map(|it| (it.partition, Offset::new(it.start)));
        }
        let Some((partition, next)) = &mut self.position else { return Ok(true) };
        let end = match *end {
            Some(known) => known,
            None => {
                let listed = context.high_watermarks([partition.clone()]).await?;
                let listed = Offset::new(listed.into_values().next().unwrap_or(0));
                if listed < *next {
                    let message = format!("topic {PIPE_POSITIONS_TOPIC} has lost records");
                    return Err(ErrorKind::Cluster.error(message));
                }
                *end.insert(listed)
            }
        };

        let log = SharedLog::sharing(context.client(), partition.clone(), FETCH_BYTES);
        while *next < end {
            let fetched = log.stored_batches(*next).await?;
            if fetched.next <= *next {
                break;
            }
            let damaged = |reason: String| ClientError::Records {
                partition: partition.clone(),
                offset: fetched.next,
                reason,
            };
            for batch in &fetched.batches {
                for record in batch.records().map_err(|error| damaged(error.to_string()))? {
                    let record = record.map_err(|error| damaged(error.to_string()))?;
                    let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                    if let Some((pipe, key)) = key.split_once("/*/") {
                        let source = self.sources.entry(pipe.to_owned()).or_default();
                        source.apply(key, record.value.as_deref());
                    }
                }
            }
            *next = fetched.next;
        }
        Ok(*next >= end)
    }

    fn topic(&mut self, topic: &str) -> Option<(String, SourceTopic)> {
        // A deleted pipe may have written to the same topic.
        let writers = self.sources.iter_mut().filter(|(_, it)| it.tables.contains_key(topic));
        let (pipe, source) = writers.max_by_key(|(_, it)| it.tables[topic].description.since_ms)?;
        let open = source.open?;

        let is_copying = source.is_copying(topic);
        let table = source.tables.get_mut(topic)?;
        if std::mem::replace(&mut table.was_copying, is_copying) {
            table.first = open;
        }
        let boundaries = (!is_copying).then_some(Boundaries { first: table.first.min(open), open });
        Some((topic.to_owned(), SourceTopic { pipe: pipe.clone(), open, boundaries }))
    }
}

impl Source {
    fn apply(&mut self, key: &str, value: Option<&[u8]>) {
        fn parse<T: DeserializeOwned>(value: Option<&[u8]>) -> Option<T> {
            serde_json::from_slice(value?).ok()
        }

        match key.split_once('/').unwrap_or((key, "")) {
            ("order", "") => self.open = parse(value).map(|it: Counter| it.unit),
            ("shape", name) => {
                self.oids.insert(name.replace('"', ""), parse(value).map_or(0, |it: Shape| it.oid));
            }
            ("table", topic) => match parse(value) {
                Some(description) => {
                    self.tables.entry(topic.to_owned()).or_default().description = description;
                    self.note_snapshots(vec![topic.to_owned()]);
                }
                None => drop(self.tables.remove(topic)),
            },
            ("source", "") => {
                self.postgres = parse(value).unwrap_or_default();
                self.note_snapshots(self.tables.keys().cloned().collect());
            }
            ("binlog-tables", "") => {
                self.mysql = parse(value).unwrap_or_default();
                self.note_snapshots(self.tables.keys().cloned().collect());
            }
            _ => {}
        }
    }

    /// A snapshot can begin and end between two reads.
    fn note_snapshots(&mut self, mut topics: Vec<String>) {
        topics.retain(|topic| self.is_copying(topic));
        for topic in topics {
            self.tables.entry(topic).or_default().was_copying = true;
        }
    }

    fn is_copying(&self, topic: &str) -> bool {
        let Some(Table { description, .. }) = self.tables.get(topic) else { return false };
        let name = description.name.as_ref().map(|(schema, name)| format!("{schema}.{name}"));
        let oid = name.and_then(|name| self.oids.get(&name.replace('"', "")));
        let MySqlSnapshots { topics, pending } = &self.mysql;

        description.end.is_none()
            && (description.is_snapshot_open
                || oid.is_some_and(|oid| self.postgres.pending.contains(oid))
                || pending.keys().any(|table| topics.get(table).is_some_and(|it| it == topic)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_leaves_only_its_own_table_without_boundaries() {
        let mut reader = PositionReader::default();
        let mut after = |entries: &[(&str, &str)]| {
            let source = reader.sources.entry("shop".to_owned()).or_default();
            entries.iter().for_each(|(key, json)| source.apply(key, Some(json.as_bytes())));
            ["a", "b"]
                .map(|it| reader.topic(it).unwrap().1.boundaries.map(|it| (it.first, it.open)))
        };

        let start = [
            ("shape/public.\"A\"", r#"{"oid":7}"#),
            ("source", r#"{"pending":[7]}"#),
            ("table/a", r#"{"name":["public","A"]}"#),
            ("table/b", r#"{"name":["public","b"]}"#),
            ("order", r#"{"unit":10}"#),
        ];
        assert_eq!(after(&start), [None, Some((0, 10))]);
        let end = [("order", r#"{"unit":12}"#), ("source", "{}")];
        assert_eq!(after(&end), [Some((12, 12)), Some((0, 12))]);

        let unseen = [
            ("binlog-tables", r#"{"topics":{"t":"b"},"pending":{"t":"resync"}}"#),
            ("order", r#"{"unit":15}"#),
            ("binlog-tables", r#"{"topics":{"t":"b"},"pending":{}}"#),
        ];
        assert_eq!(after(&unseen), [Some((12, 15)), Some((15, 15))]);
    }
}
