//! EndTxn: commits or aborts. From version 5 on it returns the next producer id and epoch.

use super::{TransactionsApi, fenced_as};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::{EndTransaction, Producer, TransactionReply, TransactionVersion};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionalId};
use keld_wire::messages::{EndTxnRequest, EndTxnResponse};
use std::sync::Arc;

/// The first EndTxn version with which the producer epoch is bumped on each transaction (KIP-890).
const OWN_EPOCH_VERSION: i16 = 5;
/// The first EndTxn version whose clients understand `PRODUCER_FENCED`.
const FENCED_VERSION: i16 = 2;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    context: &RequestContext,
    request: EndTxnRequest,
) -> Reply {
    let (api, version) = (Arc::clone(api), context.version);
    let has_own_epoch = version >= OWN_EPOCH_VERSION;
    let request = EndTransaction {
        transactional_id: TransactionalId::new(&*request.transactional_id),
        producer: Producer {
            id: ProducerId::new(request.producer_id),
            epoch: ProducerEpoch::new(request.producer_epoch),
        },
        committed: request.committed,
        version: if has_own_epoch { TransactionVersion::V2 } else { TransactionVersion::V1 },
    };
    Reply::later(async move {
        match api.transactions.end(request).await {
            TransactionReply::Producer(next) if has_own_epoch => EndTxnResponse {
                producer_id: next.id.get(),
                producer_epoch: next.epoch.get(),
                ..EndTxnResponse::default()
            },
            TransactionReply::Producer(_) => EndTxnResponse::default(),
            TransactionReply::Error(code) => refused(fenced_as(code, version, FENCED_VERSION)),
            _other => refused(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    })
}

fn refused(error_code: ErrorCode) -> EndTxnResponse {
    EndTxnResponse { error_code, ..EndTxnResponse::default() }
}
