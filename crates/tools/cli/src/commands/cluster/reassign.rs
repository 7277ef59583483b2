//! `keld cluster drain` and `keld cluster rebalance`.

use std::num::NonZeroU64;
use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanDuration};
use keld_client::Admin;
use keld_env::Env;
use keld_ops::cluster::drain_and_rebalance::{DrainRequest, PlanReport, ReassignmentPlan};
use keld_ops::command_error::Outcome;
use keld_ops::text::plural;
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::progress::TerminalMonitor;
use keld_terminal::stdio::Terminal;
use keld_types::BrokerId;
use serde_json::json;

use crate::commands::{Connect, OutputArgs};

const DRAIN_EXAMPLES: &str = "\
Examples:
  keld cluster drain 3 --dry-run
  keld cluster drain 3 --throttle 50000000
  keld cluster drain 3 --leaders-only        # before maintenance

After an interruption, run the command again to resume.
New replicas can still be assigned to the broker until it is stopped, unless its server.properties
has `cordoned.log.dirs=*`. To move replicas back: keld cluster rebalance --execute";

const REBALANCE_EXAMPLES: &str = "\
Examples:
  keld cluster rebalance                       # show the plan
  keld cluster rebalance --execute --throttle 50000000

The plan evens out replica counts and bytes with as few moves as possible. Every partition keeps its
replication factor and its number of racks. After an interruption, run the command again to resume.";

#[derive(Debug, Args)]
#[command(after_help = DRAIN_EXAMPLES)]
pub(in crate::commands) struct Drain {
    /// Broker ID. If the broker is down, its replicas are rebuilt on others.
    node: i32,
    /// Move only the leaders. No data is copied.
    #[arg(long)]
    leaders_only: bool,
    /// Replication throttle in bytes per second per broker.
    #[arg(long, value_name = "BYTES")]
    throttle: Option<NonZeroU64>,
    /// Show the plan and its estimated duration without executing it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = REBALANCE_EXAMPLES)]
pub(in crate::commands) struct Rebalance {
    /// Show the plan without executing it (the default).
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Execute the plan.
    #[arg(long)]
    execute: bool,
    /// Replication throttle in bytes per second per broker.
    #[arg(long, value_name = "BYTES")]
    throttle: Option<NonZeroU64>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn drain(terminal: &mut Terminal, env: &Env, drain: Drain) -> Outcome {
    let Drain { node, leaders_only, throttle, dry_run, connect, shown } = drain;
    let (admin, form) = (connect.admin(env)?, shown.form());
    let request = DrainRequest { broker: BrokerId::new(node), leaders_only, throttle };
    let plan = ReassignmentPlan::drain(&admin, request).await?;
    if dry_run || !plan.has_work() {
        print_plan(terminal, form, &plan.report());
    } else {
        execute(terminal, &admin, &plan, form).await?;
    }
    if form == OutputFormat::Table && (!dry_run || plan.is_empty()) {
        terminal.line(match leaders_only {
            true => format!("broker {node} leads no partition that has another in-sync replica"),
            false => format!(
                "broker {node} holds no replicas: stop it, then run `kafka-cluster unregister --id {node}`; if it is also a quorum voter, run `kafka-metadata-quorum remove-controller` first"
            ),
        });
    }
    Ok(())
}

pub(super) async fn rebalance(terminal: &mut Terminal, env: &Env, verb: Rebalance) -> Outcome {
    let (admin, form) = (verb.connect.admin(env)?, verb.shown.form());
    let plan = ReassignmentPlan::rebalance(&admin, verb.throttle).await?;
    if plan.is_empty() && form == OutputFormat::Table {
        terminal.line("replicas and leaders are balanced: nothing to do");
    }
    if verb.execute && plan.has_work() {
        return execute(terminal, &admin, &plan, form).await;
    }
    print_plan(terminal, form, &plan.report());
    if !plan.is_empty() && form == OutputFormat::Table {
        terminal.line("nothing was changed; add --execute to apply this plan");
    }
    Ok(())
}

async fn execute(
    terminal: &mut Terminal,
    admin: &Admin,
    plan: &ReassignmentPlan,
    form: OutputFormat,
) -> Outcome {
    if form == OutputFormat::Table {
        terminal.line(summary(&plan.report()));
        terminal.flush();
    }
    let report =
        plan.execute(admin, &mut TerminalMonitor::new(terminal, admin.client().env())).await?;
    if form == OutputFormat::Json {
        terminal.report(&report);
    } else {
        terminal.line(format!(
            "{} changed, {} copied in {:.1} s",
            plural(report.moved, "partition"),
            HumanBytes(report.bytes),
            report.took.as_secs_f64()
        ));
        for (partition, reason) in &report.failed {
            terminal.error(format!("{partition}: {reason}"));
        }
    }
    report.outcome()
}

/// Prints one row per change.
fn print_plan(terminal: &mut Terminal, form: OutputFormat, plan: &PlanReport) {
    if form == OutputFormat::Json {
        return terminal.report(plan);
    }
    let mut rows = ReportTable::new(&["partition", "change", "from", "to", "bytes", "time"]);
    for change in plan.leaders.iter().chain(&plan.moves) {
        let time = Duration::from_secs(change.bytes.div_ceil(plan.bytes_per_second));
        let (kind, time) = match change.copies() {
            0 => ("leader", "immediate".to_owned()),
            _ => ("move", HumanDuration(time).to_string()),
        };
        rows.push(vec![
            json!(format!("{}-{}", change.topic, change.partition)),
            json!(kind),
            json!(change.from),
            json!(change.to),
            json!(HumanBytes(change.bytes).to_string()),
            json!(time),
        ]);
    }
    if !rows.is_empty() {
        rows.print(terminal, form);
        terminal.line(summary(plan));
    }
}

/// A one-line summary of the data volume and estimated duration.
fn summary(plan: &PlanReport) -> String {
    let copies = || plan.leaders.iter().chain(&plan.moves).map(|change| change.copies());
    format!(
        "{} to copy, {}; about {} at {} {}/s per broker; {}",
        plural(copies().sum::<usize>(), "replica"),
        HumanBytes(plan.bytes),
        HumanDuration(Duration::from_secs(plan.seconds)),
        if plan.throttled { "the throttle of" } else { "an assumed" },
        HumanBytes(plan.bytes_per_second),
        plural(copies().filter(|copies| *copies == 0).count(), "preferred leader change"),
    )
}
