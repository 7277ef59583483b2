//! A client connection: reads requests, dispatches them and sends the responses in order, on one
//! task at a time.
//!
//! ```text
//! socket -> read buffer -> handler -> in flight (in order) -> SendQueue -> socket
//! ```
//!
//! The next request is dispatched only when nothing is in flight, or when it and all in-flight
//! requests are Produce requests. This gives the ordering of Kafka's channel muting without costing
//! pipelining producers a round trip.

use crate::client_identity::Session;
use crate::handler::{HandlerResponse, LATE, Outcome, RequestHandler};
use crate::idle_connections::{IdleConnections, IdleEntry};
use crate::limits::Limits;
use crate::memory_pool::{Account, EVICTION_GRACE, FREE_BYTES};
use crate::send_queue::SendQueue;
use crate::shutdown::{Phase, ShutdownState};
use crate::stats::ServerStats;
use crate::worker_affinity::WorkerAffinity;
use bytes::Bytes;
use futures_util::FutureExt;
use keld_env::{BoxFuture, Clock, ColdReads, Monotonic, Stream};
use keld_transport::revocation::Revocation;
use keld_transport::{FrameError, ReadBuffer};
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// API key of Produce, the only request type that is pipelined.
const PRODUCE: i16 = 0;
/// API key of Fetch, the only request type that can migrate a connection to another worker.
const FETCH: i16 = 1;
/// The maximum number of requests that a connection handles before it yields to the other
/// connections on its worker thread.
const TURN_REQUESTS: usize = 64;
/// The approximate size limit, in bytes, of the consecutive Produce requests that are passed to the
/// handler together. The requests keep the connection's read buffer allocated.
const GROUP_BYTES: usize = 1024 * 1024;
/// A connection releases its read buffer after this long without traffic in either direction.
const BUFFER_RELEASE_DELAY: Duration = Duration::from_secs(5);
/// Responses are flushed once this many bytes are queued, or when no more requests are ready.
const SEND_BYTES: usize = 64 * 1024;
/// The number of bytes that a client must send to extend the deadline of a partly received request.
/// Each such amount extends the deadline by [`Limits::receive`].
const RECEIVE_BYTES_MIN: usize = 64 * 1024;
/// The transfer rate in bytes per second below which a client may be disconnected to free its
/// memory when the request memory pool runs short.
const SLOW_BYTES_PER_SECOND: usize = 64 * 1024;

pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    session: Session,
    handler: Arc<dyn RequestHandler>,
    limits: Arc<Limits>,
    clock: Arc<dyn Clock>,
    stats: Arc<ServerStats>,
    phases: Arc<ShutdownState>,
    /// The waker that this connection has registered to be woken when the server's shutdown phase
    /// changes.
    registered: Option<Waker>,
    /// The last value of [`ShutdownState::producer_drains`] that this connection has seen.
    producer_drains: u64,
    receive: ReadBuffer,
    account: Account,
    /// The bytes of unsent in-memory responses that are charged to the connection's share of the
    /// request memory pool.
    charged_output_bytes: usize,
    in_flight: VecDeque<InFlight>,
    /// Number of in-flight requests other than Produce.
    others_in_flight: usize,
    output: SendQueue,
    /// When the socket's send buffer filled up, if it is still full.
    blocked_since: Option<Monotonic>,
    idle_timer: BoxFuture<()>,
    last_activity: Monotonic,
    progress: TransferProgress,
    /// The read buffer was released because the connection went idle.
    is_buffer_released: bool,
    /// The connection's entry in the server's list of idle connections. It is set while the
    /// connection is idle with no request in flight.
    quiet: Option<IdleEntry>,
    idle_connections: Arc<IdleConnections>,
    state: State,
    counts: TurnCounters,
    /// A scratch buffer that collects consecutive Produce requests so that they can be passed to
    /// the request handler in one call. The field `answers` collects their responses. Both buffers
    /// are empty between polls of the connection.
    group: Vec<Bytes>,
    answers: Vec<HandlerResponse>,
    affinity: WorkerAffinity,
}

/// Tracks the client's transfer rate, to detect slow clients.
#[derive(Debug)]
struct TransferProgress {
    /// The start of the period over which the client's transfer rate is measured. The period
    /// restarts when a request completes, a response is queued, or a new transfer begins.
    since: Monotonic,
    /// The bytes received and sent in the current period of measuring the client's transfer rate.
    bytes: usize,
    /// A request is partly received or a response is partly sent.
    is_busy: bool,
}

/// The traffic of one poll of a connection. The bytes are added to the shared [`ServerStats`] once,
/// when the poll ends.
#[derive(Default)]
struct TurnCounters {
    received_bytes: u64,
    sent_bytes: u64,
    requests: u64,
}

/// Arguments of [`Connection::new`].
pub(crate) struct ConnectionParts {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) session: Session,
    pub(crate) handler: Arc<dyn RequestHandler>,
    pub(crate) limits: Arc<Limits>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) stats: Arc<ServerStats>,
    pub(crate) phases: Arc<ShutdownState>,
    pub(crate) quiet: Arc<IdleConnections>,
    pub(crate) cold: Arc<ColdReads>,
    /// Read buffer. May hold bytes that were read during the handshake.
    pub(crate) receive: ReadBuffer,
    pub(crate) account: Account,
    pub(crate) affinity: WorkerAffinity,
}

/// The state of a connection: `Open -> Draining -> (closed)`. A draining connection stops reading
/// and finishes its in-flight requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Open,
    Draining,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RequestKind {
    Produce,
    Fetch,
    Other,
}

struct InFlight {
    kind: RequestKind,
    /// The total size in bytes of a group of Produce requests that were passed to the request
    /// handler in one call. Only the group's last request carries this total.
    bytes: usize,
    outcome: ResponseState,
}

enum ResponseState {
    Done(Outcome),
    Pending(BoxFuture<Outcome>),
}

/// The reason a connection's task ended.
#[derive(Debug)]
pub(crate) enum EndReason {
    /// The connection migrates to another worker.
    Migrate,
    /// The server's shutdown grace period expired, or it disconnects its clients.
    Aborted,
    /// The client closed the connection, a limit was reached, or the server is stopping.
    Closed(&'static str),
    /// The client sent an invalid frame.
    Invalid(String),
    /// Reading from or writing to the client's socket failed.
    Failed(io::Error),
}

impl Connection {
    pub(crate) fn new(parts: ConnectionParts) -> Self {
        let ConnectionParts { stream, session, handler, limits, clock, stats, phases, .. } = parts;
        let ConnectionParts { quiet, cold, receive, account, affinity, .. } = parts;
        let now = clock.monotonic();
        let idle_timer = clock.sleep_until(now + limits.idle.min(BUFFER_RELEASE_DELAY));
        Self {
            stream,
            session,
            handler,
            limits,
            clock,
            stats,
            phases,
            registered: None,
            producer_drains: 0,
            receive,
            account,
            charged_output_bytes: 0,
            in_flight: VecDeque::new(),
            others_in_flight: 0,
            output: SendQueue::new(cold),
            blocked_since: None,
            idle_timer,
            last_activity: now,
            progress: TransferProgress { since: now, bytes: 0, is_busy: false },
            is_buffer_released: false,
            quiet: None,
            idle_connections: quiet,
            state: State::Open,
            counts: TurnCounters::default(),
            group: Vec::new(),
            answers: Vec::new(),
            affinity,
        }
    }

    /// Serves the connection's requests. Returns `None` when the connection closes, or the index of
    /// the worker thread to which the connection must migrate.
    pub(crate) async fn run(&mut self) -> Option<usize> {
        let ended = std::future::poll_fn(|context| self.poll(context)).await;
        let (peer, listener) = (self.session.peer, &self.session.listener);
        match ended {
            EndReason::Migrate => return Some(self.affinity.worker()),
            EndReason::Aborted => return None,
            EndReason::Closed(why) => tracing::debug!(%peer, %listener, why, "connection closed"),
            EndReason::Invalid(error) => {
                tracing::warn!(%peer, %listener, error, "unexpected bytes; closing connection");
            }
            EndReason::Failed(error) => {
                tracing::debug!(%peer, %listener, %error, "connection failed")
            }
        }
        let shutdown = |context: &mut Context<'_>| match self.is_aborted(context) {
            true => Poll::Ready(Ok(())),
            false => self.stream.poll_shutdown(context),
        };
        std::future::poll_fn(shutdown).await.ok();
        None
    }

    /// Returns whether the server is aborting its connections or the client's credential is revoked,
    /// and registers this task to be woken when that changes.
    fn is_aborted(&mut self, context: &Context<'_>) -> bool {
        if !self.registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            let waker = context.waker().clone();
            self.registered = Some(waker.clone());
            self.session.revocation.iter().for_each(|it| it.register(&waker));
            self.phases.register(self.session.connection_id, waker);
        }
        if self.session.revocation.as_ref().is_some_and(Revocation::is_revoked) {
            return true;
        }
        let drains = self.phases.producer_drains();
        if std::mem::replace(&mut self.producer_drains, drains) != drains
            && self.session.history.is_some()
        {
            self.state = State::Draining;
        }
        match self.phases.now() {
            Phase::Serving => {
                self.phases.is_disconnected(self.session.connection_id)
                    && self.handler.is_client(&self.session)
            }
            Phase::Stopping => {
                self.state = State::Draining;
                false
            }
            Phase::Aborting => true,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<EndReason> {
        if self.is_aborted(context) {
            return Poll::Ready(EndReason::Aborted);
        }
        if self.account.should_release() && self.must_close_for_memory() {
            return Poll::Ready(EndReason::Closed(
                "the client is too slow and request memory is exhausted",
            ));
        }
        let polled = self.turn(context);
        let counts = std::mem::take(&mut self.counts);
        // A slow client that reads part of a response also counts as active.
        let taken_bytes = self.output.take_sent();
        if counts.received_bytes > 0 || counts.sent_bytes > 0 || taken_bytes > 0 {
            // All workers share the counters, so even adding zero would move their cache line.
            if counts.received_bytes > 0 {
                self.stats.received_bytes.fetch_add(counts.received_bytes, Ordering::Relaxed);
            }
            if counts.sent_bytes > 0 {
                self.stats.sent_bytes.fetch_add(counts.sent_bytes, Ordering::Relaxed);
            }
            self.last_activity = self.clock.monotonic();
            if counts.requests > 0 || counts.sent_bytes > 0 || !self.progress.is_busy {
                self.progress.since = self.last_activity;
                self.progress.bytes = 0;
            }
            self.progress.bytes += counts.received_bytes as usize + taken_bytes;
            self.progress.is_busy = self.receive.filled() + self.output.bytes() > 0;
            if std::mem::take(&mut self.is_buffer_released) {
                self.idle_timer = self.clock.sleep_until(self.last_activity + BUFFER_RELEASE_DELAY);
                self.unlist_idle();
            }
        }
        // Must run after `last_activity` is updated.
        if polled.is_pending() { self.poll_idle(context) } else { polled }
    }

    /// Reads requests, passes them to the handler and writes responses. Stops when the connection
    /// is blocked or must yield to other connections.
    fn turn(&mut self, context: &mut Context<'_>) -> Poll<EndReason> {
        let (mut handled, mut is_blocked) = (0, false);
        loop {
            if let Err(error) = self.collect_responses(context) {
                return Poll::Ready(EndReason::Failed(error));
            }
            let has_turn = handled < TURN_REQUESTS && self.state == State::Open;
            let waiting_max =
                if is_blocked { self.limits.output_bytes_max } else { SEND_BYTES - 1 };
            let taken = if has_turn && self.output.bytes() <= waiting_max {
                match self.take_requests(TURN_REQUESTS - handled) {
                    Ok(Dispatch::Handled(count)) => {
                        handled += count;
                        continue;
                    }
                    Ok(taken) => taken,
                    Err(ended) => return self.flush_and_end(context, ended),
                }
            } else {
                Dispatch::Nothing
            };
            // Flush all completed responses together.
            match self.output.poll_send(&mut *self.stream, context) {
                Poll::Ready(Ok(())) => {
                    is_blocked = false;
                    if let Some(since) = self.blocked_since.take() {
                        self.note_sent(since);
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(EndReason::Failed(error)),
                Poll::Pending => {
                    is_blocked = true;
                    if self.blocked_since.is_none() && !self.output.is_reading() {
                        self.blocked_since = Some(self.clock.monotonic());
                    }
                }
            }
            if self.charged_output_bytes > 0 || (is_blocked && self.output.bytes() > FREE_BYTES) {
                self.count_output();
            }
            if self.state == State::Draining {
                if self.in_flight.is_empty() && self.output.bytes() == 0 {
                    return Poll::Ready(EndReason::Closed("drained"));
                }
                return Poll::Pending;
            }
            if self.output.bytes() > self.limits.output_bytes_max {
                // Backpressure: the client must read responses before more requests are accepted.
                return Poll::Pending;
            }
            match taken {
                Dispatch::Nothing if has_turn => continue,
                Dispatch::Nothing => {
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                // Stop reading. The bytes wait in the socket, bounded by TCP flow control.
                Dispatch::MustWait => return Poll::Pending,
                Dispatch::NeedsBytes | Dispatch::Handled(_) => {}
            }
            if self.in_flight.is_empty() && !is_blocked && self.affinity.should_migrate() {
                return Poll::Ready(self.leave_worker());
            }
            let (buffer, limit) = match self.account.poll_room(&mut self.receive, context) {
                Poll::Ready(room) => room,
                Poll::Pending => return Poll::Pending,
            };
            match self.stream.poll_read_buf(context, buffer, limit) {
                Poll::Pending => {
                    self.stream.await_bytes(self.receive.missing());
                    self.receive.shrink();
                    return Poll::Pending;
                }
                Poll::Ready(Ok(0)) => {
                    if self.in_flight.is_empty() && self.output.bytes() == 0 {
                        return Poll::Ready(EndReason::Closed("peer closed"));
                    }
                    // A client that half-closes still gets its responses.
                    self.state = State::Draining;
                }
                Poll::Ready(Ok(read)) => {
                    self.receive.received(read);
                    self.counts.received_bytes += read as u64;
                }
                Poll::Ready(Err(error)) => return Poll::Ready(EndReason::Failed(error)),
            }
        }
    }

    /// Detaches the connection's socket and timer from the current worker thread before the
    /// connection migrates to another one.
    #[cold]
    fn leave_worker(&mut self) -> EndReason {
        self.idle_timer =
            self.clock.sleep_until(self.last_activity + self.limits.idle.min(BUFFER_RELEASE_DELAY));
        self.stream.leave_worker().map_or_else(EndReason::Failed, |()| EndReason::Migrate)
    }

    /// Sends as much of the completed responses as fits without blocking, then ends the connection.
    fn flush_and_end(&mut self, context: &mut Context<'_>, ended: EndReason) -> Poll<EndReason> {
        match self.output.poll_send(&mut *self.stream, context) {
            Poll::Ready(Err(error)) => Poll::Ready(EndReason::Failed(error)),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Ready(ended),
        }
    }

    /// Moves completed responses to the output queue, in request order.
    fn collect_responses(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while let Some(front) = self.in_flight.front_mut() {
            if let ResponseState::Pending(future) = &mut front.outcome {
                let waker = match front.kind {
                    RequestKind::Fetch => self.affinity.waker(context.waker()),
                    RequestKind::Produce | RequestKind::Other => context.waker(),
                };
                match Pin::new(future).poll(&mut Context::from_waker(waker)) {
                    Poll::Ready(outcome) => front.outcome = ResponseState::Done(outcome),
                    Poll::Pending => return Ok(()),
                }
            }
            let Some(InFlight { kind, bytes, outcome: ResponseState::Done(outcome) }) =
                self.in_flight.pop_front()
            else {
                return Ok(());
            };
            self.others_in_flight -= usize::from(kind != RequestKind::Produce);
            self.account.free(bytes);
            match outcome {
                Outcome::Reply(frame) => {
                    if kind == RequestKind::Fetch {
                        let waited = self.clock.monotonic().saturating_sub(self.last_activity);
                        self.affinity.answered(frame.length(), waited);
                    }
                    self.counts.sent_bytes += frame.length() as u64 + 4;
                    self.output.push(frame)?;
                }
                Outcome::Nothing => {}
                Outcome::Paused(outcome, pause) => self.pause(*outcome, pause),
                Outcome::Close => {
                    self.in_flight.clear();
                    self.others_in_flight = 0;
                    self.state = State::Draining;
                }
            }
        }
        Ok(())
    }

    /// Sends the response in `outcome`, then stops reading the connection's requests for the
    /// duration `pause`. To do so it queues a timer as an in-flight non-Produce request, which
    /// blocks all later requests.
    #[cold]
    fn pause(&mut self, outcome: Outcome, pause: Duration) {
        let over = self.clock.sleep_until(self.clock.monotonic() + pause);
        let pause = Box::pin(async move {
            over.await;
            Outcome::Nothing
        });
        self.others_in_flight += 1;
        for (kind, outcome) in [
            (RequestKind::Other, ResponseState::Pending(pause)),
            (RequestKind::Produce, ResponseState::Done(outcome)),
        ] {
            self.in_flight.push_front(InFlight { kind, bytes: 0, outcome });
        }
    }

    /// Passes the connection's next request to the request handler. Up to `count` consecutive
    /// Produce requests that are already buffered are passed together.
    fn take_requests(&mut self, count: usize) -> Result<Dispatch, EndReason> {
        let key = self.receive.next_api_key();
        if !self.in_flight.is_empty() {
            if self.others_in_flight > 0
                || self.in_flight.len() >= self.limits.in_flight_max
                || self.account.is_full()
            {
                return Ok(Dispatch::MustWait);
            }
            match key {
                Some(PRODUCE) => {}
                Some(_) => return Ok(Dispatch::MustWait),
                None => return Ok(Dispatch::NeedsBytes),
            }
        }
        let Some(frame) = self.next_frame()? else { return Ok(Dispatch::NeedsBytes) };
        if key == Some(PRODUCE) {
            return self.take_produce(frame, count);
        }
        self.counts.requests += 1;
        let answer = self.handler.handle(&mut self.session, frame);
        self.others_in_flight += 1;
        let outcome = ResponseState::of(answer);
        let kind = if key == Some(FETCH) { RequestKind::Fetch } else { RequestKind::Other };
        self.in_flight.push_back(InFlight { kind, bytes: 0, outcome });
        Ok(Dispatch::Handled(1))
    }

    fn take_produce(&mut self, first: Bytes, count: usize) -> Result<Dispatch, EndReason> {
        let free = self.limits.in_flight_max - self.in_flight.len();
        let mut bytes = first.len();
        self.group.push(first);
        while self.group.len() < count.min(free)
            && bytes < GROUP_BYTES
            && self.receive.next_api_key() == Some(PRODUCE)
        {
            // An invalid frame is reported by the next call.
            let Ok(Some(frame)) = self.next_frame() else { break };
            bytes += frame.len();
            self.group.push(frame);
        }
        let taken = self.group.len();
        self.handler.handle_produce(&mut self.session, &mut self.group, &mut self.answers);
        self.counts.requests += self.answers.len() as u64;
        // The handler leaves frames behind if it stops early.
        self.group.clear();
        self.in_flight.extend(self.answers.drain(..).map(|answer| InFlight {
            kind: RequestKind::Produce,
            bytes: 0,
            outcome: ResponseState::of(answer),
        }));
        if let Some(last) = self.in_flight.back_mut() {
            last.bytes += bytes;
            self.account.occupy(bytes);
        }
        Ok(Dispatch::Handled(taken))
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>, EndReason> {
        let frame = self.receive.next_frame(self.limits.request_bytes_max);
        frame.map_err(|error| EndReason::Invalid(frame_error_message(error)))
    }

    /// Polls the idle timer and enforces the idle and receive timeouts.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<EndReason> {
        if self.quiet.as_ref().is_some_and(IdleEntry::must_end) {
            return Poll::Ready(EndReason::Closed(
                "idle, and file descriptors are nearly exhausted",
            ));
        }
        while self.idle_timer.poll_unpin(context).is_ready() {
            let now = self.clock.monotonic();
            let deadline = self.last_activity + self.limits.idle;
            if now >= deadline && self.in_flight.is_empty() {
                return Poll::Ready(EndReason::Closed("idle"));
            }
            let receive_deadline = self.receive_deadline(now);
            if now >= receive_deadline {
                self.stats.late_requests.fetch_add(1, Ordering::Relaxed);
                return Poll::Ready(EndReason::Closed("timed out receiving a request"));
            }
            let quiet = self.last_activity + BUFFER_RELEASE_DELAY;
            if now >= quiet && !self.is_buffer_released {
                if self.charged_output_bytes > 0 && self.account.is_overdrawn() {
                    self.stats.gave_way.fetch_add(1, Ordering::Relaxed);
                    return Poll::Ready(EndReason::Closed(
                        "the client does not read its responses and request memory is exhausted",
                    ));
                }
                self.receive.release();
                self.account.shrink_to_usage(self.receive.held());
                self.is_buffer_released = true;
                if self.in_flight.is_empty() {
                    let id = self.session.connection_id;
                    self.quiet = Some(self.idle_connections.enter(self.last_activity, id));
                }
            }
            let next = if now < deadline { deadline } else { now + self.limits.idle };
            let next = next.min(receive_deadline);
            self.idle_timer =
                self.clock.sleep_until(if now < quiet { quiet.min(next) } else { next });
        }
        Poll::Pending
    }
}

impl Connection {
    /// Returns the time by which the client must finish sending its partly received request. If the
    /// server is not waiting for the client, the deadline is a full idle timeout from `now`.
    fn receive_deadline(&self, now: Monotonic) -> Monotonic {
        let is_ours = !self.in_flight.is_empty() || self.account.is_waiting();
        let is_due = self.receive.filled() > 0 && self.output.bytes() == 0 && !is_ours;
        if !is_due || self.state != State::Open {
            return now + self.limits.idle;
        }
        let parts = u32::try_from(self.progress.bytes / RECEIVE_BYTES_MIN).unwrap_or(u32::MAX - 1);
        self.progress.since.saturating_add(self.limits.receive.saturating_mul(parts + 1))
    }

    /// Reacts when the request memory pool asks this connection to release memory. Returns `true`
    /// if the client is too slow and must be disconnected. If the client is not too slow, shrinks
    /// the connection's reservation to its current usage, moves the connection to the end of the
    /// eviction order, and returns `false`.
    #[cold]
    fn must_close_for_memory(&mut self) -> bool {
        let elapsed = self.clock.monotonic().saturating_sub(self.progress.since);
        let is_slow = self.progress.bytes as u128 * 1000
            < SLOW_BYTES_PER_SECOND as u128 * elapsed.as_millis();
        if self.progress.is_busy
            && self.in_flight.is_empty()
            && elapsed >= EVICTION_GRACE
            && is_slow
        {
            self.stats.gave_way.fetch_add(1, Ordering::Relaxed);
            return true;
        }
        if self.receive.filled() == 0 {
            // Start over with a small buffer.
            self.receive = ReadBuffer::default();
        }
        self.account.shrink_to_usage(self.receive.held());
        false
    }

    /// Tells the request handler that a client was slow to read its responses, if the socket write
    /// that blocked at `since` took at least [`LATE`] to complete.
    #[cold]
    fn note_sent(&self, since: Monotonic) {
        let took = self.clock.monotonic().saturating_sub(since);
        if took >= LATE {
            self.handler.sent(&self.session, took);
        }
    }

    /// Charges the connection's unsent in-memory responses to its reservation in the request memory
    /// pool.
    #[cold]
    fn count_output(&mut self) {
        self.account.free(self.charged_output_bytes);
        self.charged_output_bytes = self.output.bytes_in_memory();
        self.account.occupy(self.charged_output_bytes);
        self.account.force_reserve();
    }

    fn unlist_idle(&mut self) {
        if let Some(quiet) = self.quiet.take() {
            self.idle_connections.leave(&quiet);
        }
    }
}

enum Dispatch {
    /// Requests were passed to the handler. Holds their number.
    Handled(usize),
    MustWait,
    NeedsBytes,
    /// No request was passed to the request handler. Either queued responses must be sent first, or
    /// the connection may not take more requests in this poll.
    Nothing,
}

impl ResponseState {
    fn of(answer: HandlerResponse) -> Self {
        match answer {
            HandlerResponse::Now(outcome) => Self::Done(outcome),
            HandlerResponse::Later(future) => Self::Pending(future),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.phases.forget(self.session.connection_id);
        self.unlist_idle();
        self.handler.closed(&self.session);
    }
}

/// Formats a frame error like Kafka's log message.
fn frame_error_message(error: FrameError) -> String {
    match error {
        FrameError::Negative { length } => format!("Invalid receive (size = {length})"),
        FrameError::TooLong { length, limit } => {
            format!("Invalid receive (size = {length} larger than {limit})")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_frame_lengths_use_kafkas_error_messages() {
        let negative = FrameError::Negative { length: -1 };
        assert_eq!(frame_error_message(negative), "Invalid receive (size = -1)");
        let too_long = FrameError::TooLong { length: 101, limit: 100 };
        assert_eq!(frame_error_message(too_long), "Invalid receive (size = 101 larger than 100)");
    }
}
