//! Runs a SQL query in a `keld-sql` child process, and forwards its server-sent events.
//!
//! The child reaches the brokers through the caller's connections (`keld_ops::sql_tunnel`), so the
//! caller's ACLs and quotas apply. It is read-only, and is killed when the browser disconnects.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use keld_client::Client;
use keld_ops::shared_arguments::joined;
use keld_ops::sql_process::{self, STATEMENT_VARIABLE, SqlProcess};
use keld_ops::sql_tunnel::{self, Tunnel};
use serde_json::{Map, Value};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::mpsc;

use crate::endpoint_definition::Params;
use crate::http_error::HttpError;
use crate::record_streaming::{BUFFERED_EVENTS_MAX, event, event_response};
use crate::runtime::ConsoleRuntime;
use crate::sessions::secret;

/// The memory limit of one query, in MiB. It is low because the query runs on a broker's host.
const MEMORY_LIMIT_MIB: &str = "256";

/// The longest run time of one query, in seconds.
const TIMEOUT_SECONDS: &str = "600";

/// The longest statement, in bytes. Linux limits an environment variable to 128 KiB.
const STATEMENT_BYTES_MAX: usize = 64 << 10;

/// Handles `GET api/sql`.
pub(crate) fn run(
    runtime: &ConsoleRuntime,
    client: &Client,
    params: &Map<String, Value>,
) -> Result<Response, HttpError> {
    let params = Params::parse("sql", &["statement", "export", "skip_bad_records"], params)?;
    let statement: String = params.required("statement")?;
    if statement.len() > STATEMENT_BYTES_MAX || statement.contains('\0') {
        return Err(HttpError::bad_request(format!(
            "`statement` must have at most {STATEMENT_BYTES_MAX} bytes and no NUL character"
        )));
    }
    let mut command = sql_process::command()?;
    command.args(["--events", "--read-only", "--memory-limit", MEMORY_LIMIT_MIB]);
    command.args(["--timeout", TIMEOUT_SECONDS, "-b", &joined(&client.config().bootstrap, ",")]);
    command.arg(format!("-Xclient.id={}", client.config().client_id));
    if let Some(format) = params.optional::<String>("export")? {
        if !["csv", "jsonl"].contains(&&*format) {
            return Err(HttpError::bad_request("`export` must be csv or jsonl"));
        }
        command.args(["--output", &format]);
    }
    if params.optional("skip_bad_records")? == Some(true) {
        command.arg("--skip-bad-records");
    }
    command.env(STATEMENT_VARIABLE, statement);
    runtime.sql_registry.pass_to(&mut command);
    let permit = Arc::clone(&runtime.sql_queries).try_acquire_owned().map_err(|_| {
        let error = "too many SQL queries are running in this console: try again shortly";
        HttpError::new(StatusCode::TOO_MANY_REQUESTS, error)
    })?;
    let (events, received) = mpsc::channel(BUFFERED_EVENTS_MAX);
    let client = client.clone();
    let task = async move {
        let ended = tokio::select! {
            ended = forward(command, &client, &events) => ended,
            () = events.closed() => Ok(()),
        };
        drop(permit);
        if let Err(error) = ended {
            let error = HttpError::unavailable(format!("keld-sql failed: {error}"));
            // Sending fails only if the browser has disconnected.
            events.send(event("trouble", None, &error.json())).await.ok();
        }
    };
    runtime.env.spawn.spawn_on(0, "sql", Box::pin(task));
    Ok(event_response(received))
}

/// Starts the child and forwards its events, up to the last one.
async fn forward(
    mut command: Command,
    client: &Client,
    events: &mpsc::Sender<Bytes>,
) -> io::Result<()> {
    let brokers = keld_transport::protected_later(client.env(), &client.config().protection);
    let tunnel = Tunnel::open(secret().map_err(io::Error::other)?).await?;
    // Unlike a pipe, Tokio can poll a socket without its process support.
    let (output, child_end) = UnixStream::pair()?;
    output.set_nonblocking(true)?;
    command.env(sql_tunnel::VARIABLE, tunnel.variable()).stdout(OwnedFd::from(child_end));
    let _child = SqlProcess::spawn(command)?;
    let mut output = BufReader::new(tokio::net::UnixStream::from_std(output)?);
    let copy = async {
        let mut next = Vec::new();
        while output.read_until(b'\n', &mut next).await? > 0 {
            if next.ends_with(b"\n\n") {
                let is_last =
                    next.starts_with(b"event: end") || next.starts_with(b"event: trouble");
                if events.send(std::mem::take(&mut next).into()).await.is_err() || is_last {
                    return Ok(());
                }
            }
        }
        Err(io::Error::other("it exited before the query was complete; see the node's log"))
    };
    tokio::select! {
        ended = copy => ended,
        error = tunnel.serve(&brokers) => Err(error),
    }
}
