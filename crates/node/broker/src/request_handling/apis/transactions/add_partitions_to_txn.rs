//! AddPartitionsToTxn: adds partitions to a transaction, or verifies that they are in it.
//!
//! Up to version 3 a client sends it for its own transaction. From version 4 on partition leaders
//! send it, for several transactions at once. A transaction's partitions are added atomically.

use super::{TransactionsApi, fenced_as};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use futures_util::future::join_all;
use keld_coordinator::{AddPartitions, Producer, TransactionReply, TransactionVersion};
use keld_types::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionalId,
};
use keld_wire::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use keld_wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use keld_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first AddPartitionsToTxn version in which a request can carry several transactions.
const BATCH_VERSION: i16 = 4;
/// The first AddPartitionsToTxn version for producers whose epoch is bumped on each transaction
/// (KIP-890).
const OWN_EPOCH_VERSION: i16 = 5;
/// The first AddPartitionsToTxn version whose clients understand `PRODUCER_FENCED`.
const FENCED_VERSION: i16 = 2;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> Reply {
    let (api, version) = (Arc::clone(api), context.version);
    if version >= BATCH_VERSION {
        return Reply::later(async move {
            let asked = request.transactions.into_iter().map(|it| answer(&api, it, version));
            let results_by_transaction = join_all(asked).await;
            AddPartitionsToTxnResponse {
                results_by_transaction,
                ..AddPartitionsToTxnResponse::default()
            }
        });
    }
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: request.v3_and_below_transactional_id,
        producer_id: request.v3_and_below_producer_id,
        producer_epoch: request.v3_and_below_producer_epoch,
        topics: request.v3_and_below_topics,
        ..AddPartitionsToTxnTransaction::default()
    };
    Reply::later(async move {
        let results_by_topic_v3_and_below = answer(&api, transaction, version).await.topic_results;
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below,
            ..AddPartitionsToTxnResponse::default()
        }
    })
}

async fn answer(
    api: &TransactionsApi,
    asked: AddPartitionsToTxnTransaction,
    version: i16,
) -> AddPartitionsToTxnResult {
    let topics = &asked.topics;
    let code =
        |of: &dyn Fn(&TopicPartition) -> ErrorCode| result(&asked.transactional_id, topics, of);
    let partitions: Vec<TopicPartition> = topics.iter().flat_map(partitions_of).collect();
    let image = api.node_context.image();
    let is_known = |it: &TopicPartition| image.partition_of(&it.topic, it.partition).is_some();
    if !partitions.iter().all(is_known) {
        return code(&|it| match is_known(it) {
            true => ErrorCode::OPERATION_NOT_ATTEMPTED,
            false => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        });
    }
    let transactional_id = TransactionalId::new(&*asked.transactional_id);
    let producer = Producer {
        id: ProducerId::new(asked.producer_id),
        epoch: ProducerEpoch::new(asked.producer_epoch),
    };
    let reply = if asked.verify_only {
        api.transactions.verify_partitions(&transactional_id, producer, partitions).await
    } else {
        let version = match version {
            OWN_EPOCH_VERSION.. => TransactionVersion::V2,
            _before => TransactionVersion::V1,
        };
        let request = AddPartitions { transactional_id, producer, partitions, version };
        api.transactions.add_partitions(request).await
    };
    match reply {
        TransactionReply::Done => code(&|_| ErrorCode::NONE),
        TransactionReply::Partitions(verdicts) => {
            let verdicts: BTreeMap<TopicPartition, ErrorCode> = verdicts.into_iter().collect();
            code(&|it| verdicts.get(it).copied().unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR))
        }
        TransactionReply::Error(error) => code(&|_| fenced_as(error, version, FENCED_VERSION)),
        _other => code(&|_| ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

fn partitions_of(topic: &AddPartitionsToTxnTopic) -> impl Iterator<Item = TopicPartition> + '_ {
    let name = TopicName::new(&*topic.name);
    let partitions = topic.partitions.iter();
    partitions.map(move |index| TopicPartition::new(name.clone(), PartitionIndex::new(*index)))
}

/// Builds one transaction's entry in an AddPartitionsToTxn response, with an error code per
/// partition.
fn result(
    transactional_id: &keld_wire::Str,
    topics: &[AddPartitionsToTxnTopic],
    code: &dyn Fn(&TopicPartition) -> ErrorCode,
) -> AddPartitionsToTxnResult {
    let topic_results = topics.iter().map(|topic| {
        let partitions = partitions_of(topic).map(|partition| AddPartitionsToTxnPartitionResult {
            partition_index: partition.partition.get(),
            partition_error_code: code(&partition),
            ..AddPartitionsToTxnPartitionResult::default()
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: partitions.collect(),
            ..AddPartitionsToTxnTopicResult::default()
        }
    });
    AddPartitionsToTxnResult {
        transactional_id: transactional_id.clone(),
        topic_results: topic_results.collect(),
        ..AddPartitionsToTxnResult::default()
    }
}
