//! Reads the committed records in a range of offsets, completely or not at all.

use std::collections::VecDeque;

use datafusion::common::runtime::SpawnedTask;
use keld_client::{Client, ClientError, ErrorCode, Offset, SharedLog, StoredBatches};
use keld_record::{Record, RecordBatch, RecordIterator};
use keld_transport::timer;

use crate::{ErrorKind, OffsetRange, Result, SqlError};

/// Fetches start small for lookups and `LIMIT`, and double up to the maximum.
const FETCH_BYTES_MIN: i32 = 64 << 10;
const FETCH_BYTES_MAX: i32 = 2 << 20;

/// Bounds the records that one call returns, also if a compressed batch expands a lot.
const CHUNK_RECORDS_MAX: usize = 1024;
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// Reads a range of one partition with `read_committed`.
pub struct RangeReader {
    client: Client,
    /// The offsets that have not been returned.
    range: OffsetRange,
    next_fetch: i64,
    fetch_bytes: i32,
    prefetch: Option<SpawnedTask<Result<StoredBatches>>>,
    batches: VecDeque<RecordBatch>,
    current: Option<RecordIterator>,
    /// The size of the fetched batches.
    pub(crate) bytes: u64,
    /// The offset up to which the fetched batches and their markers leave none out.
    dense_end: i64,
}

impl RangeReader {
    /// Creates a reader of `range`.
    pub fn new(client: &Client, range: OffsetRange) -> Self {
        Self {
            client: client.clone(),
            next_fetch: range.start,
            range,
            fetch_bytes: FETCH_BYTES_MIN,
            prefetch: None,
            batches: VecDeque::new(),
            current: None,
            bytes: 0,
            dense_end: 0,
        }
    }

    /// The number of offsets that remain.
    pub(crate) fn remaining(&self) -> u64 {
        self.range.offsets()
    }

    /// Whether the partition may have lost a record below the range's end. Call after the last read.
    pub(crate) fn has_gaps(&self) -> bool {
        self.dense_end < self.range.end
    }

    /// Returns the next records, or `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<Vec<Record>>> {
        while self.range.start < self.range.end {
            let records = self.buffered()?;
            if !records.is_empty() {
                return Ok(Some(records));
            }
            self.range.start = self.range.start.max(self.next_fetch);
            if self.range.start < self.range.end {
                self.fetch().await?;
            }
        }
        Ok(None)
    }

    fn buffered(&mut self) -> Result<Vec<Record>> {
        let (mut records, mut bytes) = (Vec::with_capacity(CHUNK_RECORDS_MAX), 0);
        while records.len() < CHUNK_RECORDS_MAX && bytes < CHUNK_BYTES_MAX {
            match self.current.as_mut().and_then(Iterator::next) {
                Some(Ok(record)) if record.offset.get() < self.range.start => {}
                Some(Ok(record)) if record.offset.get() >= self.range.end => {
                    self.range.start = self.range.end;
                    break;
                }
                Some(Ok(record)) => {
                    self.range.start = record.offset.get() + 1;
                    bytes += size(&record);
                    records.push(record);
                }
                Some(Err(error)) => return Err(self.damaged(&error)),
                None => {
                    let Some(batch) = self.batches.pop_front() else { break };
                    self.current = Some(batch.records().map_err(|error| self.damaged(&error))?);
                }
            }
        }
        Ok(records)
    }

    async fn fetch(&mut self) -> Result<()> {
        let is_first = self.fetch_bytes == FETCH_BYTES_MIN;
        let task = self.prefetch.take().unwrap_or_else(|| self.start_fetch());
        let fetched = task.join_unwind().await;
        let fetched = fetched.map_err(|error| ErrorKind::Canceled.error(error.to_string()))??;
        self.bytes += fetched.batches.iter().map(|batch| batch.bytes().len() as u64).sum::<u64>();
        for header in fetched.batches.iter().map(RecordBatch::header) {
            if header.base_offset.get() <= self.dense_end
                && header.record_count > header.last_offset_delta
            {
                self.dense_end = header.next_offset().get() + i64::from(header.is_transactional());
            }
        }
        (self.batches, self.next_fetch) = (fetched.batches.into(), fetched.next.get());
        if !is_first && self.next_fetch < self.range.end {
            self.prefetch = Some(self.start_fetch());
        }
        Ok(())
    }

    fn start_fetch(&mut self) -> SpawnedTask<Result<StoredBatches>> {
        let range = OffsetRange { start: self.next_fetch, ..self.range.clone() };
        let bytes = self.fetch_bytes;
        self.fetch_bytes = FETCH_BYTES_MAX.min(bytes * 2);
        SpawnedTask::spawn(fetch(self.client.clone(), range, bytes))
    }

    fn damaged(&self, error: &dyn std::error::Error) -> SqlError {
        let (partition, offset) = (self.range.partition.clone(), Offset::new(self.range.start));
        ClientError::Records { partition, offset, reason: error.to_string() }.into()
    }
}

/// The size of a record's key, value and headers.
pub(super) fn size(record: &Record) -> usize {
    let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = record.headers.iter().map(|header| header.key.len() + length(&header.value));
    length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

/// Fetches the batches at the start of `range`, and at least advances past its first offset.
async fn fetch(client: Client, range: OffsetRange, bytes: i32) -> Result<StoredBatches> {
    let log = SharedLog::sharing(&client, range.partition.clone(), bytes);
    let (clock, from) = (&*client.env().clock, Offset::new(range.start));
    let deadline = clock.monotonic() + client.config().api_timeout;
    loop {
        match log.stored_batches(from).await {
            Ok(fetched) if fetched.next > from => return Ok(fetched),
            // A new leader's high watermark can be below the old one's for a moment.
            Ok(_) if clock.monotonic() < deadline => {
                timer::sleep(clock, client.config().retry_backoff).await
            }
            Err(error) if error.code() != Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                return Err(error.into());
            }
            _ => {
                let (topic, partition) = (&range.partition.topic, range.partition.partition);
                let message = format!(
                    "topic {topic}, partition {partition}, offset {from}: the records were deleted \
                     while the query ran, so its result would be incomplete"
                );
                return Err(ErrorKind::Cluster.error(message).with_hint(
                    "run the query again, with a condition on _time that leaves out the oldest records",
                ));
            }
        }
    }
}
