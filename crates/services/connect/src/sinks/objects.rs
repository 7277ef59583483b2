//! The `objects` sink: writes records as plain files to an object store, exactly once.
//!
//! Records are buffered to avoid small files. `commit_log` stores each partition's offset in one
//! object with its files.

mod column_log;
mod commit_log;
mod file_format;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use keld_env::Monotonic;
use keld_object_store::ObjectStore;
use keld_pipes::{Kind, Setting, SettingType};
use keld_tables::Record;
use keld_types::{Offset, TopicPartition};

use self::column_log::ColumnLog;
use self::commit_log::CommitLog;
use self::file_format::FileLayout;
use super::iceberg::cloud_store;
use super::iceberg::storage::{self, Storage};
use crate::connector_traits::{Batch, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome};
use crate::pipe_error::PipeError;
use crate::schema_decoding::Decoding;
use crate::sink_positions::{PartitionIdentity, position_note};
use crate::worker_context::CA_CERTIFICATES;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "objects",
    about: "Writes JSON Lines, CSV or Parquet files to an object store, partitioned by time, exactly once.",
    settings: &[
        Setting {
            name: "location",
            default: None,
            form: SettingType::Text,
            about: "a directory, or a bucket and prefix after s3://, gs://, az:// or abfss://, under which files are stored by topic name",
        },
        Setting {
            name: "format",
            default: Some("jsonl"),
            form: SettingType::Word(&["jsonl", "csv", "parquet"]),
            about: "the file format",
        },
        Setting {
            name: "partition",
            default: Some("day"),
            form: SettingType::Word(&["none", "day", "hour"]),
            about: "the unit of the record timestamp, in UTC, by which files are placed in directories",
        },
        Setting {
            name: "interval.ms",
            default: Some("60000"),
            form: SettingType::Number(100, 3_600_000),
            about: "how long records are buffered before their file is written, in milliseconds",
        },
        Setting {
            name: "fields",
            default: Some(""),
            form: SettingType::Text,
            about: "the top-level fields that a CSV file has, comma separated; required for CSV",
        },
        Setting {
            name: "column.",
            default: None,
            form: SettingType::Text,
            about: "the type of a Parquet column, such as sink.column.total=decimal(10,2); by default inferred, and widened when a value needs it",
        },
        storage::S3_ENDPOINT,
        storage::S3_REGION,
        storage::S3_KEY,
        storage::S3_SECRET,
        storage::S3_SESSION_TOKEN,
        cloud_store::CREDENTIALS,
        cloud_store::CREDENTIALS_ENDPOINT,
        cloud_store::ENDPOINT,
        cloud_store::ACCOUNT,
        cloud_store::SECRET,
        CA_CERTIFICATES,
    ],
};

/// Once the sink has buffered this many bytes, it writes all buffers without waiting for the interval.
const BUFFER_BYTES_MAX: usize = 32 << 20;

/// The estimated memory overhead per buffered record in bytes.
const RECORD_BYTES: usize = 200;

/// How often a commit is tried before the pipe reports the conflict and backs off.
const ATTEMPTS_MAX: u32 = 10;

/// How many partitions are committed to the store at the same time.
const CONCURRENT_COMMITS_MAX: usize = 16;

struct ObjectSink {
    ctx: SinkContext,
    store: Arc<dyn ObjectStore>,
    layout: Arc<FileLayout>,
    buffers: BTreeMap<TopicPartition, PartitionBuffer>,
    /// The offsets that are committed to the store, until [`Sink::settle`] returns them.
    durable: BTreeMap<TopicPartition, Offset>,
    /// Whether the dead-letter records of the last batch may still be unwritten.
    has_open_batch: bool,
}

#[derive(Default)]
struct PartitionBuffer {
    identity: PartitionIdentity,
    /// Shared with the thread that encodes them, because a failed commit needs them again.
    records: Arc<Vec<Record>>,
    bytes: usize,
    /// The offset that follows the last batch.
    next: i64,
    /// When the oldest uncommitted batch arrived.
    since: Option<Monotonic>,
    /// Whether the records are redriven, so that the stored offset is already past them.
    is_redrive: bool,
}

async fn open_store(ctx: &SinkContext) -> Result<Arc<dyn ObjectStore>, PipeError> {
    let tls = ctx.worker.outbound_tls(&ctx.options)?;
    let storage = Storage::new(&ctx.worker.env, &ctx.worker.folders, tls, &ctx.options).await?;
    let store = storage.open(ctx.options.text("location")).await?.objects;
    // Report wrong credentials before the first record arrives.
    store.list(commit_log::ROOT, "").await?;
    Ok(store)
}

/// Fails if the sink of `ctx` cannot read its store.
pub(crate) async fn probe(ctx: SinkContext) -> Result<(), PipeError> {
    open_store(&ctx).await.map(drop)
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move {
        let layout = Arc::new(FileLayout::new(&ctx.options, ctx.pipe.uses_logical_types)?);
        let store = open_store(&ctx).await?;
        Ok(Box::new(ObjectSink {
            ctx,
            store,
            layout,
            buffers: BTreeMap::new(),
            durable: BTreeMap::new(),
            has_open_batch: false,
        }) as Box<dyn Sink>)
    })
}

impl ObjectSink {
    fn log(&self, partition: &TopicPartition) -> CommitLog {
        CommitLog::new(&self.store, &self.ctx.pipe.name, partition)
    }

    /// Starts an empty buffer, and publishes the files of an interrupted commit.
    async fn assign(&mut self, partition: &TopicPartition) -> Result<(), PipeError> {
        let topic = self.ctx.worker.client.topic(&partition.topic, false).await;
        let topic_id = self.ctx.origins.log_id(&partition.topic, topic?.id);
        let identity = PartitionIdentity::new(partition, topic_id, &self.ctx.origins);
        self.log(partition).claim(&self.ctx.origins.fence, (partition, &identity)).await?;

        self.durable.remove(partition);
        self.buffers.insert(partition.clone(), PartitionBuffer { identity, ..Default::default() });
        Ok(())
    }

    async fn buffer(&mut self, batch: &Batch) -> Result<WriteOutcome, PipeError> {
        let partition = &batch.partition;
        let first = batch.items.first().map_or(batch.next.get(), |item| item.offset);
        // Offsets go back if the topic was recreated without a rebalance.
        if self.buffers.get(partition).is_none_or(|buffer| first < buffer.next) {
            self.commit(partition).await?;
            self.clear_committed(partition);
            self.assign(partition).await?;
        }

        let buffer = self.buffers.entry(partition.clone()).or_default();
        // A Parquet record shares its memory with the whole fetched batch, but `bytes` counts only
        // the record. Those that a transform has dropped can be most of that memory.
        let span = usize::try_from(batch.next.get() - buffer.next);
        let is_copied = self.layout.has_columns() && span.is_ok_and(|it| it > batch.items.len());
        let records = Arc::make_mut(&mut buffer.records);
        let mut refused = Vec::new();
        for (index, item) in batch.items.iter().enumerate() {
            match self.layout.record(item) {
                Ok(record) => {
                    let headers = record.headers.iter();
                    let parts = headers.flat_map(|(name, value)| [Some(name), value.as_ref()]);
                    let parts = parts.chain([record.key.as_ref(), record.value.as_ref()]).flatten();
                    buffer.bytes += RECORD_BYTES + parts.map(|part| part.len()).sum::<usize>();
                    let record = if is_copied { record.detached() } else { record };
                    records.push(Record {
                        partition: partition.partition.get(),
                        types: item.types.clone(),
                        ..record
                    });
                }
                Err(error) => refused.push((index, error.to_string())),
            }
        }

        buffer.next = batch.next.get();
        buffer.is_redrive = batch.items.first().is_some_and(|item| item.is_redriven);
        buffer.since.get_or_insert(self.ctx.worker.env.clock.monotonic());
        self.has_open_batch = true;
        Ok(WriteOutcome { refused, is_buffered: true, ..WriteOutcome::default() })
    }

    /// Commits the buffered records of a partition that the store does not have yet. The buffer is
    /// unchanged, so the call can be repeated after an error.
    async fn commit(&self, partition: &TopicPartition) -> Result<(), PipeError> {
        let log = self.log(partition);
        let env = &self.ctx.worker.env;
        let Some(buffer) = self.buffers.get(partition) else { return Ok(()) };

        for attempt in 0.. {
            if attempt == ATTEMPTS_MAX {
                return Err(PipeError::unavailable(format!(
                    "commits of {partition} keep conflicting with other writers"
                )));
            }
            let head = log.claim(&self.ctx.origins.fence, (partition, &buffer.identity)).await?;
            let stored = buffer.identity.position(&head.position);
            let is_redrive = buffer.is_redrive;
            let is_new = move |record: &Record| record.offset >= stored || is_redrive;
            if !buffer.records.iter().any(is_new) {
                break;
            }

            let layout = Arc::clone(&self.layout);
            let topic = partition.topic.to_string();
            let token = env.random.next_u64();
            let column_log = match layout.has_columns() {
                true => Some(ColumnLog::read(&self.store, &topic).await?),
                false => None,
            };
            let mut columns = column_log.as_ref().map(|it| it.columns.clone()).unwrap_or_default();
            let buffered = Arc::clone(&buffer.records);
            let encode = move || {
                let records: Vec<&Record> = buffered.iter().filter(|it| is_new(it)).collect();
                layout.files(&topic, &records, token, &mut columns).map(|it| (it, columns))
            };
            let (files, columns) = env
                .block("encode files", encode)
                .await
                .ok_or_else(|| PipeError::unavailable("internal error while encoding a file"))??;
            if let Some(column_log) = column_log
                && !column_log.advance(&columns).await?
            {
                continue;
            }
            if log
                .append(
                    &head,
                    position_note(&buffer.identity.topic_id, buffer.next.max(stored)),
                    files,
                )
                .await?
            {
                break;
            }
        }
        Ok(())
    }

    /// Empties the buffer of a partition after [`Self::commit`].
    fn clear_committed(&mut self, partition: &TopicPartition) {
        let Some(buffer) = self.buffers.get_mut(partition) else { return };
        buffer.records = Arc::default();
        buffer.bytes = 0;
        if buffer.since.take().is_some() {
            self.durable.insert(partition.clone(), Offset::new(buffer.next));
        }
    }

    async fn flush(&mut self, is_last: bool) -> Result<Vec<(TopicPartition, Offset)>, PipeError> {
        if std::mem::take(&mut self.has_open_batch) && is_last {
            // A commit would move the offsets past records that are in neither destination.
            return Ok(Vec::new());
        }
        let now = self.ctx.worker.env.clock.monotonic();
        let interval = Duration::from_millis(self.ctx.options.number("interval.ms"));
        let is_full = self.buffers.values().map(|it| it.bytes).sum::<usize>() >= BUFFER_BYTES_MAX;
        let is_due = |since: Monotonic| is_last || is_full || now >= since + interval;
        let due = self.buffers.iter().filter(|(_, buffer)| buffer.since.is_some_and(is_due));
        let due: Vec<TopicPartition> = due.map(|(partition, _)| partition.clone()).collect();

        // A Parquet file has the columns that the files before it have added.
        let concurrency = if self.layout.has_columns() { 1 } else { CONCURRENT_COMMITS_MAX };
        for partitions in due.chunks(concurrency) {
            let mut commits = Vec::new();
            for partition in partitions {
                commits.push(self.commit(partition));
            }
            let results = join_all(commits).await;

            for (partition, result) in partitions.iter().zip(&results) {
                if result.is_ok() {
                    self.clear_committed(partition);
                }
            }
            results.into_iter().collect::<Result<(), PipeError>>()?;
        }
        Ok(std::mem::take(&mut self.durable).into_iter().collect())
    }
}

impl Sink for ObjectSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        _note: &'a str,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(self.assign(partition))
    }

    fn leave(&mut self, partitions: &[TopicPartition]) {
        self.buffers.retain(|partition, _| !partitions.contains(partition));
        self.durable.retain(|partition, _| !partitions.contains(partition));
    }

    fn decoding(&self) -> Decoding {
        self.layout.decoding()
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, PipeError>> {
        Box::pin(self.buffer(batch))
    }

    fn settle(
        &mut self,
        is_last: bool,
    ) -> BoxFuture<'_, Result<Vec<(TopicPartition, Offset)>, PipeError>> {
        Box::pin(self.flush(is_last))
    }
}
