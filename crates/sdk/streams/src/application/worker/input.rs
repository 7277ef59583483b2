//! What a task reads: records that wait for it, and how far it is.

use crate::plan::Topic;
use crate::state::Source;
use keld_client::ConsumerRecord;
use keld_types::{Offset, TopicPartition};
use std::collections::{BTreeMap, VecDeque};

/// Records that wait for one partition while others are awaited: more are not fetched.
const WAITING_MAX: usize = 5_000;

/// A partition that a task reads.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) partition: TopicPartition,
    topic: Topic,
    /// The readers of the topic, by their places in the plan.
    readers: Vec<usize>,
    queue: VecDeque<ConsumerRecord>,
    /// Behind the last record that was worked on.
    next: Offset,
    committed: Offset,
    /// Whether somebody has to be told where this partition is, though nothing has changed.
    is_new: bool,
    /// Where the partition ended when the task began. Up to there the task waits for its records, so that
    /// a table is read before what is looked up in it.
    until: Offset,
    is_paused: bool,
}

impl Input {
    pub(super) fn new(
        (topic, partition): (Topic, TopicPartition),
        readers: Vec<usize>,
        start: Offset,
    ) -> Self {
        Self {
            partition,
            topic,
            readers,
            queue: VecDeque::new(),
            next: start,
            committed: start,
            is_new: true,
            until: Offset::ZERO,
            is_paused: false,
        }
    }

    pub(super) fn push(&mut self, record: ConsumerRecord) {
        self.queue.push_back(record);
    }

    pub(super) fn wait_until(&mut self, until: Offset) {
        self.until = until;
    }
}

/// All partitions of a task.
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

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.all.iter().map(|input| &input.partition)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.iter().all(|input| input.queue.is_empty())
    }

    /// Notes how far the consumer is: what was there in the beginning need not be awaited any longer once
    /// it has come.
    pub(super) fn see(&mut self, position: impl Fn(&TopicPartition) -> Option<Offset>) {
        for input in self.all.iter_mut().filter(|input| input.until > Offset::ZERO) {
            if position(&input.partition).is_some_and(|position| position >= input.until) {
                input.until = Offset::ZERO;
            }
        }
    }

    /// The earliest record among the first of each partition, with its readers; none while one is awaited
    /// that may be earlier.
    pub(super) fn next(&mut self) -> Option<(&[usize], Source)> {
        let is_awaited = |input: &Input| input.until > Offset::ZERO && input.queue.is_empty();
        if self.all.len() > 1 && self.all.iter().any(is_awaited) {
            return None;
        }
        let waiting = self.all.iter_mut().filter(|input| !input.queue.is_empty());
        let input = waiting.min_by_key(|input| input.queue.front().map(|first| first.timestamp))?;
        let record = input.queue.pop_front()?;
        input.next = record.offset + 1;
        let source = Source {
            topic: record.partition.topic,
            partition: record.partition.partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        Some((&input.readers, source))
    }

    /// Partitions that are to be read no further for now, and those that are to be read again.
    pub(super) fn pauses(&mut self) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
        let (mut paused, mut resumed) = (Vec::new(), Vec::new());
        for input in &mut self.all {
            let is_long = match input.is_paused {
                true => input.queue.len() > WAITING_MAX / 2,
                false => input.queue.len() > WAITING_MAX,
            };
            if is_long != std::mem::replace(&mut input.is_paused, is_long) {
                let changed = if is_long { &mut paused } else { &mut resumed };
                changed.push(input.partition.clone());
            }
        }
        (paused, resumed)
    }

    /// How far each partition was read since the last commit. Where nothing waits, that is where the
    /// consumer is: behind the marks of transactions, too.
    pub(super) fn progress(
        &self,
        position: impl Fn(&TopicPartition) -> Option<Offset>,
        tells_all: bool,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.all.iter().filter_map(move |input| {
            let next = match input.queue.front() {
                Some(first) => first.offset,
                None => position(&input.partition).unwrap_or(input.next).max(input.next),
            };
            let is_news = next > input.committed || tells_all && input.is_new;
            is_news.then(|| (input.partition.clone(), next))
        })
    }

    pub(super) fn commit(&mut self, offsets: &BTreeMap<TopicPartition, Offset>) {
        for input in &mut self.all {
            if let Some(offset) = offsets.get(&input.partition) {
                input.committed = *offset;
                input.is_new = false;
            }
        }
    }

    /// How far a topic was read for good.
    pub(super) fn committed(&self, topic: &Topic) -> Option<Offset> {
        self.all.iter().find(|input| input.topic == *topic).map(|input| input.committed)
    }

    /// Forgets what was read since the last commit; gives from where on it has to be read again.
    pub(super) fn roll_back(&mut self) -> Vec<(TopicPartition, Offset)> {
        let back = self.all.iter_mut().map(|input| {
            input.queue.clear();
            input.next = input.committed;
            (input.partition.clone(), input.committed)
        });
        back.collect()
    }

    /// How far the application's own topics were read for good.
    pub(super) fn read_of_own(&self) -> impl Iterator<Item = (TopicPartition, Offset)> {
        let own = self.all.iter().filter(|input| matches!(input.topic, Topic::Repartition(_)));
        own.map(|input| (input.partition.clone(), input.committed))
    }
}
