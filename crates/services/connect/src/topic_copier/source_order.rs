//! Merges the partitions of a table's changes into the order of their source
//! (`docs/design/removals.md#order-across-partitions`).
//!
//! A record is released once every other partition has either a later record waiting, or has been
//! read up to an end offset that was listed after the record had arrived.

use std::collections::{BTreeMap, VecDeque};

use keld_client::{Client, Consumer, ConsumerRecord, OffsetSpec};
use keld_pipes::RecordKind;
use keld_pipes::change_event::ORDER;
use keld_pipes::commit_order::RecordOrder;
use keld_record::Header;
use keld_types::{Offset, TopicName, TopicPartition};

use crate::pipe_context::consumed_item;
use crate::pipe_error::PipeError;
use crate::sink_positions::Offsets;
use crate::sink_progress::list_offsets;

type Positions = BTreeMap<TopicPartition, Offset>;

/// The merges of the input topics that have change events and several partitions.
pub(super) struct SourceOrder {
    merges: BTreeMap<TopicName, Merge>,
    /// A partition is paused while this many of its records wait.
    waiting_max: usize,
    paused: Vec<TopicPartition>,
}

/// The waiting records of one topic.
#[derive(Default)]
struct Merge {
    /// No queue is empty.
    waiting: BTreeMap<TopicPartition, VecDeque<(RecordOrder, ConsumerRecord)>>,
    /// The consumer's positions before `ends` were listed.
    arrived: Positions,
    /// The high watermarks, which also cover a transaction whose markers are still being written.
    ends: Positions,
}

fn partitions_of(client: &Client, topic: &TopicName) -> Vec<TopicPartition> {
    let metadata = client.metadata();
    let partitions = metadata.topics.get(topic).into_iter().flat_map(|it| &it.partitions);
    partitions.map(|it| TopicPartition::new(topic.clone(), it.index)).collect()
}

fn is_change(record: &ConsumerRecord) -> bool {
    Header::last_value(&record.headers, ORDER).is_some()
        || RecordKind::of(&consumed_item(record.clone()), false).is_change_event()
}

impl Merge {
    /// Moves the records that nothing can precede to `released`. Returns true if the next one has
    /// arrived after `ends` were listed.
    fn release(&mut self, positions: &Positions, released: &mut Vec<ConsumerRecord>) -> bool {
        let offset = |of: &Positions, partition| of.get(partition).copied().unwrap_or(Offset::ZERO);
        loop {
            let heads = self.waiting.values().filter_map(VecDeque::front);
            let Some((_, next)) = heads.min_by_key(|(order, _)| *order) else { return false };
            if self.arrived.get(&next.partition).is_none_or(|arrived| next.offset >= *arrived) {
                return true;
            }
            let is_behind = |(partition, end): (_, &Offset)| {
                !self.waiting.contains_key(partition) && offset(positions, partition) < *end
            };
            if self.ends.iter().any(is_behind) {
                return false;
            }

            let partition = next.partition.clone();
            let Some(queue) = self.waiting.get_mut(&partition) else { return false };
            released.extend(queue.pop_front().map(|(_, record)| record));
            if queue.is_empty() {
                self.waiting.remove(&partition);
            }
        }
    }
}

impl SourceOrder {
    pub(super) fn new(waiting_max: usize) -> Self {
        Self { merges: BTreeMap::new(), waiting_max, paused: Vec::new() }
    }

    /// Whether any record waits for another partition.
    pub(super) fn is_waiting(&self) -> bool {
        self.merges.values().any(|merge| !merge.waiting.is_empty())
    }

    /// Discards the waiting records, because the consumer starts again at its committed offsets.
    pub(super) fn forget(&mut self) {
        self.merges.clear();
        self.paused.clear();
    }

    /// Takes the change events out of the `records` of a poll. Returns false if another member has
    /// partitions of their topic.
    pub(super) fn take(
        &mut self,
        client: &Client,
        consumer: &Consumer,
        records: &mut Vec<ConsumerRecord>,
    ) -> bool {
        let mut is_assigned = true;
        for run in records.chunk_by(|one, next| one.partition == next.partition) {
            let topic = &run[0].partition.topic;
            // A run may begin with the tombstone of a delete event.
            if self.merges.contains_key(topic) || !run.iter().take(2).any(is_change) {
                continue;
            }
            let (partitions, assigned) = (partitions_of(client, topic), consumer.assignment());
            if partitions.len() > 1 {
                is_assigned &= partitions.iter().all(|it| assigned.contains(it));
                self.merges.insert(topic.clone(), Merge::default());
            }
        }
        if self.merges.is_empty() {
            return true;
        }

        for record in std::mem::take(records) {
            let Some(merge) = self.merges.get_mut(&record.partition.topic) else {
                records.push(record);
                continue;
            };
            let order = RecordOrder::of(&consumed_item(record.clone()));
            merge.waiting.entry(record.partition.clone()).or_default().push_back((order, record));
        }
        is_assigned
    }

    /// Appends the waiting records whose turn has come to `records`.
    pub(super) async fn release(
        &mut self,
        client: &Client,
        consumer: &mut Consumer,
        records: &mut Vec<ConsumerRecord>,
    ) -> Result<(), PipeError> {
        if !self.is_waiting() {
            return Ok(());
        }

        let positions = consumer.next_offsets().into_iter();
        let positions: Positions = positions.map(|(it, next)| (it, next.offset)).collect();
        for (topic, merge) in &mut self.merges {
            if merge.release(&positions, records) {
                let partitions = partitions_of(client, topic);
                merge.ends = list_offsets(client, partitions, OffsetSpec::Latest).await?;
                merge.arrived.clone_from(&positions);
                merge.release(&positions, records);
            }
        }

        consumer.resume(&self.paused)?;
        let queues = self.merges.values().flat_map(|merge| &merge.waiting);
        let full = queues.filter(|(_, queue)| queue.len() >= self.waiting_max);
        self.paused = full.map(|(partition, _)| partition.clone()).collect();
        Ok(consumer.pause(&self.paused)?)
    }

    /// The offsets to commit: the consumer's positions, but none after a waiting record.
    pub(super) fn offsets(&self, consumer: &Consumer) -> Offsets {
        let mut offsets = consumer.next_offsets();
        let queues = self.merges.values().flat_map(|merge| merge.waiting.values());
        for (_, first) in queues.filter_map(VecDeque::front) {
            if let Some(commit) = offsets.get_mut(&first.partition) {
                commit.offset = first.offset;
                commit.leader_epoch = consumer.leader_epoch_before(&first.partition, first.offset);
            }
        }
        offsets
    }
}

#[cfg(test)]
mod tests {
    use keld_pipes::Item;
    use keld_types::PartitionIndex;

    use super::*;
    use crate::pipe_context::consumed_record;

    fn positions(offsets: [i64; 2]) -> Positions {
        let partition =
            |index| TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index));
        (0..).zip(offsets).map(|(index, offset)| (partition(index), Offset::new(offset))).collect()
    }

    fn add(merge: &mut Merge, partition: i32, offset: i64, index: i64) {
        let item = Item { topic: "t".to_owned(), partition, offset, ..Item::default() };
        let record = consumed_record(Item { timestamp_ms: index, ..item });
        let queue = merge.waiting.entry(record.partition.clone()).or_default();
        queue.push_back((RecordOrder::Numbered { unit: 1, index }, record));
    }

    #[test]
    fn a_record_waits_until_no_other_partition_can_have_an_earlier_one() {
        let (mut merge, mut released) = (Merge::default(), Vec::new());
        add(&mut merge, 1, 0, 1);
        add(&mut merge, 1, 1, 3);
        assert!(merge.release(&positions([0, 2]), &mut released));

        (merge.arrived, merge.ends) = (positions([0, 2]), positions([2, 2]));
        assert!(!merge.release(&positions([0, 2]), &mut released) && released.is_empty());

        // The second offset of partition 0 is a transaction marker.
        add(&mut merge, 0, 0, 2);
        assert!(merge.release(&positions([1, 2]), &mut released));
        merge.arrived = positions([1, 2]);
        assert!(!merge.release(&positions([1, 2]), &mut released) && released.len() == 2);
        assert!(!merge.release(&positions([2, 2]), &mut released));
        assert_eq!(Vec::from_iter(released.iter().map(|it| it.timestamp)), [1, 2, 3]);
    }
}
