//! DescribeTransactions: the current state of transactional ids.

use super::TransactionsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::describe_transactions_response::{TopicData, TransactionState};
use keld_wire::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    _context: &RequestContext,
    request: DescribeTransactionsRequest,
) -> Reply {
    let states = request.transactional_ids.into_iter().map(|id| describe(api, id));
    DescribeTransactionsResponse {
        transaction_states: states.collect(),
        ..DescribeTransactionsResponse::default()
    }
    .into()
}

fn describe(api: &TransactionsApi, id: Str) -> TransactionState {
    let found = api.transactions.describe(&id);
    let found = found.and_then(|it| it.ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));
    let info = match found {
        Ok(info) => info,
        Err(error_code) => {
            return TransactionState {
                error_code,
                transactional_id: id,
                ..TransactionState::default()
            };
        }
    };
    let mut topics: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for partition in &info.partitions {
        let topic = topics.entry(partition.topic.as_str().into()).or_default();
        topic.push(partition.partition.get());
    }
    let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
        topic,
        partitions,
        ..TopicData::default()
    });
    TransactionState {
        transactional_id: id,
        transaction_state: info.status.name().into(),
        transaction_timeout_ms: info.timeout_ms,
        transaction_start_time_ms: info.started_ms,
        producer_id: info.producer.id.get(),
        producer_epoch: info.producer.epoch.get(),
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
