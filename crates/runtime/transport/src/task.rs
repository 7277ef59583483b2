//! The task that owns the socket of a [`Connection`](crate::Connection): it writes requests in the
//! order they come, reads answers, and gives each to the one who has waited longest.

use crate::receive::Receive;
use crate::tls::Refused;
use bytes::{Buf as _, Bytes};
use keld_env::{Address, Stream};
use keld_wire::FrameError;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Parts of requests written at once.
const WRITE_PARTS: usize = 64;
/// After an answer up to this size, memory that larger ones needed is given back.
const SHORT_BYTES: usize = 64 << 10;

const CLOSED: &str = "the other side closed it";
const UNASKED: &str = "an answer that nobody asked for";

/// A request on its way to the task.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) parts: VecDeque<Bytes>,
    /// The correlation id and who waits; `None` when no answer will come.
    pub(crate) reply: Option<(i32, oneshot::Sender<Bytes>)>,
}

/// The end of a connection, as handles and task know it.
#[derive(Debug)]
pub(crate) struct Fate {
    pub(crate) peer: Address,
    /// Why the task ended.
    pub(crate) ended: Mutex<Option<String>>,
    /// One side does not accept who the other is.
    pub(crate) is_refused: AtomicBool,
    /// The other side is too slow: whoever still waits is told so.
    pub(crate) given_up: CancellationToken,
}

impl Fate {
    pub(crate) fn new(peer: Address) -> Self {
        Self {
            peer,
            ended: Mutex::new(None),
            is_refused: AtomicBool::new(false),
            given_up: CancellationToken::new(),
        }
    }
}

/// The owner of the socket.
pub(crate) struct Task {
    given_up: Pin<Box<WaitForCancellationFutureOwned>>,
    stream: Box<dyn Stream>,
    queue: mpsc::Receiver<Outgoing>,
    fate: Arc<Fate>,
    writing: VecDeque<Bytes>,
    waiting: VecDeque<(i32, oneshot::Sender<Bytes>)>,
    receive: Receive,
    response_bytes_max: usize,
    /// How long the last answer was.
    last_answer: usize,
}

/// Why the task ends.
enum End {
    /// Every handle was dropped and nothing is unanswered.
    Unused,
    Failed(String),
}

impl Task {
    pub(crate) fn new(
        stream: Box<dyn Stream>,
        queue: mpsc::Receiver<Outgoing>,
        fate: Arc<Fate>,
        response_bytes_max: usize,
    ) -> Self {
        Self {
            given_up: Box::pin(fate.given_up.clone().cancelled_owned()),
            stream,
            queue,
            fate,
            writing: VecDeque::new(),
            waiting: VecDeque::new(),
            receive: Receive::default(),
            response_bytes_max,
            last_answer: 0,
        }
    }

    pub(crate) async fn run(mut self) {
        let end = poll_fn(|context| self.poll(context)).await;
        match end {
            End::Unused => {}
            End::Failed(reason) => {
                tracing::debug!(peer = %self.fate.peer, reason, "connection ended");
                *self.fate.ended.lock().unwrap_or_else(PoisonError::into_inner) = Some(reason);
            }
        }
        // Dropping the queue and the waiting replies fails their callers.
        drop(self.queue);
        drop(self.waiting);
        poll_fn(|context| self.stream.poll_shutdown(context)).await.ok();
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<End> {
        if self.given_up.as_mut().poll(context).is_ready() {
            return Poll::Ready(End::Failed("it did not answer in time".to_owned()));
        }
        if let Err(error) = self.poll_write(context) {
            return Poll::Ready(End::Failed(self.reason(&error)));
        }
        match self.poll_read(context) {
            Poll::Ready(reason) => Poll::Ready(End::Failed(reason)),
            Poll::Pending if self.is_unused() => Poll::Ready(End::Unused),
            Poll::Pending => Poll::Pending,
        }
    }

    fn reason(&self, error: &io::Error) -> String {
        if Refused::of(error).is_some() {
            self.fate.is_refused.store(true, Ordering::Release);
        }
        error.to_string()
    }

    fn is_unused(&self) -> bool {
        self.queue.is_closed()
            && self.queue.is_empty()
            && self.writing.is_empty()
            && self.waiting.is_empty()
    }

    /// Takes requests and writes them until the socket is full or none is left.
    fn poll_write(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        loop {
            while self.writing.len() < WRITE_PARTS {
                let Poll::Ready(Some(outgoing)) = self.queue.poll_recv(context) else { break };
                self.writing.extend(outgoing.parts);
                self.waiting.extend(outgoing.reply);
            }
            if self.writing.is_empty() {
                return Ok(());
            }
            let slices: Vec<IoSlice<'_>> =
                self.writing.iter().take(WRITE_PARTS).map(|part| IoSlice::new(part)).collect();
            let mut written = match self.stream.poll_write(context, &slices) {
                Poll::Ready(written) => written?,
                Poll::Pending => return Ok(()),
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            while let Some(part) = self.writing.front_mut() {
                if part.len() > written {
                    part.advance(written);
                    break;
                }
                written -= part.len();
                self.writing.pop_front();
            }
        }
    }

    /// Reads and hands out answers until the socket is empty; ready with the reason it ended.
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<String> {
        loop {
            if self.waiting.is_empty() {
                return self.poll_unasked(context);
            }
            let (buffer, limit) = self.receive.room();
            match self.stream.poll_read_buf(context, buffer, limit) {
                Poll::Pending => {
                    self.stream.await_bytes(self.receive.missing());
                    if self.last_answer <= SHORT_BYTES {
                        self.receive.shrink();
                    }
                    return Poll::Pending;
                }
                Poll::Ready(Err(error)) => return Poll::Ready(self.reason(&error)),
                Poll::Ready(Ok(0)) => return Poll::Ready(CLOSED.to_owned()),
                Poll::Ready(Ok(read)) => self.receive.received(read),
            }
            if let Err(reason) = self.hand_out() {
                return Poll::Ready(reason);
            }
        }
    }

    /// While nothing is awaited only the end of the connection may come. There is no room for it, so
    /// that the memory of the last answer is free for the next one by the time that is asked for.
    fn poll_unasked(&mut self, context: &mut Context<'_>) -> Poll<String> {
        match self.stream.poll_read(context, &mut [0]) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Err(error)) => Poll::Ready(self.reason(&error)),
            Poll::Ready(Ok(0)) => Poll::Ready(CLOSED.to_owned()),
            Poll::Ready(Ok(_)) => Poll::Ready(UNASKED.to_owned()),
        }
    }

    fn hand_out(&mut self) -> Result<(), String> {
        loop {
            let frame = match self.receive.next_frame(self.response_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                // So begins an alert of TLS.
                Err(FrameError::TooLong { length, .. }) if length >> 16 == 0x1503 => {
                    self.fate.is_refused.store(true, Ordering::Release);
                    return Err("the other side speaks TLS, this one does not".to_owned());
                }
                Err(error) => return Err(error.to_string()),
            };
            let correlation = frame
                .first_chunk::<4>()
                .map(|bytes| i32::from_be_bytes(*bytes))
                .ok_or("an answer without a header")?;
            let (expected, reply) = self.waiting.pop_front().ok_or(UNASKED)?;
            if expected != correlation {
                return Err(format!("answer {correlation} where {expected} was due"));
            }
            self.last_answer = frame.len();
            // The caller may have given up.
            reply.send(frame).ok();
        }
    }
}
