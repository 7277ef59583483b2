//! AddOffsetsToTxn: adds a group's offsets partition to a transaction.

use super::{TransactionsApi, fenced_as};
use crate::controller_client::OFFSETS_TOPIC;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::{AddPartitions, Producer, TransactionReply, TransactionVersion};
use keld_types::{
    ErrorCode, ProducerEpoch, ProducerId, TopicName, TopicPartition, TransactionalId,
};
use keld_wire::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use std::sync::Arc;

/// The first AddOffsetsToTxn version whose clients understand `PRODUCER_FENCED`.
const FENCED_VERSION: i16 = 2;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> Reply {
    let (api, version) = (Arc::clone(api), context.version);
    let group = api.groups.partition_of(&request.group_id);
    let request = AddPartitions {
        transactional_id: TransactionalId::new(&*request.transactional_id),
        producer: Producer {
            id: ProducerId::new(request.producer_id),
            epoch: ProducerEpoch::new(request.producer_epoch),
        },
        partitions: vec![TopicPartition::new(TopicName::new(OFFSETS_TOPIC), group)],
        version: TransactionVersion::V1,
    };
    Reply::later(async move {
        let error_code = match api.transactions.add_partitions(request).await {
            TransactionReply::Done => ErrorCode::NONE,
            TransactionReply::Error(code) => fenced_as(code, version, FENCED_VERSION),
            _other => ErrorCode::UNKNOWN_SERVER_ERROR,
        };
        AddOffsetsToTxnResponse { error_code, ..AddOffsetsToTxnResponse::default() }
    })
}
