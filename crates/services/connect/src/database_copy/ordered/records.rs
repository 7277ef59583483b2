//! Reads the partitions of a source's topics as one sequence, in the source's commit order.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::Duration;

use keld_client::{ApiError, Client, ClientError, OffsetSpec, SharedLog};
use keld_pipes::Item;
use keld_pipes::commit_order::RecordOrder;
use keld_record::{RecordBatch, RecordError};
use keld_transport::timer;
use keld_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use crate::partition_scan::stored_item;
use crate::sink_progress::list_offsets;

/// The size of a fetch. Each partition holds one in memory, with one batch decompressed.
const FETCH_BYTES: i32 = 256 << 10;

/// The backoff while a partition has an open transaction.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The unread records of one partition.
struct PartitionReader {
    partition: TopicPartition,
    log: SharedLog,
    /// The first offset to return. A fetched batch can start before it.
    start: Offset,
    records: VecDeque<Item>,
    batches: VecDeque<RecordBatch>,
    /// The offset that follows `batches`.
    fetch_offset: Offset,
    /// The high watermark at the last [`OrderedRecords::extend`].
    end: Offset,
    /// The leader epoch of the last decoded batch, and the offset after it.
    decoded: (LeaderEpoch, Offset),
    /// The leader epoch of the last record that was returned.
    returned_epoch: LeaderEpoch,
}

impl PartitionReader {
    /// Fails if the leader no longer has the last decoded batch. The next writer finds the offset at
    /// which the logs diverge.
    async fn check_truncation(&self) -> Result<(), ClientError> {
        let (epoch, next) = self.decoded;
        if epoch == LeaderEpoch::NONE
            || self.log.epoch_end(epoch).await?.is_none_or(|end| end >= next)
        {
            return Ok(());
        }
        let message = Some("the log was truncated".to_owned());
        let error = ApiError { code: ErrorCode::OFFSET_OUT_OF_RANGE, message };
        Err(ClientError::Api { what: format!("fetching {}", self.partition), error })
    }

    /// The order of the next committed record, or `None` if there is none before `end`.
    async fn peek(&mut self, client: &Client) -> Result<Option<RecordOrder>, ClientError> {
        while self.records.is_empty() {
            if let Some(batch) = self.batches.pop_front() {
                let epoch = batch.header().partition_leader_epoch;
                if epoch != self.decoded.0 {
                    Box::pin(self.check_truncation()).await?;
                }
                self.decoded = (epoch, batch.header().next_offset());
                self.decode(&batch).map_err(|error| ClientError::Records {
                    partition: self.partition.clone(),
                    offset: self.start,
                    reason: error.to_string(),
                })?;
                continue;
            }
            if self.fetch_offset >= self.end {
                return Ok(None);
            }

            let read = self.log.stored_batches(self.fetch_offset).await?;
            if read.next == self.fetch_offset {
                timer::sleep(&*client.env().clock, RETRY_BACKOFF).await;
            }
            self.start = std::mem::replace(&mut self.fetch_offset, read.next);
            self.batches = read.batches.into();
        }
        Ok(self.records.front().map(RecordOrder::of))
    }

    fn decode(&mut self, batch: &RecordBatch) -> Result<(), RecordError> {
        for record in batch.records()? {
            let record = record?;
            if record.offset < self.start {
                continue;
            }
            self.records.push_back(stored_item(&self.partition, record));
        }
        Ok(())
    }
}

/// Merges partitions by the [`RecordOrder`] of their records.
pub(crate) struct OrderedRecords {
    client: Client,
    readers: Vec<PartitionReader>,
    /// The order of the next record of each reader that has one, with the reader's index.
    heads: BinaryHeap<Reverse<(RecordOrder, usize)>>,
    /// The first unit that may be incomplete.
    open_unit: i64,
}

impl OrderedRecords {
    /// Reads each partition from the given offset, which follows a record of the given leader epoch.
    pub(crate) fn new(client: &Client, starts: Vec<(TopicPartition, Offset, LeaderEpoch)>) -> Self {
        let client = client.separate();
        let reader =
            |(partition, start, epoch): (TopicPartition, Offset, LeaderEpoch)| PartitionReader {
                log: SharedLog::sharing(&client, partition.clone(), FETCH_BYTES),
                partition,
                start,
                records: VecDeque::new(),
                batches: VecDeque::new(),
                fetch_offset: start,
                end: start,
                decoded: (epoch, start),
                returned_epoch: epoch,
            };
        let readers = starts.into_iter().map(reader).collect();
        Self { client, readers, heads: BinaryHeap::new(), open_unit: 0 }
    }

    /// Makes the units before `open_unit` readable. The source must have committed them already, so
    /// that all their records are below the current high watermarks.
    pub(crate) async fn extend(&mut self, open_unit: i64) -> Result<(), ClientError> {
        let partitions = self.readers.iter().map(|reader| reader.partition.clone()).collect();
        let ends = list_offsets(&self.client, partitions, OffsetSpec::Latest).await?;

        self.open_unit = open_unit;
        self.heads.clear();
        for (index, reader) in self.readers.iter_mut().enumerate() {
            reader.end = ends.get(&reader.partition).copied().unwrap_or(reader.end);
            if reader.end < reader.decoded.1 {
                Box::pin(reader.check_truncation()).await?;
            }
            if let Some(order) = reader.peek(&self.client).await? {
                self.heads.push(Reverse((order, index)));
            }
        }
        Ok(())
    }

    /// The next record of a complete unit, and whether it is the last of that unit.
    pub(crate) async fn next(&mut self) -> Result<Option<(Item, bool)>, ClientError> {
        let Some(&Reverse((order, index))) = self.heads.peek() else { return Ok(None) };
        if order.unit().is_some_and(|unit| unit >= self.open_unit) {
            return Ok(None);
        }

        self.heads.pop();
        let reader = &mut self.readers[index];
        let item = reader.records.pop_front();
        reader.returned_epoch = reader.decoded.0;
        if let Some(next) = reader.peek(&self.client).await? {
            self.heads.push(Reverse((next, index)));
        }
        let next_unit = self.heads.peek().and_then(|Reverse((next, _))| next.unit());
        Ok(item.map(|item| (item, next_unit.is_none() || next_unit != order.unit())))
    }

    /// The leader epoch of the last record that each partition has returned.
    pub(crate) fn leader_epochs(&self) -> BTreeMap<&TopicPartition, LeaderEpoch> {
        self.readers.iter().map(|reader| (&reader.partition, reader.returned_epoch)).collect()
    }

    /// The offset of each partition's next record.
    pub(crate) fn positions(&self) -> Vec<(TopicPartition, Offset)> {
        let position = |reader: &PartitionReader| {
            let next = reader.records.front().map(|item| Offset::new(item.offset));
            (reader.partition.clone(), next.unwrap_or(reader.fetch_offset))
        };
        self.readers.iter().map(position).collect()
    }
}
