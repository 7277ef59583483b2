//! `keld cluster balancer`: the status and the mode of self-balancing.

use clap::Args;
use keld_client::Admin;
use keld_env::Env;
use keld_ops::cluster::balancer::{BalancerState, BalancerStatus, Problem, requests};
use keld_ops::cluster::drain_and_rebalance::PlannedChange;
use keld_ops::command_error::Outcome;
use keld_ops::text_formatting::human_bytes;
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::stdio::Terminal;
use serde_json::json;

use crate::commands::watch::Watch;
use crate::commands::{Connect, OutputArgs};

const EXAMPLES: &str = "\
Examples:
  keld cluster balancer            # the state, each broker's load and the plan
  keld cluster balancer --watch
  keld cluster balancer on         # execute the plans from now on

To execute the advised plan once: keld cluster rebalance --advised --execute";

/// The maximum number of partition moves that one table of the text output lists. JSON output lists
/// more.
const ROWS_MAX: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::commands) struct Balancer {
    /// Set the mode. `advise` plans, `on` also executes, and `off` does neither.
    #[arg(value_parser = ["off", "advise", "on"], conflicts_with = "watch")]
    mode: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
    #[command(flatten)]
    watch: Watch,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: Balancer) -> Outcome {
    let admin = verb.connect.admin(env)?;
    if let Some(mode) = verb.mode {
        verb.connect.confirm(terminal, &format!("set self-balancing to {mode}"))?;
        verb.shown.done(terminal, &requests::set_mode(&admin, &mode).await?.done);
        return Ok(());
    }
    let mut watching = verb.watch.start(terminal, env)?;
    loop {
        let answer = show(terminal, &admin, verb.shown.form()).await;
        if let Some(outcome) = watching.end(terminal, answer).await {
            return outcome;
        }
    }
}

async fn show(terminal: &mut Terminal, admin: &Admin, form: OutputFormat) -> Outcome {
    let status = requests::status(admin).await?;
    match form {
        OutputFormat::Json => terminal.report(&status),
        _ => print_status(terminal, form, &status),
    }
    Ok(())
}

fn print_status(terminal: &mut Terminal, form: OutputFormat, status: &BalancerStatus) {
    let BalancerStatus { mode, elected, message, .. } = status;
    terminal.line(format!("mode {mode}, on broker {elected}: {message}"));
    if let Some(rate) = status.throttle {
        let latency = status.produce_p99_ms.zip(status.baseline_p99_ms);
        let latency =
            latency.map(|(now, usual)| format!("; produce p99 {now} ms, usually {usual} ms"));
        terminal.line(format!(
            "throttle {}/s per broker{}",
            human_bytes(rate),
            latency.unwrap_or_default()
        ));
    }
    let mut rows =
        ReportTable::new(&["broker", "rack", "state", "disk", "replicas", "leaders", "traffic"]);
    for load in &status.brokers {
        rows.push(vec![
            json!(load.broker),
            json!(load.rack),
            json!(load.state),
            json!(load.disk_bytes.map(human_bytes)),
            json!(load.replicas),
            json!(load.leaders),
            json!(load.bytes_per_second.map(|rate| format!("{}/s", human_bytes(rate)))),
        ]);
    }
    if !rows.is_empty() {
        terminal.line("");
        rows.print(terminal, form);
    }
    let recent: Vec<PlannedChange> = status.recent.iter().map(|it| it.change.clone()).collect();
    let finished =
        usize::try_from(status.finished_moves.values().sum::<u64>()).unwrap_or(usize::MAX);
    print_moves(terminal, form, "in flight", &status.moving, status.moving.len());
    print_moves(terminal, form, "planned", &status.plan, status.planned_moves);
    print_moves(terminal, form, "finished, newest first", &recent, finished);
    for Problem { message, remedy, .. } in &status.problems {
        terminal.line(format!("\n{message}\n  fix: {remedy}"));
    }
    if status.state == BalancerState::Advising {
        terminal.line("\nnothing is moved in mode advise: run `keld cluster rebalance --advised --execute`, or `keld cluster balancer on`");
    }
}

fn print_moves(
    terminal: &mut Terminal,
    form: OutputFormat,
    title: &str,
    moves: &[PlannedChange],
    total: usize,
) {
    if moves.is_empty() {
        return;
    }
    let mut rows = ReportTable::new(&["partition", "from", "to", "bytes", "reason"]);
    for change in moves.iter().take(ROWS_MAX) {
        rows.push(vec![
            json!(format!("{}-{}", change.topic, change.partition)),
            json!(change.from),
            json!(change.to),
            json!(human_bytes(change.bytes)),
            json!(change.reason),
        ]);
    }
    terminal.line(format!("\n{title}:"));
    rows.print(terminal, form);
    if total > ROWS_MAX {
        terminal.line(format!("and {} more", total - ROWS_MAX));
    }
}
