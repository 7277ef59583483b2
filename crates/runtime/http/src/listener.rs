//! Adapts a `keld_env` listener to axum.
//!
//! Connections are rejected while too many file descriptors are in use. The descriptor number shows
//! this, because the OS assigns the lowest free one. Each connection runs its own TLS handshake, so
//! a slow handshake does not block the accept loop.

use crate::connection_info::Peer;
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use keld_env::{BoxFuture, Clock, Stream};
use keld_transport::timer;
use keld_transport::tls::TlsAcceptor;
use std::fmt;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Backoff after a failed `accept`.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Timeout of the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// An axum listener that rejects new connections when the process is close to its file descriptor
/// limit.
#[derive(Debug)]
pub(crate) struct ReservingListener {
    pub(crate) tls: Option<Arc<TlsAcceptor>>,
    pub(crate) listener: Box<dyn keld_env::Listener>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Connections that get this file descriptor number or a higher one are rejected, to keep some
    /// descriptors free.
    pub(crate) descriptors_max: usize,
}

/// An accepted connection that implements Tokio's I/O traits for axum.
pub(crate) enum Connection {
    /// The TLS handshake is pending. The first read or write drives it.
    Handshaking(BoxFuture<io::Result<Box<dyn Stream>>>),
    Open(Box<dyn Stream>),
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connection {
    fn new(stream: Box<dyn Stream>, peer: &Peer, listener: &ReservingListener) -> Self {
        let Some(tls) = listener.tls.clone() else { return Self::Open(stream) };
        let (clock, peer) = (Arc::clone(&listener.clock), peer.clone());
        Self::Handshaking(Box::pin(async move {
            let deadline = clock.monotonic() + HANDSHAKE_TIMEOUT;
            match timer::until(&*clock, deadline, tls.accept(stream)).await {
                Ok(Ok(stream)) => {
                    if let Some(der) = stream.peer_certificate() {
                        peer.set_certificate(der);
                    }
                    Ok(Box::new(stream) as Box<dyn Stream>)
                }
                Ok(Err(error)) => {
                    tracing::debug!(%error, "TLS handshake of an HTTP connection failed");
                    Err(error)
                }
                Err(_) => Err(io::ErrorKind::TimedOut.into()),
            }
        }))
    }

    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<io::Result<&mut Box<dyn Stream>>> {
        if let Self::Handshaking(handshake) = self {
            *self = Self::Open(ready!(handshake.as_mut().poll(context))?);
        }
        match self {
            Self::Open(stream) => Poll::Ready(Ok(stream)),
            Self::Handshaking(_) => Poll::Pending,
        }
    }
}

impl Listener for ReservingListener {
    type Io = Connection;
    type Addr = Peer;

    async fn accept(&mut self) -> (Connection, Peer) {
        loop {
            match poll_fn(|context| self.listener.poll_accept(context)).await {
                Ok((stream, peer)) => {
                    let number = stream.descriptor_number();
                    if number.is_none_or(|number| number < self.descriptors_max) {
                        let peer = Peer::new(peer.ip());
                        return (Connection::new(stream, &peer, self), peer);
                    }
                    tracing::debug!(%peer, "rejected an HTTP connection: too few file descriptors are free");
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot accept an HTTP connection");
                    self.clock.sleep_until(self.clock.monotonic() + ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<Peer> {
        Ok(Peer::new(self.listener.local_address().ip()))
    }
}

impl Connected<IncomingStream<'_, ReservingListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, ReservingListener>) -> Self {
        stream.remote_addr().clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = ready!(self.poll_open(context))?;
        let read = ready!(stream.poll_read(context, buffer.initialize_unfilled()))?;
        buffer.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(context))?.poll_write(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Writes are not buffered.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Open(stream) => stream.poll_shutdown(context),
            Self::Handshaking(_) => Poll::Ready(Ok(())),
        }
    }
}
