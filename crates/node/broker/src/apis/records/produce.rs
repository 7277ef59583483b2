//! Produce: appends each partition's batch on this thread, in request order. The response is
//! immediate unless a batch must first be flushed or replicated.

pub(crate) mod line;
mod producer;
mod schemas;
pub(crate) mod together;
mod waiting;

use super::RecordsApi;
use crate::context::RequestContext;
use crate::reply::Reply;
use keld_wire::messages::ProduceRequest;
use producer::{Answer, Producer};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ProduceRequest,
) -> Reply {
    let asks_schemas = schemas::is_asked(api, &request);
    if request.transactional_id.is_some() || asks_schemas {
        return waiting::handle(api, context, request, asks_schemas);
    }
    let producer = Producer::of(api, context, &request);
    let mut answer = Answer::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        producer.topic(topic, &mut answer);
    }
    producer.reply(answer, request.timeout_ms)
}
