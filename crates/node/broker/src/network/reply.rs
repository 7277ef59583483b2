//! Handler replies and their encoding.

use crate::network::request_context::RequestContext;
use crate::network::request_metrics::{RequestMetrics, RequestTimer, WaitKind};
use bytes::Bytes;
use keld_env::{BoxFuture, Env, File, Monotonic};
use keld_net::{Frame, HandlerResponse, Outcome, Part};
use keld_wire::{Encode as _, EncodedPart, Encoder, Response, ResponseHeader, encode_response};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The result of a request handler.
pub(crate) enum Reply {
    /// The request handler's response is ready immediately.
    Now(Response),
    /// An immediate response whose body is already encoded.
    Encoded(Bytes),
    /// The request handler's response is produced later by this future. No thread is blocked
    /// meanwhile.
    Later(BoxFuture<Response>),
    /// The response is produced later by this future, which also reports what the request waited
    /// for, for latency metrics.
    Awaited(BoxFuture<(Response, WaitKind)>),
    /// A response whose records are not in memory, but are sent from ranges of log files.
    FileBackedResponse(FileBackedResponse),
    /// A response encoded by another node, including its header.
    Raw(Bytes),
    /// The request handler's reply is produced later by this future, and can itself be any kind of
    /// `Reply`.
    Eventually(BoxFuture<Reply>),
    /// No response is sent (Produce with `acks=0`).
    Nothing,
    /// The connection is closed without a response.
    Close,
}

/// A change applied to a response before it is sent.
pub(crate) type ResponseEdit = Box<dyn FnOnce(&mut Response) + Send>;

/// A range of a log file that holds records to be sent in a response. The response refers to it by
/// index.
#[derive(Clone, Debug)]
pub(crate) struct FileRange {
    pub(crate) file: Arc<dyn File>,
    pub(crate) position: u64,
    pub(crate) length: usize,
}

/// A response whose records are sent directly from log files. Each `RecordsPart::External` in
/// `response` is an index into the file ranges in `ranges`.
#[derive(Debug)]
pub(crate) struct FileBackedResponse {
    pub(crate) response: Response,
    pub(crate) ranges: Vec<FileRange>,
    pub(crate) waited: WaitKind,
}

impl<R: Into<Response>> From<R> for Reply {
    fn from(response: R) -> Self {
        Self::Now(response.into())
    }
}

impl Reply {
    /// Creates a deferred reply whose response is the output of `future`.
    pub(crate) fn later<R: Into<Response>>(
        future: impl Future<Output = R> + Send + 'static,
    ) -> Self {
        Self::Later(Box::pin(async move { future.await.into() }))
    }

    /// Returns a reply that applies the change `amend` to its response once that is ready. A
    /// response that is already encoded is left unchanged.
    pub(crate) fn amended(self, amend: ResponseEdit) -> Self {
        match self {
            Self::Now(mut response) => {
                amend(&mut response);
                Self::Now(response)
            }
            Self::FileBackedResponse(mut ranged) => {
                amend(&mut ranged.response);
                Self::FileBackedResponse(ranged)
            }
            Self::Later(future) => Self::Later(Box::pin(async move {
                let mut response = future.await;
                amend(&mut response);
                response
            })),
            Self::Awaited(future) => Self::Awaited(Box::pin(async move {
                let (mut response, waited) = future.await;
                amend(&mut response);
                (response, waited)
            })),
            Self::Eventually(future) => {
                Self::Eventually(Box::pin(async move { future.await.amended(amend) }))
            }
            Self::Encoded(_) | Self::Raw(_) | Self::Nothing | Self::Close => self,
        }
    }

    /// Waits until the response of a deferred reply is ready.
    pub(crate) async fn completed(mut self) -> Self {
        loop {
            match self {
                Self::Eventually(future) => self = future.await,
                Self::Later(future) => return Self::Now(future.await),
                Self::Awaited(future) => {
                    let output = future.await;
                    return Self::Awaited(Box::pin(std::future::ready(output)));
                }
                immediate => return immediate,
            }
        }
    }

    /// Completes a deferred reply in a task of its own if `is_audited`. A failed connection drops
    /// its replies, so a client could otherwise make a change that leaves no audit event.
    pub(crate) fn detached_if(self, is_audited: bool, env: &Env) -> Self {
        let is_deferred = matches!(self, Self::Later(_) | Self::Awaited(_) | Self::Eventually(_));
        if !(is_audited && is_deferred) {
            return self;
        }

        let (sender, receiver) = oneshot::channel();
        let task = async move {
            // The client may have gone.
            sender.send(self.completed().await).ok();
        };
        env.spawn.spawn("audited request", Box::pin(task));
        Self::Eventually(Box::pin(async move { receiver.await.unwrap_or(Self::Close) }))
    }

    /// Decodes a response that another node encoded, so that [`amended`](Self::amended) applies.
    pub(crate) fn decoded(self, api_key: keld_wire::ApiKey, version: i16) -> Self {
        match self {
            Self::Raw(frame) => keld_wire::parse_response(frame, api_key, version)
                .map_or(Self::Close, |(_, response, _)| Self::Now(response)),
            Self::Eventually(future) => {
                Self::Eventually(Box::pin(async move { future.await.decoded(api_key, version) }))
            }
            other => other,
        }
    }

    /// Converts a request handler's reply to the form that the network layer, `keld-net`, sends.
    /// `timer` records the request's latency once the response is ready.
    pub(crate) fn into_answer(
        self,
        context: RequestContext,
        timer: Option<RequestTimer<'_>>,
    ) -> HandlerResponse {
        let kept = || timer.map(|it| (Arc::clone(it.request_metrics), it.began));
        match self {
            Self::Later(future) => {
                let timer = kept();
                HandlerResponse::Later(Box::pin(async move {
                    let response = future.await;
                    encode_and_record(&context, &response, &[], &WaitKind::Others, of(&timer))
                }))
            }
            Self::Awaited(future) => {
                let timer = kept();
                HandlerResponse::Later(Box::pin(async move {
                    let (response, waited) = future.await;
                    encode_and_record(&context, &response, &[], &waited, of(&timer))
                }))
            }
            Self::Eventually(future) => {
                let timer = kept();
                HandlerResponse::Later(Box::pin(async move {
                    let timer = of(&timer);
                    let answer = match future.await {
                        Self::Now(response) => {
                            return encode_and_record(
                                &context,
                                &response,
                                &[],
                                &WaitKind::Others,
                                timer,
                            );
                        }
                        reply => reply.into_answer(context, timer),
                    };
                    match answer {
                        HandlerResponse::Now(outcome) => outcome,
                        HandlerResponse::Later(future) => future.await,
                    }
                }))
            }
            Self::Now(response) => HandlerResponse::Now(encode_and_record(
                &context,
                &response,
                &[],
                &WaitKind::Nothing,
                timer,
            )),
            Self::FileBackedResponse(FileBackedResponse { response, ranges, waited }) => {
                HandlerResponse::Now(encode_and_record(
                    &context, &response, &ranges, &waited, timer,
                ))
            }
            Self::Encoded(body) => HandlerResponse::Now(record_completion(
                with_header(&context, body),
                &context,
                &WaitKind::Nothing,
                timer,
            )),
            Self::Raw(bytes) => {
                let mut frame = Frame::new();
                frame.push(Part::Bytes(bytes));
                HandlerResponse::Now(record_completion(
                    Outcome::Reply(frame),
                    &context,
                    &WaitKind::Others,
                    timer,
                ))
            }
            Self::Nothing => HandlerResponse::Now(record_completion(
                Outcome::Nothing,
                &context,
                &WaitKind::Nothing,
                timer,
            )),
            Self::Close => HandlerResponse::Now(record_completion(
                Outcome::Close,
                &context,
                &WaitKind::Nothing,
                timer,
            )),
        }
    }
}

fn of(timer: &Option<(Arc<RequestMetrics>, Monotonic)>) -> Option<RequestTimer<'_>> {
    timer.as_ref().map(|(request_metrics, began)| RequestTimer { request_metrics, began: *began })
}

/// Encodes a response and records the request as complete.
fn encode_and_record(
    context: &RequestContext,
    response: &Response,
    ranges: &[FileRange],
    waited: &WaitKind,
    timer: Option<RequestTimer<'_>>,
) -> Outcome {
    let outcome = encode(context, response, ranges);
    if let Some(timer) = timer {
        let file = ranges.first().map(|range| (&*range.file, range.position));
        timer.note(context, Some(response), (waited, file));
    }
    outcome
}

/// Records the latency metrics of a completed request whose response is already encoded, or that
/// has no response.
fn record_completion(
    outcome: Outcome,
    context: &RequestContext,
    waited: &WaitKind,
    timer: Option<RequestTimer<'_>>,
) -> Outcome {
    if let Some(timer) = timer {
        timer.note(context, None, (waited, None));
    }
    outcome
}

/// Prepends the response header to an encoded body.
fn with_header(context: &RequestContext, body: Bytes) -> Outcome {
    let header =
        ResponseHeader { correlation_id: context.correlation_id, ..ResponseHeader::default() };
    let version = context.api_key.response_header_version(context.response_version());
    let mut out = Encoder::with_capacity(16);
    let encoded = header.encode(&mut out, version).and_then(|()| out.finish_bytes());
    match encoded {
        Ok(header) => {
            let mut frame = Frame::new();
            frame.push(Part::Bytes(header));
            frame.push(Part::Bytes(body));
            Outcome::Reply(frame)
        }
        Err(error) => {
            let api = context.api_key.name();
            tracing::error!(
                api, version, %error, "cannot encode the response header; closing connection"
            );
            Outcome::Close
        }
    }
}

/// Encodes a response with its header. A failure is a handler bug: it is logged, and the connection
/// is closed rather than sent a wrong response.
fn encode(context: &RequestContext, response: &Response, ranges: &[FileRange]) -> Outcome {
    match try_encode(context, response, ranges) {
        Ok(frame) => Outcome::Reply(frame),
        Err(error) => {
            let (api, version) = (context.api_key.name(), context.response_version());
            tracing::error!(api, version, %error, "cannot encode the response; closing connection");
            Outcome::Close
        }
    }
}

fn try_encode(
    context: &RequestContext,
    response: &Response,
    ranges: &[FileRange],
) -> Result<Frame, String> {
    let encoded = encode_response(context.correlation_id, response, context.response_version());
    let mut frame = Frame::prefixed();
    for part in encoded.map_err(|error| error.to_string())?.parts {
        frame.push(match part {
            EncodedPart::Bytes(bytes) => Part::Bytes(bytes),
            EncodedPart::External { handle, length } => {
                let range = usize::try_from(handle).ok().and_then(|index| ranges.get(index));
                let range = range
                    .filter(|range| range.length == length)
                    .ok_or_else(|| format!("no file range {handle} of {length} bytes"))?;
                Part::File { file: Arc::clone(&range.file), position: range.position, length }
            }
        });
    }
    Ok(frame)
}
