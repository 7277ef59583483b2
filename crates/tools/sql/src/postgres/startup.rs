//! The start of a connection: TLS, authentication, and cancel requests.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use keld_client::Client;
use keld_sql_engine::{Result, Settings};
use pgwire::api::{ClientInfo as _, PgWireConnectionState};
use pgwire::messages::startup::{
    Authentication, BackendKeyData, ParameterStatus, SecretKey, Startup,
};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::{JoinSet, unconstrained};

use super::authentication::{Login, rejected};
use super::connection::Connection;
use super::socket::Socket;
use super::{SESSIONS_MAX, Server, http};
use crate::executor::Executor;

/// The time within which a client must have authenticated.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings that PostgreSQL reports to every client.
const REPORTED: [&str; 8] = [
    "server_version",
    "server_encoding",
    "client_encoding",
    "DateStyle",
    "IntervalStyle",
    "TimeZone",
    "integer_datetimes",
    "standard_conforming_strings",
];

/// A session's entry in [`Server::sessions`], which dropping removes.
struct Registration<'s> {
    server: &'s Server,
    key: (i32, i32),
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.server.sessions().remove(&self.key);
    }
}

/// Serves one connection to its end.
pub(super) async fn serve(server: &Server, stream: TcpStream) -> io::Result<()> {
    let mut first = [0];
    tokio::time::timeout(STARTUP_TIMEOUT, stream.peek(&mut first)).await??;
    if http::is_http(server, first[0]) {
        return Box::pin(http::serve(server, stream, first[0])).await;
    }

    let stream = stream.into_std()?;
    let (watcher, stream) =
        (TcpStream::from_std(stream.try_clone()?)?, TcpStream::from_std(stream)?);
    let started = tokio::time::timeout(STARTUP_TIMEOUT, start(server, stream)).await;
    let Some((mut socket, executor, client, key)) = started.map_err(io::Error::other)?? else {
        return Ok(());
    };
    let (cancel, _registration) = (Arc::new(Notify::new()), Registration { server, key });
    let is_admitted = {
        let mut sessions = server.sessions();
        sessions.len() < SESSIONS_MAX && sessions.insert(key, Arc::clone(&cancel)).is_none()
    };
    if !is_admitted {
        return socket
            .refuse("53300", format!("the server already has {SESSIONS_MAX} sessions"))
            .await;
    }
    socket.send(Backend::Authentication(Authentication::Ok)).await?;
    for name in REPORTED {
        let value = executor.session.settings.show(&name.to_lowercase()).unwrap_or_default();
        socket.send(Backend::ParameterStatus(ParameterStatus::new(name.to_owned(), value))).await?;
    }
    socket.send(Backend::BackendKeyData(BackendKeyData::new(key.0, SecretKey::I32(key.1)))).await?;

    // A task of its own, because a busy query would starve it.
    let mut rejection = JoinSet::new();
    if server.authentication.needs_password() {
        rejection.spawn(rejected(client));
    }
    let mut connection = Connection::new(socket, executor);
    tokio::select! {
        biased;
        Some(_) = unconstrained(rejection.join_next()) => {}
        ended = connection.run(&cancel, &server.exit_reason, &watcher) => return ended,
    }

    let mut socket = connection.into_socket();
    let message =
        "terminating connection because the password was changed or deleted: log in again";
    let refused = socket.refuse("28P01", message.to_owned());
    tokio::time::timeout(STARTUP_TIMEOUT, refused).await.map_err(io::Error::other)?
}

/// Returns `None` after a cancel request, and after sending a fatal error.
async fn start(
    server: &Server,
    stream: TcpStream,
) -> io::Result<Option<(Socket, Executor, Client, (i32, i32))>> {
    let mut socket = Socket::negotiate(stream, server.tls.as_ref()).await?;
    let startup = match socket.receive().await? {
        Some(Frontend::Startup(startup)) => startup,
        Some(Frontend::CancelRequest(request)) => {
            let key = request.secret_key.as_i32().map(|secret| (request.pid, secret));
            key.and_then(|key| server.sessions().get(&key).cloned())
                .inspect(|it| it.notify_waiters());
            return Ok(None);
        }
        _ => return Ok(None),
    };
    pgwire::api::auth::protocol_negotiation(&mut socket.framed, &startup)
        .await
        .map_err(io::Error::other)?;
    socket.framed.set_state(PgWireConnectionState::AuthenticationInProgress);
    let peer = socket.framed.socket_addr();
    if server.tls.is_some() && !socket.framed.is_secure() && !peer.ip().to_canonical().is_loopback()
    {
        return socket
            .refuse("28000", "this server requires TLS: set sslmode=require".to_owned())
            .await
            .map(|()| None);
    }
    let (user, mut password) =
        (startup.parameters.get("user").map_or("", String::as_str), String::new());
    if server.authentication.needs_password() {
        socket.send(Backend::Authentication(Authentication::CleartextPassword)).await?;
        socket.flush().await?;
        let Some(Frontend::PasswordMessageFamily(message)) = socket.receive().await? else {
            return Ok(None);
        };
        password = message.into_password().map_err(io::Error::other)?.password;
    }
    let address = peer.ip().to_canonical();
    let client = match server.authentication.log_in(user, &password, address).await {
        Ok(Login::Accepted(client)) => client,
        Ok(Login::Refused { reason, remedy }) => {
            tracing::info!(%reason, ?user, %peer, "an ACL restricts the client's address");
            let message = format!(
                "user {user} may not connect from {address}, because {reason}: connect from \
                 another address, or {remedy}"
            );
            return socket.refuse("28000", message).await.map(|()| None);
        }
        Err(error) => {
            tracing::info!(%error, ?user, %peer, "authentication failed");
            let code = if error.is_retriable() { "08006" } else { "28P01" };
            return socket
                .refuse(code, format!("authentication failed for user {user}: {error}"))
                .await
                .map(|()| None);
        }
    };
    let random = client.env().random.next_u64();
    let mut settings = server.settings.clone();
    match apply_parameters(&startup, &mut settings)
        .and_then(|()| server.executor(&client, user, settings))
    {
        Ok(executor) => {
            socket.framed.set_state(PgWireConnectionState::ReadyForQuery);
            let key = ((random >> 33) as i32, random as i32);
            Ok(Some((socket, executor, client, key)))
        }
        Err(error) => socket.refuse(error.kind.code(), error.message).await.map(|()| None),
    }
}

/// Applies the settings of the startup message, including those in `options=-c name=value`.
fn apply_parameters(startup: &Startup, settings: &mut Settings) -> Result<()> {
    for (name, value) in &startup.parameters {
        match name.to_lowercase().as_str() {
            // The server reports its own values for these, as PostgreSQL does when it cannot use
            // the client's. JDBC always sends the time zone of its host.
            "user" | "database" | "timezone" | "client_encoding" => {}
            "options" => {
                for option in value
                    .split_whitespace()
                    .map(|it| it.trim_start_matches("-c").trim_start_matches("--"))
                {
                    if !option.is_empty() {
                        let (name, value) = option.split_once('=').unwrap_or((option, ""));
                        settings.set(&name.to_lowercase(), Some(value))?;
                    }
                }
            }
            name if name.starts_with("_pq_.") => {}
            name => settings.set(name, Some(value))?,
        }
    }
    Ok(())
}
