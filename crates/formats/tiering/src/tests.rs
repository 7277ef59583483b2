//! Fixtures of this crate's tests.

mod formats;
mod planning;
mod rewriting;

use keld_types::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, TopicName, Uuid,
};

use crate::{RemotePartition, RemoteSegment, SegmentState};

const BROKER: BrokerId = BrokerId::new(2);

fn partition(index: i32) -> RemotePartition {
    let topic_id = TopicId::new("lZ6vvmajTWKDBUTV6SQAtQ".parse().unwrap());
    let id = TopicIdPartition { topic_id, partition: PartitionIndex::new(index) };
    RemotePartition { topic: TopicName::new("topic1"), id }
}

fn epochs(entries: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
    entries.iter().map(|&(epoch, offset)| (LeaderEpoch::new(epoch), Offset::new(offset))).collect()
}

/// Builds a segment in the state `CopyStarted`. `entries` are its leader epochs with their first
/// offsets, and `end` is its exclusive end offset. Each record takes 10 bytes and has its offset as
/// its timestamp.
fn segment(id: u64, entries: &[(i32, i64)], end: i64) -> RemoteSegment {
    let start = entries[0].1;
    RemoteSegment {
        id: Uuid::from_parts(1, id),
        start_offset: Offset::new(start),
        end_offset: Offset::new(end - 1),
        max_timestamp_ms: end - 1,
        event_timestamp_ms: 2000,
        broker: BROKER,
        size_bytes: u32::try_from((end - start) * 10).unwrap(),
        epochs: epochs(entries).into(),
        custom_metadata: None,
        state: SegmentState::CopyStarted,
        txn_index_empty: true,
    }
}
