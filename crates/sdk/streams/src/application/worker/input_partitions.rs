//! A task's input partitions: their record queues and offsets.

use super::partitioner_check::PartitionerCheck;
use crate::task_state::Source;
use crate::topology_graph::Topic;
use crate::watermark::{UNKNOWN, WatermarkRecord, WatermarkTracker};
use keld_client::ConsumerRecord;
use keld_types::{Offset, TopicName, TopicPartition};
use std::collections::{BTreeMap, VecDeque};

/// The number of queued records at which an input partition is paused while its task waits for
/// records from its other input partitions.
const WAITING_MAX: usize = 5_000;

/// One input partition of a task.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) partition: TopicPartition,
    pub(super) partitioner: PartitionerCheck,
    topic: Topic,
    /// The indexes of the topology's source nodes that read this input partition's topic.
    readers: Vec<usize>,
    queue: VecDeque<ConsumerRecord>,
    /// The offset after the last record that the stream task has processed from this input
    /// partition.
    next: Offset,
    committed: Offset,
    /// Whether this application instance has yet to commit an offset for the partition after taking
    /// over the stream task. The commit matters because its metadata publishes the instance's HTTP
    /// address, which other instances need to forward state queries to it.
    is_new: bool,
    /// The input partition's last known end offset. The task waits for the records up to this
    /// offset. In a stream-table join, this ensures that the table is loaded before the stream's
    /// records are processed.
    until: Offset,
    /// Whether the consumer has yet to reach `until`.
    is_behind: bool,
    /// The records below this offset were written before the other inputs' `until` was looked up.
    ordered_below: Offset,
    /// Whether this is a repartition topic whose writers the task waits for.
    pub(super) awaits_upstream: bool,
    /// The end offset after the last such wait.
    upstream_end: Offset,
    /// By the index of another input: the records below this offset were written before the last
    /// wait for that input's writers.
    awaited_below: Vec<Offset>,
    /// Whether this repartition topic interleaves the rows of a table that another input looks up.
    pub(super) is_joined_table: bool,
    /// For such a table, the timestamp and offset of each queued row that no earlier row follows. The
    /// first is the earliest in the queue.
    earliest_rows: VecDeque<(i64, Offset)>,
    /// For such a table, the lowest watermark of its writers.
    watermark: i64,
    is_paused: bool,
    /// Whether the group may still have an offset from before a rewind.
    is_rewound: bool,
}

impl Input {
    pub(super) fn new(
        (topic, partition): (Topic, TopicPartition),
        readers: Vec<usize>,
        start: Offset,
        partitioner: PartitionerCheck,
    ) -> Self {
        Self {
            partition,
            partitioner,
            topic,
            readers,
            queue: VecDeque::new(),
            next: start,
            committed: start,
            is_new: true,
            until: Offset::ZERO,
            is_behind: false,
            ordered_below: Offset::ZERO,
            awaits_upstream: false,
            upstream_end: Offset::ZERO,
            awaited_below: Vec::new(),
            is_joined_table: false,
            earliest_rows: VecDeque::new(),
            watermark: UNKNOWN,
            is_paused: false,
            is_rewound: false,
        }
    }

    pub(super) fn extend(&mut self, records: impl Iterator<Item = ConsumerRecord>) {
        let known = self.queue.len();
        self.queue.extend(records);
        self.index_rows(known);
    }

    /// Adds the queued records from the index `first` on to `earliest_rows`.
    fn index_rows(&mut self, first: usize) {
        if !self.is_joined_table {
            return;
        }
        for row in self.queue.range(first..).filter(|record| watermark_of(record).is_none()) {
            while self.earliest_rows.pop_back_if(|(time, _)| *time >= row.timestamp).is_some() {}
            self.earliest_rows.push_back((row.timestamp, row.offset));
        }
    }

    /// Whether the consumer may have paused this partition.
    fn is_full(&self) -> bool {
        self.queue.len() > WAITING_MAX / 2
    }

    /// Whether a record that is not queued yet can be earlier than all that are.
    fn may_get_earlier(&self) -> bool {
        self.queue.is_empty() || self.is_joined_table && !self.is_full()
    }

    /// Whether a row from before `time` is, or can be, behind the first queued record.
    fn hides_row_before(&self, time: i64) -> bool {
        self.earliest_rows.front().is_some_and(|(earliest, _)| *earliest < time)
            || self.is_joined_table && self.is_full() && self.watermark < time
    }

    pub(super) fn first(&self) -> Option<&ConsumerRecord> {
        self.queue.front()
    }

    /// Takes the first queued record, with the indexes of the source nodes that read it.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(&[usize], Source)> {
        let record = self.queue.pop_front()?;
        self.next = record.offset + 1;
        self.earliest_rows.pop_front_if(|(_, offset)| *offset == record.offset);
        let source = Source {
            topic: record.partition.topic,
            partition: record.partition.partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        Some((&self.readers, source))
    }

    /// Forgets the records from `offset` on, which the partition no longer has.
    pub(super) fn rewind(&mut self, offset: Offset) {
        self.queue.retain(|record| record.offset < offset);
        self.earliest_rows.clear();
        self.index_rows(0);
        for known in [&mut self.next, &mut self.committed, &mut self.until, &mut self.ordered_below]
        {
            *known = offset.min(*known);
        }
        self.upstream_end = offset.min(self.upstream_end);
        self.awaited_below.clear();
        self.is_rewound = true;
    }

    /// Applies the partition's `end` offset, which was looked up together with those of the task's
    /// other inputs after the records below `written` had been written.
    pub(super) fn set_end(&mut self, end: Offset, written: Offset) {
        self.until = end;
        self.ordered_below = written;
    }

    /// The offset of the first unprocessed record. With an empty queue this is the consumer's
    /// `position`, which also skips transaction markers.
    fn next_offset(&self, position: Option<Offset>) -> Offset {
        match self.queue.front() {
            Some(first) => first.offset,
            None => position.unwrap_or(self.next).max(self.next),
        }
    }
}

fn watermark_of(record: &ConsumerRecord) -> Option<WatermarkRecord> {
    WatermarkRecord::parse((record.key.as_ref(), record.value.as_ref()), &record.headers)
}

/// The next step of a task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Choice {
    /// Process the first record of the input with this index.
    Input(usize),
    /// Wait for the consumer.
    Wait,
    /// Look up the end offsets of the inputs.
    NeedsEnds,
    /// Wait for the tasks that write the input with this index.
    NeedsUpstream(usize),
}

/// All input partitions of a task.
#[derive(Debug, Default)]
pub(super) struct Inputs {
    all: Vec<Input>,
}

impl Inputs {
    pub(super) fn add(&mut self, input: Input) {
        self.all.push(input);
    }

    pub(super) fn get_mut(&mut self, partition: &TopicPartition) -> Option<&mut Input> {
        self.all.iter_mut().find(|input| input.partition == *partition)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Input> {
        self.all.iter_mut()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.all.iter().map(|input| &input.partition)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.iter().all(|input| input.queue.is_empty())
    }

    /// Notes which partitions the consumer has read up to their known end offsets. `position`
    /// returns the consumer's position in a partition.
    pub(super) fn see(&mut self, position: impl Fn(&TopicPartition) -> Option<Offset>) {
        for input in &mut self.all {
            let end = input.until.max(input.upstream_end);
            input.is_behind = position(&input.partition).unwrap_or(input.next) < end;
        }
    }

    pub(super) fn see_watermarks(&mut self, tracker: &WatermarkTracker) {
        for input in self.all.iter_mut().filter(|input| input.is_joined_table) {
            let writers = tracker.values(&input.partition.topic);
            input.watermark = writers.into_iter().min().unwrap_or(UNKNOWN);
        }
    }

    /// Whether the task has a record that it cannot process until the end offsets are looked up.
    pub(super) fn needs_ends(&self) -> bool {
        self.choose() == Choice::NeedsEnds
    }

    /// The repartition topic for whose writers the task must wait, if there is one.
    pub(super) fn needs_upstream(&self) -> Option<TopicName> {
        let Choice::NeedsUpstream(index) = self.choose() else { return None };
        Some(self.all[index].partition.topic.clone())
    }

    /// Applies the `ends` that a repartition topic had after a wait for its writers, which began
    /// after the records below `written` had been written.
    pub(super) fn set_upstream_end(
        &mut self,
        ends: &BTreeMap<TopicPartition, Offset>,
        written: &BTreeMap<TopicPartition, Offset>,
    ) {
        let mut inputs = self.all.iter().enumerate();
        let awaited = inputs.find_map(|(index, input)| Some((index, *ends.get(&input.partition)?)));
        let Some((index, end)) = awaited else { return };

        self.all[index].upstream_end = end;
        let count = self.all.len();
        for input in &mut self.all {
            input.awaited_below.resize(count, Offset::ZERO);
            if let Some(written) = written.get(&input.partition) {
                input.awaited_below[index] = *written;
            }
        }
    }

    fn choose(&self) -> Choice {
        let heads = self.all.iter().enumerate();
        let heads = heads.filter_map(|(index, input)| Some((index, input.queue.front()?)));
        // A watermark concerns only its own input, so it waits for no other.
        let time =
            |first: &ConsumerRecord| watermark_of(first).is_none().then_some(first.timestamp);
        let Some((index, first)) = heads.min_by_key(|(_, first)| time(first)) else {
            return Choice::Wait;
        };
        if time(first).is_none() {
            return Choice::Input(index);
        }

        let chosen = &self.all[index];
        let others = || self.all.iter().enumerate().filter(|(other, _)| *other != index);
        let open = || others().filter(|(_, input)| input.may_get_earlier());
        if open().any(|(_, input)| input.is_behind) {
            return Choice::Wait;
        }
        if open().next().is_some() && first.offset >= chosen.ordered_below {
            return Choice::NeedsEnds;
        }
        let unawaited = open().find(|(other, input)| {
            input.awaits_upstream
                && chosen.awaited_below.get(*other).is_none_or(|below| first.offset >= *below)
        });
        if let Some((other, _)) = unawaited {
            return Choice::NeedsUpstream(other);
        }

        let hiding = others().find(|(_, input)| input.hides_row_before(first.timestamp));
        Choice::Input(hiding.map_or(index, |(other, _)| other))
    }

    #[inline]
    fn next_index(&self) -> Option<usize> {
        let choice = if self.all.len() == 1 { Choice::Input(0) } else { self.choose() };
        if let Choice::Input(index) = choice { Some(index) } else { None }
    }

    /// The record that [`next`](Self::next) would return, with its topic, if it is a watermark.
    pub(super) fn next_watermark(&self) -> Option<(&TopicName, WatermarkRecord)> {
        let record = self.all[self.next_index()?].queue.front()?;
        Some((&record.partition.topic, watermark_of(record)?))
    }

    /// Returns the task's queued input record with the earliest timestamp, with the indexes of the
    /// source nodes that read it. Returns `None` while another partition could still deliver an
    /// earlier record that was committed before this one was written.
    #[inline]
    pub(super) fn next(&mut self) -> Option<(&[usize], Source)> {
        let index = self.next_index()?;
        self.all[index].pop()
    }

    /// Returns two lists of input partitions: those to pause because too many of their records are
    /// queued, and those to resume.
    pub(super) fn pauses(&mut self) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
        let (mut paused, mut resumed) = (Vec::new(), Vec::new());
        for input in &mut self.all {
            let is_long = match input.is_paused {
                true => input.is_full(),
                false => input.queue.len() > WAITING_MAX,
            };
            if is_long != std::mem::replace(&mut input.is_paused, is_long) {
                let changed = if is_long { &mut paused } else { &mut resumed };
                changed.push(input.partition.clone());
            }
        }
        (paused, resumed)
    }

    /// Returns the offset of the first unprocessed record in each input partition.
    pub(super) fn next_offsets(
        &self,
        position: impl Fn(&TopicPartition) -> Option<Offset>,
    ) -> impl Iterator<Item = (&TopicPartition, Offset)> {
        self.all.iter().map(move |it| (&it.partition, it.next_offset(position(&it.partition))))
    }

    /// Returns the offset to commit for each input partition that has advanced.
    pub(super) fn progress(
        &self,
        position: impl Fn(&TopicPartition) -> Option<Offset>,
        tells_all: bool,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.all.iter().filter_map(move |input| {
            let next = input.next_offset(position(&input.partition));
            let is_news = next > input.committed || input.is_rewound || tells_all && input.is_new;
            is_news.then(|| (input.partition.clone(), next))
        })
    }

    pub(super) fn commit(&mut self, offsets: &BTreeMap<TopicPartition, Offset>) {
        for input in &mut self.all {
            if let Some(offset) = offsets.get(&input.partition) {
                input.committed = *offset;
                input.is_new = false;
                input.is_rewound = false;
            }
        }
    }

    /// Returns the stream task's committed offset in its partition of the input topic `topic`.
    pub(super) fn committed(&self, topic: &Topic) -> Option<Offset> {
        self.all.iter().find(|input| input.topic == *topic).map(|input| input.committed)
    }

    /// Discards the stream task's queued input records. Returns the committed offset of each input
    /// partition, to which the consumer must seek.
    pub(super) fn roll_back(&mut self) -> Vec<(TopicPartition, Offset)> {
        let back = self.all.iter_mut().map(|input| {
            input.queue.clear();
            input.earliest_rows.clear();
            input.next = input.committed;
            (input.partition.clone(), input.committed)
        });
        back.collect()
    }

    /// Returns the stream task's committed offsets in those of its input partitions that belong to
    /// repartition topics.
    pub(super) fn committed_repartition_offsets(
        &self,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> {
        let own = self.all.iter().filter(|input| matches!(input.topic, Topic::Repartition(_)));
        own.map(|input| (input.partition.clone(), input.committed))
    }
}
