//! Authorization of transaction APIs.

use super::{Authorize, Decision, Permissions, amend, remove_denied, topic_name};
use keld_metadata::ClusterImage;
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::{ErrorCode, PartitionIndex, TopicName};
use keld_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use keld_wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use keld_wire::messages::describe_transactions_response::TransactionState;
use keld_wire::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use keld_wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use keld_wire::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use keld_wire::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, DescribeTransactionsRequest, EndTxnRequest, EndTxnResponse,
    InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

/// First AddPartitionsToTxn version that only brokers send.
const BATCHED_VERSION: i16 = 4;

impl Authorize for InitProducerIdRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let error_code = match &self.transactional_id {
            Some(id) if permissions.transactional_id(AclOperation::Write, id) => {
                return Decision::Allow;
            }
            Some(_) => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            // WRITE on any topic allows idempotent writes.
            None if permissions.writes_anywhere() || permissions.has_required_cluster_acl() => {
                return Decision::Allow;
            }
            None => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        };
        let response = InitProducerIdResponse {
            error_code,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        };
        Decision::refused(response)
    }
}

impl Authorize for AddPartitionsToTxnRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if permissions.version() >= BATCHED_VERSION {
            if permissions.cluster(AclOperation::ClusterAction) {
                return Decision::Allow;
            }
            let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
            let response =
                AddPartitionsToTxnResponse { error_code, ..AddPartitionsToTxnResponse::default() };
            return Decision::refused(response);
        }
        let topics = &self.v3_and_below_topics;
        let results = if permissions.has(&self.v3_and_below_transactional_id) {
            let is_allowed = |topic: &AddPartitionsToTxnTopic| {
                let is_internal = TopicName::new(topic.name.as_str()).is_internal();
                !is_internal && permissions.topic(AclOperation::Write, &topic.name)
            };
            let allowed: Vec<_> = topics.iter().map(is_allowed).collect();
            if allowed.iter().all(|is_allowed| *is_allowed) {
                return Decision::Allow;
            }
            let image = permissions.image();
            let results = topics.iter().zip(allowed).map(|(topic, is_allowed)| {
                not_added(topic, |index| match is_allowed {
                    false => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                    true if has_partition(&image, &topic.name, index) => {
                        ErrorCode::OPERATION_NOT_ATTEMPTED
                    }
                    true => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                })
            });
            results.collect()
        } else {
            topics.iter().map(|topic| not_added(topic, |_| permissions.code())).collect()
        };
        let response = AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results,
            ..AddPartitionsToTxnResponse::default()
        };
        Decision::refused(response)
    }
}

fn has_partition(image: &ClusterImage, topic: &str, index: i32) -> bool {
    let topic = image.topic_ids.get(topic).and_then(|id| image.topic_by_id(*id));
    topic.is_some_and(|topic| topic.partitions.contains_key(&PartitionIndex::new(index)))
}

fn not_added(
    topic: &AddPartitionsToTxnTopic,
    error_code: impl Fn(i32) -> ErrorCode,
) -> AddPartitionsToTxnTopicResult {
    let partitions = topic.partitions.iter().map(|index| AddPartitionsToTxnPartitionResult {
        partition_index: *index,
        partition_error_code: error_code(*index),
        ..AddPartitionsToTxnPartitionResult::default()
    });
    AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: partitions.collect(),
        ..AddPartitionsToTxnTopicResult::default()
    }
}

impl Authorize for AddOffsetsToTxnRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let error_code = if !permissions.has(&self.transactional_id) {
            permissions.code()
        } else if !permissions.group(AclOperation::Read, &self.group_id) {
            ErrorCode::GROUP_AUTHORIZATION_FAILED
        } else {
            return Decision::Allow;
        };
        let response = AddOffsetsToTxnResponse { error_code, ..AddOffsetsToTxnResponse::default() };
        Decision::refused(response)
    }
}

impl Authorize for EndTxnRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require(&self.transactional_id, |error_code| EndTxnResponse {
            error_code,
            ..EndTxnResponse::default()
        })
    }
}

impl Authorize for TxnOffsetCommitRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let error_code = if !permissions.has(&self.transactional_id) {
            permissions.code()
        } else if !permissions.group(AclOperation::Read, &self.group_id) {
            ErrorCode::GROUP_AUTHORIZATION_FAILED
        } else {
            let image = permissions.image();
            let reads = |topic: &TxnOffsetCommitRequestTopic| {
                let name = topic_name(&image, &topic.name, topic.topic_id);
                name.is_none_or(|name| permissions.topic(AclOperation::Read, &name))
            };
            let refused = remove_denied(&mut self.topics, reads);
            if refused.is_empty() {
                return Decision::Allow;
            }
            let mut refused = not_committed(refused, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
            if self.topics.is_empty() {
                let response = TxnOffsetCommitResponse {
                    topics: refused,
                    ..TxnOffsetCommitResponse::default()
                };
                return Decision::refused(response);
            }
            return amend!(TxnOffsetCommit, |answer| answer.topics.append(&mut refused));
        };
        let topics = not_committed(std::mem::take(&mut self.topics), error_code);
        Decision::refused(TxnOffsetCommitResponse { topics, ..TxnOffsetCommitResponse::default() })
    }
}

fn not_committed(
    topics: Vec<TxnOffsetCommitRequestTopic>,
    error_code: ErrorCode,
) -> Vec<TxnOffsetCommitResponseTopic> {
    let topics = topics.into_iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code,
                ..TxnOffsetCommitResponsePartition::default()
            });
        TxnOffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
            ..TxnOffsetCommitResponseTopic::default()
        }
    });
    topics.collect()
}

impl Authorize for WriteTxnMarkersRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        // ALTER on the cluster allows aborting a hanging transaction.
        if permissions.permits_cluster(AclOperation::Alter)
            || permissions.has_required_cluster_acl()
        {
            return Decision::Allow;
        }
        let error_code = permissions.code();
        let markers = self.markers.iter().map(|marker| {
            let topics = marker.topics.iter().map(|topic| {
                let partitions =
                    topic.partition_indexes.iter().map(|index| WritableTxnMarkerPartitionResult {
                        partition_index: *index,
                        error_code,
                        ..WritableTxnMarkerPartitionResult::default()
                    });
                WritableTxnMarkerTopicResult {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..WritableTxnMarkerTopicResult::default()
                }
            });
            WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: topics.collect(),
                ..WritableTxnMarkerResult::default()
            }
        });
        let markers = markers.collect();
        Decision::refused(WriteTxnMarkersResponse { markers, ..WriteTxnMarkersResponse::default() })
    }
}

impl Authorize for DescribeTransactionsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refused = remove_denied(&mut self.transactional_ids, |id| permissions.has(id));
        let error_code = permissions.code();
        let refused = refused.into_iter().map(move |transactional_id| TransactionState {
            error_code,
            transactional_id,
            ..TransactionState::default()
        });
        let response_filter = permissions.for_response();
        amend!(DescribeTransactions, |answer| {
            for transaction in &mut answer.transaction_states {
                transaction.topics.retain(|topic| response_filter.describes(&topic.topic));
            }
            answer.transaction_states.extend(refused);
        })
    }
}

impl Authorize for ListTransactionsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let response_filter = permissions.for_response();
        let (operation, of) = (AclOperation::Describe, ResourceType::TransactionalId);
        amend!(ListTransactions, |answer| {
            answer
                .transaction_states
                .retain(|it| response_filter.allows(operation, of, &it.transactional_id));
        })
    }
}
