//! The responses with which a fixture's proxy fails a request in place of the node.

use keld_types::ErrorCode;
use keld_wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use keld_wire::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use keld_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use keld_wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use keld_wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use keld_wire::messages::{
    AddOffsetsToTxnResponse, ConsumerGroupHeartbeatResponse, EndTxnResponse, FetchRequest,
    FetchResponse, HeartbeatResponse, InitProducerIdResponse, JoinGroupResponse,
    ListOffsetsRequest, ListOffsetsResponse, OffsetCommitRequest, OffsetCommitResponse,
    ProduceRequest, ProduceResponse, SyncGroupResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use keld_wire::{ApiKey, Records, Request, Response};

/// The APIs whose requests list partitions, each of which gets the error.
pub(super) const PARTITION_APIS: [ApiKey; 5] = [
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::OffsetCommit,
    ApiKey::TxnOffsetCommit,
];

/// The APIs of groups and transactions whose response has one error.
pub(super) const COORDINATOR_APIS: [ApiKey; 7] = [
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::Heartbeat,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::InitProducerId,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
];

/// The response in which `request` has failed with `error_code`, if its API is listed above.
pub(super) fn error_response(request: Request, error_code: ErrorCode) -> Option<Response> {
    Some(match request {
        Request::Produce(request) => produce(request, error_code).into(),
        Request::Fetch(request) => fetch(request, error_code).into(),
        Request::ListOffsets(request) => list_offsets(request, error_code).into(),
        Request::OffsetCommit(request) => offset_commit(request, error_code).into(),
        Request::TxnOffsetCommit(request) => txn_offset_commit(request, error_code).into(),
        Request::JoinGroup(join) => {
            JoinGroupResponse { error_code, member_id: join.member_id, ..Default::default() }.into()
        }
        Request::SyncGroup(_) => SyncGroupResponse { error_code, ..Default::default() }.into(),
        Request::Heartbeat(_) => HeartbeatResponse { error_code, ..Default::default() }.into(),
        Request::ConsumerGroupHeartbeat(_) => {
            ConsumerGroupHeartbeatResponse { error_code, ..Default::default() }.into()
        }
        Request::InitProducerId(_) => {
            InitProducerIdResponse { error_code, producer_epoch: -1, ..Default::default() }.into()
        }
        Request::AddOffsetsToTxn(_) => {
            AddOffsetsToTxnResponse { error_code, ..Default::default() }.into()
        }
        Request::EndTxn(_) => EndTxnResponse { error_code, ..Default::default() }.into(),
        _ => return None,
    })
}

fn produce(request: ProduceRequest, error_code: ErrorCode) -> ProduceResponse {
    let topics = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|it| PartitionProduceResponse {
            index: it.index,
            error_code,
            base_offset: -1,
            ..PartitionProduceResponse::default()
        });
        TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: partitions.collect(),
            ..TopicProduceResponse::default()
        }
    });
    ProduceResponse { responses: topics.collect(), ..ProduceResponse::default() }
}

/// The response has no session ID. That ends the client's fetch session, whose epoch the node has
/// not advanced.
fn fetch(request: FetchRequest, error_code: ErrorCode) -> FetchResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| PartitionData {
            partition_index: it.partition,
            error_code,
            high_watermark: -1,
            records: Some(Records::new()),
            ..PartitionData::default()
        });
        FetchableTopicResponse {
            topic: topic.topic,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..FetchableTopicResponse::default()
        }
    });
    FetchResponse { responses: topics.collect(), ..FetchResponse::default() }
}

fn list_offsets(request: ListOffsetsRequest, error_code: ErrorCode) -> ListOffsetsResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| ListOffsetsPartitionResponse {
            partition_index: it.partition_index,
            error_code,
            ..ListOffsetsPartitionResponse::default()
        });
        ListOffsetsTopicResponse {
            name: topic.name,
            partitions: partitions.collect(),
            ..ListOffsetsTopicResponse::default()
        }
    });
    ListOffsetsResponse { topics: topics.collect(), ..ListOffsetsResponse::default() }
}

fn offset_commit(request: OffsetCommitRequest, error_code: ErrorCode) -> OffsetCommitResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| OffsetCommitResponsePartition {
            partition_index: it.partition_index,
            error_code,
            ..OffsetCommitResponsePartition::default()
        });
        OffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..OffsetCommitResponseTopic::default()
        }
    });
    OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
}

fn txn_offset_commit(
    request: TxnOffsetCommitRequest,
    error_code: ErrorCode,
) -> TxnOffsetCommitResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| TxnOffsetCommitResponsePartition {
            partition_index: it.partition_index,
            error_code,
            ..TxnOffsetCommitResponsePartition::default()
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..TxnOffsetCommitResponseTopic::default()
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..TxnOffsetCommitResponse::default() }
}
