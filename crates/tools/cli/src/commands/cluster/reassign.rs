//! The commands that reassign partitions: `keld cluster drain`, `undrain` and `rebalance`, and
//! `keld topic set-replication-factor`.

use std::num::{NonZeroU64, NonZeroUsize};
use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanDuration};
use keld_client::Admin;
use keld_env::Env;
use keld_ops::cluster::drain_and_rebalance::{DrainRequest, PlanReport, ReassignmentPlan};
use keld_ops::cluster::{ExecutionReport, balancer, drained_and_demoted, replication_factor};
use keld_ops::command_error::Outcome;
use keld_ops::shared_arguments::topic_name;
use keld_ops::text_formatting::plural;
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::progress::TerminalMonitor;
use keld_terminal::stdio::Terminal;
use keld_types::BrokerId;
use serde_json::json;

use crate::commands::{Connect, OutputArgs};

const DRAIN_EXAMPLES: &str = "\
Examples:
  keld cluster drain 3 --dry-run
  keld cluster drain 4 5 --throttle 50000000
  keld cluster drain 3 --leaders-only        # before maintenance

After an interruption, run the command again to resume.
While self-balancing is on, it executes the drain with its adaptive throttle, unless --throttle is given.
The brokers stay marked as drained: self-balancing does not fill them, and new topics avoid them.
To use one again: keld cluster undrain 3";

const REBALANCE_EXAMPLES: &str = "\
Examples:
  keld cluster rebalance                       # show the plan
  keld cluster rebalance --execute --throttle 50000000
  keld cluster rebalance --advised --execute   # the plan of self-balancing

The plan spreads replicas over racks, then evens out bytes, leaders and replica counts with few
moves. It also fills drained brokers, unless --advised is given. Every partition keeps its
replication factor. After an interruption, run the command again to resume.";

const FACTOR_EXAMPLES: &str = "\
Examples:
  keld topic set-replication-factor orders 3 --dry-run
  keld topic set-replication-factor orders 3 --throttle 50000000

New replicas go to unused racks first. The factor cannot be lowered below the topic's
min.insync.replicas. After an interruption, run the command again to resume.";

#[derive(Debug, Args)]
#[command(after_help = DRAIN_EXAMPLES)]
pub(in crate::commands) struct Drain {
    /// Broker IDs. The replicas of a broker that is down are rebuilt on others.
    #[arg(required = true)]
    node: Vec<i32>,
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
    /// Use the plan of self-balancing, which also knows traffic and dead and drained brokers.
    #[arg(long)]
    advised: bool,
    /// Replication throttle in bytes per second per broker.
    #[arg(long, value_name = "BYTES")]
    throttle: Option<NonZeroU64>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

#[derive(Debug, Args)]
pub(in crate::commands) struct Undrain {
    /// Broker IDs.
    #[arg(required = true)]
    node: Vec<i32>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = FACTOR_EXAMPLES)]
pub(in crate::commands) struct SetReplicationFactor {
    /// Topic name.
    topic: String,
    /// New number of replicas per partition.
    factor: NonZeroUsize,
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

pub(super) async fn drain(terminal: &mut Terminal, env: &Env, drain: Drain) -> Outcome {
    let Drain { node, leaders_only, throttle, dry_run, connect, shown } = drain;
    let (admin, form) = (connect.admin(env)?, shown.form());
    let brokers = node.into_iter().map(BrokerId::new).collect();
    let request = DrainRequest { brokers, leaders_only, throttle };
    let mut plan = ReassignmentPlan::drain(&admin, &request).await?;
    let mut delegated = None;
    if !dry_run {
        if let Err(failure) = request.mark(&admin).await {
            terminal.error(format!(
                "note: cannot mark the brokers as drained, so self-balancing may fill them again: {}",
                failure.message()
            ));
        } else if !leaders_only && throttle.is_none() && !plan.is_empty() {
            let monitor = &mut TerminalMonitor::new(terminal, env);
            delegated =
                balancer::await_drain(&admin, &request.brokers, plan.report().bytes, monitor).await;
        }
        // Self-balancing may have started moves until it saw the marks.
        request.cancel_incoming(&admin).await?;
        plan = ReassignmentPlan::drain(&admin, &request).await?;
    }
    if let Some(report) = delegated.filter(|_| plan.is_empty()) {
        print_execution(terminal, form, &report);
    } else if dry_run || !plan.has_work() {
        print_plan(terminal, form, &plan.report());
    } else {
        execute(terminal, &admin, &plan, form).await?;
    }
    if form == OutputFormat::Table && (!dry_run || plan.is_empty()) {
        for node in request.brokers {
            terminal.line(match leaders_only {
                true => format!("broker {node} leads no partition that has another in-sync replica"),
                false => format!(
                    "broker {node} holds no replicas: stop it, then run `keld kafka-cluster unregister --bootstrap-server HOST:PORT --id {node}`; if it is also a quorum voter, run `kafka-metadata-quorum remove-controller` first"
                ),
            });
        }
    }
    Ok(())
}

pub(super) async fn undrain(terminal: &mut Terminal, env: &Env, verb: Undrain) -> Outcome {
    let brokers = verb.node.into_iter().map(BrokerId::new).collect();
    let report = drained_and_demoted::undrain(&verb.connect.admin(env)?, &brokers).await?;
    verb.shown.done(terminal, &report.done);
    Ok(())
}

pub(super) async fn rebalance(terminal: &mut Terminal, env: &Env, verb: Rebalance) -> Outcome {
    let (admin, form) = (verb.connect.admin(env)?, verb.shown.form());
    let plan = match verb.advised {
        true => ReassignmentPlan::advised(&admin, verb.throttle).await?,
        false => ReassignmentPlan::rebalance(&admin, verb.throttle).await?,
    };
    if plan.is_empty() && form == OutputFormat::Table {
        terminal.line(match plan.report().notes.is_empty() {
            true => "replicas and leaders are balanced: nothing to do",
            false => "no move would balance the brokers any further: nothing to do",
        });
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

pub(in crate::commands) async fn set_replication_factor(
    terminal: &mut Terminal,
    env: &Env,
    verb: SetReplicationFactor,
) -> Outcome {
    let SetReplicationFactor { topic, factor, throttle, dry_run, connect, shown } = verb;
    let (topic, admin, form) = (topic_name(&topic)?, connect.admin(env)?, shown.form());
    let plan = replication_factor::plan(&admin, &topic, factor, throttle).await?;
    if dry_run || !plan.has_work() {
        print_plan(terminal, form, &plan.report());
    } else {
        connect.confirm(terminal, &format!("set the replication factor of {topic} to {factor}"))?;
        execute(terminal, &admin, &plan, form).await?;
    }
    if form == OutputFormat::Table && (!dry_run || plan.is_empty()) {
        terminal.line(format!("topic {topic} has replication factor {factor}"));
    }
    Ok(())
}

async fn execute(
    terminal: &mut Terminal,
    admin: &Admin,
    plan: &ReassignmentPlan,
    form: OutputFormat,
) -> Outcome {
    let planned = plan.report();
    print_notes(terminal, &planned);
    if form == OutputFormat::Table {
        terminal.line(summary(&planned));
        terminal.flush();
    }
    let report =
        plan.execute(admin, &mut TerminalMonitor::new(terminal, admin.client().env())).await?;
    print_execution(terminal, form, &report);
    report.outcome()
}

fn print_execution(terminal: &mut Terminal, form: OutputFormat, report: &ExecutionReport) {
    if form == OutputFormat::Json {
        terminal.report(report);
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
}

/// Prints a reassignment plan as a table with one row per partition change.
fn print_plan(terminal: &mut Terminal, form: OutputFormat, plan: &PlanReport) {
    if form == OutputFormat::Json {
        return terminal.report(plan);
    }
    let mut rows =
        ReportTable::new(&["partition", "change", "from", "to", "bytes", "time", "reason"]);
    for change in plan.leaders.iter().chain(&plan.moves) {
        let time = Duration::from_secs(change.bytes.div_ceil(plan.bytes_per_second));
        let (kind, time) = match change.copies() {
            0 if change.to.len() < change.from.len() => ("remove", "immediate".to_owned()),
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
            json!(change.reason),
        ]);
    }
    if !rows.is_empty() {
        rows.print(terminal, form);
        terminal.line(summary(plan));
    }
    print_notes(terminal, plan);
}

fn print_notes(terminal: &mut Terminal, plan: &PlanReport) {
    for note in &plan.notes {
        terminal.error(format!("note: {note}"));
    }
}

/// Summarizes a reassignment plan in one line: the replicas and bytes to copy, the estimated
/// duration and the preferred leader changes.
fn summary(plan: &PlanReport) -> String {
    let changes = || plan.leaders.iter().chain(&plan.moves);
    let reordered = changes().filter(|it| it.copies() == 0 && it.from.first() != it.to.first());
    format!(
        "{} to copy, {}; about {} at {} {}/s per broker; {}",
        plural(changes().map(|change| change.copies()).sum::<usize>(), "replica"),
        HumanBytes(plan.bytes),
        HumanDuration(Duration::from_secs(plan.seconds)),
        if plan.throttled { "the throttle of" } else { "an assumed" },
        HumanBytes(plan.bytes_per_second),
        plural(reordered.count(), "preferred leader change"),
    )
}
