//! One connection: read, handle, answer in order, on one task at a time.
//!
//! ```text
//! socket -> Receive -> handler -> in flight (in order) -> Output -> socket
//! ```
//!
//! The next request is taken only when nothing is in flight, or when it and everything in flight
//! are Produce requests (as Kafka's channels are muted while a request is unanswered, but without
//! the round trip for producers that pipeline).

use crate::handler::{Answer, LATE, Outcome, RequestHandler};
use crate::limits::Limits;
use crate::memory::{Account, FREE_BYTES, GRACE};
use crate::output::Output;
use crate::phase::{Phase, Phases};
use crate::quiet::{Quiet, QuietConnections};
use crate::session::Session;
use crate::stats::ServerStats;
use crate::visit::Visit;
use bytes::Bytes;
use futures_util::FutureExt;
use keld_env::{BoxFuture, Clock, ColdReads, Monotonic, Stream};
use keld_transport::{FrameError, Receive};
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The API key of Produce, the one request that may follow unanswered ones of its kind.
const PRODUCE: i16 = 0;
/// That of Fetch, the one request for which a connection moves to another worker.
const FETCH: i16 = 1;
/// Requests handled before other connections of the worker get their turn.
const TURN_REQUESTS: usize = 64;
/// Produce requests handed on together are at most about this long; they lie in the read buffer.
const GROUP_BYTES: usize = 1024 * 1024;
/// After so long without a byte in either direction a connection gives its read buffer back.
const QUIET: Duration = Duration::from_secs(5);
/// Answers are sent when nothing more can be handled at once, or when this much waits.
const SEND_BYTES: usize = 64 * 1024;
/// A request may take longer than [`Limits::receive`] when so much of it comes in that time.
const RECEIVE_BYTES_MIN: usize = 64 * 1024;
/// Whoever sends or takes fewer bytes a second gives way where memory is short.
const SLOW_BYTES: usize = 64 * 1024;

pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    session: Session,
    handler: Arc<dyn RequestHandler>,
    limits: Arc<Limits>,
    clock: Arc<dyn Clock>,
    stats: Arc<ServerStats>,
    phases: Arc<Phases>,
    /// The waker `phases` has of this connection.
    registered: Option<Waker>,
    receive: Receive,
    account: Account,
    /// Answers in memory that the peer does not take, as they are in the account.
    owed_bytes: usize,
    in_flight: VecDeque<InFlight>,
    /// Requests in flight that are no Produce requests.
    others_in_flight: usize,
    output: Output,
    /// Since when the peer has not taken all that is there for it.
    blocked_since: Option<Monotonic>,
    idle_timer: BoxFuture<()>,
    last_activity: Monotonic,
    pace: Pace,
    /// It was quiet for a while: what it holds to read into was given back.
    is_lean: bool,
    /// Its place among the quiet ones, where nothing is in flight either.
    quiet: Option<Quiet>,
    all_quiet: Arc<QuietConnections>,
    state: State,
    counts: Counts,
    /// Produce requests taken together, and their answers; empty between turns.
    group: Vec<Bytes>,
    answers: Vec<Answer>,
    visit: Visit,
}

/// How the peer gets on with what it sends or takes.
#[derive(Debug)]
struct Pace {
    /// When a request was last whole, an answer made, or nothing half done.
    since: Monotonic,
    /// Bytes sent and taken since then.
    bytes: usize,
    /// Something is half done.
    is_busy: bool,
}

/// What is counted of one turn, before all connections' counters are touched once.
#[derive(Default)]
struct Counts {
    received_bytes: u64,
    sent_bytes: u64,
    requests: u64,
}

/// What a connection is made of.
pub(crate) struct Parts {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) session: Session,
    pub(crate) handler: Arc<dyn RequestHandler>,
    pub(crate) limits: Arc<Limits>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) stats: Arc<ServerStats>,
    pub(crate) phases: Arc<Phases>,
    pub(crate) quiet: Arc<QuietConnections>,
    pub(crate) cold: Arc<ColdReads>,
    /// What was read before it is served.
    pub(crate) receive: Receive,
    pub(crate) account: Account,
    pub(crate) visit: Visit,
}

/// `Open -> Draining -> (gone)`: while draining nothing more is read, what is in flight is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Open,
    Draining,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Produce,
    Fetch,
    Other,
}

struct InFlight {
    kind: Kind,
    /// Of the requests taken together, with the last of them.
    bytes: usize,
    outcome: Waiting,
}

enum Waiting {
    Done(Outcome),
    Pending(BoxFuture<Outcome>),
}

/// Why a connection's task ended.
#[derive(Debug)]
pub(crate) enum Ended {
    /// It goes on at another worker.
    Moves,
    /// The server gave up waiting for it.
    Aborted,
    /// The peer closed, a limit was reached, or the server stops.
    Closed(&'static str),
    /// The peer sent something that is no frame.
    Invalid(String),
    /// Reading or writing failed.
    Failed(io::Error),
}

impl Connection {
    pub(crate) fn new(parts: Parts) -> Self {
        let Parts { stream, session, handler, limits, clock, stats, phases, .. } = parts;
        let Parts { quiet, cold, receive, account, visit, .. } = parts;
        let now = clock.monotonic();
        let idle_timer = clock.sleep_until(now + limits.idle.min(QUIET));
        Self {
            stream,
            session,
            handler,
            limits,
            clock,
            stats,
            phases,
            registered: None,
            receive,
            account,
            owed_bytes: 0,
            in_flight: VecDeque::new(),
            others_in_flight: 0,
            output: Output::new(cold),
            blocked_since: None,
            idle_timer,
            last_activity: now,
            pace: Pace { since: now, bytes: 0, is_busy: false },
            is_lean: false,
            quiet: None,
            all_quiet: quiet,
            state: State::Open,
            counts: Counts::default(),
            group: Vec::new(),
            answers: Vec::new(),
            visit,
        }
    }

    /// Serves until the connection ends, or is to go on at the worker that is returned.
    pub(crate) async fn run(&mut self) -> Option<usize> {
        let ended = std::future::poll_fn(|context| self.poll(context)).await;
        let (peer, listener) = (self.session.peer, &self.session.listener);
        match ended {
            Ended::Moves => return Some(self.visit.worker()),
            Ended::Aborted => return None,
            Ended::Closed(why) => tracing::debug!(%peer, %listener, why, "connection closed"),
            Ended::Invalid(error) => {
                tracing::warn!(%peer, %listener, error, "unexpected bytes; closing connection");
            }
            Ended::Failed(error) => tracing::debug!(%peer, %listener, %error, "connection failed"),
        }
        let shutdown = |context: &mut Context<'_>| match self.is_aborted(context) {
            true => Poll::Ready(Ok(())),
            false => self.stream.poll_shutdown(context),
        };
        std::future::poll_fn(shutdown).await.ok();
        None
    }

    /// Looks whether the server aborts; from now on a change wakes this task.
    fn is_aborted(&mut self, context: &Context<'_>) -> bool {
        if !self.registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            let waker = context.waker().clone();
            self.registered = Some(waker.clone());
            self.phases.register(self.session.connection_id, waker);
        }
        match self.phases.now() {
            Phase::Serving => false,
            Phase::Stopping => {
                self.state = State::Draining;
                false
            }
            Phase::Aborting => true,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Ended> {
        if self.is_aborted(context) {
            return Poll::Ready(Ended::Aborted);
        }
        if self.account.is_asked() && self.gives_way() {
            return Poll::Ready(Ended::Closed("too slow, and its memory is needed"));
        }
        let polled = self.turn(context);
        let counts = std::mem::take(&mut self.counts);
        // What a slow peer takes of an answer is activity as well.
        let taken_bytes = self.output.take_sent();
        if counts.received_bytes > 0 || counts.sent_bytes > 0 || taken_bytes > 0 {
            self.stats.received_bytes.fetch_add(counts.received_bytes, Ordering::Relaxed);
            self.stats.sent_bytes.fetch_add(counts.sent_bytes, Ordering::Relaxed);
            self.stats.requests.fetch_add(counts.requests, Ordering::Relaxed);
            self.last_activity = self.clock.monotonic();
            if counts.requests > 0 || counts.sent_bytes > 0 || !self.pace.is_busy {
                self.pace.since = self.last_activity;
                self.pace.bytes = 0;
            }
            self.pace.bytes += counts.received_bytes as usize + taken_bytes;
            self.pace.is_busy = self.receive.filled() + self.output.bytes() > 0;
            if std::mem::take(&mut self.is_lean) {
                self.idle_timer = self.clock.sleep_until(self.last_activity + QUIET);
                self.leave_quiet();
            }
        }
        // After the activity was noted.
        if polled.is_pending() { self.poll_idle(context) } else { polled }
    }

    /// Reads, handles and writes until there is nothing to do or others have waited long enough.
    fn turn(&mut self, context: &mut Context<'_>) -> Poll<Ended> {
        let (mut handled, mut is_blocked) = (0, false);
        loop {
            if let Err(error) = self.settle(context) {
                return Poll::Ready(Ended::Failed(error));
            }
            let has_turn = handled < TURN_REQUESTS && self.state == State::Open;
            let waiting_max =
                if is_blocked { self.limits.output_bytes_max } else { SEND_BYTES - 1 };
            let taken = if has_turn && self.output.bytes() <= waiting_max {
                match self.take_requests(TURN_REQUESTS - handled) {
                    Ok(Taken::Handled(count)) => {
                        handled += count;
                        continue;
                    }
                    Ok(taken) => taken,
                    Err(ended) => return self.last_words(context, ended),
                }
            } else {
                Taken::Nothing
            };
            // Everything that is answered goes out together.
            match self.output.poll_send(&mut *self.stream, context) {
                Poll::Ready(Ok(())) => {
                    is_blocked = false;
                    if let Some(since) = self.blocked_since.take() {
                        self.note_sent(since);
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Ended::Failed(error)),
                Poll::Pending => {
                    is_blocked = true;
                    if self.blocked_since.is_none() && !self.output.is_reading() {
                        self.blocked_since = Some(self.clock.monotonic());
                    }
                }
            }
            if self.owed_bytes > 0 || (is_blocked && self.output.bytes() > FREE_BYTES) {
                self.count_output();
            }
            if self.state == State::Draining {
                if self.in_flight.is_empty() && self.output.bytes() == 0 {
                    return Poll::Ready(Ended::Closed("drained"));
                }
                return Poll::Pending;
            }
            if self.output.bytes() > self.limits.output_bytes_max {
                // Backpressure: the peer must take answers before it may ask on.
                return Poll::Pending;
            }
            match taken {
                Taken::Nothing if has_turn => continue,
                Taken::Nothing => {
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                // Nothing is read meanwhile: the bytes wait in the socket, bounded by TCP.
                Taken::MustWait => return Poll::Pending,
                Taken::NeedsBytes | Taken::Handled(_) => {}
            }
            if self.in_flight.is_empty() && !is_blocked && self.visit.moves() {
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
                        return Poll::Ready(Ended::Closed("peer closed"));
                    }
                    // A client that half-closes still gets its answers.
                    self.state = State::Draining;
                }
                Poll::Ready(Ok(read)) => {
                    self.receive.received(read);
                    self.counts.received_bytes += read as u64;
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Ended::Failed(error)),
            }
        }
    }

    /// Gives up all that belongs to this worker.
    #[cold]
    fn leave_worker(&mut self) -> Ended {
        self.idle_timer = self.clock.sleep_until(self.last_activity + self.limits.idle.min(QUIET));
        self.stream.leave_worker().map_or_else(Ended::Failed, |()| Ended::Moves)
    }

    /// Sends what is answered already, as far as it goes at once, before the end.
    fn last_words(&mut self, context: &mut Context<'_>, ended: Ended) -> Poll<Ended> {
        match self.output.poll_send(&mut *self.stream, context) {
            Poll::Ready(Err(error)) => Poll::Ready(Ended::Failed(error)),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Ready(ended),
        }
    }

    /// Moves finished answers, in order, to the output.
    fn settle(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while let Some(front) = self.in_flight.front_mut() {
            if let Waiting::Pending(future) = &mut front.outcome {
                let waker = match front.kind {
                    Kind::Fetch => self.visit.waker(context.waker()),
                    Kind::Produce | Kind::Other => context.waker(),
                };
                match Pin::new(future).poll(&mut Context::from_waker(waker)) {
                    Poll::Ready(outcome) => front.outcome = Waiting::Done(outcome),
                    Poll::Pending => return Ok(()),
                }
            }
            let Some(InFlight { kind, bytes, outcome: Waiting::Done(outcome) }) =
                self.in_flight.pop_front()
            else {
                return Ok(());
            };
            self.others_in_flight -= usize::from(kind != Kind::Produce);
            self.account.free(bytes);
            match outcome {
                Outcome::Reply(frame) => {
                    if kind == Kind::Fetch {
                        let waited = self.clock.monotonic().saturating_sub(self.last_activity);
                        self.visit.answered(frame.length(), waited);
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

    /// Has an answer go out, and then nothing for a while. The pause stands among what is in flight,
    /// as a request that no other may follow.
    #[cold]
    fn pause(&mut self, outcome: Outcome, pause: Duration) {
        let over = self.clock.sleep_until(self.clock.monotonic() + pause);
        let pause = Box::pin(async move {
            over.await;
            Outcome::Nothing
        });
        self.others_in_flight += 1;
        for (kind, outcome) in
            [(Kind::Other, Waiting::Pending(pause)), (Kind::Produce, Waiting::Done(outcome))]
        {
            self.in_flight.push_front(InFlight { kind, bytes: 0, outcome });
        }
    }

    /// Takes the next request, or all Produce requests that are here, at most `count`.
    fn take_requests(&mut self, count: usize) -> Result<Taken, Ended> {
        let key = self.receive.next_api_key();
        if !self.in_flight.is_empty() {
            if self.others_in_flight > 0
                || self.in_flight.len() >= self.limits.in_flight_max
                || self.account.is_full()
            {
                return Ok(Taken::MustWait);
            }
            match key {
                Some(PRODUCE) => {}
                Some(_) => return Ok(Taken::MustWait),
                None => return Ok(Taken::NeedsBytes),
            }
        }
        let Some(frame) = self.next_frame()? else { return Ok(Taken::NeedsBytes) };
        if key == Some(PRODUCE) {
            return self.take_produce(frame, count);
        }
        self.counts.requests += 1;
        let answer = self.handler.handle(&mut self.session, frame);
        self.others_in_flight += 1;
        let outcome = Waiting::of(answer);
        let kind = if key == Some(FETCH) { Kind::Fetch } else { Kind::Other };
        self.in_flight.push_back(InFlight { kind, bytes: 0, outcome });
        Ok(Taken::Handled(1))
    }

    fn take_produce(&mut self, first: Bytes, count: usize) -> Result<Taken, Ended> {
        let free = self.limits.in_flight_max - self.in_flight.len();
        let mut bytes = first.len();
        self.group.push(first);
        while self.group.len() < count.min(free)
            && bytes < GROUP_BYTES
            && self.receive.next_api_key() == Some(PRODUCE)
        {
            // What is no frame is told when it is looked at the next time.
            let Ok(Some(frame)) = self.next_frame() else { break };
            bytes += frame.len();
            self.group.push(frame);
        }
        let taken = self.group.len();
        self.handler.handle_produce(&mut self.session, &mut self.group, &mut self.answers);
        self.counts.requests += self.answers.len() as u64;
        // A handler that ended early leaves some.
        self.group.clear();
        self.in_flight.extend(self.answers.drain(..).map(|answer| InFlight {
            kind: Kind::Produce,
            bytes: 0,
            outcome: Waiting::of(answer),
        }));
        if let Some(last) = self.in_flight.back_mut() {
            last.bytes += bytes;
            self.account.occupy(bytes);
        }
        Ok(Taken::Handled(taken))
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>, Ended> {
        let frame = self.receive.next_frame(self.limits.request_bytes_max);
        frame.map_err(|error| Ended::Invalid(in_kafkas_words(error)))
    }

    /// Waits, at most as long as the peer may be silent.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<Ended> {
        if self.quiet.as_ref().is_some_and(Quiet::must_end) {
            return Poll::Ready(Ended::Closed("quiet, and its descriptor is needed"));
        }
        while self.idle_timer.poll_unpin(context).is_ready() {
            let now = self.clock.monotonic();
            let deadline = self.last_activity + self.limits.idle;
            if now >= deadline && self.in_flight.is_empty() {
                return Poll::Ready(Ended::Closed("idle"));
            }
            let whole_by = self.whole_by(now);
            if now >= whole_by {
                self.stats.late_requests.fetch_add(1, Ordering::Relaxed);
                return Poll::Ready(Ended::Closed("its request takes too long to arrive"));
            }
            let quiet = self.last_activity + QUIET;
            if now >= quiet && !self.is_lean {
                if self.owed_bytes > 0 && self.account.is_overdrawn() {
                    self.stats.gave_way.fetch_add(1, Ordering::Relaxed);
                    return Poll::Ready(Ended::Closed("it takes no answers, and memory is short"));
                }
                self.receive.release();
                self.account.rest(self.receive.held());
                self.is_lean = true;
                if self.in_flight.is_empty() {
                    let id = self.session.connection_id;
                    self.quiet = Some(self.all_quiet.enter(self.last_activity, id));
                }
            }
            let next = if now < deadline { deadline } else { now + self.limits.idle };
            let next = next.min(whole_by);
            self.idle_timer =
                self.clock.sleep_until(if now < quiet { quiet.min(next) } else { next });
        }
        Poll::Pending
    }
}

impl Connection {
    /// By when the request must be whole that has begun to arrive; far off where it is not the peer
    /// that is waited for.
    fn whole_by(&self, now: Monotonic) -> Monotonic {
        let is_ours = !self.in_flight.is_empty() || self.account.is_waiting();
        let is_due = self.receive.filled() > 0 && self.output.bytes() == 0 && !is_ours;
        if !is_due || self.state != State::Open {
            return now + self.limits.idle;
        }
        let parts = u32::try_from(self.pace.bytes / RECEIVE_BYTES_MIN).unwrap_or(u32::MAX - 1);
        self.pace.since.saturating_add(self.limits.receive.saturating_mul(parts + 1))
    }

    /// Others need memory that this one holds: whether it ends for it. One that gets on keeps what it
    /// needs now, and stands behind the others.
    #[cold]
    fn gives_way(&mut self) -> bool {
        let elapsed = self.clock.monotonic().saturating_sub(self.pace.since);
        let is_slow = self.pace.bytes as u128 * 1000 < SLOW_BYTES as u128 * elapsed.as_millis();
        if self.pace.is_busy && self.in_flight.is_empty() && elapsed >= GRACE && is_slow {
            self.stats.gave_way.fetch_add(1, Ordering::Relaxed);
            return true;
        }
        if self.receive.filled() == 0 {
            // With a small buffer again.
            self.receive = Receive::default();
        }
        self.account.rest(self.receive.held());
        false
    }

    /// The peer has taken all; says so if that was late.
    #[cold]
    fn note_sent(&self, since: Monotonic) {
        let took = self.clock.monotonic().saturating_sub(since);
        if took >= LATE {
            self.handler.sent(&self.session, took);
        }
    }

    /// Counts the answers in memory that the peer does not take.
    #[cold]
    fn count_output(&mut self) {
        self.account.free(self.owed_bytes);
        self.owed_bytes = self.output.bytes_in_memory();
        self.account.occupy(self.owed_bytes);
        self.account.owe();
    }

    fn leave_quiet(&mut self) {
        if let Some(quiet) = self.quiet.take() {
            self.all_quiet.leave(&quiet);
        }
    }
}

enum Taken {
    /// So many requests.
    Handled(usize),
    MustWait,
    NeedsBytes,
    /// It is time to send first.
    Nothing,
}

impl Waiting {
    fn of(answer: Answer) -> Self {
        match answer {
            Answer::Now(outcome) => Self::Done(outcome),
            Answer::Later(future) => Self::Pending(future),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.phases.forget(self.session.connection_id);
        self.leave_quiet();
        self.handler.closed(&self.session);
    }
}

/// What the log says of a frame that is refused.
fn in_kafkas_words(error: FrameError) -> String {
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
    fn lengths_are_refused_in_kafkas_words() {
        let negative = FrameError::Negative { length: -1 };
        assert_eq!(in_kafkas_words(negative), "Invalid receive (size = -1)");
        let too_long = FrameError::TooLong { length: 101, limit: 100 };
        assert_eq!(in_kafkas_words(too_long), "Invalid receive (size = 101 larger than 100)");
    }
}
