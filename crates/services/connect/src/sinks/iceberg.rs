//! The `table` sink: writes each topic to an Apache Iceberg table.
//!
//! Records are buffered to avoid small files. Each partition's offset is committed in the table
//! with its files. So neither a restart nor a zombie writer can duplicate or skip a record.

mod catalog;
pub(crate) mod cloud_store;
mod compaction;
mod directory_commit;
mod obstacles;
mod ordered;
mod record_removal;
pub(crate) mod rename_column;
mod rest_catalog;
mod rest_client;
mod settings;
mod snapshot_gate;
mod source_schema;
pub(crate) mod storage;
mod table_names;
pub(crate) mod table_reader;
mod takeover;
mod vended_credentials;
mod writer;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_client::Client;
use keld_pipes::TableStatuses;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::replay::RowIdentity;
use keld_tables::{Layout, Mode, Record, RecordError, RecordPositions, Row, committable_rows};
use keld_types::{Offset, TopicName, TopicPartition};

pub(crate) use self::ordered::open_ordered;
pub(crate) use self::settings::declared_columns;
use self::settings::{KIND, Settings};
use self::snapshot_gate::SnapshotGate;
pub(crate) use self::takeover::probe;
use self::writer::{PartitionBuffer, TableWriter};
use crate::connector_traits::{
    Batch, Review, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome,
};
use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;
use crate::schema_decoding::Decoding;
use crate::sink_positions::{PartitionIdentity, TopicOrigins, position_note};

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

/// Once the sink has buffered this many bytes of rows, it flushes all buffers without waiting for
/// the commit interval.
const BUFFER_BYTES_MAX: usize = 16 << 20;

/// A larger batch is checked on another thread, while the pipe reads the next one.
const INLINE_RECORDS_MAX: usize = 500;

/// While the buffers are full, a partition pauses if it has this many bytes of rows that wait for
/// the key changes of other partitions.
const HELD_BYTES_MAX: usize = 1 << 20;

/// A primary key change arrives as a delete event and an insert event. This is how long the first
/// one waits after the other partitions have caught up with it, if the sink consumes all of them.
/// The second is then sure to arrive, unless a transform drops it or an earlier commit included it.
const KEY_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// A primary key change arrives as a delete event and an insert event. This is how long an Iceberg
/// commit waits for the second one if the sink consumes only some of the topic's partitions.
/// Another node may then receive that event instead.
const SHARED_KEY_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

struct TableSink {
    client: Client,
    settings: Arc<Settings>,
    origins: Arc<TopicOrigins>,
    sources: Arc<InputTables>,
    tables: BTreeMap<TopicName, BufferedTable>,
    /// For each partition, the offset up to which its records are committed to an Iceberg table. An
    /// entry is removed when [`Sink::settle`] returns it, so that the consumer group commits it.
    durable: BTreeMap<TopicPartition, Offset>,
    /// Whether the dead-letter records of the last batch may still be unwritten. The sink runner
    /// writes them before its next call to the sink, except before the final flush.
    has_open_batch: bool,
    /// Whether the batches arrive in the source's commit order, so that no record has to wait.
    is_ordered: bool,
}

/// The table of one topic, with the buffered rows of the assigned partitions.
struct BufferedTable {
    writer: TableWriter,
    snapshot_gate: SnapshotGate,
    partitions: BTreeMap<TopicPartition, PartitionBuffer>,
    /// The number of partitions of the topic, including those of other nodes.
    partition_count: usize,
    /// When the oldest buffered batch arrived.
    since: Option<Duration>,
    /// The wait of the buffered rows for the other event of a key change, if there is one.
    wait: Option<KeyChangeWait>,
}

#[derive(Clone, Copy)]
struct KeyChangeWait {
    /// The earliest timestamp of a row that waits.
    time_ms: i64,
    /// When that row began to wait, or a partition last delivered an earlier record.
    since: Duration,
}

impl BufferedTable {
    fn has_all_partitions(&self) -> bool {
        self.partitions.len() >= self.partition_count
    }

    /// Keeps the rows out of the next commit that wait for the other event of a key change. Returns
    /// true if it gave up waiting, so that the commit separates such events.
    fn hold_key_changes(&mut self, now: Duration, is_full: bool) -> bool {
        let rows: Vec<_> = self.partitions.values().map(|it| &it.rows[..]).collect();
        let lengths = committable_rows(&rows);
        for (buffer, length) in self.partitions.values_mut().zip(lengths) {
            buffer.held = buffer.rows.len() - length;
        }

        let held = self.partitions.values().filter_map(PartitionBuffer::first_held);
        self.wait = held.map(|row| row.time_ms()).min().map(|time_ms| {
            let same = self.wait.filter(|wait| wait.time_ms == time_ms);
            same.unwrap_or(KeyChangeWait { time_ms, since: now })
        });
        let is_over = self.wait.is_some_and(|wait| match self.has_all_partitions() {
            true => now >= wait.since + KEY_CHANGE_TIMEOUT,
            false => is_full || now >= wait.since + SHARED_KEY_CHANGE_TIMEOUT,
        });
        if is_over {
            self.release_held_rows();
        }
        is_over
    }

    fn release_held_rows(&mut self) {
        self.partitions.values_mut().for_each(|buffer| buffer.held = 0);
        self.wait = None;
    }
}

/// Checks `records`, each with its index in the batch, up to the first at which the table must stop.
fn admit_all(
    layout: &mut Layout,
    records: Vec<(usize, Record)>,
) -> Vec<(usize, Result<Arc<Row>, RecordError>)> {
    let mut rows = Vec::with_capacity(records.len());
    for (index, record) in records {
        let row = layout.admit(record).map(Arc::new);
        let is_last = row.as_ref().is_err_and(|error| layout.must_stop(error));
        rows.push((index, row));
        if is_last {
            break;
        }
    }
    rows
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move { Ok(Box::new(TableSink::open(&ctx).await?) as Box<dyn Sink>) })
}

impl TableSink {
    async fn open(ctx: &SinkContext) -> Result<Self, PipeError> {
        let settings = Settings::of(ctx).await?;
        let origins = Arc::clone(&ctx.origins);
        Ok(Self {
            origins,
            sources: Arc::clone(&ctx.tables),
            ..Self::new(ctx.worker.client.clone(), Arc::new(settings))
        })
    }

    fn new(client: Client, settings: Arc<Settings>) -> Self {
        let (tables, durable) = (BTreeMap::new(), BTreeMap::new());
        Self {
            client,
            settings,
            origins: Arc::default(),
            sources: Arc::default(),
            tables,
            durable,
            has_open_batch: false,
            is_ordered: false,
        }
    }

    /// Returns the ID and the partition count of a topic.
    async fn describe(&mut self, topic: &TopicName) -> Result<(String, usize), PipeError> {
        let known = self.client.topic(topic, false).await?;
        Ok((self.origins.log_id(topic, known.id), known.partitions.len()))
    }

    /// Starts an empty buffer for a partition.
    async fn assign(
        &mut self,
        partition: &TopicPartition,
        topic_id: String,
        partition_count: usize,
        note: &str,
    ) -> Result<(), PipeError> {
        let table = match self.tables.entry(partition.topic.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(BufferedTable {
                writer: TableWriter::open(&self.settings, &self.sources, partition.topic.as_str())
                    .await?,
                snapshot_gate: SnapshotGate::default(),
                partitions: BTreeMap::new(),
                partition_count,
                since: None,
                wait: None,
            }),
        };
        let identity = PartitionIdentity::new(partition, topic_id, &self.origins);
        let buffer = table.writer.new_buffer(partition, identity, note).await?;
        table.partitions.insert(partition.clone(), buffer);
        table.partition_count = partition_count;
        table.writer.has_total_order = self.is_ordered || partition_count == 1;
        Ok(())
    }

    /// Starts a new buffer if the batch is from a topic that was recreated without a rebalance. The
    /// batch's offsets would otherwise look already written, and its records would be skipped.
    async fn detect_recreated_topic(&mut self, batch: &Batch) -> Result<(), PipeError> {
        let partition = &batch.partition;
        let first = batch.items.first().map_or(batch.next.get(), |item| item.offset);
        let buffer = self.tables.get(&partition.topic).and_then(|it| it.partitions.get(partition));
        let Some(known_id) =
            buffer.filter(|it| first < it.next).map(|it| it.identity.topic_id.clone())
        else {
            return Ok(());
        };
        let (topic_id, partition_count) = self.describe(&partition.topic).await?;
        if topic_id == known_id {
            return Ok(());
        }
        if let Some(table) = self.tables.get_mut(&partition.topic) {
            table.release_held_rows();
            table.writer.flush(&mut table.partitions).await?;
        }
        self.durable.remove(partition);
        self.assign(partition, topic_id, partition_count, "").await
    }

    fn buffered_bytes(&self) -> usize {
        let buffers = self.tables.values().flat_map(|table| table.partitions.values());
        buffers.map(|buffer| buffer.bytes).sum()
    }

    fn is_full(&self) -> bool {
        self.buffered_bytes() >= BUFFER_BYTES_MAX
    }

    async fn buffer(&mut self, batch: &Batch) -> Result<WriteOutcome, PipeError> {
        self.detect_recreated_topic(batch).await?;
        let unassigned = || {
            PipeError::unavailable(format!(
                "partition {} is not assigned to this sink",
                batch.partition
            ))
        };
        let table = self.tables.get_mut(&batch.partition.topic).ok_or_else(unassigned)?;
        let buffer = table.partitions.get_mut(&batch.partition).ok_or_else(unassigned)?;
        if std::mem::take(&mut buffer.must_rewind) {
            self.durable.remove(&batch.partition);
            let rewind = Some(Offset::new(buffer.next));
            return Ok(WriteOutcome { rewind, ..WriteOutcome::default() });
        }
        if let Some(first) = batch.items.first() {
            table.writer.check(SnapshotMark::of(&first.headers).id).await?;
        }
        Box::pin(self.follow_migrations(batch)).await?;

        let is_full = self.is_full();
        let table = self.tables.get_mut(&batch.partition.topic).ok_or_else(unassigned)?;
        let mut waiting = None;
        if self.settings.rules.mode == Mode::Upsert && table.partition_count > 1 && !self.is_ordered
        {
            let buffers = table.partitions.iter();
            let buffered = buffers.map(|(at, it)| (at.clone(), Offset::new(it.next))).collect();
            let gate = &mut table.snapshot_gate;
            let found =
                gate.first_waiting(&self.client, &self.settings.group, batch, buffered).await;
            waiting = found?;
        }
        let mut layout = table.writer.layout().await?;
        let buffer = table.partitions.get_mut(&batch.partition).ok_or_else(unassigned)?;
        if let (Some(wait), Some(first)) = (&mut table.wait, batch.items.first()) {
            if first.timestamp_ms <= wait.time_ms {
                wait.since = self.settings.env.clock.monotonic();
            } else if is_full && buffer.held > 0 && buffer.bytes >= HELD_BYTES_MAX {
                let reason = "other partitions have the other events of its key changes";
                let deferred = Some((0, reason.to_owned()));
                return Ok(WriteOutcome { deferred, is_buffered: true, ..WriteOutcome::default() });
            }
        }

        let mut records = Vec::with_capacity(batch.items.len());
        let mut next = batch.next.get();
        // A record shares its memory with the whole fetched batch, but `Row::bytes` counts only the
        // record. Even a few dropped records can be most of that memory.
        let has_gaps = usize::try_from(next - buffer.next).is_ok_and(|it| it > batch.items.len());
        for (index, item) in batch.items.iter().enumerate() {
            if waiting == Some(index) {
                next = item.offset;
                break;
            }
            buffer.is_redrive = item.is_redriven;
            if item.offset < buffer.next && !item.is_redriven {
                continue;
            }
            let record = Record {
                partition: batch.partition.partition.get(),
                offset: item.offset,
                time_ms: item.timestamp_ms,
                key: item.key.clone(),
                value: item.bytes(),
                headers: item.headers.clone(),
                types: item.types.clone(),
            };
            records.push((index, if has_gaps { record.detached() } else { record }));
        }

        let is_small = records.len() <= INLINE_RECORDS_MAX;
        let admit = move || (admit_all(&mut layout, records), layout);
        let (rows, layout) = if is_small { admit() } else { self.settings.compute(admit).await? };
        let mut refused = Vec::new();
        let reason = "other partitions have rows of the snapshot that this record ends";
        let mut deferred = waiting.map(|index| (index, reason.to_owned()));
        for (position, (index, row)) in rows.into_iter().enumerate() {
            match (row, batch.items.get(index)) {
                (Ok(row), _) => {
                    buffer.bytes += row.bytes();
                    buffer.rows.push(row);
                }
                (Err(error), Some(item)) if layout.must_stop(&error) => {
                    if position == 0 && !item.is_redriven {
                        let at = format!("offset {} of {}", item.offset, batch.partition);
                        return Err(PipeError::data(format!("cannot store {at}: {error}")));
                    }
                    // The earlier records are written, and this one then starts a batch.
                    next = item.offset;
                    deferred = Some((index, error.to_string()));
                }
                (Err(error), _) => refused.push((index, error.to_string())),
            }
        }
        table.writer.units.clone_from(layout.units());
        (buffer.next, buffer.is_dirty) = (buffer.next.max(next), true);
        table.since.get_or_insert(self.settings.env.clock.monotonic());
        self.has_open_batch = true;
        Ok(WriteOutcome { refused, deferred, is_buffered: true, ..WriteOutcome::default() })
    }

    /// Commits the buffered rows of each Iceberg table whose commit interval has elapsed, or of all
    /// tables if `is_last` or the buffers are full. Returns the offsets that the consumer group may
    /// commit.
    async fn flush(&mut self, is_last: bool) -> Result<Vec<(TopicPartition, Offset)>, PipeError> {
        if std::mem::take(&mut self.has_open_batch) && is_last {
            // A commit would move the offsets past records that are in neither destination.
            return Ok(Vec::new());
        }
        let now = self.settings.env.clock.monotonic();
        let is_full = self.is_full();
        for (topic, table) in &mut self.tables {
            let Some(due) = table.since.map(|since| since + self.settings.interval) else {
                continue;
            };
            if !is_last && !is_full && now < due {
                continue;
            }
            let is_split = table.hold_key_changes(now, is_full);
            // A sink that stops leaves both events to the next owner.
            let is_waiting =
                |it: &PartitionBuffer| !it.is_dirty || it.held > 0 && it.held == it.rows.len();
            if is_split && is_last
                || table.wait.is_some() && table.partitions.values().all(is_waiting)
            {
                continue;
            }

            table.writer.flush(&mut table.partitions).await?;
            table.since = table.wait.map(|_| now);
            let mut flushed = Vec::new();
            for (partition, buffer) in table.partitions.iter_mut().filter(|(_, it)| it.is_dirty) {
                self.durable.insert(partition.clone(), Offset::new(buffer.ready_end()));
                buffer.drop_ready();
                flushed.push(partition.partition.get());
            }
            if !is_last && let Err(reason) = table.writer.compact(&flushed).await {
                // Compaction is optional, and is retried after the next commit.
                let reason = reason.to_string();
                tracing::warn!(%topic, reason, "cannot compact the data files of a table");
            }
        }
        Ok(std::mem::take(&mut self.durable).into_iter().collect())
    }
}

impl Sink for TableSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        note: &'a str,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(async move {
            let (topic_id, partition_count) = self.describe(&partition.topic).await?;
            self.assign(partition, topic_id, partition_count, note).await
        })
    }

    fn follows_snapshots(&self) -> bool {
        self.settings.rules.mode == Mode::Upsert
    }

    fn replaces_rows(&self, _topic: &TopicName) -> bool {
        self.follows_snapshots()
    }

    fn follow_schema<'a>(
        &'a mut self,
        topic: &'a TopicName,
        table: &'a CapturedTable,
    ) -> BoxFuture<'a, Result<bool, PipeError>> {
        Box::pin(self.adopt_schema(topic, table))
    }

    fn follow_rename<'a>(
        &'a mut self,
        topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<bool, PipeError>> {
        Box::pin(self.follows_rename(topic))
    }

    fn row_identity<'a>(
        &'a mut self,
        topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<RowIdentity, PipeError>> {
        Box::pin(async move {
            let mut writer =
                TableWriter::open(&self.settings, &self.sources, topic.as_str()).await?;
            writer.compactor().check_removable().await?;
            Ok(match self.settings.rules.mode {
                Mode::Append => RowIdentity::Position,
                Mode::Upsert => RowIdentity::Key,
            })
        })
    }

    fn remove_records<'a>(
        &'a mut self,
        topic: &'a TopicName,
        records: RecordPositions,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(async move {
            let mut writer =
                TableWriter::open(&self.settings, &self.sources, topic.as_str()).await?;
            writer.compactor().remove_records(records).await
        })
    }

    fn decoding(&self) -> Decoding {
        Decoding::Columns { is_copy: self.settings.rules.mode == Mode::Upsert }
    }

    fn review(&mut self) -> BoxFuture<'_, Result<Review, PipeError>> {
        Box::pin(async move {
            let mut warnings = Vec::new();
            let mut tables = TableStatuses::default();
            for (topic, table) in self.tables.iter_mut().filter(|(_, it)| !it.partitions.is_empty())
            {
                let mut findings =
                    Vec::from_iter(table.writer.review(&mut table.partitions).await?);
                if let Some(input) = self.sources.known(topic.as_str()) {
                    let source = &input.captured;
                    findings.extend(table.review_columns(&self.settings, topic, source).await?);
                    Box::pin(table.empty_if_renamed(&self.sources, source)).await?;
                }
                for (state, reason) in findings {
                    tables.raise(topic.as_str(), state, &reason);
                    warnings.push(reason);
                }
            }
            let warning = (!warnings.is_empty()).then(|| warnings.join("; "));

            // This comes last, because an error would lose the rewinds.
            let mut review = Review { warning, tables, ..Review::default() };
            for (partition, buffer) in self.tables.values_mut().flat_map(|it| &mut it.partitions) {
                if std::mem::take(&mut buffer.must_rewind) {
                    self.durable.remove(partition);
                    review.rewinds.push((partition.clone(), Offset::new(buffer.next)));
                }
            }
            Ok(review)
        })
    }

    fn settled_note(&self, partition: &TopicPartition) -> String {
        let buffer = self.tables.get(&partition.topic).and_then(|it| it.partitions.get(partition));
        buffer.map(|it| position_note(&it.identity.topic_id, it.stored)).unwrap_or_default()
    }

    fn leave(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.durable.remove(partition);
            // The writer stays, because its key index is expensive to rebuild.
            if let Some(table) = self.tables.get_mut(&partition.topic) {
                table.partitions.remove(partition);
                table.wait = None;
                table.since.take_if(|_| table.partitions.is_empty());
                table.writer.evict();
            }
        }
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

#[cfg(test)]
mod tests;
