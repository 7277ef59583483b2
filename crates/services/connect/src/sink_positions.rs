//! Decides when a sink may commit offsets past transaction markers and aborted records.
//!
//! A sink commits the offset after its last record. Transaction markers and aborted records can
//! follow that, and every monitoring tool would show them as lag until the next record arrives.

use std::collections::BTreeMap;
use std::ops::Range;

use keld_client::{ConsumerRecord, GroupOffset};
use keld_pipes::{PipeProgress, TopicOrigin};
use keld_types::{Offset, TopicId, TopicName, TopicPartition};

use crate::term_fence::TermFence;

pub(crate) type Offsets = BTreeMap<TopicPartition, GroupOffset>;

/// Formats the offset that a destination stores for a partition of the topic `topic_id`.
///
/// A sink also commits this text as the metadata of its group offset. A destination that stores a
/// lower offset than that has lost records. A user's reset of the group clears the metadata.
pub(crate) fn position_note(topic_id: &str, next: i64) -> String {
    format!("{topic_id} {next}")
}

/// The topic ID with which the ID of a log begins.
fn topic_part(log_id: &str) -> &str {
    log_id.split(['+', '.']).next().unwrap_or_default()
}

/// Names the logs to which the positions of one pipe refer, and relates them to earlier ones.
///
/// A log's ID is that of its topic, followed by `+N` in the pipe's generation N, and by `.N` after
/// the topic's Nth truncation. A position with an unrelated ID counts as 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicOrigins {
    /// The origins of former mirror topics, by topic.
    pub(crate) mirrors: BTreeMap<String, TopicOrigin>,
    pub(crate) progress: PipeProgress,
    pub(crate) fence: TermFence,
}

impl TopicOrigins {
    /// The ID of the log that `topic` has under the topic ID `id`.
    pub(crate) fn log_id(&self, topic: &TopicName, id: TopicId) -> String {
        let topic_id = id.to_string();
        self.origin(topic.as_str(), &topic_id).id
    }

    /// The origin of the newest known log of `topic`, if that continues other logs.
    pub(crate) fn get(&self, topic: &str) -> Option<TopicOrigin> {
        let truncated = self.progress.truncations.iter().rfind(|it| it.topic == topic);
        let mirrored = || self.mirrors.get(topic).map(|it| &it.id);
        Some(self.origin(topic, truncated.map(|it| &it.topic_id).or_else(mirrored)?))
    }

    /// The number of the last term in which the record at `offset` can have been written.
    pub(crate) fn term_of(&self, topic: &str, partition: i32, offset: i64) -> u64 {
        let index = usize::try_from(partition).unwrap_or(usize::MAX);
        let mut shared = self.mirrors.get(topic).into_iter().flat_map(|it| it.shared.values());
        let is_mirrored = shared.any(|ends| ends.get(index).is_some_and(|end| offset < *end));
        self.fence.term.number.saturating_sub(is_mirrored.into())
    }

    fn origin(&self, topic: &str, topic_id: &str) -> TopicOrigin {
        let in_generation = |id: &str| match self.progress.generation {
            0 => id.to_owned(),
            generation => format!("{id}+{generation}"),
        };
        let mirror = self.mirrors.get(topic).filter(|it| it.id == topic_id);
        let shared = mirror.into_iter().flat_map(|it| &it.shared);
        let mut origin = TopicOrigin {
            id: in_generation(topic_id),
            shared: shared.map(|(id, ends)| (in_generation(id), ends.clone())).collect(),
            ..TopicOrigin::default()
        };

        let truncations = self.progress.truncations.iter().filter(|it| it.topic_id == topic_id);
        for (number, truncation) in (1..).zip(truncations) {
            let end =
                |index| if index == truncation.partition { truncation.offset } else { i64::MAX };
            let ends = (0..).take(truncation.partition_count).map(end).collect();
            // The zeros keep the IDs in the order of their logs.
            let id = format!("{}.{number:04}", in_generation(topic_id));
            origin = TopicOrigin::new(id, origin.id.clone(), ends, Some(&origin));
        }
        origin
    }
}

/// Identifies the records of a partition, whose first offsets may be those of a mirrored topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionIdentity {
    /// The ID of the topic's log, from [`TopicOrigins::log_id`]. It changes if the topic is recreated.
    pub(crate) topic_id: String,
    /// The offset up to which the partition equals that of a topic of another cluster, by its ID.
    shared: BTreeMap<String, i64>,
    /// The first offset of a transaction that the failover has aborted.
    aborted_from: Option<i64>,
}

impl PartitionIdentity {
    pub(crate) fn new(
        partition: &TopicPartition,
        topic_id: String,
        origins: &TopicOrigins,
    ) -> Self {
        let origin = origins.get(partition.topic.as_str()).filter(|origin| origin.id == topic_id);
        let index = usize::try_from(partition.partition.get()).unwrap_or(usize::MAX);
        let shared = origin.iter().flat_map(|origin| &origin.shared);
        let shared =
            shared.filter_map(|(id, ends)| Some((id.clone(), *ends.get(index)?))).collect();
        let mirror = origins.mirrors.get(partition.topic.as_str());
        let aborted_from = mirror.and_then(|it| it.aborted_from.get(&partition.partition.get()));
        Self { topic_id, shared, aborted_from: aborted_from.copied() }
    }

    /// Converts a [`position_note`] with this topic's ID that was stored before a failback. A sink
    /// calls this while it claims its destination, because it stores no position before.
    pub(crate) fn before_failback(&self, note: &str) -> Option<String> {
        let (id, next) = note.split_once(' ')?;
        let own = topic_part(&self.topic_id);
        let is_former =
            |it: &&String| topic_part(it).strip_suffix(TopicOrigin::FORMER) == Some(own);
        let former = self.shared.keys().find(is_former)?;
        let is_related = id == self.topic_id || self.shared.contains_key(id);
        (is_related && topic_part(id) == own).then(|| format!("{former} {next}"))
    }

    /// The offsets before the [`position_note`] of another cluster at which this one lacks records.
    pub(crate) fn surplus(&self, note: &str) -> Option<Range<i64>> {
        let (id, next) = note.split_once(' ')?;
        // The logs before a truncation in this cluster have this topic's ID.
        let end = *self.shared.get(id).filter(|_| topic_part(id) != topic_part(&self.topic_id))?;
        let first = self.aborted_from.map_or(end, |it| it.min(end));
        Some(first..next.parse().ok()?).filter(|it| !it.is_empty())
    }

    /// The ID of the topic to which the record at `offset` was first written.
    pub(crate) fn first_topic_id(&self, offset: i64) -> &str {
        let earlier = self.shared.iter().filter(|(_, end)| offset < **end);
        let first = earlier.min_by_key(|(_, end)| **end);
        first.map_or(&self.topic_id, |(id, _)| id.trim_end_matches(TopicOrigin::FORMER))
    }

    /// The offset in a [`position_note`], or 0 if it is for an unrelated topic or is none.
    pub(crate) fn position(&self, note: &str) -> i64 {
        let Some((id, next)) = note.split_once(' ') else { return 0 };
        let next: i64 = next.parse().unwrap_or(0);
        if id == self.topic_id { next } else { self.shared.get(id).map_or(0, |end| next.min(*end)) }
    }
}

/// The offsets that a sink has received and committed.
#[derive(Debug, Default)]
pub(crate) struct SinkPositions {
    /// For each partition, the offset after the highest record that the consumer has returned. It
    /// is kept across rebalances, because a rebalance discards records that were received but not
    /// yet written to the sink, and no commit may skip those.
    received: BTreeMap<TopicPartition, Offset>,
    committed: Offsets,
}

impl SinkPositions {
    pub(crate) fn record_poll(&mut self, records: &[ConsumerRecord]) {
        let runs = records.chunk_by(|one, other| one.partition == other.partition);
        for last in runs.filter_map(<[_]>::last) {
            self.record_received(&last.partition, last.offset + 1);
        }
    }

    /// The offsets that are known to be committed.
    pub(crate) fn committed(&self) -> &Offsets {
        &self.committed
    }

    /// The metadata of the last offset that is known to be committed for `partition`.
    pub(crate) fn committed_note(&self, partition: &TopicPartition) -> Option<&str> {
        self.committed.get(partition).map(|committed| committed.metadata.as_str())
    }

    fn record_received(&mut self, partition: &TopicPartition, next: Offset) {
        let received = self.received.entry(partition.clone()).or_insert(next);
        *received = next.max(*received);
    }

    pub(crate) fn record_commit(&mut self, offsets: Offsets) {
        self.committed.extend(offsets);
    }

    /// Discards the offsets of partitions whose topic was recreated.
    pub(crate) fn forget(&mut self, partitions: &[TopicPartition]) {
        self.received.retain(|partition, _| !partitions.contains(partition));
        self.revoke(partitions);
    }

    pub(crate) fn revoke(&mut self, partitions: &[TopicPartition]) {
        self.committed.retain(|partition, _| !partitions.contains(partition));
    }

    /// Returns those of the consumer's `positions` that can be committed to skip offsets without
    /// records, such as transaction markers. A position qualifies if it is ahead of the committed
    /// offset and every received record is committed. It keeps the metadata of the last commit.
    pub(crate) fn skippable(&self, positions: Offsets) -> Offsets {
        let skippable = positions.into_iter().filter_map(|(partition, position)| {
            let committed = self.committed.get(&partition)?;
            let is_written = self.received.get(&partition).is_none_or(|it| *it <= committed.offset);
            let commit = GroupOffset { metadata: committed.metadata.clone(), ..position };
            (is_written && commit.offset > committed.offset).then_some((partition, commit))
        });
        skippable.collect()
    }
}

#[cfg(test)]
mod tests {
    use keld_pipes::Truncation;
    use keld_types::PartitionIndex;

    use super::*;

    #[test]
    fn positions_of_earlier_clusters_count_up_to_each_failover() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(1));
        let second = TopicOrigin::new("b".into(), "a".into(), vec![0, 7], None);
        let third = TopicOrigin::new("c".into(), "b".into(), vec![0, 9], Some(&second));
        let third = TopicOrigin { aborted_from: [(1, 8)].into(), ..third };
        let mirrors = [("t".to_owned(), third)].into();
        let origins = TopicOrigins { mirrors, ..TopicOrigins::default() };

        let identity = PartitionIdentity::new(&partition, "c".into(), &origins);
        let notes = ["a 5", "a 20", "b 20", "c 20", "x 20", ""];
        assert_eq!(notes.map(|note| identity.position(note)), [5, 7, 9, 20, 0, 0]);
        assert_eq!([6, 7, 9].map(|offset| identity.first_topic_id(offset)), ["a", "b", "c"]);
        let surplus = ["a 7", "a 8", "b 8", "b 9", "c 20"].map(|note| identity.surplus(note));
        assert_eq!(surplus, [None, Some(7..8), None, Some(8..9), None]);
        let recreated = PartitionIdentity::new(&partition, "d".into(), &origins);
        assert_eq!(recreated.position("b 5"), 0);
    }

    #[test]
    fn a_position_from_before_a_failback_ends_at_that_failover() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        let standby = TopicOrigin::new("b".into(), "a".into(), vec![80], None);
        let home = TopicOrigin::new("a".into(), "b".into(), vec![120], Some(&standby));
        let origins =
            TopicOrigins { mirrors: [("t".to_owned(), home)].into(), ..Default::default() };

        let identity = PartitionIdentity::new(&partition, "a".into(), &origins);
        let note = identity.before_failback("a 100").expect("a position of the former log");
        assert_eq!((identity.position(&note), identity.surplus(&note)), (80, Some(80..100)));
        assert_eq!(identity.before_failback("b 100"), None);
        assert_eq!([79, 80, 120].map(|offset| identity.first_topic_id(offset)), ["a", "b", "a"]);
    }

    #[test]
    fn a_position_ends_at_a_truncation_of_its_partition_and_at_a_reset() {
        let (topic, id) = (TopicName::new("t"), TopicId::ZERO);
        let position = |origins: &TopicOrigins, index, note: &str| {
            let partition = TopicPartition::new(topic.clone(), PartitionIndex::new(index));
            PartitionIdentity::new(&partition, origins.log_id(&topic, id), origins).position(note)
        };
        let mut origins = TopicOrigins::default();
        let first = position_note(&origins.log_id(&topic, id), 9);
        let truncation = |offset| Truncation {
            topic_id: id.to_string(),
            topic: topic.to_string(),
            partition_count: 2,
            partition: 1,
            offset,
            leader_epoch: 0,
        };

        origins.progress.truncations.push(truncation(4));
        let second = position_note(&origins.log_id(&topic, id), 9);
        assert_eq!([0, 1].map(|index| position(&origins, index, &first)), [9, 4]);
        assert_eq!(position(&origins, 1, &second), 9);

        origins.progress.truncations.push(truncation(6));
        assert_eq!([&first, &second].map(|note| position(&origins, 1, note)), [4, 6]);

        origins.progress.generation = 1;
        assert_eq!([&first, &second].map(|note| position(&origins, 0, note)), [0, 0]);
    }

    #[test]
    fn only_offsets_without_records_are_skipped() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        let at = |offset, metadata: &str| {
            let commit = GroupOffset::new(Offset::new(offset), metadata);
            Offsets::from([(partition.clone(), commit)])
        };
        let mut positions = SinkPositions::default();
        positions.record_received(&partition, Offset::new(5));
        assert!(positions.skippable(at(6, "")).is_empty(), "nothing is committed");
        positions.record_commit(at(3, "earlier"));
        assert!(positions.skippable(at(6, "")).is_empty(), "two records are buffered");
        positions.record_commit(at(5, "note"));
        assert!(positions.skippable(at(5, "")).is_empty());
        assert_eq!(positions.skippable(at(6, "")), at(6, "note"));
        positions.revoke(std::slice::from_ref(&partition));
        assert!(positions.skippable(at(6, "")).is_empty());
    }
}
