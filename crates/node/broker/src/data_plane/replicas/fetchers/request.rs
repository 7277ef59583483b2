//! Builds a follower's requests and parses the responses.

use super::session::{SessionUpdate, by_topic};
use super::shared::Key;
use keld_replication::{Fetched, FollowerPosition};
use keld_types::{BrokerEpoch, BrokerId, ErrorCode, Offset, PartitionIndex, TopicId};
use keld_types::{LeaderEpoch, TopicPartition};
use keld_wire::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use std::collections::BTreeMap;

/// The first Fetch version that identifies topics by id. The replica fetcher requires it.
pub(super) const FETCH_VERSION_MIN: i16 = 13;
/// The first Fetch version in which a follower sends its broker epoch.
const REPLICA_STATE_SINCE: i16 = 15;

/// The special ListOffsets timestamp that asks for the log end offset. `EARLIEST` asks for the log
/// start offset.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// The replica identity, size limits and wait time of a fetch.
#[derive(Clone, Debug)]
pub(super) struct FetchLimits {
    pub(super) replica: BrokerId,
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) max_wait_ms: i32,
    pub(super) min_bytes: i32,
    pub(super) max_bytes: i32,
    pub(super) partition_max_bytes: i32,
    /// The reduced byte limit in this fetch for each partition that is throttled or paced.
    pub(super) throttled: BTreeMap<Key, i32>,
}

/// Builds a follower's Fetch request from the changes to its fetch session.
pub(super) fn fetch(
    limits: &FetchLimits,
    update: &SessionUpdate<Key, FollowerPosition>,
    version: i16,
) -> FetchRequest {
    let partition = |(key, at): &(Key, FollowerPosition)| {
        let partition = FetchPartition {
            partition: key.1.get(),
            current_leader_epoch: at.leader_epoch.get(),
            fetch_offset: at.fetch_offset.get(),
            last_fetched_epoch: at.last_fetched_epoch.map_or(-1, LeaderEpoch::get),
            log_start_offset: at.log_start.get(),
            partition_max_bytes: limits
                .throttled
                .get(key)
                .map_or(limits.partition_max_bytes, |max| limits.partition_max_bytes.min(*max)),
            ..FetchPartition::default()
        };
        (key.0, partition)
    };
    let topic = |(id, partitions): (TopicId, Vec<FetchPartition>)| FetchTopic {
        topic_id: id.uuid(),
        partitions,
        ..FetchTopic::default()
    };
    let forgotten = |(id, partitions): (TopicId, Vec<i32>)| ForgottenTopic {
        topic_id: id.uuid(),
        partitions,
        ..ForgottenTopic::default()
    };
    let mut request = FetchRequest {
        max_wait_ms: limits.max_wait_ms,
        min_bytes: limits.min_bytes,
        max_bytes: limits.max_bytes,
        session_id: update.session_id,
        session_epoch: update.epoch,
        topics: by_topic(update.named.iter().map(partition)).map(topic).collect(),
        forgotten_topics_data: by_topic(
            update.forgotten.iter().map(|(id, index)| (*id, index.get())),
        )
        .map(forgotten)
        .collect(),
        ..FetchRequest::default()
    };
    if version >= REPLICA_STATE_SINCE {
        request.replica_state = ReplicaState {
            replica_id: limits.replica.get(),
            replica_epoch: limits.broker_epoch.get(),
            ..ReplicaState::default()
        };
    } else {
        request.replica_id = limits.replica.get();
    }
    request
}

/// The partitions of a Fetch response.
pub(super) fn partitions(
    response: FetchResponse,
) -> impl Iterator<Item = (Key, keld_wire::messages::fetch_response::PartitionData)> {
    response.responses.into_iter().flat_map(|topic| {
        let id = TopicId::new(topic.topic_id);
        let partitions = topic.partitions.into_iter();
        partitions.map(move |data| ((id, PartitionIndex::new(data.partition_index)), data))
    })
}

/// The records and offsets of one partition of a Fetch response.
pub(super) fn fetched(data: keld_wire::messages::fetch_response::PartitionData) -> Fetched {
    Fetched {
        records: data.records.and_then(|records| records.to_bytes()).unwrap_or_default(),
        high_watermark: Offset::new(data.high_watermark),
        log_start: Offset::new(data.log_start_offset),
    }
}

/// Builds a request for the leader's log start or end offset.
pub(super) fn list_offsets(
    replica: BrokerId,
    partition: &TopicPartition,
    leader_epoch: LeaderEpoch,
    timestamp: i64,
) -> ListOffsetsRequest {
    let asked = ListOffsetsPartition {
        partition_index: partition.partition.get(),
        current_leader_epoch: leader_epoch.get(),
        timestamp,
        ..ListOffsetsPartition::default()
    };
    let topic = ListOffsetsTopic {
        name: partition.topic.as_str().into(),
        partitions: vec![asked],
        ..ListOffsetsTopic::default()
    };
    ListOffsetsRequest {
        replica_id: replica.get(),
        topics: vec![topic],
        ..ListOffsetsRequest::default()
    }
}

/// The offset in a single-partition ListOffsets response.
pub(super) fn listed_offset(response: &ListOffsetsResponse) -> Result<Offset, ErrorCode> {
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    if partition.error_code.is_none() {
        Ok(Offset::new(partition.offset))
    } else {
        Err(partition.error_code)
    }
}
