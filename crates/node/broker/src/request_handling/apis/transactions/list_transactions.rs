//! ListTransactions: the transactional ids that are coordinated here.

use super::TransactionsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_coordinator::{NameRegex, TransactionInfo, TransactionStatus};
use keld_types::{ErrorCode, TransactionalId};
use keld_wire::messages::list_transactions_response::TransactionState;
use keld_wire::messages::{ListTransactionsRequest, ListTransactionsResponse};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<TransactionsApi>,
    _context: &RequestContext,
    request: ListTransactionsRequest,
) -> Reply {
    let error =
        |error_code| ListTransactionsResponse { error_code, ..ListTransactionsResponse::default() };
    let pattern = request.transactional_id_pattern.as_deref().filter(|given| !given.is_empty());
    let Ok(mut pattern) = pattern.map(NameRegex::new).transpose() else {
        return error(ErrorCode::INVALID_REGULAR_EXPRESSION).into();
    };
    let now_ms = api.node_context.env.clock.wall_ms();
    let states: BTreeSet<&str> = request.state_filters.iter().map(|it| it.as_str()).collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().copied().collect();
    let mut is_wanted = |id: &TransactionalId, info: &TransactionInfo| {
        let state = info.status.name();
        let has_state = states.is_empty() || states.contains(state);
        let has_id = producers.is_empty() || producers.contains(&info.producer.id.get());
        let age_ms = now_ms.saturating_sub(info.started_ms);
        let is_old = request.duration_filter < 0 || age_ms > request.duration_filter;
        has_state && has_id && is_old && pattern.as_mut().is_none_or(|it| it.matches(id.as_str()))
    };
    let listed = api.transactions.list(|id, info| {
        is_wanted(id, &info).then(|| TransactionState {
            transactional_id: id.as_str().into(),
            producer_id: info.producer.id.get(),
            transaction_state: info.status.name().into(),
            ..TransactionState::default()
        })
    });
    let transaction_states = match listed {
        Ok(listed) => listed,
        Err(error_code) => return error(error_code).into(),
    };
    if pattern.is_some_and(|it| it.is_given_up()) {
        return error(ErrorCode::INVALID_REGULAR_EXPRESSION).into();
    }
    let states = request.state_filters.iter();
    ListTransactionsResponse {
        unknown_state_filters: states
            .filter(|state| !TransactionStatus::is_known(state))
            .cloned()
            .collect(),
        transaction_states,
        ..ListTransactionsResponse::default()
    }
    .into()
}
