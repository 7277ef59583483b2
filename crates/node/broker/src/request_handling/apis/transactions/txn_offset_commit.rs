//! TxnOffsetCommit: commits group offsets that become visible when the transaction commits.
//!
//! From version 5 on the offsets partition is added to the transaction implicitly. Older producers
//! send AddOffsetsToTxn first. From version 6 on topics are identified by id.

use super::TransactionsApi;
use crate::common::error_codes::error_code;
use crate::coordinators::transactions::{TransactionalProducer, VerificationError};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::expansion::merge_entries;
use keld_coordinator::{Producer, Reply as GroupReply, TransactionVersion};
use keld_metadata::ClusterImage;
use keld_types::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicName, TransactionalId, Uuid,
};
use keld_wire::Str;
use keld_wire::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use keld_wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use keld_wire::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use std::sync::Arc;

/// The first TxnOffsetCommit version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 6;
/// The first TxnOffsetCommit version for producers whose epoch is bumped on each transaction
/// (KIP-890).
const OWN_EPOCH_VERSION: i16 = 5;
/// The first TxnOffsetCommit version whose clients understand `TRANSACTION_ABORTABLE`.
const ABORTABLE_VERSION: i16 = 4;
/// The first TxnOffsetCommit version whose clients can handle `COORDINATOR_LOAD_IN_PROGRESS`
/// (KAFKA-7296).
const LOADING_VERSION: i16 = 2;
/// The placeholder base sequence for transactional offset commits. Sequence numbers are not checked
/// in `__consumer_offsets`.
const NO_SEQUENCE: i32 = -1;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    context: &RequestContext,
    mut request: TxnOffsetCommitRequest,
) -> Reply {
    let (api, version) = (Arc::clone(api), context.version);
    let mut refused = ResponseBuilder { by_id: version >= TOPIC_ID_VERSION, topics: Vec::new() };
    let image = api.node_context.image();
    let topics = std::mem::take(&mut request.topics).into_iter();
    request.topics = topics.filter_map(|topic| refused.resolve(&image, topic)).collect();
    if request.topics.is_empty() {
        return refused.into_response().into();
    }
    Reply::later(async move {
        match commit(&api, &request, version).await {
            GroupReply::TxnOffsetCommit(response) => {
                let after = std::mem::replace(&mut refused.topics, response.topics);
                refused.topics.extend(after);
            }
            GroupReply::Error(code) => {
                let code = code_for_version(code, version);
                refused.topics.extend(request.topics.iter().map(|topic| with_code(topic, code)));
            }
            _other => {}
        }
        refused.into_response()
    })
}

async fn commit(
    api: &TransactionsApi,
    request: &TxnOffsetCommitRequest,
    version: i16,
) -> GroupReply {
    let Some(partition) = api.groups.partition_here(&request.group_id) else {
        return GroupReply::Error(ErrorCode::NOT_COORDINATOR);
    };
    let writer = TransactionalProducer {
        transactional_id: TransactionalId::new(&*request.transactional_id),
        producer: Producer {
            id: ProducerId::new(request.producer_id),
            epoch: ProducerEpoch::new(request.producer_epoch),
        },
        version: match version {
            OWN_EPOCH_VERSION.. => TransactionVersion::V2,
            _before => TransactionVersion::V1,
        },
    };
    let verified = api.transactions.verify(&writer, &[(partition, NO_SEQUENCE)]).await;
    match verified.into_iter().next() {
        Some(Ok(verification)) => {
            let asked = api.groups.commit_in_transaction(request, version, |partition, append| {
                verification.append(partition, append)
            });
            asked.reply().await
        }
        Some(Err(VerificationError::Partition(error))) => GroupReply::Error(error_code(&error)),
        Some(Err(VerificationError::Coordinator(code))) => GroupReply::Error(code),
        None => GroupReply::Error(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

/// Maps an error to a code that clients of `version` understand.
fn code_for_version(code: ErrorCode, version: i16) -> ErrorCode {
    let code = match code {
        // The transaction coordinator is not ready, so the client should retry on this broker.
        ErrorCode::NETWORK_EXCEPTION | ErrorCode::CONCURRENT_TRANSACTIONS => {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        }
        ErrorCode::NOT_LEADER_OR_FOLLOWER => ErrorCode::NOT_COORDINATOR,
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_VERSION => {
            ErrorCode::INVALID_TXN_STATE
        }
        code => code,
    };
    match code {
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS if version < LOADING_VERSION => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        code => code,
    }
}

/// Builds a TxnOffsetCommit response. It starts with the partitions that were rejected before the
/// group coordinator was called.
struct ResponseBuilder {
    by_id: bool,
    topics: Vec<TxnOffsetCommitResponseTopic>,
}

impl ResponseBuilder {
    /// Resolves the name and id of a topic in a TxnOffsetCommit request, and keeps only its
    /// partitions that exist. The other partitions get an error in the response.
    fn resolve(
        &mut self,
        image: &ClusterImage,
        mut topic: TxnOffsetCommitRequestTopic,
    ) -> Option<TxnOffsetCommitRequestTopic> {
        let known = if self.by_id {
            image.topic_by_id(TopicId::new(topic.topic_id))
        } else {
            image.topic(&TopicName::new(&*topic.name))
        };
        let Some(known) = known else {
            self.topics.push(with_code(
                &topic,
                if self.by_id {
                    ErrorCode::UNKNOWN_TOPIC_ID
                } else {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                },
            ));
            return None;
        };
        topic.name = known.name.as_str().into();
        topic.topic_id = known.id.uuid();
        let (existing, missing) = std::mem::take(&mut topic.partitions)
            .into_iter()
            .partition(|it| known.partition(PartitionIndex::new(it.partition_index)).is_some());
        topic.partitions = missing;
        if !topic.partitions.is_empty() {
            self.topics.push(with_code(&topic, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        }
        topic.partitions = existing;
        Some(topic).filter(|topic| !topic.partitions.is_empty())
    }

    /// Merges the entries of each topic, because clients use only the last one.
    fn into_response(self) -> TxnOffsetCommitResponse {
        let by_id = self.by_id;
        let topics = merge_entries(
            self.topics,
            |topic| {
                if by_id { (topic.topic_id, Str::EMPTY) } else { (Uuid::ZERO, topic.name.clone()) }
            },
            |first, topic| first.partitions.extend(topic.partitions),
        );
        TxnOffsetCommitResponse { topics, ..TxnOffsetCommitResponse::default() }
    }
}

fn with_code(topic: &TxnOffsetCommitRequestTopic, code: ErrorCode) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|it| TxnOffsetCommitResponsePartition {
        partition_index: it.partition_index,
        error_code: code,
        ..TxnOffsetCommitResponsePartition::default()
    });
    TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
        ..TxnOffsetCommitResponseTopic::default()
    }
}
