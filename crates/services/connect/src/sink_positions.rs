//! Decides when a sink may commit offsets past transaction markers and aborted records.
//!
//! A sink commits the offset after its last record. Transaction markers and aborted records can
//! follow that, and every monitoring tool would show them as lag until the next record arrives.

use std::collections::BTreeMap;

use keld_client::{ConsumerRecord, OffsetAndMetadata};
use keld_types::{Offset, TopicPartition};

pub(crate) type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

/// Formats the offset that a destination stores for a partition of the topic `topic_id`.
///
/// A sink also commits this text as the metadata of its group offset. A destination that stores a
/// lower offset than that has lost records. A user's reset of the group clears the metadata.
pub(crate) fn position_note(topic_id: &str, next: i64) -> String {
    format!("{topic_id} {next}")
}

/// The offset in a [`position_note`], or 0 if it is for another topic or is none.
pub(crate) fn noted_position(note: &str, topic_id: &str) -> i64 {
    let next = note.split_once(' ').filter(|(id, _)| *id == topic_id);
    next.and_then(|(_, next)| next.parse().ok()).unwrap_or(0)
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
            let commit = OffsetAndMetadata { offset: position.offset, ..committed.clone() };
            (is_written && position.offset > committed.offset).then_some((partition, commit))
        });
        skippable.collect()
    }
}

#[cfg(test)]
mod tests {
    use keld_types::{PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn only_offsets_without_records_are_skipped() {
        let partition = TopicPartition::new(TopicName::new("t"), PartitionIndex::new(0));
        let at = |offset, metadata: &str| {
            let commit =
                OffsetAndMetadata { offset: Offset::new(offset), metadata: metadata.into() };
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
