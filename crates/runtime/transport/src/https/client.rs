//! An HTTP client with a connection pool, a deadline per request and a limit on response size.

use super::connector::{EnvConnector, EnvExecutor, IsReused};
use super::proxy::Proxy;
use crate::boxed_future::BoxFuture;
use crate::timer;
use crate::tls::{InvalidSecurityConfig, TlsConnector};
use bytes::Bytes;
use http::{Extensions, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Incoming};
use hyper_util::client::legacy::{self, Client};
use keld_config::SslOptions;
use keld_env::{Clock, Env};
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a pooled connection may be idle and still be reused. After that, a firewall may have
/// dropped it silently.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of idle connections per server.
const IDLE_CONNECTIONS_MAX: usize = 8;

/// An HTTP/1.1 client that follows no redirects. Clones share one connection pool.
#[derive(Clone, Debug)]
pub struct HttpClient {
    clock: Arc<dyn Clock>,
    pool: Client<EnvConnector, Full<Bytes>>,
}

/// The time and response size limits of one HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct RequestLimits {
    /// Timeout for the whole HTTP request, from connecting to the end of the response.
    pub timeout: Duration,
    /// Maximum size of the response body in bytes.
    pub body_bytes_max: usize,
}

impl HttpClient {
    /// Creates a client, which needs `tls` for `https://` URLs. Blocks while reading certificates.
    pub fn new(env: &Env, tls: Option<&SslOptions>) -> Result<Self, InvalidSecurityConfig> {
        let tls = tls.map(|options| TlsConnector::new(env, options)).transpose()?.map(Arc::new);
        let proxy = Proxy::from_environment()?.map(Arc::new);
        let pool = Client::builder(EnvExecutor(Arc::clone(&env.spawn)))
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            // Some receivers compare header names case-sensitively.
            .http1_title_case_headers(true)
            .build(EnvConnector { env: env.clone(), tls, proxy });
        Ok(Self { clock: Arc::clone(&env.clock), pool })
    }

    /// Sends a request with an absolute URL, and reads the whole response.
    ///
    /// A server may close an idle connection just as a request is sent. So a request that fails on a
    /// reused connection is sent again, and must be safe to repeat.
    pub fn send(
        &self,
        request: Request<Bytes>,
        limits: RequestLimits,
    ) -> BoxFuture<'_, io::Result<Response<Bytes>>> {
        Box::pin(async move {
            let exchange = async {
                let (head, body) = self.response_head(request).await?.into_parts();
                Ok(Response::from_parts(head, read_body(body, limits.body_bytes_max).await?))
            };
            let deadline = self.clock.monotonic() + limits.timeout;
            timer::until(&*self.clock, deadline, exchange).await.unwrap_or_else(|timer::Elapsed| {
                let text = format!("no response within {} ms", limits.timeout.as_millis());
                Err(io::Error::new(io::ErrorKind::TimedOut, text))
            })
        })
    }

    async fn response_head(&self, request: Request<Bytes>) -> io::Result<Response<Incoming>> {
        // Each failure removes a connection from the pool, so this ends with a new connection.
        loop {
            match self.pool.request(request.clone().map(Full::new)).await {
                Ok(response) => {
                    if let Some(IsReused(flag)) = response.extensions().get() {
                        flag.store(true, Ordering::Relaxed);
                    }
                    return Ok(response);
                }
                Err(error) if is_stale_connection(&error) => {}
                Err(error) => return Err(to_io_error(&error)),
            }
        }
    }
}

fn is_stale_connection(error: &legacy::Error) -> bool {
    let mut extras = Extensions::new();
    if let Some(connection) = error.connect_info() {
        connection.get_extras(&mut extras);
    }
    let cause = error.source().and_then(|cause| cause.downcast_ref::<hyper::Error>());
    extras.get().is_some_and(|IsReused(flag)| flag.load(Ordering::Relaxed))
        && !cause.is_some_and(hyper::Error::is_parse)
}

async fn read_body(mut body: Incoming, bytes_max: usize) -> io::Result<Bytes> {
    let mut whole = Vec::new();
    loop {
        if body.size_hint().lower().saturating_add(whole.len() as u64) > bytes_max as u64 {
            let text = format!("the response is larger than {bytes_max} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        let Some(frame) = body.frame().await else { return Ok(whole.into()) };
        if let Some(data) = frame.map_err(|error| to_io_error(&error))?.data_ref() {
            whole.extend_from_slice(data);
        }
    }
}

/// Finds the cause within `hyper`'s layers of errors.
fn to_io_error(error: &(dyn Error + 'static)) -> io::Error {
    let mut text = String::new();
    for cause in std::iter::successors(Some(error), |&error| error.source()) {
        if let Some(cause) = cause.downcast_ref::<io::Error>() {
            return io::Error::new(cause.kind(), cause.to_string());
        }
        if cause.downcast_ref().is_some_and(hyper::Error::is_parse) {
            return io::Error::new(io::ErrorKind::InvalidData, "the response is not valid HTTP");
        }
        if cause.downcast_ref().is_some_and(hyper::Error::is_incomplete_message) {
            let text = "the server closed the connection before it responded";
            return io::Error::new(io::ErrorKind::UnexpectedEof, text);
        }
        text = cause.to_string();
    }
    io::Error::other(text)
}
