//! Exports the complete result of a record query, by partition and then by offset.
//!
//! The export covers the records that exist when it starts. If any of them cannot be read, it fails.

use std::ops::Range;
use std::str::FromStr;

use futures_util::stream::{BoxStream, StreamExt as _};
use keld_client::{Admin, Client, ConsumerRecord};
use keld_types::TopicPartition;
use serde::Serialize;

use super::columns::{Cells, Column};
use super::export_format::ExportFormat;
use super::pagination::{Records, Source};
use super::query::RecordQuery;
use crate::command_error::{Failure, Outcome};
use crate::open_transactions::OpenTransactions;
use crate::search::ScannedFetch;
use crate::shared_arguments::topic_name;
use crate::start_positions::described;

/// The size in bytes at which a chunk of an export file is complete. It bounds memory use even if
/// records grow when they are decoded.
const CHUNK_BYTES: usize = 256 * 1024;

/// The first and the last offset to export from a partition, written `PARTITION:FIRST-LAST`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetSpan {
    partition: i32,
    first: i64,
    last: i64,
}

/// The error for text that is not an [`OffsetSpan`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected PARTITION:FIRST-LAST, such as 0:10-19")]
pub struct InvalidSpan;

impl FromStr for OffsetSpan {
    type Err = InvalidSpan;

    fn from_str(text: &str) -> Result<Self, InvalidSpan> {
        let parse = || {
            let (partition, offsets) = text.split_once(':')?;
            let (first, last) = offsets.split_once('-')?;
            let (first, last) = (first.parse().ok()?, last.parse().ok()?);
            Some(Self { partition: partition.parse().ok()?, first, last })
        };
        parse().filter(|span| span.first <= span.last).ok_or(InvalidSpan)
    }
}

/// The next part of an export's file, with the progress so far.
#[derive(Clone, Debug, Serialize)]
pub struct ExportChunk {
    /// Whole lines of the file. Empty if no record matched since the last chunk.
    pub text: String,
    /// The number of records exported so far.
    pub records: u64,
    /// The number of offsets left to scan.
    pub left: u64,
    /// The total number of offsets to scan.
    pub all: u64,
}

/// The totals of an export.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ExportSummary {
    /// The number of records in the file.
    pub records: u64,
    /// The number of records that start with a schema ID but could not be decoded. They are
    /// exported as stored.
    pub undecoded: u64,
    /// The number of exported records whose value is not JSON. Their columns for fields of the
    /// value are empty.
    pub not_json: u64,
}

/// The progress of exporting one partition's records.
struct PartitionExport {
    name: TopicPartition,
    left: Range<i64>,
    fetches: BoxStream<'static, Result<ScannedFetch, Failure>>,
}

/// A running export.
pub struct Export {
    source: Source,
    format: ExportFormat,
    columns: Vec<Column>,
    /// The partitions still to export, with their offset ranges. They are taken from the end of the
    /// list.
    waiting: Vec<(TopicPartition, Range<i64>)>,
    current: Option<PartitionExport>,
    fetched: std::vec::IntoIter<ConsumerRecord>,
    header: Option<String>,
    all: u64,
    summary: ExportSummary,
}

/// Fails if an open transaction would keep committed records out of the export.
async fn check_nothing_held_back(client: &Client, query: &RecordQuery) -> Outcome {
    let admin = Admin::new(client.clone());
    let found = described(&admin, &[topic_name(&query.topic)?], query.partition).await?;
    let led: Vec<TopicPartition> =
        found.into_iter().filter_map(|(name, is_led)| is_led.then_some(name)).collect();
    let (_, open) = OpenTransactions::await_ends(&admin, &led).await?;
    open.check_nothing_held_back(&admin).await
}

impl Export {
    /// Starts an export of all records that match `query`. The query's limits `count` and
    /// `bytes_max` are ignored. If `spans` is not empty, those offset ranges are exported instead
    /// of reading from the query's start position.
    pub async fn open(
        client: &Client,
        query: &RecordQuery,
        format: ExportFormat,
        spans: &[OffsetSpan],
    ) -> Result<Self, Failure> {
        let mut query = query.clone();
        if !spans.is_empty() {
            (query.from, query.after) = ("beginning".to_owned(), None);
        }
        if spans.is_empty() && query.is_read_committed {
            Box::pin(check_nothing_held_back(client, &query)).await?;
        }
        let records = Records::open(client, &query).await?;
        let missing: Vec<String> = records.missing().collect();
        if spans.is_empty() && !missing.is_empty() {
            let message =
                format!("cannot export partitions without a leader: {}", missing.join(", "));
            return Err(Failure::failed(message)
                .with_hint("select another partition, or see `keld cluster health`"));
        }
        let (source, mut waiting) = records.into_ranges();
        if !spans.is_empty() {
            let selected = spans.iter().map(|span| select(&query.topic, &waiting, *span));
            waiting = selected.collect::<Result<_, _>>()?;
        }
        waiting.retain(|(_, range)| !range.is_empty());
        waiting.sort_by_key(|(name, range)| std::cmp::Reverse((name.partition, range.start)));
        Ok(Self {
            source,
            format,
            header: Some(format.header(&query.columns)),
            columns: query.columns,
            all: waiting.iter().map(|(_, range)| length(range)).sum(),
            waiting,
            current: None,
            fetched: Vec::new().into_iter(),
            summary: ExportSummary::default(),
        })
    }

    /// Returns the next part of the file, or `None` once the file is complete.
    pub async fn next(&mut self) -> Result<Option<ExportChunk>, Failure> {
        if let Some(header) = self.header.take() {
            return Ok(Some(self.chunk(header)));
        }
        if self.fetched.len() == 0 && !self.fetch().await? {
            return self.source.check_decided().map(|()| None);
        }
        let mut text = String::new();
        while text.len() < CHUNK_BYTES
            && let Some(record) = self.fetched.next()
        {
            if !self.source.confirms(&record).await {
                continue;
            }
            let (record, is_decoded) = self
                .source
                .renderer
                .try_decode(record, matches!(self.format, ExportFormat::Csv))
                .await;
            let cells = Cells::of(&record);
            text.push_str(&self.format.line(&record, &cells, &self.columns));
            let lacks_fields =
                self.columns.iter().any(Column::is_value_field) && cells.has_opaque_value();
            self.summary.records += 1;
            self.summary.undecoded += u64::from(!is_decoded);
            self.summary.not_json += u64::from(lacks_fields);
        }
        Ok(Some(self.chunk(text)))
    }

    /// The totals so far.
    pub fn summary(&self) -> ExportSummary {
        self.summary
    }

    fn chunk(&self, text: String) -> ExportChunk {
        let ranges = self.waiting.iter().map(|(_, range)| range);
        let left = ranges.chain(self.current.iter().map(|it| &it.left)).map(length).sum();
        ExportChunk { text, records: self.summary.records, left, all: self.all }
    }

    /// Reads the export's next fetch response into `fetched`. Returns `false` once all partitions
    /// have been read.
    async fn fetch(&mut self) -> Result<bool, Failure> {
        let mut current = match self.current.take().filter(|it| !it.left.is_empty()) {
            Some(current) => current,
            None => {
                let Some((name, left)) = self.waiting.pop() else { return Ok(false) };
                let fetches = self.source.scan(&name, left.clone());
                PartitionExport { name, left, fetches }
            }
        };
        let cause = match current.fetches.next().await {
            Some(Ok(fetch)) => {
                current.left.start = fetch.next;
                self.fetched = fetch.result.found.into_iter();
                self.current = Some(current);
                return Ok(true);
            }
            Some(Err(failure)) => failure.message().to_owned(),
            None => format!("the log no longer reaches offset {}", current.left.end - 1),
        };
        let PartitionExport { name, left, .. } = current;
        Err(Failure::failed(format!("cannot export {name} from offset {}: {cause}", left.start)))
    }
}

fn length(range: &Range<i64>) -> u64 {
    u64::try_from(range.end - range.start).unwrap_or(0)
}

/// Returns the partition and offset range that `span` selects. Fails unless the whole range is
/// within that partition's `available` offsets.
fn select(
    topic: &str,
    available: &[(TopicPartition, Range<i64>)],
    OffsetSpan { partition, first, last }: OffsetSpan,
) -> Result<(TopicPartition, Range<i64>), Failure> {
    let cause = match available.iter().find(|(name, _)| name.partition.get() == partition) {
        Some((name, log)) if log.contains(&first) && log.contains(&last) => {
            return Ok((name.clone(), first..last + 1));
        }
        Some(_) => "some of these records have been deleted",
        None => "the partition has no leader, or does not exist",
    };
    Err(Failure::failed(format!(
        "cannot export offsets {first} to {last} of {topic}-{partition}: {cause}"
    ))
    .with_hint("search again, then export"))
}
