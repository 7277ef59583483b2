//! Numbers the records of a copy with another partition count, and translates committed offsets.
//!
//! A group resumes at its first unread record in each new partition, so it skips nothing. Records
//! after that one which it has already read are counted as repeats.

use std::collections::BTreeMap;

use keld_client::GroupOffset;
use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::text_formatting::grouped_plural;
use crate::topics::copy::Committed;

/// Whether each of the `new` partitions gets all its records from one of the `old` ones.
pub(super) fn is_split(old: usize, new: i32) -> bool {
    usize::try_from(new).is_ok_and(|new| new.checked_rem(old) == Some(0))
}

pub(super) struct Positions {
    committed: Committed,
    old_partitions: usize,
    new_partitions: i32,
    /// The number of records in each new partition so far.
    ends: BTreeMap<i32, i64>,
    /// The progress of each group, in the order of `committed`.
    groups: Vec<GroupPosition>,
}

#[derive(Clone, Default)]
struct GroupPosition {
    /// The offset of the first unread record, in the new partitions that have one.
    first_unread: BTreeMap<i32, i64>,
    repeats: u64,
}

impl Positions {
    pub(super) fn new(committed: &Committed, old_partitions: usize, new_partitions: i32) -> Self {
        Self {
            committed: committed.clone(),
            old_partitions,
            new_partitions,
            ends: BTreeMap::new(),
            groups: vec![GroupPosition::default(); committed.len()],
        }
    }

    /// Appends the record at `offset` of `source` to the new partition `index`, and returns its new
    /// offset.
    pub(super) fn place(&mut self, source: &TopicPartition, offset: Offset, index: i32) -> Offset {
        let end = self.ends.entry(index).or_default();
        let new_offset = *end;
        *end += 1;

        for (committed, group) in self.committed.values().zip(&mut self.groups) {
            if committed.get(source).is_some_and(|next| offset < next.offset) {
                group.repeats += u64::from(group.first_unread.contains_key(&index));
            } else {
                group.first_unread.entry(index).or_insert(new_offset);
            }
        }
        Offset::new(new_offset)
    }

    pub(super) fn end(&self, index: i32) -> i64 {
        self.ends.get(&index).copied().unwrap_or(0)
    }

    pub(super) fn records(&self) -> u64 {
        self.ends.values().map(|end| end.unsigned_abs()).sum()
    }

    /// A sentence for each group that would consume records again.
    pub(super) fn repeats(&self) -> Vec<String> {
        let groups = self.committed.keys().zip(&self.groups).filter(|(_, it)| it.repeats > 0);
        let sentences = groups.map(|(group, position)| {
            format!("group {group} consumes {} again", grouped_plural(position.repeats, "record"))
        });
        sentences.collect()
    }

    /// The groups' offsets in the copy `topic`. The parts of a partition in which a group has no
    /// offset get none, so that `auto.offset.reset` still decides.
    pub(super) fn translated(&self, topic: &TopicName) -> Committed {
        let is_split = is_split(self.old_partitions, self.new_partitions);
        let old_partitions = i32::try_from(self.old_partitions).unwrap_or(i32::MAX);

        let mut translated = Committed::new();
        for ((group, committed), position) in self.committed.iter().zip(&self.groups) {
            let offsets = translated.entry(group.clone()).or_default();
            for index in 0..self.new_partitions {
                let is_origin =
                    |old: &TopicPartition| old.partition.get() == index % old_partitions;
                if is_split && !committed.keys().any(is_origin) {
                    continue;
                }
                let next = position.first_unread.get(&index).copied();
                let offset = GroupOffset {
                    offset: Offset::new(next.unwrap_or_else(|| self.end(index))),
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: String::new(),
                };
                offsets
                    .insert(TopicPartition::new(topic.clone(), PartitionIndex::new(index)), offset);
            }
        }
        translated
    }
}
