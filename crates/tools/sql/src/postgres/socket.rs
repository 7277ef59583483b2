//! A client's connection: bounded messages in, buffered messages out.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use futures_util::{SinkExt as _, StreamExt as _};
use keld_sql_engine::SqlError;
use pgwire::api::{ClientInfo as _, DefaultClient, PgWireConnectionState};
use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use pgwire::tokio::server::PgWireMessageServerCodec;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::codec::Framed;
use tokio_util::either::Either;

/// The longest message from a client. `pgwire` would buffer 1 GiB.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The SSLRequest and GSSENCRequest messages.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const GSS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 48];

pub(super) struct Socket {
    pub(super) framed:
        Framed<Either<TcpStream, TlsStream<TcpStream>>, PgWireMessageServerCodec<()>>,
}

/// Why a message was not processed.
pub(super) enum Failed {
    /// The server sends this error, and the session continues.
    Statement(Box<ErrorInfo>),
    Connection(io::Error),
}

impl Failed {
    pub(super) fn new(code: &str, message: impl Into<String>) -> Self {
        // A NUL would end the field early.
        let message = message.into().replace('\0', "\u{fffd}");
        Self::Statement(Box::new(ErrorInfo::new("ERROR".to_owned(), code.to_owned(), message)))
    }
}

impl From<SqlError> for Failed {
    fn from(error: SqlError) -> Self {
        let mut failed = Self::new(error.kind.code(), error.message);
        if let Self::Statement(info) = &mut failed {
            info.hint = error.hint;
        }
        failed
    }
}

impl From<PgWireError> for Failed {
    fn from(error: PgWireError) -> Self {
        Self::new("22000", error.to_string())
    }
}

impl From<io::Error> for Failed {
    fn from(error: io::Error) -> Self {
        Self::Connection(error)
    }
}

impl Socket {
    /// Answers the client's requests for encryption, up to its startup message.
    pub(super) async fn negotiate(
        mut stream: TcpStream,
        tls: Option<&TlsAcceptor>,
    ) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let (peer, mut start) = (stream.peer_addr()?, [0; 8]);
        // Nothing is read ahead, so no plaintext can be smuggled into the encrypted session.
        let (stream, read) = loop {
            stream.read_exact(&mut start).await?;
            match (start, tls) {
                (SSL_REQUEST, Some(tls)) => {
                    stream.write_all(b"S").await?;
                    break (Either::Right(tls.accept(stream).await?), &[][..]);
                }
                (SSL_REQUEST | GSS_REQUEST, _) => stream.write_all(b"N").await?,
                _ => break (Either::Left(stream), &start[..]),
            }
        };
        let client = DefaultClient::new(peer, matches!(stream, Either::Right(_)));
        let mut parts = Framed::new(stream, PgWireMessageServerCodec::new(client)).into_parts();
        parts.read_buf.extend_from_slice(read);
        let mut framed = Framed::from_parts(parts);
        framed.set_state(PgWireConnectionState::AwaitingStartup);
        Ok(Self { framed })
    }

    /// Returns the next message, or `None` if the connection has ended.
    pub(super) async fn receive(&mut self) -> io::Result<Option<PgWireFrontendMessage>> {
        let received = poll_fn(|context| match self.framed.poll_next_unpin(context) {
            Poll::Pending if self.framed.read_buffer().len() > MESSAGE_BYTES_MAX => {
                Poll::Ready(Err(format!(
                    "a message is longer than the limit of {} KiB",
                    MESSAGE_BYTES_MAX >> 10
                )))
            }
            polled => polled.map(|it| it.transpose().map_err(|error| error.to_string())),
        });
        match received.await {
            Ok(message) => Ok(message),
            Err(reason) => self.refuse("08P01", reason).await.map(|()| None),
        }
    }

    /// Queues a message. A full buffer is sent, which makes a slow client slow down its query.
    pub(super) async fn send(&mut self, message: PgWireBackendMessage) -> io::Result<()> {
        self.framed.feed(message).await
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.framed.flush().await
    }

    /// Sends a fatal error, after which the caller closes the connection.
    pub(super) async fn refuse(&mut self, code: &str, message: String) -> io::Result<()> {
        let error = ErrorInfo::new("FATAL".to_owned(), code.to_owned(), message);
        self.framed.send(PgWireBackendMessage::ErrorResponse(error.into())).await
    }

    pub(super) async fn warn(&mut self, notices: Vec<String>) -> io::Result<()> {
        for notice in notices {
            let warning = ErrorInfo::new(
                "WARNING".to_owned(),
                "01000".to_owned(),
                notice.replace('\0', "\u{fffd}"),
            );
            self.send(PgWireBackendMessage::NoticeResponse(warning.into())).await?;
        }
        Ok(())
    }
}

/// Completes when the client has closed `stream`, without consuming the messages before that.
pub(super) async fn closed(stream: &TcpStream) {
    while stream.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed()) {
        // Clears the readiness, so that the next wait ends only with a new event.
        stream
            .try_io(Interest::READABLE, || io::Result::<()>::Err(io::ErrorKind::WouldBlock.into()))
            .ok();
    }
}
