//! Reads and writes the state of one share partition through the persister.

use crate::coordinators::share_state::Persister;
use keld_env::BoxFuture;
use keld_shares::{StateBatch, Write};
use keld_types::{ErrorCode, GroupId, LeaderEpoch, Offset, TopicIdPartition};
use keld_wire::messages::read_share_group_state_request as reading;
use keld_wire::messages::write_share_group_state_request as writing;
use keld_wire::messages::{
    ReadShareGroupStateRequest, ReadShareGroupStateResponse, WriteShareGroupStateRequest,
    WriteShareGroupStateResponse,
};
use std::fmt::Debug;
use std::sync::Arc;

/// Routes requests to a share partition's coordinator, with retries.
pub(crate) trait StatePersister: Send + Sync + Debug {
    /// Reads a share partition's state from its coordinator. The read fences earlier partition
    /// leaders.
    fn read(
        self: Arc<Self>,
        request: ReadShareGroupStateRequest,
    ) -> BoxFuture<ReadShareGroupStateResponse>;

    /// Writes changes to a share partition's state to its coordinator.
    fn write(
        self: Arc<Self>,
        request: WriteShareGroupStateRequest,
    ) -> BoxFuture<WriteShareGroupStateResponse>;
}

impl StatePersister for Persister {
    fn read(
        self: Arc<Self>,
        request: ReadShareGroupStateRequest,
    ) -> BoxFuture<ReadShareGroupStateResponse> {
        Box::pin(async move { Self::read(&self, request).await })
    }

    fn write(
        self: Arc<Self>,
        request: WriteShareGroupStateRequest,
    ) -> BoxFuture<WriteShareGroupStateResponse> {
        Box::pin(async move { Self::write(&self, request).await })
    }
}

/// Identifies a loaded share partition: the share group, the topic partition and the partition's
/// leader epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Key {
    pub(super) group: GroupId,
    pub(super) partition: TopicIdPartition,
    pub(super) leader_epoch: LeaderEpoch,
}

/// The stored state of a share partition.
#[derive(Debug)]
pub(super) struct StoredState {
    pub(super) state_epoch: i32,
    /// The share partition's start offset. `None` if the group has none yet.
    pub(super) start: Option<Offset>,
    pub(super) batches: Vec<StateBatch>,
}

pub(super) async fn read(
    persister: &Arc<dyn StatePersister>,
    key: &Key,
) -> Result<StoredState, ErrorCode> {
    let partition = reading::PartitionData {
        partition: key.partition.partition.get(),
        leader_epoch: key.leader_epoch.get(),
        ..reading::PartitionData::default()
    };
    let topic = reading::ReadStateData {
        topic_id: key.partition.topic_id.uuid(),
        partitions: vec![partition],
        ..reading::ReadStateData::default()
    };
    let request = ReadShareGroupStateRequest {
        group_id: key.group.as_str().into(),
        topics: vec![topic],
        ..ReadShareGroupStateRequest::default()
    };
    let mut response = Arc::clone(persister).read(request).await;
    let found = response.results.pop().and_then(|mut topic| topic.partitions.pop());
    let found = found.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    if !found.error_code.is_none() {
        return Err(found.error_code);
    }
    let batch =
        |batch: &keld_wire::messages::read_share_group_state_response::StateBatch| StateBatch {
            first: Offset::new(batch.first_offset),
            last: Offset::new(batch.last_offset),
            state: batch.delivery_state,
            deliveries: batch.delivery_count,
        };
    Ok(StoredState {
        state_epoch: found.state_epoch,
        start: (found.start_offset >= 0).then(|| Offset::new(found.start_offset)),
        batches: found.state_batches.iter().map(batch).collect(),
    })
}

pub(super) async fn write(
    persister: &Arc<dyn StatePersister>,
    key: &Key,
    state_epoch: i32,
    write: &Write,
) -> ErrorCode {
    let batch = |batch: &StateBatch| writing::StateBatch {
        first_offset: batch.first.get(),
        last_offset: batch.last.get(),
        delivery_state: batch.state,
        delivery_count: batch.deliveries,
        ..writing::StateBatch::default()
    };
    let partition = writing::PartitionData {
        partition: key.partition.partition.get(),
        state_epoch,
        leader_epoch: key.leader_epoch.get(),
        start_offset: write.start.get(),
        delivery_complete_count: write.finished,
        state_batches: write.batches.iter().map(batch).collect(),
        ..writing::PartitionData::default()
    };
    let topic = writing::WriteStateData {
        topic_id: key.partition.topic_id.uuid(),
        partitions: vec![partition],
        ..writing::WriteStateData::default()
    };
    let request = WriteShareGroupStateRequest {
        group_id: key.group.as_str().into(),
        topics: vec![topic],
        ..WriteShareGroupStateRequest::default()
    };
    let mut response = Arc::clone(persister).write(request).await;
    let found = response.results.pop().and_then(|mut topic| topic.partitions.pop());
    found.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |found| found.error_code)
}
