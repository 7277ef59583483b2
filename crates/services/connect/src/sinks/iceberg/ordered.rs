//! The `table` sink with `sink.transactions=true`: each commit of a table ends where a transaction of
//! the source ends, and all tables commit up to the same transaction, one after the other.
//!
//! A transaction that exceeds `sink.transaction.bytes` is staged in parts, which become one commit.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use keld_tables::{Mode, unfinished_key_change};
use keld_types::{Offset, TopicName, TopicPartition};

use super::{BUFFER_BYTES_MAX, TableSink};
use crate::connector_traits::{Batch, Sink, SinkContext};
use crate::ordered_sink::{InputTopics, OrderedBatch, OrderedSink, WriteError, rejection};
use crate::pipe_error::PipeError;

const RESTORED: &str = "a table has lost records that it had: writing them again";

pub(super) struct OrderedTables {
    sink: TableSink,
    /// The setting `sink.transaction.bytes`.
    transaction_bytes_max: usize,
    /// The size of the buffered rows at the last end of a unit.
    whole_bytes: usize,
    /// Whether a part of a transaction is staged.
    is_split: bool,
    /// The index of the partition that has each topic's newest record.
    newest_partitions: BTreeMap<TopicName, i32>,
}

pub(crate) async fn open_ordered(ctx: &SinkContext) -> Result<Box<dyn OrderedSink>, PipeError> {
    let bytes_max = ctx.options.number("transaction.bytes");
    let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
    Ok(Box::new(OrderedTables::new(TableSink::open(ctx).await?, bytes_max)))
}

impl OrderedTables {
    pub(super) fn new(sink: TableSink, transaction_bytes_max: usize) -> Self {
        Self {
            sink: TableSink { is_ordered: true, ..sink },
            transaction_bytes_max,
            whole_bytes: 0,
            is_split: false,
            newest_partitions: BTreeMap::new(),
        }
    }

    async fn apply(&mut self, batch: OrderedBatch) -> Result<(), WriteError> {
        let ends_unit = batch.ends_unit;
        for (topic, records) in &batch.records {
            if let Some(item) = records.last() {
                self.newest_partitions.insert(topic.clone(), item.partition);
            }
        }
        for batch in by_partition(batch) {
            let topic = &batch.partition.topic;
            let outcome = self.sink.buffer(&batch).await.map_err(|it| WriteError::of(topic, it))?;
            if outcome.rewind.is_some() {
                return Err(PipeError::unavailable(RESTORED).into());
            }
            if let Some((index, reason)) = outcome.refused.first().or(outcome.deferred.as_ref()) {
                return Err(WriteError::of(topic, rejection(topic, &batch.items[*index], reason)));
            }
        }

        let bytes = self.sink.buffered_bytes();
        if ends_unit {
            let now = self.sink.settings.env.clock.monotonic();
            let since = self.sink.tables.values().filter_map(|table| table.since).min();
            let is_due = since.is_some_and(|since| now >= since + self.sink.settings.interval);
            if is_due || self.is_split || self.sink.is_full() {
                self.commit(true).await?;
            }
            self.whole_bytes = self.sink.buffered_bytes();
        } else if bytes.saturating_sub(self.whole_bytes) > self.part_bytes_max() {
            self.commit(false).await?;
            self.whole_bytes = 0;
        }
        Ok(())
    }

    /// The size at which a part of a transaction is staged. The first part of a new copy is small,
    /// because rows are parsed three times until it has created the columns. After a transform,
    /// their types may be inferred from the values, so that part stays as large as the others.
    fn part_bytes_max(&self) -> usize {
        let is_copy =
            self.sink.settings.rules.mode == Mode::Upsert && !self.sink.settings.has_transforms();
        let mut written = self.sink.tables.values().filter(|table| table.since.is_some());
        let is_new = written.any(|table| table.partitions.values().all(|it| it.stored == 0));
        if is_copy && is_new && !self.is_split {
            return self.transaction_bytes_max.min(BUFFER_BYTES_MAX);
        }
        self.transaction_bytes_max
    }

    /// Writes the buffered rows of every table, and commits them if they end a unit.
    async fn commit(&mut self, ends_unit: bool) -> Result<(), WriteError> {
        let mut committed = Vec::new();
        for (topic, table) in self.sink.tables.iter_mut().filter(|(_, it)| it.since.is_some()) {
            if !ends_unit {
                // The events of a key change stay together. They are adjacent in commit order, so
                // only the newest record can still get its partner.
                for (partition, buffer) in &mut table.partitions {
                    if self.newest_partitions.get(topic) == Some(&partition.partition.get()) {
                        buffer.held = unfinished_key_change(&buffer.rows);
                    }
                }
                table
                    .writer
                    .catalog
                    .begin_staging()
                    .await
                    .map_err(|it| WriteError::of(topic, it))?;
            }
            table
                .writer
                .flush(&mut table.partitions)
                .await
                .map_err(|it| WriteError::of(topic, it))?;
            if table.partitions.values().any(|buffer| buffer.must_rewind) {
                table.writer.check(0).await.map_err(|it| WriteError::of(topic, it))?;
                return Err(PipeError::unavailable(RESTORED).into());
            }

            let mut flushed = Vec::new();
            for (partition, buffer) in table.partitions.iter_mut().filter(|(_, it)| it.is_dirty) {
                buffer.drop_ready();
                flushed.push(partition.partition.get());
            }
            table.release_held_rows();
            table.since.take_if(|_| ends_unit);
            committed.push((topic, table, flushed));
        }
        self.is_split = !ends_unit;
        if !ends_unit {
            return Ok(());
        }
        for (topic, table, _) in &mut committed {
            table.writer.catalog.commit_staged().await.map_err(|it| WriteError::of(topic, it))?;
        }

        // Compaction comes last, so that the tables differ for as short a time as possible.
        for (topic, table, flushed) in committed {
            if let Err(reason) = table.writer.compact(&flushed).await {
                let reason = reason.to_string();
                tracing::warn!(%topic, reason, "cannot compact the data files of a table");
            }
        }
        Ok(())
    }
}

/// The records of each partition that has some.
fn by_partition(batch: OrderedBatch) -> Vec<Batch> {
    let mut records = batch.records;
    let of_partition = |(partition, next): (TopicPartition, Offset)| {
        let index = partition.partition.get();
        let records = records.get_mut(&partition.topic)?;
        let count = records.iter().filter(|it| it.partition == index).count();
        let mut items = Vec::with_capacity(count);
        items.extend(records.extract_if(.., |it| it.partition == index));
        (!items.is_empty()).then_some(Batch { partition, items, next })
    };
    batch.positions.into_iter().filter_map(of_partition).collect()
}

impl OrderedSink for OrderedTables {
    fn tables(&mut self) -> &mut dyn Sink {
        &mut self.sink
    }

    fn begin(
        &mut self,
        topics: InputTopics,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, i64>, WriteError>> {
        Box::pin(async move {
            let mut offsets = BTreeMap::new();
            for partition in partitions {
                let (id, count) = topics.get(&partition.topic).cloned().unwrap_or_default();
                let assigned = self.sink.assign(&partition, id, count, "").await;
                assigned.map_err(|error| WriteError::of(&partition.topic, error))?;
                let stored = self.stored(&partition);
                offsets.insert(partition, stored);
            }
            Ok(offsets)
        })
    }

    fn write(&mut self, batch: OrderedBatch) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(self.apply(batch))
    }

    fn has_uncommitted(&self) -> bool {
        self.sink.tables.values().any(|table| table.since.is_some())
    }

    fn stored(&self, partition: &TopicPartition) -> i64 {
        let table = self.sink.tables.get(&partition.topic);
        table.and_then(|table| table.partitions.get(partition)).map_or(0, |buffer| buffer.stored)
    }

    fn commit_buffered(&mut self) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(self.commit(true))
    }
}
