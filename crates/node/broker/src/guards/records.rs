//! Authorization of APIs that read, write or delete records.

use super::{Guard, May, Verdict, amend, take_out, tell, words};
use crate::context::RequestContext;
use keld_security::acl::AclOperation;
use keld_types::{ErrorCode, TopicId, TopicName};
use keld_wire::Records;
use keld_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use keld_wire::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use keld_wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use keld_wire::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use keld_wire::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use keld_wire::messages::produce_request::TopicProduceData;
use keld_wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use keld_wire::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, FetchResponse,
    ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest, ProduceResponse,
};

const REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// The first version of Fetch that names topics by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// The positions of a batch's magic byte and of the low byte of its attributes.
const MAGIC_AT: usize = 16;
const ATTRIBUTES_AT: usize = 22;
const IS_TRANSACTIONAL: u8 = 0x10;

/// Whether a Produce request is fully authorized.
pub(crate) fn may_produce(context: &RequestContext, request: &ProduceRequest) -> bool {
    let Some(access) = &context.access else { return true };
    let may = May { context, access };
    may_write_in_transaction(&may, request)
        && request.topic_data.iter().all(|topic| may_write(&may, topic))
}

fn may_write(may: &May<'_>, topic: &TopicProduceData) -> bool {
    // The handler rejects an empty name or an unknown id.
    match TopicId::new(topic.topic_id) {
        TopicId::ZERO => topic.name.is_empty() || may.has(&topic.name),
        id => may.image().topic_by_id(id).is_none_or(|topic| may.has(topic.name.as_str())),
    }
}

/// Checks WRITE on the transactional id if the request has transactional batches.
fn may_write_in_transaction(may: &May<'_>, request: &ProduceRequest) -> bool {
    let mut data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let is_transactional = data.any(|data| {
        let records = data.records.as_ref().and_then(keld_wire::Records::to_bytes);
        records.is_some_and(|batch| {
            batch.get(MAGIC_AT) == Some(&2)
                && batch.get(ATTRIBUTES_AT).is_some_and(|bits| bits & IS_TRANSACTIONAL != 0)
        })
    });
    let id = request.transactional_id.as_deref();
    !is_transactional || id.is_some_and(|id| may.transactional_id(AclOperation::Write, id))
}

fn not_produced(topic: TopicProduceData, error_code: ErrorCode) -> TopicProduceResponse {
    let partitions = topic.partition_data.iter().map(|data| PartitionProduceResponse {
        index: data.index,
        error_code,
        base_offset: -1,
        ..PartitionProduceResponse::default()
    });
    TopicProduceResponse {
        partition_responses: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
        ..TopicProduceResponse::default()
    }
}

impl Guard for ProduceRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let (refused, error_code) = if may_write_in_transaction(may, self) {
            (take_out(&mut self.topic_data, |topic| may_write(may, topic)), REFUSED)
        } else {
            let all = std::mem::take(&mut self.topic_data);
            (all, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        };
        if refused.is_empty() {
            return Verdict::Whole;
        }
        if self.acks == 0 {
            return Verdict::PartlyUnanswered;
        }
        let refused = refused.into_iter().map(|topic| not_produced(topic, error_code));
        let mut refused: Vec<_> = refused.collect();
        if self.topic_data.is_empty() {
            let response = ProduceResponse { responses: refused, ..ProduceResponse::default() };
            return Verdict::refused(response);
        }
        amend!(Produce, |answer| answer.responses.append(&mut refused))
    }
}

/// The handler authorizes each partition, including those of the session. On a controller listener,
/// Fetch requires CLUSTER_ACTION.
impl Guard for FetchRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        if !may.context.is_controller_listener || may.cluster(AclOperation::ClusterAction) {
            return Verdict::Whole;
        }
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        // Older versions carry the error on each partition, and before version 7 only there.
        let told = self.topics.iter().filter(|_| may.version() < TOPIC_IDS_SINCE);
        let topics = told.map(|topic| FetchableTopicResponse {
            topic: topic.topic.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| PartitionData {
                    partition_index: partition.partition,
                    error_code,
                    high_watermark: -1,
                    records: Some(Records::new()),
                    ..PartitionData::default()
                })
                .collect(),
            ..FetchableTopicResponse::default()
        });
        let responses = topics.collect();
        Verdict::refused(FetchResponse { error_code, responses, ..FetchResponse::default() })
    }
}

impl Guard for ListOffsetsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let refused = take_out(&mut self.topics, |topic| may.has(&topic.name));
        tell!(ListOffsets.topics, refused, |topic| {
            let partitions =
                topic.partitions.iter().map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: REFUSED,
                    ..ListOffsetsPartitionResponse::default()
                });
            ListOffsetsTopicResponse {
                partitions: partitions.collect(),
                name: topic.name,
                ..ListOffsetsTopicResponse::default()
            }
        })
    }
}

impl Guard for DeleteRecordsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let refused = take_out(&mut self.topics, |topic| may.has(&topic.name));
        tell!(DeleteRecords.topics, refused, |topic| {
            let partitions =
                topic.partitions.iter().map(|partition| DeleteRecordsPartitionResult {
                    partition_index: partition.partition_index,
                    low_watermark: -1,
                    error_code: REFUSED,
                    ..DeleteRecordsPartitionResult::default()
                });
            DeleteRecordsTopicResult {
                partitions: partitions.collect(),
                name: topic.name,
                ..DeleteRecordsTopicResult::default()
            }
        })
    }
}

impl Guard for OffsetForLeaderEpochRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        if may.might_to_cluster(AclOperation::ClusterAction) {
            return Verdict::Whole;
        }
        let refused = take_out(&mut self.topics, |topic| may.has(&topic.topic));
        tell!(OffsetForLeaderEpoch.topics, refused, |topic| {
            let partitions = topic.partitions.iter().map(|partition| EpochEndOffset {
                partition: partition.partition,
                error_code: REFUSED,
                ..EpochEndOffset::default()
            });
            OffsetForLeaderTopicResult {
                partitions: partitions.collect(),
                topic: topic.topic,
                ..OffsetForLeaderTopicResult::default()
            }
        })
    }
}

impl Guard for DescribeProducersRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let refused = take_out(&mut self.topics, |topic| {
            topic.name.parse::<TopicName>().is_err() || may.has(&topic.name)
        });
        tell!(DescribeProducers.topics, refused, |topic| {
            let partitions = topic.partition_indexes.iter().map(|index| PartitionResponse {
                partition_index: *index,
                error_code: REFUSED,
                error_message: words(REFUSED),
                ..PartitionResponse::default()
            });
            TopicResponse {
                partitions: partitions.collect(),
                name: topic.name,
                ..TopicResponse::default()
            }
        })
    }
}
