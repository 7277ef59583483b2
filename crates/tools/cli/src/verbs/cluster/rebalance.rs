//! `keld cluster rebalance`: balances replicas and leaders across brokers.

use std::collections::BTreeSet;

use clap::Args;
use keld_env::Env;
use keld_types::BrokerId;

use super::drain::under_way;
use super::execute::PlanExecutor;
use super::plan::{self, Layout};
use super::report::{self, Plan};
use super::survey::Survey;
use crate::verbs::{Connect, Shown};
use keld_ops::failure::Outcome;
use keld_terminal::console::Terminal;
use keld_terminal::output::Form;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  keld cluster rebalance                       # shows what would be moved\n  keld cluster rebalance --execute --throttle 50000000\n\nReplicas go from brokers that hold much, by number and by bytes, to brokers that hold little, with\nas few moves as that takes; every partition keeps its number of replicas and of racks.\nRun it again after an interruption: it goes on where it was."
)]
pub(in crate::verbs) struct Rebalance {
    /// Show the plan without executing it (the default).
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Execute the plan.
    #[arg(long)]
    execute: bool,
    /// Replication throttle in bytes per second per broker.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, rebalance: Rebalance) -> Outcome {
    let admin = rebalance.connect.admin(env)?;
    let form = rebalance.shown.form();
    let survey = Survey::take(&admin).await?;
    survey.check_for_planning()?;
    let layout = Layout::of(&survey);
    let begun = under_way(&survey, |_| true);
    let mut plan =
        Plan { layout: &layout, leaders: Vec::new(), moves: begun, throttle: rebalance.throttle };
    let moving: BTreeSet<_> = plan.moves.iter().map(|change| change.partition.clone()).collect();
    // A partition that is already being reassigned is left to the next run.
    let fresh = plan::rebalance(&layout);
    plan.moves.extend(fresh.into_iter().filter(|change| !moving.contains(&change.partition)));
    if plan.is_empty() && form == Form::Table {
        console.line("the brokers hold and lead about as much each: nothing to do");
    }
    if !rebalance.execute {
        plan.print(console, form);
        if !plan.is_empty() && form == Form::Table {
            console.line("nothing was changed; `--execute` does it");
        }
        return Ok(());
    }
    if plan.is_empty() && rebalance.throttle.is_none() {
        if form == Form::Json {
            plan.print(console, form);
        }
        return Ok(());
    }
    if form == Form::Table {
        console.line(plan.summary());
        console.flush();
    }
    let living = survey.brokers.iter().filter(|(_, broker)| !broker.is_fenced);
    let living: BTreeSet<BrokerId> = living.map(|(id, _)| *id).collect();
    let carrier = PlanExecutor { env, admin: &admin, living, throttle: rebalance.throttle };
    let carried = carrier.carry(console, &plan.moves).await?;
    report::outcome(console, form, &carried)
}
