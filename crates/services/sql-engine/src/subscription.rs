//! `SUBSCRIBE`: the rows of a table, and then their changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::error::DataFusionError;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures_util::stream;
use keld_client::{TopicId, TopicPartition};
use keld_record::Record;
use keld_transport::timer;

use crate::corrections::CorrectedRows;
use crate::decode::RecordDecoder;
use crate::scan::RangeReader;
use crate::table::{RowSource, TableSpec};
use crate::types::from_json::Inference;
use crate::{ErrorKind, OffsetRange, Result, StatementContext};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The memory of a map entry and its allocations, besides the record's data.
const ENTRY_BYTES: usize = 256;

/// The most rows in one batch of a materialized view's changes.
const BATCH_ROWS: usize = 4096;

/// A record that adds its row (1) or takes it back (-1).
type Change = (i64, TopicPartition, Record);

struct Subscription {
    context: Arc<StatementContext>,
    table: Arc<TableSpec>,
    topic_id: TopicId,
    schema: SchemaRef,
    next_offsets: BTreeMap<TopicPartition, i64>,
    /// The partitions that the current poll has yet to read.
    readers: Vec<(TopicPartition, RangeReader)>,
    /// The rows that a stream corrects in this poll, and their versions from earlier polls.
    corrected: BTreeMap<TopicPartition, CorrectedRows>,
    replaced: Vec<Change>,
    /// The last record of each key of a materialized view: that the current poll has read, and that
    /// the subscriber has seen.
    updates: BTreeMap<Bytes, (TopicPartition, Record)>,
    current: HashMap<Bytes, Record>,
    memory: MemoryReservation,
}

/// Returns batches without end. Their first column is `_diff`, and the others are those of `*`.
pub(crate) async fn start(
    context: &Arc<StatementContext>,
    table: TableSpec,
    memory: MemoryReservation,
) -> Result<SendableRecordBatchStream> {
    if table.topic.is_empty() {
        return Err(ErrorKind::Unsupported
            .error(format!("{} is a plain view, which has no changes to subscribe to", table.name))
            .with_hint("make it a stream or a materialized view"));
    }

    // The columns of an endless result cannot change, so one that has had only nulls is text.
    let mut inference = Inference::default();
    inference.add(table.columns.clone());
    let table =
        if table.is_declared { table } else { TableSpec { columns: inference.finish(), ..table } };

    let columns = if table.hides_metadata() { table.columns.len() } else { usize::MAX };
    let mut fields: Vec<FieldRef> = vec![Arc::new(Field::new("_diff", DataType::Int64, false))];
    fields.extend(table.schema().fields().iter().take(columns).cloned());
    let schema = Arc::new(Schema::new(fields));

    let subscription = Subscription {
        context: Arc::clone(context),
        topic_id: context.snapshot(&table.topic).await?.id,
        table: Arc::new(table),
        schema: Arc::clone(&schema),
        next_offsets: BTreeMap::new(),
        readers: Vec::new(),
        corrected: BTreeMap::new(),
        replaced: Vec::new(),
        updates: BTreeMap::new(),
        current: HashMap::new(),
        memory,
    };
    let batches = stream::try_unfold(subscription, |mut subscription| async move {
        let batch = subscription.next().await?;
        Ok::<_, DataFusionError>(Some((batch, subscription)))
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
}

fn size(record: &Record) -> usize {
    ENTRY_BYTES + [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum::<usize>()
}

impl Subscription {
    async fn next(&mut self) -> Result<RecordBatch> {
        loop {
            let changes = self.changes().await?;
            let batch = self.decode(changes).await?;
            if batch.num_rows() > 0 {
                return Ok(batch);
            }
        }
    }

    /// Does the next step of a poll, which may find no change.
    async fn changes(&mut self) -> Result<Vec<Change>> {
        if !self.replaced.is_empty() {
            return Ok(std::mem::take(&mut self.replaced));
        }
        let Some((partition, mut reader)) = self.readers.pop() else {
            if self.updates.is_empty() {
                self.poll().await?;
                return Ok(Vec::new());
            }
            return Ok(self.apply_updates());
        };

        let Some(records) = reader.next().await? else { return Ok(Vec::new()) };
        self.readers.push((partition.clone(), reader));
        if self.table.rows != RowSource::View {
            let corrected = self.corrected.get(&partition);
            let rows =
                records.into_iter().filter(|it| corrected.is_none_or(|all| all.is_current(it)));
            return Ok(rows.map(|it| (1, partition.clone(), it)).collect());
        }

        for record in records {
            // Copies, because the slices would keep their whole batch in memory.
            let key = Bytes::copy_from_slice(record.key.as_deref().unwrap_or_default());
            let value = record.value.as_deref().map(Bytes::copy_from_slice);
            let record = Record { key: Some(key.clone()), value, headers: Vec::new(), ..record };
            self.memory.try_grow(size(&record))?;
            if let Some((_, replaced)) = self.updates.insert(key, (partition.clone(), record)) {
                self.memory.shrink(size(&replaced));
            }
        }
        Ok(Vec::new())
    }

    fn apply_updates(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        while changes.len() < BATCH_ROWS
            && let Some((key, (partition, record))) = self.updates.pop_first()
        {
            let before = match record.value {
                Some(_) => self.current.insert(key, record.clone()),
                None => {
                    self.memory.shrink(size(&record));
                    self.current.remove(&key)
                }
            };
            self.memory.shrink(before.as_ref().map_or(0, size));

            // The decoder drops a tombstone.
            if before.as_ref().is_none_or(|before| before.value != record.value) {
                changes.extend(before.map(|before| (-1, partition.clone(), before)));
                changes.push((1, partition, record));
            }
        }
        changes
    }

    /// Waits until the topic has new records, and creates their readers.
    async fn poll(&mut self) -> Result<()> {
        loop {
            let snapshot = self.context.offsets_now(&self.table.topic).await?;
            if snapshot.id != self.topic_id {
                let message = format!("topic {} was recreated", self.table.topic);
                return Err(ErrorKind::Cluster.error(message).with_hint("subscribe again"));
            }

            for range in snapshot.ranges.into_iter().rev() {
                let next = self.next_offsets.entry(range.partition.clone()).or_insert(range.start);
                if *next < range.end {
                    let start = std::mem::replace(next, range.end);
                    let partition = range.partition.clone();
                    let first = range.start;
                    let new = OffsetRange { start, ..range };
                    if self.table.corrections.is_some() {
                        self.find_corrections(first, &new).await?;
                    }
                    self.readers.push((partition, RangeReader::new(self.context.client(), new)));
                }
            }
            if !self.readers.is_empty() {
                return Ok(());
            }
            timer::sleep(&*self.context.client().env().clock, POLL_INTERVAL).await;
        }
    }

    /// Prepares to read the `new` records of a partition that starts at the offset `first`.
    async fn find_corrections(&mut self, first: i64, new: &OffsetRange) -> Result<()> {
        let client = self.context.client();
        let corrected = CorrectedRows::read(client, new.clone(), self.memory.new_empty()).await?;
        let replaced = corrected.replaced_before(client, first, new).await?;
        self.replaced.extend(replaced.into_iter().map(|it| (-1, new.partition.clone(), it)));
        self.corrected.insert(new.partition.clone(), corrected);
        Ok(())
    }

    async fn decode(&mut self, changes: Vec<Change>) -> Result<RecordBatch> {
        let schemas = Arc::clone(self.context.schemas());
        let missing = schemas.missing_for(&self.table, changes.iter().map(|change| &change.2));
        schemas.load(missing).await?;

        let projection: Vec<usize> = (0..self.schema.fields().len() - 1).collect();
        let mut decoder = RecordDecoder::new(&self.table, &projection, &schemas)?;
        let mut diffs: Vec<i64> = Vec::new();
        for (diff, partition, record) in &changes {
            match decoder.push(partition.partition.get(), record) {
                Ok(true) => diffs.push(*diff),
                Ok(false) => {}
                Err(reason) => self.context.bad_record(partition, record.offset.get(), &reason)?,
            }
        }

        let mut columns: Vec<ArrayRef> = vec![Arc::new(Int64Array::from(diffs))];
        columns.extend_from_slice(decoder.finish()?.columns());
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
