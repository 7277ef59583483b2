//! Runs a SQL query in a `keld-sql` child process, and forwards its server-sent events.
//!
//! The child reaches the brokers through the caller's connections (`keld_ops::sql_tunnel`), so the
//! caller's ACLs and quotas apply. It is read-only, and is killed when the browser disconnects.

use std::io;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use keld_client::Client;
use keld_ops::sql_child::{self, ChildOutput};
use keld_ops::sql_process::{self, STATEMENT_VARIABLE};
use serde_json::{Map, Value};
use tokio::io::AsyncBufReadExt as _;
use tokio::sync::mpsc;

use crate::endpoint_definition::Params;
use crate::http_error::HttpError;
use crate::record_streaming::{BUFFERED_EVENTS_MAX, event, event_response};
use crate::runtime::ConsoleRuntime;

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
    command.args(["--timeout", TIMEOUT_SECONDS]);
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
            ended = sql_child::run(command, &client, &[], |output| forward(output, &events)) => ended,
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

/// Forwards the child's events, up to the last one.
async fn forward(mut output: ChildOutput, events: &mpsc::Sender<Bytes>) -> io::Result<()> {
    let mut next = Vec::new();
    while output.read_until(b'\n', &mut next).await? > 0 {
        if next.ends_with(b"\n\n") {
            let is_last = next.starts_with(b"event: end") || next.starts_with(b"event: trouble");
            if events.send(std::mem::take(&mut next).into()).await.is_err() || is_last {
                return Ok(());
            }
        }
    }
    Err(io::Error::other("it exited before the query was complete; see the node's log"))
}
