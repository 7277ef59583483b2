//! The `table` sink: writes each topic to an Apache Iceberg table.
//!
//! Records are buffered to avoid small files. Each partition's offset is committed in the table
//! with its files. So neither a restart nor a zombie writer can duplicate or skip a record.

mod catalog;
mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_pipes::{Kind, Setting, SettingType};
use keld_schemas::Schema;
use keld_tables::{
    Columns, CommitContext, CommitError, DataFile, OffsetRange, Row, TableChange, TimeUnits,
    merge_data_files, write_data_file,
};
use keld_types::{Offset, TopicName, TopicPartition};

use self::catalog::{Catalog, CommitOutcome};
use crate::connector_traits::{
    Batch, Sink, SinkContext, SinkError, SinkFuture, SinkKind, WriteOutcome,
};
use crate::worker_context::{CA_CERTIFICATES, WorkerContext};

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "table",
    about: "Writes each topic to an Apache Iceberg table of Parquet files, exactly once.",
    settings: &[
        Setting {
            name: "location",
            default: None,
            form: SettingType::Text,
            about: "a directory or s3://BUCKET/PREFIX, under which each table is stored by topic name",
        },
        Setting {
            name: "interval.ms",
            default: Some("60000"),
            form: SettingType::Number(100, 3_600_000),
            about: "the commit interval in milliseconds",
        },
        Setting {
            name: "file.bytes",
            default: Some("67108864"),
            form: SettingType::Number(1 << 20, 1 << 30),
            about: "the size in bytes up to which small files are compacted, in memory",
        },
        Setting {
            name: "history.ms",
            default: Some("3600000"),
            form: SettingType::Number(60_000, i64::MAX as u64),
            about: "how long replaced snapshots and files are kept for running queries, in milliseconds",
        },
        Setting {
            name: "column.",
            default: None,
            form: SettingType::Word(&keld_tables::ColumnType::NAMES),
            about: "the type of a new column, such as sink.column.total=double; by default inferred from its first values",
        },
        Setting {
            name: "s3.endpoint",
            default: Some(""),
            form: SettingType::Text,
            about: "the URL of the object store; if empty, Amazon S3 in sink.s3.region",
        },
        Setting {
            name: "s3.region",
            default: Some("us-east-1"),
            form: SettingType::Text,
            about: "the region of the bucket",
        },
        Setting {
            name: "s3.key",
            default: Some(""),
            form: SettingType::Text,
            about: "the access key ID",
        },
        Setting {
            name: "s3.secret",
            default: Some(""),
            form: SettingType::Secret,
            about: "the secret access key",
        },
        Setting {
            name: "s3.session.token",
            default: Some(""),
            form: SettingType::Secret,
            about: "the session token, if the access key is temporary",
        },
        CA_CERTIFICATES,
    ],
};

/// Once the sink has buffered this many bytes of rows, it flushes all buffers without waiting for
/// the commit interval.
const BUFFER_BYTES_MAX: usize = 16 << 20;

/// The estimated memory overhead per buffered record in bytes.
const ROW_BYTES: usize = 100;

/// The maximum number of attempts for an Iceberg commit that conflicts with other writers.
const ATTEMPTS_MAX: u32 = 100;

struct TableSink {
    place: WorkerContext,
    /// The name prefix of the Iceberg table properties that store this pipe's offsets.
    prefix: String,
    catalog: Catalog,
    interval: Duration,
    file_bytes_max: i64,
    history_ms: i64,
    /// The column types that the user configured with the settings `sink.column.NAME`, by column
    /// name.
    told: BTreeMap<String, keld_tables::ColumnType>,
    /// The Iceberg column types by column name: those that the user configured, plus those from the
    /// latest record schema.
    kinds: Arc<BTreeMap<String, keld_tables::ColumnType>>,
    /// The Schema Registry schema of the most recent record that had one, with the units of the
    /// schema's timestamp fields.
    schema: Option<(Arc<Schema>, Arc<TimeUnits>)>,
    held: BTreeMap<TopicPartition, PartitionBuffer>,
}

/// The buffered rows of one partition.
struct PartitionBuffer {
    /// The ID of the topic that the buffered records come from. A changed ID reveals a recreated
    /// topic.
    topic_id: String,
    rows: Arc<Vec<Row>>,
    bytes: usize,
    /// The offset that follows the partition's last buffered record.
    next: i64,
    /// When the oldest buffered batch arrived.
    since: Option<Duration>,
}

/// Parquet data files that have been written to storage but not yet committed to the Iceberg table.
struct PendingFiles {
    columns: Columns,
    files: Vec<DataFile>,
    merged: BTreeSet<String>,
    /// The Iceberg table properties that store partition offsets and must be updated: name,
    /// expected current value and new value.
    offset_updates: Vec<(String, Option<String>, String)>,
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move {
        let options = &ctx.options;
        let kinds = options.all("column.").filter_map(|(name, kind)| {
            keld_tables::ColumnType::parse(kind).map(|kind| (name.to_owned(), kind))
        });
        let told: BTreeMap<String, keld_tables::ColumnType> = kinds.collect();
        let signed = |name: &str| i64::try_from(options.number(name)).unwrap_or(i64::MAX);
        let tables = TableSink {
            prefix: format!("keld.{}.", ctx.pipe.name),
            catalog: Catalog::new(storage::open(&ctx.place, options).await?),
            interval: Duration::from_millis(options.number("interval.ms")),
            file_bytes_max: signed("file.bytes"),
            history_ms: signed("history.ms"),
            kinds: Arc::new(told.clone()),
            told,
            schema: None,
            held: BTreeMap::new(),
            place: ctx.place.clone(),
        };
        Ok(Box::new(tables) as Box<dyn Sink>)
    })
}

/// Parses the Iceberg table property that stores a partition's next offset, in the form
/// `TOPIC_ID OFFSET`. Returns 0 if the property is missing or belongs to an earlier topic of the
/// same name.
fn position(told: Option<&str>, topic_id: &str) -> i64 {
    let told = told.and_then(|told| told.split_once(' ')).filter(|(id, _)| *id == topic_id);
    told.and_then(|(_, next)| next.parse().ok()).unwrap_or_default()
}

impl TableSink {
    fn property(&self, partition: &TopicPartition) -> String {
        format!("{}{}", self.prefix, partition.partition)
    }

    fn token(&self) -> String {
        format!("{:016x}", self.place.env.random.next_u64())
    }

    /// Updates the sink's column types from a record's schema, and returns the units of the
    /// schema's timestamp fields.
    fn use_schema(&mut self, schema: &Arc<Schema>) -> Arc<TimeUnits> {
        if let Some((known, units)) = &self.schema
            && Arc::ptr_eq(known, schema)
        {
            return Arc::clone(units);
        }
        // Configured types override those of the schema.
        let mut kinds = keld_tables::column_types(schema);
        kinds.extend(self.told.clone());
        let units = Arc::new(keld_tables::time_units(schema));
        (self.kinds, self.schema) =
            (Arc::new(kinds), Some((Arc::clone(schema), Arc::clone(&units))));
        units
    }

    /// Commits all buffered rows of a topic to its Iceberg table, and returns the offsets to commit
    /// to the consumer group.
    async fn flush(&mut self, topic: &TopicName) -> Result<Vec<(TopicPartition, Offset)>, String> {
        let mut is_there = false;
        for _ in 0..ATTEMPTS_MAX {
            let made = self.write_files(topic).await?;
            if made.files.is_empty() {
                // The writer that committed these rows may have stopped before it updated the hint.
                self.catalog.update_hint(topic).await?;
            } else if !self.commit(topic, &made).await? {
                continue;
            }
            is_there = true;
            break;
        }
        if !is_there {
            return Err(format!("commits to table {topic} keep conflicting with other writers"));
        }
        let mut safe = Vec::new();
        for (partition, held) in &mut self.held {
            if partition.topic == *topic && held.since.take().is_some() {
                (held.rows, held.bytes) = (Arc::default(), 0);
                safe.push((partition.clone(), Offset::new(held.next)));
            }
        }
        for (partition, _) in &safe {
            if let Err(reason) = self.merge(partition).await {
                // Compaction is optional, and is retried after the next commit.
                tracing::warn!(%partition, reason, "cannot compact the data files of a table");
            }
        }
        Ok(safe)
    }

    /// Writes data files for the buffered rows that the table does not have yet.
    async fn write_files(&mut self, topic: &TopicName) -> Result<PendingFiles, String> {
        let table = self.catalog.current(topic).await?;
        let (mut made, mut columns) = (Vec::new(), table.columns());
        let mut offset_updates = Vec::new();
        for (partition, held) in self.held.iter().filter(|(at, _)| at.topic == *topic) {
            let name = self.property(partition);
            let told = table.property(&name);
            let first = position(told, &held.topic_id);
            let span = OffsetRange { partition: partition.partition.get(), first, next: held.next };
            let (rows, kinds) = (Arc::clone(&held.rows), Arc::clone(&self.kinds));
            let known = rows.partition_point(|row| row.offset < first);
            if known == rows.len() {
                continue;
            }
            let token = self.token();
            let write = move || {
                let rows = rows.get(known..).unwrap_or_default();
                let kind = |name: &str| kinds.get(name).copied();
                let file = write_data_file(span, rows, &mut columns, &kind, &token);
                file.map(|file| (file, columns))
            };
            let file = self.place.env.block("write a table's file", write).await;
            let ((file, bytes), grown) =
                file.ok_or("internal error while encoding a data file")??;
            columns = grown;
            self.catalog.put(topic, &file.path, bytes).await?;
            made.push(file);
            offset_updates.push((
                name,
                told.map(str::to_owned),
                format!("{} {}", held.topic_id, held.next),
            ));
        }
        Ok(PendingFiles { columns, files: made, merged: BTreeSet::new(), offset_updates })
    }

    /// Commits data files to the topic's Iceberg table, and retries on conflicts. Returns false if
    /// a concurrent commit made the files outdated. They are then deleted, unless a table version
    /// may refer to them.
    async fn commit(&mut self, topic: &TopicName, made: &PendingFiles) -> Result<bool, String> {
        let env = self.place.env.clone();
        // The catalog rejects a commit on a stale version, so the first attempt may use the cache.
        let mut cached = self.catalog.cached(topic);
        for _ in 0..ATTEMPTS_MAX {
            let table = match cached.take() {
                Some(table) => table,
                None => self.catalog.current(topic).await?,
            };
            let is_same = |(name, told, _): &(String, Option<String>, String)| {
                table.property(name) == told.as_deref()
            };
            if !made.offset_updates.iter().all(is_same) {
                break;
            }
            let properties =
                made.offset_updates.iter().map(|(name, _, next)| (name.clone(), next.clone()));
            let change = TableChange {
                added: &made.files,
                merged: &made.merged,
                columns: &made.columns,
                properties: properties.collect(),
            };
            let stamp = CommitContext {
                now_ms: env.clock.wall_ms(),
                random: u128::from_be_bytes(env.random.bytes16()),
                history_ms: self.history_ms,
            };
            let commit = match table.next(&change, stamp) {
                Ok(commit) => commit,
                Err(CommitError::Conflict) => break,
                Err(CommitError::Failed(reason)) => return Err(reason),
            };
            match self.catalog.commit(topic, commit).await? {
                CommitOutcome::Committed => return Ok(true),
                CommitOutcome::Unknown => return Ok(false),
                CommitOutcome::Conflict => {}
            }
        }
        self.catalog.delete(topic, made.files.iter().map(|file| file.path.clone()).collect()).await;
        Ok(false)
    }

    /// Merges a partition's small Iceberg data files, if there are enough of them.
    async fn merge(&mut self, partition: &TopicPartition) -> Result<(), String> {
        let topic = &partition.topic;
        let Some(table) = self.catalog.cached(topic) else { return Ok(()) };
        let due = table.compaction_candidates(partition.partition.get(), self.file_bytes_max);
        let mut spans = due.iter().filter_map(|file| OffsetRange::of_path(&file.path));
        let (Some(first), Some(last)) = (spans.next(), spans.next_back()) else { return Ok(()) };
        let mut parts = Vec::with_capacity(due.len());
        for file in due {
            let bytes = self.catalog.get(topic, &file.path).await?;
            parts.push((file, bytes.ok_or("a data file is missing")?));
        }
        let merged_paths = parts.iter().map(|(file, _)| file.path.clone()).collect();
        let path = OffsetRange { next: last.next, ..first }.path(&self.token());
        let columns = table.columns();
        let merge = move || merge_data_files(path, &columns, &parts).map(|file| (file, columns));
        let file = self.place.env.block("merge a table's files", merge).await.flatten();
        let ((file, bytes), columns) =
            file.ok_or("a data file does not match its manifest entry")?;
        self.catalog.put(topic, &file.path, bytes).await?;
        let made = PendingFiles {
            columns,
            files: vec![file],
            merged: merged_paths,
            offset_updates: Vec::new(),
        };
        self.commit(topic, &made).await.map(drop)
    }
}

impl Sink for TableSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        _note: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let topic = self.place.client.topic(&partition.topic, false).await;
            let topic_id = topic.map_err(|error| error.to_string())?.id.to_string();
            let table = match self.catalog.cached(&partition.topic) {
                // A stale offset is too low at worst, and `write_files` skips rows that the table has.
                Some(table) => table,
                None => {
                    self.catalog.update_hint(&partition.topic).await?;
                    self.catalog.current(&partition.topic).await?
                }
            };
            let next = position(table.property(&self.property(partition)), &topic_id);
            let held =
                PartitionBuffer { topic_id, rows: Arc::default(), bytes: 0, next, since: None };
            self.held.insert(partition.clone(), held);
            Ok(())
        })
    }

    fn leave(&mut self, partitions: &[TopicPartition]) {
        self.held.retain(|partition, _| !partitions.contains(partition));
        for partition in partitions {
            self.catalog.evict(&partition.topic);
        }
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, SinkError>> {
        let now = self.place.env.clock.monotonic();
        let units: Vec<_> =
            batch.schemas.iter().map(|schema| Some(self.use_schema(schema.as_ref()?))).collect();
        let held = self.held.get_mut(&batch.partition);
        let written = held
            .ok_or_else(|| format!("partition {} is not assigned to this sink", batch.partition))
            .map(|held| {
                let rows = Arc::make_mut(&mut held.rows);
                for (item, time_units) in
                    batch.items.iter().zip(units).filter(|(item, _)| item.offset >= held.next)
                {
                    let (key, value) = (item.key.clone(), item.bytes());
                    let length =
                        |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, |it| it.len());
                    held.bytes += length(&key) + length(&value) + ROW_BYTES;
                    rows.push(Row {
                        offset: item.offset,
                        time_ms: item.timestamp_ms,
                        key,
                        value,
                        time_units,
                    });
                }
                held.next = held.next.max(batch.next.get());
                held.since.get_or_insert(now);
                WriteOutcome { is_buffered: true, ..WriteOutcome::default() }
            });
        Box::pin(std::future::ready(written.map_err(SinkError::from)))
    }

    fn settle(
        &mut self,
        is_last: bool,
    ) -> BoxFuture<'_, Result<Vec<(TopicPartition, Offset)>, String>> {
        Box::pin(async move {
            let now = self.place.env.clock.monotonic();
            let is_all = is_last
                || self.held.values().map(|held| held.bytes).sum::<usize>() >= BUFFER_BYTES_MAX;
            let is_due = |held: &PartitionBuffer| {
                held.since.is_some_and(|since| is_all || since + self.interval <= now)
            };
            let due = self.held.iter().filter(|(_, held)| is_due(held));
            let topics: BTreeSet<TopicName> = due.map(|(at, _)| at.topic.clone()).collect();
            let mut safe = Vec::new();
            for topic in topics {
                safe.extend(self.flush(&topic).await?);
            }
            Ok(safe)
        })
    }
}
