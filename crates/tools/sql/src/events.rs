//! Runs a statement for the console, and prints its result as server-sent events.
//!
//! The events are `columns`, then `rows` or `export`, with `progress` between them, then `summary`
//! and `end`. `trouble` replaces the rest if the statement fails.

use std::sync::atomic::Ordering;
use std::time::Duration;

use datafusion::arrow::datatypes::{DataType, Field};
use keld_client::Env;
use keld_command::sql_process::STATEMENT_VARIABLE;
use keld_sql_engine::{ErrorKind, Result, Rows, statement};
use keld_terminal::sql_arguments::SqlFormat;
use keld_terminal::stdio::Terminal;
use serde_json::{Value, json};

use crate::executor::{Executor, Response};
use crate::memory_guard;
use crate::output::{Cells, ResultEncoder};

/// The most that the page displays. An export has no limit.
const DISPLAYED_ROWS_MAX: usize = 1000;
const DISPLAYED_BYTES_MAX: usize = 8 << 20;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

fn send(terminal: &mut Terminal, event: &str, data: &Value) {
    terminal.write(format!("event: {event}\ndata: {data}\n\n").as_bytes());
    terminal.flush();
}

pub(crate) async fn run(
    mut executor: Executor,
    format: SqlFormat,
    env: &Env,
    terminal: &mut Terminal,
) {
    terminal.keep_redirected_output_exact();
    let started = env.clock.monotonic();
    let result = async {
        let mut rows = start(&mut executor).await?;
        let (count, is_truncated) = send_rows(&mut rows, format, terminal).await?;
        let (elapsed_ms, notices) =
            ((env.clock.monotonic() - started).as_millis(), rows.progress().notices());
        Result::<_>::Ok(
            json!({ "rows": count, "is_truncated": is_truncated, "elapsed_ms": elapsed_ms, "notices": notices }),
        )
    };
    match result.await {
        Ok(summary) => {
            send(terminal, "summary", &summary);
            send(terminal, "end", &json!({}));
        }
        Err(error) => {
            send(terminal, "trouble", &json!({ "error": error.message, "hint": error.hint }))
        }
    }
}

/// Ends the process if it outgrows its memory limit, because the console's queries run on a broker's
/// host.
pub(crate) fn guard_memory(memory_limit_mib: u32) {
    let Some(mib_max) = memory_guard::wait_for_excess(memory_limit_mib, || 0) else { return };
    let error = format!("the query needs more than {mib_max} MiB of memory");
    let trouble = json!({ "error": error, "hint": "run it with `keld sql`" });
    send(&mut Terminal::process(), "trouble", &trouble);
    std::process::exit(1);
}

/// Runs the statements, of which only the last may return rows.
async fn start(executor: &mut Executor) -> Result<Rows> {
    let statements = statement::parse(&std::env::var(STATEMENT_VARIABLE).unwrap_or_default())?;
    for (index, statement) in statements.iter().enumerate() {
        let context = executor.session.begin();
        match executor.execute(&context, statement).await? {
            Response::Rows(rows) if rows.is_endless() => {
                return Err(ErrorKind::Unsupported
                    .error("the console shows only complete results")
                    .with_hint("run SUBSCRIBE with `keld sql`"));
            }
            Response::Rows(rows) if index + 1 == statements.len() => return Ok(rows),
            Response::Rows(_) => break,
            Response::Done(_) => {}
        }
    }
    Err(ErrorKind::Invalid.error("enter one query, optionally after SET or WAIT FOR"))
}

/// Returns the number of rows that were sent, and whether there are more.
async fn send_rows(
    rows: &mut Rows,
    format: SqlFormat,
    terminal: &mut Terminal,
) -> Result<(usize, bool)> {
    let schema = rows.schema();
    send(terminal, "columns", &schema.fields().iter().map(|field| column(field)).collect());
    let mut export =
        (format != SqlFormat::Table).then(|| ResultEncoder::new(&schema, format)).transpose()?;
    let (mut count, mut bytes) = (0, 0);
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        let batch = tokio::select! {
            batch = rows.next() => batch?,
            _ = ticks.tick() => {
                send(terminal, "progress", &progress(rows));
                continue;
            }
        };
        let Some(batch) = batch else { break };
        if let Some(encoder) = &mut export {
            count += batch.num_rows();
            send(terminal, "export", &String::from_utf8_lossy(&encoder.push(&batch)?).into());
            continue;
        }
        let (mut cells, mut shown) = (Cells::new(&batch)?, Vec::new());
        while shown.len() < batch.num_rows()
            && count < DISPLAYED_ROWS_MAX
            && bytes < DISPLAYED_BYTES_MAX
        {
            let row = cells.row(shown.len())?;
            (count, bytes) =
                (count + 1, bytes + row.iter().flatten().map(String::len).sum::<usize>());
            shown.push(row);
        }
        send(terminal, "rows", &json!(shown));
        if shown.len() < batch.num_rows() {
            return Ok((count, true));
        }
    }
    if let Some(encoder) = export {
        send(terminal, "export", &String::from_utf8_lossy(&encoder.finish()?).into());
    }
    Ok((count, false))
}

fn column(field: &Field) -> Value {
    let kind = match field.data_type() {
        DataType::Timestamp(..) | DataType::Date32 => "time",
        other if other.is_numeric() => "number",
        _ => "text",
    };
    json!({ "name": field.name(), "kind": kind })
}

fn progress(rows: &Rows) -> Value {
    let counters = rows.progress();
    let [read, all, bytes] = [&counters.offsets_read, &counters.offsets, &counters.bytes]
        .map(|it| it.load(Ordering::Relaxed));
    json!({ "offsets_read": read, "offsets": all, "bytes": bytes })
}
