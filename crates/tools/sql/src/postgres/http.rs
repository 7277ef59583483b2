//! Serves `GET /topics/TOPIC/keys/KEY` on the port for PostgreSQL clients.
//!
//! A connection is a session: it logs in to the brokers with the request's password, as a PostgreSQL
//! client does, and keeps that login and its queries for its next requests.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use keld_client::Client;
use keld_http::access::Credentials;
use keld_http::unescaped;
use keld_sql_engine::{ErrorKind, SqlError};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_util::either::Either;

use super::Server;
use super::authentication::Login;
use crate::executor::Executor;
use crate::get::{KeyQuery, KeyReport};

/// The request header with the ID of the cluster that the client expects.
pub(crate) const CLUSTER_HEADER: &str = "keld-cluster-id";

/// The most HTTP connections that are served, so that they leave room for PostgreSQL clients.
pub(super) const CONNECTIONS_MAX: usize = 100;

/// The time within which a client must complete the TLS handshake, and send each request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection keeps the columns of its topics, in milliseconds.
const QUERY_AGE_MAX_MS: u128 = 10_000;
const QUERIES_MAX: usize = 64;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// The body of an error response.
#[derive(Serialize, Deserialize)]
pub(crate) struct Problem {
    pub(crate) error: String,
    pub(crate) hint: Option<String>,
}

struct Refusal(StatusCode, Problem);

struct Connection<'s> {
    server: &'s Server,
    address: IpAddr,
    is_secure: bool,
    is_admitted: bool,
    session: Mutex<Option<UserSession>>,
}

struct UserSession {
    credentials: Option<Credentials>,
    client: Client,
    executor: Executor,
    /// By topic, with the time of the monotonic clock at which each was made.
    queries: HashMap<String, (KeyQuery, u128)>,
}

fn refusal(status: StatusCode, error: impl Into<String>) -> Refusal {
    Refusal(status, Problem { error: error.into(), hint: None })
}

impl From<SqlError> for Refusal {
    fn from(error: SqlError) -> Self {
        let status = match error.kind {
            ErrorKind::Denied => StatusCode::FORBIDDEN,
            ErrorKind::UnknownTable => StatusCode::NOT_FOUND,
            ErrorKind::Cluster | ErrorKind::Canceled | ErrorKind::Limit => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Self(status, Problem { error: error.message, hint: error.hint })
    }
}

/// Whether a connection that starts with the byte `first` is HTTP. PostgreSQL's starts with 0.
pub(super) fn is_http(server: &Server, first: u8) -> bool {
    first.is_ascii_uppercase() || first == TLS_HANDSHAKE && server.tls.is_some()
}

/// Serves one connection to its end.
pub(super) async fn serve(server: &Server, stream: TcpStream, first: u8) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let address = stream.peer_addr()?.ip().to_canonical();
    let stream = match server.tls.as_ref().filter(|_| first == TLS_HANDSHAKE) {
        Some(tls) => Either::Right(tokio::time::timeout(IDLE_TIMEOUT, tls.accept(stream)).await??),
        None => Either::Left(stream),
    };

    let permit = server.http_connections.try_acquire();
    let is_secure = matches!(stream, Either::Right(_));
    let is_admitted = permit.is_ok();
    let connection =
        &Connection { server, address, is_secure, is_admitted, session: Mutex::default() };
    let service = service_fn(move |request: Request<hyper::body::Incoming>| async move {
        Ok::<_, Infallible>(response(connection.handle(&request.into_parts().0).await))
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).keep_alive(is_admitted);
    builder.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}

fn response(result: Result<KeyReport, Refusal>) -> Response<String> {
    let (status, body) = match result {
        Ok(report) if report.row.is_some() => (StatusCode::OK, serde_json::to_string(&report)),
        Ok(report) => (StatusCode::NOT_FOUND, serde_json::to_string(&report)),
        Err(Refusal(status, problem)) => (status, serde_json::to_string(&problem)),
    };

    let mut response = Response::new(body.expect("the fields are text, numbers and JSON") + "\n");
    *response.status_mut() = status;
    let challenge = (header::WWW_AUTHENTICATE, "Basic realm=\"keld\"");
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    let headers =
        headers.into_iter().chain((status == StatusCode::UNAUTHORIZED).then_some(challenge));
    response
        .headers_mut()
        .extend(headers.map(|(name, it)| (name, header::HeaderValue::from_static(it))));
    response
}

fn header_text<'r>(request: &'r Parts, name: &str) -> Option<&'r str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// Whether `host` is an IP address or `localhost`, which no web page can point at this server.
fn is_address(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
    })
}

impl Connection<'_> {
    async fn handle(&self, request: &Parts) -> Result<KeyReport, Refusal> {
        self.admit(request)?;
        let segments: Vec<&str> = request.uri.path().splitn(5, '/').collect();
        let ["", "topics", topic, "keys", key] = segments[..] else {
            return Err(refusal(StatusCode::NOT_FOUND, "the only route is /topics/TOPIC/keys/KEY"));
        };
        if request.method != Method::GET {
            return Err(refusal(StatusCode::METHOD_NOT_ALLOWED, "the only method is GET"));
        }
        if request.uri.query().is_some() {
            let error = "the route has no parameters: write a ? in a key as %3F";
            return Err(refusal(StatusCode::BAD_REQUEST, error));
        }

        let credentials = Credentials::from_headers(&request.headers);
        let credentials = credentials.map_err(|it| refusal(StatusCode::UNAUTHORIZED, it.0))?;
        let mut kept = self.session.lock().await;
        let mut session = match kept.take() {
            Some(session) if session.credentials == credentials => session,
            _ => self.log_in(credentials).await?,
        };

        let cluster_id = session.client.metadata().cluster_id.clone().unwrap_or_default();
        if header_text(request, CLUSTER_HEADER).is_some_and(|expected| expected != cluster_id) {
            let error = format!("the server belongs to another cluster, {cluster_id}");
            return Err(refusal(StatusCode::MISDIRECTED_REQUEST, error));
        }

        // After an error, the next request logs in again, because the password may have changed.
        let report = Box::pin(session.get(&unescaped(topic), &unescaped(key))).await?;
        *kept = Some(session);
        Ok(report)
    }

    fn admit(&self, request: &Parts) -> Result<(), Refusal> {
        let Self { server, address, is_secure, is_admitted, .. } = self;
        if !is_admitted {
            let error = format!("the server already has {CONNECTIONS_MAX} HTTP connections");
            return Err(refusal(StatusCode::SERVICE_UNAVAILABLE, error));
        }
        if server.tls.is_some() && !is_secure && !address.is_loopback() {
            return Err(refusal(StatusCode::FORBIDDEN, "this server requires TLS: use https://"));
        }
        if header_text(request, "sec-fetch-site")
            .is_some_and(|it| it != "none" && it != "same-origin")
        {
            return Err(refusal(
                StatusCode::FORBIDDEN,
                "requests from other sites are not allowed",
            ));
        }

        // Without a password, a page whose domain points at this server could read every topic.
        let is_open = !server.authentication.needs_password() && !is_secure;
        match header_text(request, "host") {
            Some(host) if is_open && !is_address(host) => {
                let error =
                    format!("host name {host} is not allowed: use localhost or an IP address");
                Err(refusal(StatusCode::FORBIDDEN, error))
            }
            _ => Ok(()),
        }
    }

    async fn log_in(&self, credentials: Option<Credentials>) -> Result<UserSession, Refusal> {
        let Self { server, address, .. } = *self;
        let (user, password) = match &credentials {
            Some(Credentials::Password { user, password }) => (user.as_str(), password.reveal()),
            _ if !server.authentication.needs_password() => ("", ""),
            _ => {
                let error =
                    "authentication required (HTTP Basic): send your Kafka username and password";
                return Err(refusal(StatusCode::UNAUTHORIZED, error));
            }
        };

        let client = match server.authentication.log_in(user, password, address).await {
            Ok(Login::Accepted(client)) => client,
            Ok(Login::Refused { reason, remedy }) => {
                let error = format!("user {user} may not connect from {address}, because {reason}");
                let hint = Some(format!("connect from another address, or {remedy}"));
                return Err(Refusal(StatusCode::FORBIDDEN, Problem { error, hint }));
            }
            Err(error) if error.is_retriable() => return Err(SqlError::from(error).into()),
            Err(error) => {
                tracing::info!(%error, ?user, %address, "authentication failed");
                let error = format!("authentication failed for user {user}: {error}");
                return Err(refusal(StatusCode::UNAUTHORIZED, error));
            }
        };
        client.refresh_topics([], false).await.map_err(SqlError::from)?;

        let executor = server.executor(&client, user, server.settings.clone())?;
        Ok(UserSession { credentials, client, executor, queries: HashMap::new() })
    }
}

impl UserSession {
    async fn get(&mut self, topic: &str, key: &str) -> Result<KeyReport, SqlError> {
        let now_ms = self.client.env().clock.monotonic().as_millis();
        self.queries.retain(|_, (_, made_ms)| now_ms < *made_ms + QUERY_AGE_MAX_MS);
        let (query, made_ms) = match self.queries.remove(topic) {
            Some(known) => known,
            None => (KeyQuery::new(&mut self.executor, topic).await?, now_ms),
        };

        let report = query.run(&mut self.executor, key).await?;
        if !query.is_provisional && self.queries.len() < QUERIES_MAX {
            self.queries.insert(topic.to_owned(), (query, made_ms));
        }
        Ok(report)
    }
}
