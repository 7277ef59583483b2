//! The execution plan that reads a topic.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use datafusion::prelude::SessionConfig;
use keld_record::Record;
use tokio::sync::mpsc::Sender;

use crate::change_events::lost_value;
use crate::corrections::CorrectedRows;
use crate::decode::{RecordDecoder, TypeSearch, Widening, has_literal_placeholder};
use crate::table::{RowSource, TableSpec};
use crate::{ErrorKind, OffsetRange, Progress, Result, SqlError, StatementContext, lost_rows};
use key_index::{Key, KeyColumns, KeyIndexes, KeyReader};

pub(crate) mod key_index;
pub(crate) mod latest;
mod pushdown;
mod range_reader;
mod removals;
mod snapshot_end;

pub use range_reader::RangeReader;

type PlanResult<T> = datafusion::error::Result<T>;

const BATCH_ROWS: usize = 8192;
const BATCH_BYTES: usize = 8 << 20;

/// A partition with fewer offsets is read by one thread, and so in order.
const SPLIT_OFFSETS_MIN: u64 = 100_000;

/// The most ranges that `EXPLAIN` lists.
const EXPLAINED_RANGES_MAX: usize = 32;

/// Reads offset ranges of a topic, with one output stream per thread.
#[derive(Debug)]
pub(crate) struct TopicScan {
    scan: Arc<Scan>,
    /// The ranges of each output stream.
    streams: Vec<Vec<OffsetRange>>,
    properties: Arc<PlanProperties>,
}

/// The part of a [`TopicScan`] that its streams share.
#[derive(Debug)]
struct Scan {
    context: Arc<StatementContext>,
    table: Arc<TableSpec>,
    projection: Vec<usize>,
    limit: Option<usize>,
    /// The key that the query selects, and the index that can find it.
    key: Option<Key>,
    index: Option<KeyReader>,
}

/// A [`RangeReader`] that reports its progress and loads the schemas of its records.
struct TrackedReader<'s> {
    scan: &'s Scan,
    reader: RangeReader,
}

/// Decodes records, and sends them on in batches.
struct BatchWriter<'s> {
    scan: &'s Scan,
    decoder: RecordDecoder,
    /// The columns of `decoder`.
    decoded: &'s [usize],
    widening: Widening,
    /// Set by the first record that needs a wider type, with its error. The later records are only
    /// searched for more types, so that the query is repeated once.
    search: Option<(TypeSearch, SqlError)>,
    out: Sender<PlanResult<RecordBatch>>,
    bytes: usize,
    rows_left: usize,
}

impl TopicScan {
    pub(crate) async fn plan(
        context: &Arc<StatementContext>,
        table: &Arc<TableSpec>,
        projection: Vec<usize>,
        filters: &[Expr],
        limit: Option<usize>,
        config: &SessionConfig,
    ) -> Result<Self> {
        let threads = config.target_partitions();
        let snapshot = context.snapshot(&table.topic).await?;
        let (filters, limit) =
            if context.settings().disable_pushdown { (&[][..], None) } else { (filters, limit) };
        let streams = match table.rows {
            RowSource::Records => {
                let ranges =
                    pushdown::narrow(context, &table.topic, &snapshot.ranges, filters).await?;
                distribute(ranges, if limit.is_some() { 1 } else { threads })
            }
            RowSource::Latest | RowSource::View => vec![snapshot.ranges.clone()],
        };
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::new(table.schema().project(&projection)?)),
            Partitioning::UnknownPartitioning(streams.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        let (key, index) = selected_key(context, table, filters, config).await?;
        let scan = Scan {
            context: Arc::clone(context),
            table: Arc::clone(table),
            projection,
            limit,
            key,
            index,
        };
        Progress::add(&context.progress().offsets, offsets(streams.iter().flatten()));
        Ok(Self { scan: Arc::new(scan), streams, properties })
    }
}

/// The key that `filters` select among the latest rows, and its index if the server has indexes.
async fn selected_key(
    context: &StatementContext,
    table: &Arc<TableSpec>,
    filters: &[Expr],
    config: &SessionConfig,
) -> Result<(Option<Key>, Option<KeyReader>)> {
    if table.rows == RowSource::Records {
        return Ok((None, None));
    }
    let indexes = config.get_extension::<KeyIndexes>();
    let selected = KeyColumns::of_filters(context, table, filters, indexes.is_some()).await?;
    let (columns, key) = selected.unzip();
    Ok((key, indexes.zip(columns).map(|(indexes, it)| KeyReader::new(indexes, table, it))))
}

fn offsets<'r>(ranges: impl IntoIterator<Item = &'r OffsetRange>) -> u64 {
    ranges.into_iter().map(OffsetRange::offsets).sum()
}

/// Divides `ranges` into at most `threads` lists with about the same number of offsets.
fn distribute(ranges: Vec<OffsetRange>, threads: usize) -> Vec<Vec<OffsetRange>> {
    let share = offsets(&ranges).div_ceil(threads as u64).max(1);
    let (mut streams, mut filled) = (vec![Vec::new()], 0);
    for mut range in ranges {
        while range.offsets() > 0 {
            if filled >= share {
                streams.push(Vec::new());
                filled = 0;
            }
            let room = if range.offsets() < SPLIT_OFFSETS_MIN { u64::MAX } else { share - filled };
            let end = range.end.min(range.start.saturating_add_unsigned(room));
            let part = OffsetRange { end, ..range.clone() };
            (filled, range.start) = (filled + part.offsets(), end);
            let last = streams.len() - 1;
            streams[last].push(part);
        }
    }
    streams
}

impl Scan {
    async fn run(
        &self,
        ranges: &[OffsetRange],
        out: Sender<PlanResult<RecordBatch>>,
        memory: MemoryReservation,
    ) -> Result<()> {
        let all: Vec<usize> = (0..self.table.schema().fields().len()).collect();
        let decoded =
            if self.context.settings().disable_pushdown { &all } else { &self.projection };
        let widening = self.context.findings.lock().widening;
        let decoder =
            RecordDecoder::with_widening(&self.table, decoded, self.context.schemas(), widening)?;
        let mut writer = BatchWriter {
            scan: self,
            decoder,
            decoded,
            widening,
            search: None,
            out,
            bytes: 0,
            rows_left: self.limit.unwrap_or(usize::MAX),
        };
        if self.table.rows == RowSource::Records {
            for range in ranges {
                if writer.rows_left == 0 {
                    break;
                }
                let corrected = self.corrected_rows(range, &memory).await?;
                let mut reader = TrackedReader::new(self, range);
                while writer.rows_left > 0
                    && let Some(records) = reader.next().await?
                {
                    for record in &records {
                        let is_row = corrected.as_ref().is_none_or(|it| it.is_current(record));
                        if is_row && writer.push(range, record)? {
                            writer.flush().await?;
                        }
                    }
                }
            }
        } else {
            let records = match self.look_up(ranges).await? {
                Some(records) => records,
                None => latest::newest_records(self, ranges, &writer.decoder, &memory).await?,
            };
            for (index, record) in records {
                if writer.push(&ranges[index], &record)? {
                    writer.flush().await?;
                }
            }
        }
        self.check_topic_id().await?;
        if let Some((search, error)) = writer.search {
            self.context.findings.lock().tables.push(Arc::clone(search.table()));
            return Err(error);
        }
        writer.flush().await
    }

    /// Whether the query selects another record key than `key`.
    fn excludes(&self, key: &str) -> bool {
        matches!(&self.key, Some(Key::Record(wanted)) if wanted != key)
    }

    /// The newest records of the selected key with the indexes of their ranges, if an index has them.
    async fn look_up(&self, ranges: &[OffsetRange]) -> Result<Option<Vec<(usize, Record)>>> {
        let (Some(mut reader), Some(key)) = (self.index.clone(), &self.key) else {
            return Ok(None);
        };
        let now = self.context.client().env().clock.monotonic();
        let found = reader.find(&self.context, key, now).await?;
        // The index may already have a partition that the statement does not know.
        let found = found.filter(|it| it.records.iter().all(|(index, _)| *index < ranges.len()));
        let Some(found) = found else { return Ok(None) };

        latest::check_rows(&self.context, &self.table, found.is_snapshot_open, found.trimmed > 0)
            .await?;
        Ok(Some(found.records))
    }

    /// A correction can follow anywhere in the partition, even beyond a narrowed `range`.
    async fn corrected_rows(
        &self,
        range: &OffsetRange,
        memory: &MemoryReservation,
    ) -> Result<Option<CorrectedRows>> {
        if self.table.corrections.is_none() {
            return Ok(None);
        }

        let snapshot = self.context.snapshot(&self.table.topic).await?;
        let whole = snapshot.ranges.iter().find(|it| it.partition == range.partition);
        let rest = OffsetRange { end: whole.map_or(range.end, |it| it.end), ..range.clone() };
        Ok(Some(CorrectedRows::read(self.context.client(), rest, memory.new_empty()).await?))
    }

    /// Fetch requests name the topic, so they would continue in a recreated one.
    async fn check_topic_id(&self) -> Result<()> {
        let topic = &self.table.topic;
        let now = self.context.describe(topic).await?.map(|described| described.id);
        if now == Some(self.context.snapshot(topic).await?.id) {
            return Ok(());
        }
        Err(ErrorKind::Cluster.error(format!("topic {topic} was deleted while the query ran")))
    }
}

impl<'s> TrackedReader<'s> {
    fn new(scan: &'s Scan, range: &OffsetRange) -> Self {
        Self { scan, reader: RangeReader::new(scan.context.client(), range.clone()) }
    }

    async fn next(&mut self) -> Result<Option<Vec<Record>>> {
        let Scan { context, table, .. } = self.scan;
        let (remaining, bytes) = (self.reader.remaining(), self.reader.bytes);
        let records = self.reader.next().await?;
        Progress::add(&context.progress().offsets_read, remaining - self.reader.remaining());
        Progress::add(&context.progress().bytes, self.reader.bytes - bytes);
        loop {
            let missing = context.schemas().missing_for(table, records.iter().flatten());
            if missing.is_empty() {
                return Ok(records);
            }
            context.schemas().load(missing).await?;
        }
    }
}

impl BatchWriter<'_> {
    /// Returns whether the batch is full.
    fn push(&mut self, range: &OffsetRange, record: &Record) -> Result<bool> {
        if self.rows_left == 0 {
            return Ok(false);
        }
        if let Some((search, _)) = &mut self.search {
            self.rows_left -= usize::from(search.add(record)? && record.value.is_some());
            return Ok(false);
        }
        match self.decoder.push(range.partition.partition.get(), record) {
            Ok(is_row) => self.rows_left -= usize::from(is_row),
            Err(reason) => self.reject(range, record, &reason)?,
        }
        if std::mem::take(&mut self.decoder.has_unchanged)
            && !self.scan.context.settings().accepts_lost_records
            && !record.value.as_deref().is_some_and(has_literal_placeholder)
        {
            return Err(lost_rows::refusal(lost_value(&self.scan.table.topic)));
        }
        self.bytes += range_reader::size(record);
        Ok(self.decoder.rows() >= BATCH_ROWS || self.bytes >= BATCH_BYTES)
    }

    /// Starts the search if wider types hold `record`, and otherwise treats it as a bad record.
    fn reject(&mut self, range: &OffsetRange, record: &Record, reason: &str) -> Result<()> {
        let Scan { context, table, .. } = self.scan;
        let new = |_| TypeSearch::new(table, self.decoded, context.schemas(), self.widening);
        let mut search = self.decoder.take_misfit().map(new).transpose()?;
        let fits = search.as_mut().map(|it| it.add(record)).transpose()?;
        let (Some(search), Some(true)) = (search, fits) else {
            return context.bad_record(&range.partition, record.offset.get(), reason);
        };
        context.findings.lock().is_searching = true;

        let partition = range.partition.partition;
        let place =
            format!("topic {}, partition {partition}, offset {}", table.topic, record.offset);
        let error = ErrorKind::Data.error(format!("{place}: {reason}")).with_hint(
            "the first rows were sent with the types of a sample. Add ORDER BY _partition, _offset, \
             which reads all records first, or declare the columns with CREATE TABLE",
        );
        self.search = Some((search, error));
        self.rows_left -= 1;
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        let Scan { context, projection, .. } = self.scan;
        let mut batch = self.decoder.finish()?;
        if context.settings().disable_pushdown {
            batch = batch.project(projection)?;
        }
        self.bytes = 0;
        if batch.num_rows() > 0 && self.out.send(Ok(batch)).await.is_err() {
            // The query needs no more rows.
            self.rows_left = 0;
        }
        Ok(())
    }
}

impl DisplayAs for TopicScan {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scan { table, limit, index, .. } = &*self.scan;
        let ranges = || self.streams.iter().flatten();
        let range =
            |it: &OffsetRange| format!("{}:{}..{}", it.partition.partition, it.start, it.end);
        let mut listed: Vec<String> = ranges().take(EXPLAINED_RANGES_MAX).map(range).collect();
        listed.extend(ranges().nth(EXPLAINED_RANGES_MAX).map(|_| "…".to_owned()));
        let schema = self.schema();
        let columns: Vec<&str> = schema.fields().iter().map(|it| it.name().as_str()).collect();
        let mut parts = vec![
            format!("topic={}", table.topic),
            format!("offsets={}", offsets(ranges())),
            format!("ranges=[{}]", listed.join(", ")),
            format!("columns=[{}]", columns.join(", ")),
        ];
        parts.extend((table.rows != RowSource::Records).then(|| "rows=latest".to_owned()));
        if let Some(reader) = index {
            let all = table.sql_columns();
            let names: Vec<&str> =
                reader.columns.indexes.iter().map(|it| &*all[*it].name).collect();
            parts.push(format!("index=[{}]", names.join(", ")));
        }
        parts.extend(limit.map(|limit| format!("limit={limit}")));
        match format {
            DisplayFormatType::TreeRender => f.write_str(&parts.join("\n")),
            _ => write!(f, "TopicScan: {}", parts.join(", ")),
        }
    }
}

impl ExecutionPlan for TopicScan {
    fn name(&self) -> &'static str {
        "TopicScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> PlanResult<TreeNodeRecursion>,
    ) -> PlanResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        stream: usize,
        task: Arc<TaskContext>,
    ) -> PlanResult<SendableRecordBatchStream> {
        let (scan, ranges) = (Arc::clone(&self.scan), self.streams[stream].clone());
        let memory = MemoryConsumer::new("latest").register(task.memory_pool());
        let mut builder = RecordBatchReceiverStreamBuilder::new(self.schema(), 1);
        let out = builder.tx();
        // Dropping the stream aborts the task, and with it the reading.
        builder.spawn(async move { Ok(scan.run(&ranges, out, memory).await?) });
        Ok(builder.build())
    }

    /// Estimates the size, from which DataFusion chooses the build side of a join.
    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        arguments: &StatisticsArgs,
    ) -> PlanResult<Arc<Statistics>> {
        let rows = match arguments.partition() {
            Some(stream) => offsets(&self.streams[stream]),
            None => offsets(self.streams.iter().flatten()),
        };
        let rows = Precision::Inexact(usize::try_from(rows).unwrap_or(usize::MAX));
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(rows)))
    }
}

#[cfg(test)]
mod tests {
    use keld_client::{PartitionIndex, TopicName, TopicPartition};

    use super::*;

    #[test]
    fn only_large_partitions_are_split_between_threads() {
        let range = |index, end| OffsetRange {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index)),
            start: 0,
            end,
        };
        let sizes = |ranges| distribute(ranges, 2).iter().map(offsets).collect::<Vec<_>>();
        assert_eq!(sizes(vec![range(0, 1_000_001)]), [500_001, 500_000]);
        assert_eq!(sizes(vec![range(0, 900), range(1, 100), range(2, 50)]), [900, 150]);
        assert_eq!(sizes(Vec::new()), [0]);
    }
}
