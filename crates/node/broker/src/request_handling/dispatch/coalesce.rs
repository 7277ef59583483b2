//! Dispatches produce requests that arrived together, coalescing those with a single batch.

use super::quota_enforcement::Metered;
use super::{Dispatch, InvalidRequest, ParsedRequest};
use crate::common::node_context::NodeContext;
use crate::network::request_context::RequestContext;
use crate::request_handling::apis::answer;
use crate::request_handling::apis::records::produce;
use crate::request_handling::apis::records::produce::coalesce::{
    handle_coalescable, is_coalescable,
};
use crate::request_handling::authorization::records::may_produce;
use crate::request_handling::expansion;
use bytes::Bytes;
use keld_env::Monotonic;
use keld_net::{HandlerResponse, Outcome, Session};
use keld_wire::Decode as _;
use keld_wire::messages::ProduceRequest;

/// Produce requests of a connection that are to be appended together.
struct PendingProduces {
    requests: Vec<(RequestContext, ProduceRequest)>,
    /// The quota accounting of each pending Produce request. Empty if no quotas are set.
    meters: Vec<Metered>,
    began: Monotonic,
    /// The instant up to which handling time has already been charged to the request time quota.
    since: Monotonic,
}

impl Dispatch {
    pub(super) fn handle_coalesced(
        &self,
        session: &mut Session,
        frames: &mut Vec<Bytes>,
        answers: &mut Vec<HandlerResponse>,
    ) {
        let (began, are_quotas_set) =
            (self.node_context.env.clock.monotonic(), self.quotas.are_set());
        let requests = Vec::with_capacity(frames.len());
        let mut waiting = PendingProduces { requests, meters: Vec::new(), began, since: began };
        for frame in frames.drain(..) {
            let length = frame.len();
            let mut opened = self.open(session, frame);
            let metered = opened.as_mut().ok().filter(|_| are_quotas_set);
            let metered = metered.and_then(|opened| self.meter(session, opened, length, began));
            let other = match opened.and_then(|opened| opened.produce(&self.node_context)) {
                Ok(single)
                    if is_coalescable(&self.apis.records, &single.1)
                        && may_produce(&single.0, &single.1) =>
                {
                    waiting.requests.push(single);
                    waiting.meters.extend(metered);
                    continue;
                }
                other => other,
            };
            // This request cannot be coalesced, so append the earlier ones first.
            self.append_together(&mut waiting, answers);
            let answer = match other {
                Ok((context, request)) => {
                    let records = &self.apis.records;
                    let reply = answer(records, &context, request, produce::handle);
                    self.answer_metered(metered, (context, reply), began, &mut waiting.since)
                }
                Err(error) => self.reject(session, &error),
            };
            let ends = matches!(answer, HandlerResponse::Now(Outcome::Close));
            answers.push(answer);
            if ends {
                return;
            }
        }
        self.append_together(&mut waiting, answers);
    }

    fn append_together(&self, waiting: &mut PendingProduces, answers: &mut Vec<HandlerResponse>) {
        let PendingProduces { requests, meters, began, since } = waiting;
        let mut meters = meters.drain(..);
        handle_coalescable(&self.apis.records, requests, |context, reply| {
            answers.push(self.answer_metered(meters.next(), (context, reply), *began, since));
        });
    }
}

impl ParsedRequest {
    /// Decodes the body as a Produce request.
    fn produce(
        mut self,
        node_context: &NodeContext,
    ) -> Result<(RequestContext, ProduceRequest), InvalidRequest> {
        let invalid = |error| InvalidRequest::body(&self.context, error);
        let mut request =
            ProduceRequest::decode(&mut self.input, self.context.version).map_err(invalid)?;
        expansion::bound(&mut request, node_context).map_err(invalid)?;
        Ok((self.context, request))
    }
}
