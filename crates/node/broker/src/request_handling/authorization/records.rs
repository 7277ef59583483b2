//! Authorization of APIs that read, write or delete records.

use super::{Authorize, Decision, Permissions, amend, append_denied, error_text, remove_denied};
use crate::network::request_context::RequestContext;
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

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
/// The first version of Fetch that names topics by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// The position of the magic byte in a record batch. `ATTRIBUTES_AT` is that of the low byte of its
/// attributes.
const MAGIC_AT: usize = 16;
const ATTRIBUTES_AT: usize = 22;
const IS_TRANSACTIONAL: u8 = 0x10;

/// Whether a Produce request is fully authorized.
pub(crate) fn may_produce(context: &RequestContext, request: &ProduceRequest) -> bool {
    let Some(access) = &context.access else { return true };
    let permissions = Permissions { context, access };
    may_write_in_transaction(&permissions, request)
        && request.topic_data.iter().all(|topic| may_write(&permissions, topic))
}

fn may_write(permissions: &Permissions<'_>, topic: &TopicProduceData) -> bool {
    // The handler rejects an empty name or an unknown id.
    match TopicId::new(topic.topic_id) {
        TopicId::ZERO => topic.name.is_empty() || permissions.has(&topic.name),
        id => permissions
            .image()
            .topic_by_id(id)
            .is_none_or(|topic| permissions.has(topic.name.as_str())),
    }
}

/// Checks WRITE on the transactional id if the request has transactional batches.
fn may_write_in_transaction(permissions: &Permissions<'_>, request: &ProduceRequest) -> bool {
    let mut data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let is_transactional = data.any(|data| {
        let records = data.records.as_ref().and_then(keld_wire::Records::to_bytes);
        records.is_some_and(|batch| {
            batch.get(MAGIC_AT) == Some(&2)
                && batch.get(ATTRIBUTES_AT).is_some_and(|bits| bits & IS_TRANSACTIONAL != 0)
        })
    });
    let id = request.transactional_id.as_deref();
    !is_transactional || id.is_some_and(|id| permissions.transactional_id(AclOperation::Write, id))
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

impl Authorize for ProduceRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let (refused, error_code) = if may_write_in_transaction(permissions, self) {
            (remove_denied(&mut self.topic_data, |topic| may_write(permissions, topic)), DENIED)
        } else {
            let all = std::mem::take(&mut self.topic_data);
            (all, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        };
        if refused.is_empty() {
            return Decision::Allow;
        }
        if self.acks == 0 {
            return Decision::AllowPartialAndClose;
        }
        let refused = refused.into_iter().map(|topic| not_produced(topic, error_code));
        let mut refused: Vec<_> = refused.collect();
        if self.topic_data.is_empty() {
            let response = ProduceResponse { responses: refused, ..ProduceResponse::default() };
            return Decision::refused(response);
        }
        amend!(Produce, |answer| answer.responses.append(&mut refused))
    }
}

/// Requires CLUSTER_ACTION for a Fetch on a controller listener. Any other Fetch passes here,
/// because its handler authorizes each partition, including those that only the fetch session
/// lists.
impl Authorize for FetchRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if !permissions.context.is_controller_listener
            || permissions.cluster(AclOperation::ClusterAction)
        {
            return Decision::Allow;
        }
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        // Older versions carry the error on each partition, and before version 7 only there.
        let told = self.topics.iter().filter(|_| permissions.version() < TOPIC_IDS_SINCE);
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
        Decision::refused(FetchResponse { error_code, responses, ..FetchResponse::default() })
    }
}

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refused = remove_denied(&mut self.topics, |topic| permissions.has(&topic.name));
        append_denied!(ListOffsets.topics, refused, |topic| {
            let partitions =
                topic.partitions.iter().map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: DENIED,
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

impl Authorize for DeleteRecordsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refused = remove_denied(&mut self.topics, |topic| permissions.has(&topic.name));
        append_denied!(DeleteRecords.topics, refused, |topic| {
            let partitions =
                topic.partitions.iter().map(|partition| DeleteRecordsPartitionResult {
                    partition_index: partition.partition_index,
                    low_watermark: -1,
                    error_code: DENIED,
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

impl Authorize for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if permissions.permits_cluster(AclOperation::ClusterAction) {
            return Decision::Allow;
        }
        let refused = remove_denied(&mut self.topics, |topic| permissions.has(&topic.topic));
        append_denied!(OffsetForLeaderEpoch.topics, refused, |topic| {
            let partitions = topic.partitions.iter().map(|partition| EpochEndOffset {
                partition: partition.partition,
                error_code: DENIED,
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

impl Authorize for DescribeProducersRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refused = remove_denied(&mut self.topics, |topic| {
            topic.name.parse::<TopicName>().is_err() || permissions.has(&topic.name)
        });
        append_denied!(DescribeProducers.topics, refused, |topic| {
            let partitions = topic.partition_indexes.iter().map(|index| PartitionResponse {
                partition_index: *index,
                error_code: DENIED,
                error_message: error_text(DENIED),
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
