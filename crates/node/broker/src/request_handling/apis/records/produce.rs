//! Produce: appends each partition's batch on this thread, in request order. The response is
//! immediate unless a batch must first be flushed or replicated.

mod append_batches;
pub(crate) mod coalesce;
mod deferred_requests;
mod definition_topics;
pub(crate) mod ordering_queue;
mod schema_validation;
mod sql_definitions;

use super::RecordsApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use append_batches::{Producer, ResponseBuilder};
use keld_wire::messages::ProduceRequest;
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ProduceRequest,
) -> Reply {
    let needs_schema_check = schema_validation::needs_validation(api, &request);
    if request.transactional_id.is_some() || needs_schema_check {
        return deferred_requests::handle(api, context, request, needs_schema_check);
    }
    let producer = Producer::of(api, context, &request);
    let mut answer = ResponseBuilder::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        producer.topic(topic, &mut answer);
    }
    producer.reply(answer, request.timeout_ms)
}
