//! InitProducerId: assigns a producer id. For a transactional id, it also fences earlier producers.

use super::{TransactionsApi, fenced_as};
use crate::data_plane::producer_id_usage::Requester;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::security::audit::is_unconfirmed;
use keld_coordinator::{Initialize, NEVER_MS, Producer, TransactionReply};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionalId};
use keld_wire::messages::{InitProducerIdRequest, InitProducerIdResponse};
use std::sync::Arc;

/// The first InitProducerId version whose clients understand `PRODUCER_FENCED`.
const FENCED_VERSION: i16 = 4;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> Reply {
    let options = &api.node_context.config().transactions;
    let (max_timeout_ms, two_phase) = (options.max_timeout_ms, options.two_phase_commit_enable);
    if let Err(error_code) = check(&request, max_timeout_ms, two_phase) {
        return refused(error_code).into();
    }
    let (api, version) = (Arc::clone(api), context.version);
    let Some(transactional_id) = &request.transactional_id else {
        let requester = Requester {
            user: context.principal.name(),
            host: context.host(),
            client_id: context.client_id(),
        };
        let limit = options.producer_ids_per_minute.unsigned_abs().into();
        let now = api.node_context.env.clock.monotonic();
        if !api.producer_id_usage.admit(requester, limit, now) {
            // Every client retries this error. Older ones treat a quota error as fatal.
            return refused(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS).into();
        }
        return Reply::later(async move {
            match api.producer_ids.next().await {
                Ok(id) => accepted(Producer { id, epoch: ProducerEpoch::new(0) }),
                Err(error_code) => refused(error_code),
            }
        });
    };
    let known = Producer {
        id: ProducerId::new(request.producer_id),
        epoch: ProducerEpoch::new(request.producer_epoch),
    };

    // A new producer aborts the open transaction of its predecessor. Admin clients use that.
    let client = context.audited().filter(|_| known == Producer::NONE);
    let is_audited = client.is_some();
    let id = transactional_id.clone();
    let on_abort = move |result: Result<(), ErrorCode>| {
        let Some(client) = &client else { return };
        let change = [("open transaction".to_owned(), "aborted")];
        match result {
            Ok(()) => client.changed("TRANSACTIONAL_ID", id.as_str(), change),
            Err(code) if is_unconfirmed(code) => {
                client.attempted("TRANSACTIONAL_ID", id.as_str(), change, code);
            }
            Err(_) => {}
        }
    };

    let request = Initialize {
        transactional_id: TransactionalId::new(&**transactional_id),
        timeout_ms: if request.enable2_pc { NEVER_MS } else { request.transaction_timeout_ms },
        expected: Some(known).filter(|known| *known != Producer::NONE),
    };
    let transactions = Arc::clone(&api.transactions);
    Reply::later(async move {
        match transactions.initialize(request, &on_abort).await {
            TransactionReply::Producer(producer) => accepted(producer),
            TransactionReply::Error(code) => refused(fenced_as(code, version, FENCED_VERSION)),
            _other => refused(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    })
    .detached_if(is_audited, &api.node_context.env)
}

/// Validates an InitProducerId request with the same checks as Kafka, in the same order.
/// `two_phase` is the value of `transaction.two.phase.commit.enable`.
fn check(
    request: &InitProducerIdRequest,
    max_timeout_ms: i32,
    two_phase: bool,
) -> Result<(), ErrorCode> {
    let has_id = request.producer_id != ProducerId::NONE.get();
    let has_epoch = request.producer_epoch != ProducerEpoch::NONE.get();
    if has_id != has_epoch {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    match request.transactional_id.as_deref() {
        None => Ok(()),
        Some("") => Err(ErrorCode::INVALID_REQUEST),
        Some(_) if request.enable2_pc && !two_phase => {
            Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        }
        // Kafka 4.4 defines this field and also rejects it.
        Some(_) if request.keep_prepared_txn => Err(ErrorCode::UNSUPPORTED_VERSION),
        Some(_) if request.enable2_pc => Ok(()),
        Some(_) if !(1..=max_timeout_ms).contains(&request.transaction_timeout_ms) => {
            Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT)
        }
        Some(_) => Ok(()),
    }
}

fn accepted(producer: Producer) -> InitProducerIdResponse {
    InitProducerIdResponse {
        producer_id: producer.id.get(),
        producer_epoch: producer.epoch.get(),
        ..InitProducerIdResponse::default()
    }
}

fn refused(error_code: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code,
        producer_id: ProducerId::NONE.get(),
        producer_epoch: ProducerEpoch::NONE.get(),
        ..InitProducerIdResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(
        transactional_id: Option<&str>,
        timeout_ms: i32,
        id_and_epoch: (i64, i16),
    ) -> InitProducerIdRequest {
        InitProducerIdRequest {
            transactional_id: transactional_id.map(Into::into),
            transaction_timeout_ms: timeout_ms,
            producer_id: id_and_epoch.0,
            producer_epoch: id_and_epoch.1,
            ..InitProducerIdRequest::default()
        }
    }

    #[test]
    fn requests_are_checked_in_kafkas_order() {
        let check = |request: &InitProducerIdRequest| check(request, 900_000, false).err();
        let none = (-1, -1);
        assert_eq!(check(&request(None, -7, none)), None);
        assert_eq!(check(&request(None, 0, (4, 1))), None);
        assert_eq!(check(&request(None, 0, (4, -1))), Some(ErrorCode::INVALID_REQUEST));
        assert_eq!(check(&request(Some("t"), 0, (-1, 3))), Some(ErrorCode::INVALID_REQUEST));
        assert_eq!(check(&request(Some(""), 0, none)), Some(ErrorCode::INVALID_REQUEST));
        for timeout_ms in [0, -1, 900_001] {
            let found = check(&request(Some("t"), timeout_ms, none));
            assert_eq!(found, Some(ErrorCode::INVALID_TRANSACTION_TIMEOUT), "{timeout_ms}");
        }
        assert_eq!(check(&request(Some("t"), 900_000, none)), None);
        let two_phase = InitProducerIdRequest { enable2_pc: true, ..request(Some("t"), 0, none) };
        assert_eq!(check(&two_phase), Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED));
        let enabled = |request: &InitProducerIdRequest| super::check(request, 900_000, true).err();
        assert_eq!(enabled(&two_phase), None);
        let keeps = InitProducerIdRequest { keep_prepared_txn: true, ..two_phase };
        assert_eq!(enabled(&keeps), Some(ErrorCode::UNSUPPORTED_VERSION));
    }
}
