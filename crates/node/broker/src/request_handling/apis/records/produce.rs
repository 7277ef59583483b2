//! Produce: appends each partition's batch in request order, usually on this thread. The response
//! is immediate unless a batch must first be flushed or replicated.

mod append_batches;
pub(crate) mod coalesce;
mod definition_topics;
pub(crate) mod ordering_queue;
mod request_batches;
mod schema_validation;
mod sql_definitions;

use super::RecordsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use append_batches::Producer;
use keld_wire::messages::ProduceRequest;
use request_batches::Batches;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ProduceRequest,
) -> Reply {
    if coalesce::is_coalescable(api, &request) {
        return coalesce::handle_alone(api, context, request);
    }

    let producer = Producer::of(api, context, &request);
    Batches::new(&producer, request).append_in_order(&producer)
}
