//! The records with which a partition of `__remote_log_metadata` is rewritten, so that all earlier
//! ones can be deleted (`docs/design/tiered-storage.md`).
//!
//! They change nothing for a reader that has applied every earlier record. A reader that starts at
//! the rewrite's marker gets the same state from them.

use keld_types::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, TopicName, Uuid,
};

use crate::metadata_record::{MetadataRecord, PartitionDeleteState, metadata_partition};
use crate::metadata_state::{MetadataState, PartitionEntry};
use crate::segment::{RemotePartition, RemoteSegment, SegmentState};

/// The marker is the deletion of a partition of this topic, which does not exist.
const MARKER_TOPIC: &str = "__keld_rewrite";
/// The ID of the marker's topic and of the segments that stand for deleted ones.
const PLACEHOLDER_ID: Uuid = Uuid::from_parts(0x6b65_6c64, 1);

/// A part of the state that a rewrite repeats in one batch.
#[derive(Clone, Debug)]
pub struct RewriteItem {
    id: TopicIdPartition,
    /// `None` stands for the partition's deleted offsets and its own deletion.
    segment: Option<RemoteSegment>,
}

impl MetadataRecord {
    /// The record with which a rewrite begins.
    pub fn rewrite_marker(broker: BrokerId, now_ms: i64) -> Self {
        let topic_id = TopicId::new(PLACEHOLDER_ID);
        let id = TopicIdPartition { topic_id, partition: PartitionIndex::new(0) };
        Self::PartitionDelete {
            partition: RemotePartition { topic: TopicName::new(MARKER_TOPIC), id },
            broker,
            event_timestamp_ms: now_ms,
            state: PartitionDeleteState::Marked,
            expires_ms: None,
        }
    }

    /// Whether this record begins a rewrite.
    pub fn is_rewrite_marker(&self) -> bool {
        self.partition().id.topic_id == TopicId::new(PLACEHOLDER_ID)
    }
}

impl MetadataState {
    /// The partitions whose records are in the metadata partition `index` of `count`.
    pub fn routed_to(
        &self,
        index: PartitionIndex,
        count: i32,
    ) -> impl Iterator<Item = &PartitionEntry> {
        self.partitions().filter(move |it| metadata_partition(it.partition.id, count) == index)
    }

    /// Lists, in order, what a rewrite of the metadata partition `index` of `count` repeats.
    pub fn rewrite_items(&self, index: PartitionIndex, count: i32) -> Vec<RewriteItem> {
        let mut items = Vec::new();
        for entry in self.routed_to(index, count) {
            let segments = entry.segments.iter().cloned().map(Some).chain([None]);
            items.extend(segments.map(|segment| RewriteItem { id: entry.partition.id, segment }));
        }
        items
    }

    /// The records that repeat the current state of `item`, which may have changed since it was
    /// listed. They must directly follow the last applied record.
    pub fn rewrite_records(&self, item: &RewriteItem, broker: BrokerId) -> Vec<MetadataRecord> {
        let Some(entry) = self.get(item.id) else { return Vec::new() };
        let partition = &entry.partition;
        if let Some(listed) = &item.segment {
            let Some(segment) = entry.segments.get_same(listed) else { return Vec::new() };
            let state = Some(segment.state).filter(|it| *it != SegmentState::CopyStarted);
            return life_of(partition, segment, state.as_slice());
        }

        let mut records = Vec::new();
        if let Some(end) = entry.segments.deleted_end() {
            let states = [
                SegmentState::CopyFinished,
                SegmentState::DeleteStarted,
                SegmentState::DeleteFinished,
            ];
            records = life_of(partition, &placeholder(end + -1, broker), &states);
        }
        records.extend(entry.deleted_at_ms.map(|deleted_at_ms| MetadataRecord::PartitionDelete {
            partition: partition.clone(),
            broker,
            event_timestamp_ms: deleted_at_ms,
            state: PartitionDeleteState::Marked,
            expires_ms: entry.expires_ms,
        }));
        records
    }
}

/// The records that add `segment` and take it through `states`.
fn life_of(
    partition: &RemotePartition,
    segment: &RemoteSegment,
    states: &[SegmentState],
) -> Vec<MetadataRecord> {
    let started = RemoteSegment { state: SegmentState::CopyStarted, ..segment.clone() };
    let first = MetadataRecord::Segment { partition: partition.clone(), segment: started };
    let updates = states.iter().map(|state| {
        MetadataRecord::update(
            partition,
            segment,
            *state,
            segment.broker,
            segment.event_timestamp_ms,
        )
    });
    [first].into_iter().chain(updates).collect()
}

/// A segment without objects that ends at `last`.
fn placeholder(last: Offset, broker: BrokerId) -> RemoteSegment {
    RemoteSegment {
        id: PLACEHOLDER_ID,
        start_offset: last,
        end_offset: last,
        max_timestamp_ms: 0,
        event_timestamp_ms: 0,
        broker,
        size_bytes: 1,
        epochs: [(LeaderEpoch::new(0), last)].into(),
        custom_metadata: None,
        state: SegmentState::CopyStarted,
        txn_index_empty: true,
    }
}
