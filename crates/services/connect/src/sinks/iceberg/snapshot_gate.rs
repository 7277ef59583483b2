//! Holds the end of a repeated snapshot back until the other partitions have delivered their rows.
//!
//! The commit with that end deletes all rows that the snapshot has not written. Only records that
//! end or follow the snapshot wait, and only for earlier ones, so partitions cannot deadlock.

use std::collections::BTreeMap;

use keld_client::{Client, ClientError};
use keld_pipes::change_event::SnapshotMark;
use keld_record::Record;
use keld_types::{GroupId, Offset, TopicPartition};

use crate::connector_traits::Batch;
use crate::sink_progress::TopicEnds;

/// The gate of one topic.
#[derive(Default)]
pub(super) struct SnapshotGate {
    /// The ID of the newest snapshot whose end has passed.
    passed: i64,
}

impl SnapshotGate {
    /// Returns the index of the first record of `batch` that must wait. `buffered` has the offsets up
    /// to which this node has buffered or written its partitions.
    pub(super) async fn first_waiting(
        &mut self,
        client: &Client,
        group: &GroupId,
        batch: &Batch,
        mut buffered: BTreeMap<TopicPartition, Offset>,
    ) -> Result<Option<usize>, ClientError> {
        for (index, item) in batch.items.iter().enumerate() {
            let SnapshotMark { id, is_complete, .. } = SnapshotMark::of(&item.headers);
            if id <= self.passed || !is_complete {
                continue;
            }

            buffered.insert(batch.partition.clone(), Offset::new(i64::MAX));
            let mut ends = TopicEnds::of(client, &batch.partition.topic).await?;
            let is_awaited = move |record: &Record| precedes_end(record, id);
            if !ends.are_passed(client, group, buffered.clone(), is_awaited).await? {
                return Ok(Some(index));
            }
            self.passed = id;
        }
        Ok(None)
    }
}

/// Whether the source wrote `record` before the last row of the snapshot `id`.
fn precedes_end(record: &Record, id: i64) -> bool {
    let headers = record.headers.iter().map(|it| (it.key.clone(), it.value.clone()));
    let mark = SnapshotMark::of(&headers.collect::<Vec<_>>());
    mark.id == id && !mark.is_complete || mark.is_replaced_by(id, record.timestamp)
}
