//! Committed offsets and the pending offsets of open transactions.
//!
//! The state changes only by applying records in log order, so live updates and a replay of the
//! compacted log give the same result.
//!
//! Between a plain and a transactional commit, the later record wins, regardless of when the
//! transaction marker arrives. Compaction keeps only the later record.

use crate::mirror_offset_origin::OffsetOrigin;
use keld_types::{GroupId, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The offset that a group has committed for one partition, with the commit's metadata and
/// timestamps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CommittedOffset {
    /// The position in `__consumer_offsets` of the record that committed this offset.
    pub(crate) record_offset: Offset,
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) metadata: Arc<str>,
    pub(crate) commit_timestamp_ms: i64,
    /// When the committed offset expires, in Unix milliseconds. Set only for old clients that send
    /// a retention time.
    pub(crate) expire_timestamp_ms: Option<i64>,
    /// The ID of the topic that the offset was committed for. Zero in records that predate topic
    /// IDs.
    pub(crate) topic_id: TopicId,
    pub(crate) origin: OffsetOrigin,
}

/// Offsets of a group by topic and partition.
pub(crate) type TopicOffsets = BTreeMap<TopicName, BTreeMap<PartitionIndex, CommittedOffset>>;

/// Offsets by group, topic and partition; no empty inner map is kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct OffsetMap(BTreeMap<GroupId, TopicOffsets>);

impl OffsetMap {
    fn get(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&CommittedOffset> {
        self.0.get(group)?.get(topic)?.get(&partition)
    }

    fn put(
        &mut self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
        offset: CommittedOffset,
    ) {
        // `entry` needs owned names, which only a topic's first commit has to allocate.
        if let Some(partitions) = self.0.get_mut(group).and_then(|topics| topics.get_mut(topic)) {
            partitions.insert(partition, offset);
            return;
        }
        let topics = self.0.entry(GroupId::new(group)).or_default();
        topics.entry(TopicName::new(topic)).or_default().insert(partition, offset);
    }

    fn remove(&mut self, group: &str, topic: &str, partition: PartitionIndex) {
        let Some(topics) = self.0.get_mut(group) else { return };
        let Some(partitions) = topics.get_mut(topic) else { return };
        partitions.remove(&partition);
        if partitions.is_empty() {
            topics.remove(topic);
        }
        if topics.is_empty() {
            self.0.remove(group);
        }
    }
}

/// For each group and partition, the producers whose open transactions contain an offset commit for
/// that partition.
type OpenTransactions =
    BTreeMap<GroupId, BTreeMap<(TopicName, PartitionIndex), BTreeSet<ProducerId>>>;

/// The committed and pending transactional offsets of all groups in one `__consumer_offsets`
/// partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Offsets {
    committed: OffsetMap,
    pending: BTreeMap<ProducerId, OffsetMap>,
    open: OpenTransactions,
}

impl Offsets {
    /// The committed offsets of a group.
    pub(crate) fn of_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.committed.0.get(group)
    }

    /// Groups that have a committed offset.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&GroupId, &TopicOffsets)> {
        self.committed.0.iter()
    }

    /// The offsets that open transactions have written but not yet committed, for all groups.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (&GroupId, &TopicOffsets)> {
        self.pending.values().flat_map(|offsets| offsets.0.iter())
    }

    /// The offsets that the open transaction of `producer` has written, by group.
    pub(crate) fn pending_of(
        &self,
        producer: ProducerId,
    ) -> impl Iterator<Item = (&GroupId, &TopicOffsets)> {
        self.pending.get(&producer).into_iter().flat_map(|offsets| offsets.0.iter())
    }

    pub(crate) fn has_committed(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> bool {
        self.committed.get(group, topic, partition).is_some()
    }

    /// Whether an open transaction has a pending commit for this partition.
    pub(crate) fn is_unstable(
        &self,
        group: &str,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> bool {
        self.open
            .get(group)
            .is_some_and(|partitions| partitions.contains_key(&(topic.clone(), partition)))
    }

    pub(crate) fn has_open_transactions(&self, group: &str) -> bool {
        self.open.contains_key(group)
    }

    /// Whether the group has any committed offset, or any offset that is pending in an open
    /// transaction.
    pub(crate) fn knows(&self, group: &str) -> bool {
        self.committed.0.contains_key(group) || self.open.contains_key(group)
    }

    /// The partitions for which an open transaction contains an offset commit of the group.
    pub(crate) fn unstable_of_group(
        &self,
        group: &str,
    ) -> impl Iterator<Item = &(TopicName, PartitionIndex)> {
        self.open.get(group).into_iter().flat_map(BTreeMap::keys)
    }

    /// Applies an offset commit record from `__consumer_offsets`.
    pub(crate) fn commit(
        &mut self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
        offset: CommittedOffset,
        producer: Option<ProducerId>,
    ) {
        let Some(producer) = producer else {
            self.committed.put(group, topic, partition, offset);
            return;
        };
        self.open
            .entry(GroupId::new(group))
            .or_default()
            .entry((TopicName::new(topic), partition))
            .or_default()
            .insert(producer);
        self.pending.entry(producer).or_default().put(group, topic, partition, offset);
    }

    /// Applies the tombstone of a group's offset for one partition. It also drops earlier offset
    /// commits for that partition that are pending in open transactions.
    pub(crate) fn remove(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex) {
        self.committed.remove(group.as_str(), topic.as_str(), partition);
        let Some(partitions) = self.open.get_mut(group) else { return };
        let producers = partitions.remove(&(topic.clone(), partition)).unwrap_or_default();
        if partitions.is_empty() {
            self.open.remove(group);
        }
        for producer in producers {
            if let Some(offsets) = self.pending.get_mut(&producer) {
                offsets.remove(group.as_str(), topic.as_str(), partition);
                if offsets.0.is_empty() {
                    self.pending.remove(&producer);
                }
            }
        }
    }

    /// Applies a producer's transaction marker: the offsets pending in its transaction take effect
    /// if `committed` is set, and are dropped otherwise.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        let Some(staged) = self.pending.remove(&producer) else { return };
        for (group, topics) in staged.0 {
            for (topic, partitions) in topics {
                for (partition, offset) in partitions {
                    self.close(&group, &topic, partition, producer);
                    let later = self
                        .committed
                        .get(group.as_str(), topic.as_str(), partition)
                        .is_none_or(|current| current.record_offset < offset.record_offset);
                    if committed && later {
                        self.committed.put(group.as_str(), topic.as_str(), partition, offset);
                    }
                }
            }
        }
    }

    fn close(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        producer: ProducerId,
    ) {
        let Some(partitions) = self.open.get_mut(group) else { return };
        let key = (topic.clone(), partition);
        if let Some(producers) = partitions.get_mut(&key) {
            producers.remove(&producer);
            if producers.is_empty() {
                partitions.remove(&key);
            }
        }
        if partitions.is_empty() {
            self.open.remove(group);
        }
    }
}
