//! Sends and receives the messages of PostgreSQL's wire protocol, with timeouts and bounded memory.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use fallible_iterator::FallibleIterator as _;
use keld_env::{Clock, Stream};
use keld_transport::timer;
use postgres_protocol::message::backend::{ErrorResponseBody, Header, Message};

use crate::pipe_error::PipeError;

/// The timeout for connecting to PostgreSQL, and by default for each of its responses.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The size of the largest message that is read whole. PostgreSQL allows rows of a gigabyte, but
/// rows above this limit would not fit into a Kafka record.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// How many leading bytes of an oversized PostgreSQL message are kept, so that its row can still be
/// identified.
const PREFIX_BYTES: usize = 64 * 1024;

const READ_BYTES: usize = 64 * 1024;

/// The type byte and the length that start a message.
const HEADER_BYTES: usize = 5;

/// The type byte of `CopyBothResponse`, which `postgres_protocol` does not parse.
const COPY_BOTH: u8 = b'W';

/// A message from the server.
pub(super) enum Incoming {
    Message(Message),
    /// The start of a replication stream.
    CopyBoth,
    /// The start of the body of a message that is too large to read, and the message's size.
    Oversized {
        prefix: Bytes,
        bytes: usize,
    },
}

/// A socket that carries PostgreSQL messages.
pub(super) struct MessageStream {
    stream: Box<dyn Stream>,
    clock: Arc<dyn Clock>,
    received: BytesMut,
    /// How many bytes of an oversized message have yet to be discarded.
    unread: usize,
}

impl MessageStream {
    pub(super) fn new(stream: Box<dyn Stream>, clock: &Arc<dyn Clock>) -> Self {
        Self { stream, clock: Arc::clone(clock), received: BytesMut::new(), unread: 0 }
    }

    /// Sends the message that `encode` writes.
    pub(super) async fn send(
        &mut self,
        timeout: Option<Duration>,
        encode: impl FnOnce(&mut BytesMut) -> io::Result<()>,
    ) -> Result<(), PipeError> {
        let mut bytes = BytesMut::new();
        encode(&mut bytes).map_err(|error| {
            PipeError::data(format!("cannot encode a PostgreSQL request: {error}"))
        })?;
        within(&*self.clock, timeout, self.stream.write_all(&bytes)).await?.map_err(socket_error)
    }

    /// The type byte and the whole length of the next message, once its header has arrived.
    fn header(&self) -> io::Result<Option<(u8, usize)>> {
        let header = if self.unread == 0 { Header::parse(&self.received)? } else { None };
        Ok(header.map(|it| (it.tag(), usize::try_from(it.len()).unwrap_or_default() + 1)))
    }

    /// Whether a complete message is already in the receive buffer.
    pub(super) fn has_more(&self) -> bool {
        matches!(self.header(), Ok(Some((_, length))) if self.received.len() >= length)
    }

    /// Receives the next message. Cancel-safe.
    pub(super) async fn receive(
        &mut self,
        timeout: Option<Duration>,
    ) -> Result<Incoming, PipeError> {
        loop {
            let discarded = self.unread.min(self.received.len());
            self.received.advance(discarded);
            self.unread -= discarded;
            match self.header().map_err(|_error| malformed())? {
                Some((_, bytes))
                    if bytes > MESSAGE_BYTES_MAX && self.received.len() >= PREFIX_BYTES =>
                {
                    let prefix = self.received.split_to(PREFIX_BYTES).freeze();
                    self.unread = bytes - PREFIX_BYTES;
                    return Ok(Incoming::Oversized { prefix: prefix.slice(HEADER_BYTES..), bytes });
                }
                Some((COPY_BOTH, bytes)) if self.received.len() >= bytes => {
                    self.received.advance(bytes);
                    return Ok(Incoming::CopyBoth);
                }
                // On an incomplete message, `Message::parse` would allocate the announced length.
                Some((_, bytes)) if self.received.len() >= bytes => {
                    let message = Message::parse(&mut self.received).ok().flatten();
                    return message.map(Incoming::Message).ok_or_else(malformed);
                }
                _ => {}
            }
            let Self { stream, received, clock, .. } = self;
            let read = poll_fn(|context| stream.poll_read_buf(context, received, READ_BYTES));
            if within(&**clock, timeout, read).await?.map_err(socket_error)? == 0 {
                return Err(lost());
            }
        }
    }

    /// Receives the next message like [`Self::receive`], but an `ErrorResponse` becomes an error.
    pub(super) async fn next(&mut self, timeout: Option<Duration>) -> Result<Incoming, PipeError> {
        match self.receive(timeout).await? {
            Incoming::Message(Message::ErrorResponse(body)) => Err(server_error(&body)),
            incoming => Ok(incoming),
        }
    }
}

/// Formats an `ErrorResponse` as its message and, last, its SQLSTATE.
pub(super) fn server_error(body: &ErrorResponseBody) -> PipeError {
    let text = |wanted: u8| {
        let field = body.fields().find(|field| Ok(field.type_() == wanted)).ok().flatten();
        field.map(|it| String::from_utf8_lossy(it.value_bytes()).into_owned()).unwrap_or_default()
    };
    PipeError::of_postgres(&text(b'C'), &text(b'M'))
}

/// Runs an exchange with the server within `timeout`, if there is one.
pub(super) async fn within<T>(
    clock: &dyn Clock,
    timeout: Option<Duration>,
    exchange: impl Future<Output = T>,
) -> Result<T, PipeError> {
    let Some(timeout) = timeout else { return Ok(exchange.await) };
    let result = timer::until(clock, clock.monotonic() + timeout, exchange).await;
    result.map_err(|timer::Elapsed| {
        PipeError::unavailable(format!("PostgreSQL did not respond within {} s", timeout.as_secs()))
    })
}

pub(super) fn socket_error(error: io::Error) -> PipeError {
    match error.kind() {
        ErrorKind::WriteZero => lost(),
        _ => PipeError::unavailable(format!("{}: {error}", lost())),
    }
}

fn lost() -> PipeError {
    PipeError::unavailable("the connection to PostgreSQL was lost")
}

pub(super) fn malformed() -> PipeError {
    PipeError::unavailable("received a malformed response from PostgreSQL")
}
