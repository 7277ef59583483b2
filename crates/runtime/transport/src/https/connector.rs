//! Adapts the environment's connections and tasks to `hyper`.

use super::proxy::Proxy;
use crate::timer;
use crate::tls::TlsConnector;
use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use keld_env::{Address, BoxFuture, Env, Spawn, Stream};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The timeout for connecting and for the TLS handshake. It is separate from the request's timeout,
/// because the connection pool may keep connecting after the request is cancelled.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of bytes per socket read. That much of the read buffer is zeroed before each
/// read.
const READ_BYTES: usize = 64 * 1024;

pub(super) fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// The host and port of an HTTP or HTTPS URL.
pub(super) fn address(url: &Uri) -> Option<Address> {
    let default_port = match url.scheme_str()? {
        "https" => 443,
        "http" => 80,
        _ => return None,
    };
    let authority = url.authority()?;
    let host = authority.host();
    let port = if authority.as_str() == host { default_port } else { authority.port_u16()? };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    (!host.is_empty()).then(|| Address { host: host.to_owned(), port })
}

/// Runs `hyper`'s connection tasks.
#[derive(Clone, Debug)]
pub(super) struct EnvExecutor(pub(super) Arc<dyn Spawn>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for EnvExecutor {
    fn execute(&self, task: F) {
        self.0.spawn("HTTP connection", Box::pin(task));
    }
}

/// Opens TCP and TLS connections for the HTTP client's connection pool.
#[derive(Clone, Debug)]
pub(super) struct EnvConnector {
    pub(super) env: Env,
    /// The TLS connector for `https://` URLs. `None` if only `http://` URLs are allowed.
    pub(super) tls: Option<Arc<TlsConnector>>,
    pub(super) proxy: Option<Arc<Proxy>>,
}

impl EnvConnector {
    async fn connect(&self, url: &Uri) -> io::Result<Box<dyn Stream>> {
        let address = address(url).ok_or_else(|| io::Error::other("invalid URL"))?;
        let stream = match &self.proxy {
            Some(proxy) if is_https(url) && proxy.is_used_for(&address.host) => {
                self.tunnel(proxy, url).await?
            }
            _ => self.env.network.connect(address.clone()).await?,
        };
        if !is_https(url) {
            return Ok(stream);
        }
        let tls = self.tls.as_ref().ok_or_else(|| io::Error::other("TLS is not configured"))?;
        Ok(Box::new(tls.connect(stream, &address).await?))
    }

    async fn tunnel(&self, proxy: &Proxy, url: &Uri) -> io::Result<Box<dyn Stream>> {
        let mut tunnel = Tunnel::new(proxy.url.clone(), Self { proxy: None, ..self.clone() });
        if let Some(header) = &proxy.authorization {
            tunnel = tunnel.with_auth(header.clone());
        }

        match tower_service::Service::call(&mut tunnel, url.clone()).await {
            Ok(stream) => Ok(stream.into_inner().0),
            Err(error) => {
                let cause = std::error::Error::source(&error).unwrap_or(&error);
                Err(io::Error::other(format!("proxy {}: {cause}", proxy.url)))
            }
        }
    }
}

impl tower_service::Service<Uri> for EnvConnector {
    type Response = TokioIo<HttpStream>;
    type Error = io::Error;
    type Future = BoxFuture<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let clock = &*this.env.clock;
            let connected =
                timer::until(clock, clock.monotonic() + CONNECT_TIMEOUT, this.connect(&url)).await;
            let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "connecting timed out");
            Ok(TokioIo::new(HttpStream(connected.map_err(timed_out)??)))
        })
    }
}

/// Whether a pooled HTTP connection has already carried a response, so that the next request reuses
/// it.
#[derive(Clone, Debug, Default)]
pub(super) struct IsReused(pub(super) Arc<AtomicBool>);

/// A [`Stream`] with Tokio's I/O traits.
#[derive(Debug)]
pub(super) struct HttpStream(Box<dyn Stream>);

impl Connection for HttpStream {
    fn connected(&self) -> Connected {
        Connected::new().extra(IsReused::default())
    }
}

impl AsyncRead for HttpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let length = buffer.remaining().min(READ_BYTES);
        let read = ready!(self.0.poll_read(context, buffer.initialize_unfilled_to(length)))?;
        buffer.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for HttpStream {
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
        self.0.poll_write(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does nothing, because the wrapped [`Stream`] buffers no data after a completed write.
    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_shutdown(context)
    }
}
