//! Remembers where a copy with another partition count put the records, and translates committed
//! offsets.
//!
//! A group resumes at its first unread record in each new partition, so it skips nothing. Records
//! after that one which it has already read are counted as repeats.

use std::collections::BTreeMap;
use std::ops::Range;

use keld_client::{Admin, GroupOffset};
use keld_record::Record;
use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::command_error::Failure;
use crate::decoded_batches;
use crate::partitioners::Partitioner;
use crate::text_formatting::grouped_plural;
use crate::topics::copy::Committed;

/// Whether each of the `new` partitions gets all its records from one of the `old` ones.
pub(super) fn is_split(old: usize, new: i32) -> bool {
    usize::try_from(new).is_ok_and(|new| new.checked_rem(old) == Some(0))
}

/// The number of records in each new partition.
type Counts = BTreeMap<i32, i64>;

/// The records of at most one fetch from the source.
pub(super) struct Chunk {
    pub(super) source: TopicPartition,
    pub(super) offsets: Range<i64>,
    /// The records' offsets in each new partition.
    pub(super) placed: BTreeMap<i32, Range<i64>>,
}

pub(super) struct Positions {
    pub(super) partitioner: Partitioner,
    old_partitions: usize,
    new_partitions: i32,
    ends: Counts,
    /// In the order in which they were copied.
    chunks: Vec<Chunk>,
    /// The records of a chunk below a committed offset, by the chunk's index and that offset.
    partly_read: BTreeMap<(usize, i64), Counts>,
    /// For the same keys, the records that may have been read too, but are deleted from the source.
    uncounted: BTreeMap<(usize, i64), u64>,
}

/// The groups' offsets in the copy.
pub(super) struct Translation {
    pub(super) offsets: Committed,
    /// A sentence for each group that would consume records again.
    pub(super) repeats: Vec<String>,
}

impl Positions {
    pub(super) fn new(
        partitioner: Partitioner,
        old_partitions: usize,
        new_partitions: i32,
    ) -> Self {
        Self {
            partitioner,
            old_partitions,
            new_partitions,
            ends: Counts::new(),
            chunks: Vec::new(),
            partly_read: BTreeMap::new(),
            uncounted: BTreeMap::new(),
        }
    }

    /// The new partition of a record from `source`.
    pub(super) fn index_of(&self, source: &TopicPartition, record: &Record) -> i32 {
        let by_key = self.partitioner.partition(record.key.as_deref(), self.new_partitions);
        by_key.map_or(source.partition.get() % self.new_partitions, |index| index.get())
    }

    /// Gives the next offset of the new partition `index` to a record of `chunk`.
    pub(super) fn place(&mut self, chunk: &mut Chunk, index: i32) {
        let end = self.ends.entry(index).or_default();
        chunk.placed.entry(index).or_insert(*end..*end).end += 1;
        *end += 1;
    }

    pub(super) fn push(&mut self, chunk: Chunk) {
        if !chunk.placed.is_empty() {
            self.chunks.push(chunk);
        }
    }

    pub(super) fn end(&self, index: i32) -> i64 {
        self.ends.get(&index).copied().unwrap_or(0)
    }

    pub(super) fn records(&self) -> u64 {
        self.ends.values().map(|end| end.unsigned_abs()).sum()
    }

    /// Translates `committed` to the copy `topic`. The parts of a partition in which a group has no
    /// offset get none, so that `auto.offset.reset` still decides.
    pub(super) async fn translate(
        &mut self,
        admin: &Admin,
        committed: &Committed,
        topic: &TopicName,
    ) -> Result<Translation, Failure> {
        self.count_partly_read(admin, committed).await?;
        let is_split = is_split(self.old_partitions, self.new_partitions);
        let old_partitions = i32::try_from(self.old_partitions).unwrap_or(i32::MAX);

        let mut translation = Translation { offsets: Committed::new(), repeats: Vec::new() };
        for (group, committed) in committed {
            let (first_unread, repeats) = self.first_unread(committed);
            if repeats > 0 {
                let records = grouped_plural(repeats, "record");
                translation.repeats.push(format!("group {group} consumes {records} again"));
            }

            let offsets = translation.offsets.entry(group.clone()).or_default();
            for index in 0..self.new_partitions {
                let is_origin =
                    |old: &TopicPartition| old.partition.get() == index % old_partitions;
                if is_split && !committed.keys().any(is_origin) {
                    continue;
                }
                let next = first_unread.get(&index).copied();
                let offset = GroupOffset {
                    offset: Offset::new(next.unwrap_or_else(|| self.end(index))),
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: String::new(),
                };
                offsets
                    .insert(TopicPartition::new(topic.clone(), PartitionIndex::new(index)), offset);
            }
        }
        Ok(translation)
    }

    /// Reads the chunks again in which a group has stopped. If compaction has removed records
    /// since, the count is too low, which repeats records and skips none.
    async fn count_partly_read(
        &mut self,
        admin: &Admin,
        committed: &Committed,
    ) -> Result<(), Failure> {
        for (number, chunk) in self.chunks.iter().enumerate() {
            let stops = committed.values().filter_map(|offsets| offsets.get(&chunk.source));
            let stops: Vec<i64> = stops.map(|stop| stop.offset.get()).collect();
            for stop in stops {
                let is_inside = chunk.offsets.start < stop && stop < chunk.offsets.end;
                if is_inside && !self.partly_read.contains_key(&(number, stop)) {
                    let (counts, uncounted) = self.count_read(admin, chunk, stop).await?;
                    self.partly_read.insert((number, stop), counts);
                    self.uncounted.insert((number, stop), uncounted);
                }
            }
        }
        Ok(())
    }

    /// Counts the records of `chunk` below `stop`. Also returns how many more there may be.
    async fn count_read(
        &self,
        admin: &Admin,
        chunk: &Chunk,
        stop: i64,
    ) -> Result<(Counts, u64), Failure> {
        let read = self.count(admin, &chunk.source, chunk.offsets.start..stop).await?;
        let log_start = decoded_batches::log_start(admin, &chunk.source).await?;
        if log_start <= chunk.offsets.start {
            return Ok((read, 0));
        }

        // Retention has deleted the first records. The others tell as much, unless they have gaps.
        let rest = stop.max(log_start).min(chunk.offsets.end)..chunk.offsets.end;
        let unread = self.count(admin, &chunk.source, rest.clone()).await?;
        if unread.values().sum::<i64>() < rest.end - rest.start {
            return Ok((read, log_start.min(stop).abs_diff(chunk.offsets.start)));
        }
        let counts = chunk.placed.iter().map(|(index, placed)| {
            (*index, placed.end - placed.start - unread.get(index).unwrap_or(&0))
        });
        Ok((counts.collect(), 0))
    }

    async fn count(
        &self,
        admin: &Admin,
        source: &TopicPartition,
        offsets: Range<i64>,
    ) -> Result<Counts, Failure> {
        let mut counts = Counts::new();
        let mut at = Offset::new(offsets.start);
        while at.get() < offsets.end {
            let (batches, next) = decoded_batches::read_retained(admin, source, at).await?;
            if next <= at {
                return Err(Failure::failed(format!(
                    "{source} returned no records at offset {at}"
                )));
            }
            for record in batches.iter().flat_map(|batch| &batch.records) {
                if record.offset.get() < offsets.end {
                    *counts.entry(self.index_of(source, record)).or_default() += 1;
                }
            }
            at = next;
        }
        Ok(counts)
    }

    /// The offset of a group's first unread record in the new partitions that have one, and the
    /// number of read records behind those.
    fn first_unread(&self, committed: &BTreeMap<TopicPartition, GroupOffset>) -> (Counts, u64) {
        let mut first_unread = Counts::new();
        let mut repeats = 0;
        for (number, chunk) in self.chunks.iter().enumerate() {
            let stop = committed.get(&chunk.source).map_or(0, |stop| stop.offset.get());
            let partly = self.partly_read.get(&(number, stop));
            repeats += self.uncounted.get(&(number, stop)).copied().unwrap_or(0);
            for (index, placed) in &chunk.placed {
                let read = match stop >= chunk.offsets.end {
                    true => placed.end - placed.start,
                    false => partly.and_then(|counts| counts.get(index)).copied().unwrap_or(0),
                };
                if first_unread.contains_key(index) {
                    repeats += read.unsigned_abs();
                } else if placed.start + read < placed.end {
                    first_unread.insert(*index, placed.start + read);
                }
            }
        }
        (first_unread, repeats)
    }
}
