//! Reads ranges of several partitions as one sequence, which is in the order of timestamps as far
//! as the order of each partition allows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::Duration;

use keld_client::{Admin, Client, GroupOffset};
use keld_pipes::Item;
use keld_pipes::replay::PartitionRanges;
use keld_types::{GroupId, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::partition_scan::{PartitionScan, stored_item};
use crate::pipe_error::PipeError;
use crate::time_slice::TimeSlice;

/// How long an open transaction may keep a scan from its end.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A committed record.
#[derive(Debug)]
pub struct ScannedRecord {
    /// The record, as a pipe consumes it.
    pub item: Item,
    /// Whether it was written in a transaction, as pipes and streams write theirs.
    pub is_transactional: bool,
}

/// The unread records of some partitions.
pub struct TimeOrderedScan {
    client: Client,
    partitions: Vec<Cursor>,
    /// The next timestamp and the index of each partition that has records left.
    heads: BinaryHeap<Reverse<(i64, usize)>>,
    slice: TimeSlice,
    total: u64,
    done: u64,
}

struct Cursor {
    partition: TopicPartition,
    scan: PartitionScan,
    fetched: VecDeque<ScannedRecord>,
}

/// The committed offsets of `group` in `topics`.
pub async fn committed_offsets(
    client: &Client,
    group: &str,
    topics: &[String],
) -> Result<BTreeMap<TopicPartition, GroupOffset>, PipeError> {
    let admin = Admin::new(client.clone());
    let mut offsets = BTreeMap::new();
    for (partition, committed) in
        Box::pin(admin.list_group_offsets(&GroupId::new(group), None)).await?
    {
        let committed = committed.map_err(|error| {
            PipeError::unavailable(format!("cannot read the offsets of group {group}: {error}"))
        })?;
        if committed.offset >= Offset::ZERO
            && topics.iter().any(|it| it == partition.topic.as_str())
        {
            offsets.insert(partition, committed);
        }
    }
    Ok(offsets)
}

impl Cursor {
    /// The timestamp of the next record, which it fetches if necessary.
    async fn head(&mut self, client: &Client) -> Result<Option<i64>, PipeError> {
        let clock = &*client.env().clock;
        let mut progress = (self.scan.next, clock.monotonic());
        while self.fetched.is_empty() {
            let Some(records) = self.scan.fetch().await? else { return Ok(None) };
            for record in records {
                let is_transactional = !self.scan.is_plain(record.offset);
                let item = stored_item(&self.partition, record);
                self.fetched.push_back(ScannedRecord { item, is_transactional });
            }

            if self.scan.next > progress.0 {
                progress = (self.scan.next, clock.monotonic());
            } else if clock.monotonic() >= progress.1 + STALL_TIMEOUT {
                return Err(PipeError::unavailable(format!(
                    "{} has an open transaction at offset {}: see `keld transaction list`",
                    self.partition, self.scan.next
                )));
            }
        }
        Ok(self.fetched.front().map(|it| it.item.timestamp_ms))
    }

    fn position(&self) -> Offset {
        self.fetched.front().map_or(self.scan.next, |it| Offset::new(it.item.offset))
    }
}

impl TimeOrderedScan {
    /// Opens the `ranges` of each topic. A range with a negative start begins at the log start.
    /// Fails if a partition has lost the start of another range.
    pub async fn open(
        client: &Client,
        ranges: &BTreeMap<String, PartitionRanges>,
    ) -> Result<Self, PipeError> {
        let mut opened = Self {
            client: client.clone(),
            partitions: Vec::new(),
            heads: BinaryHeap::new(),
            slice: TimeSlice::default(),
            total: 0,
            done: 0,
        };
        for (topic, ranges) in ranges {
            for (index, range) in ranges.iter().filter(|(_, range)| !range.is_empty()) {
                let partition = TopicPartition::new(
                    TopicName::new(topic.as_str()),
                    PartitionIndex::new(*index),
                );
                let scan = Box::pin(PartitionScan::open(client, &partition, range.clone())).await?;
                if (0..scan.log_start.get()).contains(&range.start) {
                    return Err(PipeError::data(format!(
                        "{partition} has lost its records from offset {} on, which the \
                         replay needs",
                        range.start
                    )));
                }

                opened.total += scan.remaining();
                let mut cursor = Cursor { partition, scan, fetched: VecDeque::new() };
                let head = Box::pin(cursor.head(client)).await?;
                opened.heads.extend(head.map(|it| Reverse((it, opened.partitions.len()))));
                opened.partitions.push(cursor);
            }
        }
        Ok(opened)
    }

    /// The next record, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<ScannedRecord>, PipeError> {
        self.slice.yield_if_over(&*self.client.env().clock).await;
        let Some(Reverse((_, index))) = self.heads.pop() else { return Ok(None) };
        let cursor = &mut self.partitions[index];
        let position = cursor.position();
        let record = cursor.fetched.pop_front();

        let head = match cursor.fetched.front() {
            Some(next) => Some(next.item.timestamp_ms),
            None => Box::pin(cursor.head(&self.client)).await?,
        };
        self.heads.extend(head.map(|it| Reverse((it, index))));
        self.done += cursor.position().get().abs_diff(position.get());
        Ok(record)
    }

    /// About how many offsets it has passed, and their total.
    pub fn progress(&self) -> (u64, u64) {
        (self.done, self.total)
    }

    /// The first unread offset of each partition.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.partitions.iter().map(|it| (it.partition.clone(), it.position()))
    }
}
