//! Reads a range of a partition's committed records, one fetch at a time, without a consumer.

use std::ops::Range;
use std::time::Duration;

use keld_client::{Client, ClientError, SharedLog};
use keld_pipes::{Item, Payload};
use keld_record::Record;
use keld_transport::timer;
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

/// The size of a fetch, whose records are held decompressed.
const FETCH_BYTES: i32 = 1 << 20;

/// The backoff while the partition has an open transaction.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The unread part of a range of offsets.
pub(crate) struct PartitionScan {
    client: Client,
    partition: TopicPartition,
    log: SharedLog,
    /// The partition's first offset when the scan began.
    pub(crate) log_start: Offset,
    pub(crate) next: Offset,
    end: Offset,
    /// The offsets of the last fetch's batches that belong to no transaction.
    plain: Vec<Range<Offset>>,
}

impl PartitionScan {
    /// Reads those of `offsets` that the partition has now.
    pub(crate) async fn open(
        client: &Client,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> Result<Self, ClientError> {
        let log = SharedLog::sharing(client, partition.clone(), FETCH_BYTES);
        let log_start = log.start().await?;
        let end = log.end().await?.min(Offset::new(offsets.end));
        let next = log_start.max(Offset::new(offsets.start));
        let (client, partition) = (client.clone(), partition.clone());
        Ok(Self { client, partition, log, log_start, next, end, plain: Vec::new() })
    }

    /// The number of offsets that it has not read.
    pub(crate) fn remaining(&self) -> u64 {
        u64::try_from(self.end.get() - self.next.get()).unwrap_or(0)
    }

    /// Whether the record at `offset`, of the last fetch, was written outside a transaction.
    pub(crate) fn is_plain(&self, offset: Offset) -> bool {
        let index = self.plain.partition_point(|batch| batch.end <= offset);
        self.plain.get(index).is_some_and(|batch| batch.contains(&offset))
    }

    /// The records of the next fetch, which may be none, or `None` at the end.
    pub(crate) async fn fetch(&mut self) -> Result<Option<Vec<Record>>, ClientError> {
        if self.next >= self.end {
            return Ok(None);
        }
        let read = Box::pin(self.log.stored_batches(self.next)).await?;
        if read.next == self.next {
            timer::sleep(&*self.client.env().clock, RETRY_BACKOFF).await;
        }

        let damaged = |error: keld_record::RecordError| ClientError::Records {
            partition: self.partition.clone(),
            offset: self.next,
            reason: error.to_string(),
        };
        let mut records = Vec::new();
        for batch in &read.batches {
            for record in batch.records().map_err(damaged)? {
                records.push(record.map_err(damaged)?);
            }
        }
        records.retain(|record| (self.next..self.end).contains(&record.offset));
        let plain = read.batches.iter().map(|it| it.header()).filter(|it| !it.is_transactional());
        self.plain = plain.map(|it| it.base_offset..it.next_offset()).collect();
        self.next = read.next.min(self.end);
        Ok(Some(records))
    }

    /// Like [`Self::fetch`], as a pipe's input.
    pub(crate) async fn items(&mut self) -> Result<Option<Vec<Item>>, ClientError> {
        let Some(records) = self.fetch().await? else { return Ok(None) };
        Ok(Some(records.into_iter().map(|it| stored_item(&self.partition, it)).collect()))
    }
}

/// The partitions of `topic`, or none if it does not exist.
pub(crate) async fn partitions_of(
    client: &Client,
    topic: &str,
) -> Result<Vec<TopicPartition>, ClientError> {
    let name = TopicName::new(topic);
    let known = client.refresh_topics([name.clone()], false).await?;
    let count = known.topics.get(&name).map_or(0, |it| it.partitions.len());
    let indexes = (0..).take(count).map(PartitionIndex::new);
    Ok(indexes.map(|index| TopicPartition::new(name.clone(), index)).collect())
}

/// A `record` of `partition` as a pipe's input.
pub(crate) fn stored_item(partition: &TopicPartition, record: Record) -> Item {
    Item {
        topic: partition.topic.to_string(),
        partition: partition.partition.get(),
        offset: record.offset.get(),
        timestamp_ms: record.timestamp,
        key: record.key,
        value: record.value.map_or(Payload::Nothing, Payload::Bytes),
        headers: record.headers.into_iter().map(|header| (header.key, header.value)).collect(),
        ..Item::default()
    }
}
