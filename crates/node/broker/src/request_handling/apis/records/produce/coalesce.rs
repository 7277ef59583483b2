//! Coalesces single-batch produce requests that arrived together into one append per partition.

use super::append_batches::{Prepared, ProduceError, Producer, ResponseBuilder, outcome};
use super::request_batches::{Batches, Topic, append_one};
use super::schema_validation;
use crate::coordinators::transactions::Verification;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::records::RecordsApi;
use keld_record::RecordBatch;
use keld_replication::{Appended, Partition};
use keld_types::{PartitionIndex, RequiredAcks};
use keld_wire::messages::ProduceRequest;
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::produce_response::TopicProduceResponse;
use std::sync::Arc;

/// A Produce request with a single batch, to be appended together with other requests' batches for
/// the same partition.
struct CoalescedRequest<'a> {
    producer: Producer<'a>,
    timeout_ms: i32,
    entry: TopicProduceResponse,
    index: PartitionIndex,
    state: State,
    /// Whether the batch must wait, and is therefore appended on its own.
    is_deferred: bool,
}

enum State {
    Prepared(Prepared),
    Done(Result<(Arc<Partition>, Appended), ProduceError>),
}

/// Whether a Produce request can be appended together with others: it has one batch without
/// a condition, no transaction, no schema validation and not `acks=0`. The last is excluded because nothing may be
/// appended after a failed `acks=0` request.
pub(crate) fn is_coalescable(api: &RecordsApi, request: &ProduceRequest) -> bool {
    let is_one = matches!(&*request.topic_data, [topic]
        if matches!(&*topic.partition_data, [data] if data.unknown_tagged_fields.is_empty()));
    is_one
        && request.transactional_id.is_none()
        && RequiredAcks::from_i16(request.acks) != Some(RequiredAcks::None)
        && !schema_validation::needs_validation(api, request)
}

/// Handles requests that satisfy [`is_coalescable`], in order, with one reply each.
pub(crate) fn handle_coalescable(
    api: &Arc<RecordsApi>,
    requests: &mut Vec<(RequestContext, ProduceRequest)>,
    mut reply: impl FnMut(RequestContext, Reply),
) {
    let mut contexts = Vec::with_capacity(requests.len());
    let mut bodies = Vec::with_capacity(requests.len());
    for (context, request) in requests.drain(..) {
        contexts.push(context);
        bodies.push(request);
    }
    let mut singles: Vec<CoalescedRequest<'_>> = contexts
        .iter()
        .zip(bodies)
        .filter_map(|(context, request)| CoalescedRequest::of(api, context, request))
        .collect();
    for first in 0..singles.len() {
        append_from(&mut singles, first);
    }
    let replies: Vec<Reply> = singles.into_iter().map(CoalescedRequest::reply).collect();
    contexts.into_iter().zip(replies).for_each(|(context, answer)| reply(context, answer));
}

/// Handles one request that satisfies [`is_coalescable`], without the lists that [`Batches`] builds.
pub(super) fn handle_alone(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: ProduceRequest,
) -> Reply {
    let Some(mut single) = CoalescedRequest::of(api, context, request) else { return Reply::Close };
    single.state = match single.state {
        State::Prepared(ready) if !single.is_deferred && ready.can_append_now() => {
            State::Done(append_one(&single.producer, ready, Some(Ok(Verification::Unchecked))))
        }
        other => other,
    };
    single.reply()
}

/// Appends the batch of the request at index `first`, together with the batches of all later
/// requests for the same partition. Does nothing if that request has a result or is deferred.
fn append_from(singles: &mut [CoalescedRequest<'_>], first: usize) {
    let Some(CoalescedRequest { state: State::Prepared(ready), is_deferred: false, .. }) =
        singles.get(first)
    else {
        return;
    };
    let partition = Arc::clone(&ready.held);
    let is_same = |single: &CoalescedRequest<'_>| match &single.state {
        State::Prepared(ready) => Arc::ptr_eq(&ready.held, &partition),
        State::Done(_) => false,
    };
    let batches: Vec<(&RecordBatch, RequiredAcks)> = singles
        .iter()
        .skip(first)
        .filter(|single| is_same(single))
        .filter_map(|single| match &single.state {
            State::Prepared(ready) => Some((&ready.batch, ready.acks)),
            State::Done(_) => None,
        })
        .collect();
    if !partition.can_append_now(batches.iter().map(|(batch, _)| *batch.header())) {
        for single in singles.iter_mut().skip(first) {
            single.is_deferred |= is_same(single);
        }
        return;
    }

    let mut results = partition.append_each(&batches).into_iter();
    for single in singles.iter_mut().skip(first).filter(|single| is_same(single)) {
        // From a batch that is out of sequence on, results depend on the earlier responses.
        let Some(result) = results.next() else {
            single.is_deferred = true;
            continue;
        };
        if let (Ok(_), State::Prepared(ready)) = (&result, &single.state) {
            single.producer.audit_append(&partition, &ready.batch);
        }
        single.state = State::Done(outcome(Arc::clone(&partition), result));
    }
}

impl<'a> CoalescedRequest<'a> {
    fn of(
        api: &'a Arc<RecordsApi>,
        context: &'a RequestContext,
        request: ProduceRequest,
    ) -> Option<Self> {
        let producer = Producer::of(api, context, &request);
        let timeout_ms = request.timeout_ms;
        let TopicProduceData { name, topic_id, partition_data, .. } =
            request.topic_data.into_iter().next()?;
        let data: PartitionProduceData = partition_data.into_iter().next()?;
        let index = PartitionIndex::new(data.index);
        let state = match producer.prepare(&name, topic_id, data) {
            Ok(ready) => State::Prepared(ready),
            Err(refused) => State::Done(Err(refused)),
        };
        let is_deferred = api.ordering_queues.has_waiting(context.connection_id);
        let partition_responses = Vec::with_capacity(1);
        let entry = TopicProduceResponse {
            name,
            topic_id,
            partition_responses,
            ..TopicProduceResponse::default()
        };
        Some(Self { producer, timeout_ms, entry, index, state, is_deferred })
    }

    fn reply(mut self) -> Reply {
        let result = match self.state {
            State::Done(result) => result,
            State::Prepared(ready) => {
                let topic = Topic { entry: self.entry, batches: vec![(self.index, Ok(ready))] };
                return Batches::plain(self.timeout_ms, vec![topic])
                    .append_in_order(&self.producer);
            }
        };
        let mut answer = ResponseBuilder::with_capacity(1);
        let response = self.producer.respond(&self.entry, self.index, result, &mut answer);
        self.entry.partition_responses.push(response);
        answer.response.responses.push(self.entry);
        self.producer.reply(answer, self.timeout_ms)
    }
}
