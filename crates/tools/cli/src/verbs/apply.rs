//! `keld apply`: reconciles a cluster's topics, configs, schemas, users, ACLs and quotas with a
//! directory.

mod change;
mod cluster;
mod folder;
mod names;
mod owned;
mod pipes;
mod plan;
mod schemas;
mod setting;
mod unrecognised;
mod users;

use std::path::PathBuf;

use clap::Args;
use keld_env::Env;
use serde_json::json;

use self::change::Change;
use self::cluster::Cluster;
use self::folder::Folder;
use self::plan::{Plan, PlanOptions, plan};
use super::{Connect, Shown};
use crate::CliBackends;
use keld_ops::failure::{Failure, Outcome};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld apply -f cluster --dry-run         # what would change, with a name for this plan
  keld apply -f cluster --plan 5f3a0c1e   # only if it is still that
  keld apply -f cluster --prune           # also remove what no file names

The folder has any of these; of a part that it does not have, it says nothing:
  topics/NAME.properties   partitions=6, replicas=3 and the topic's settings
  brokers.properties       settings of all brokers
  schemas/SUBJECT.avsc     the latest schema (or .json, .proto)
  schemas/SUBJECT.properties   compatibility=FULL, reference.NAME=SUBJECT
  users/NAME.properties    password=env:VARIABLE or file:PATH, rights such as
                           read=topic:orders, group:billing and quotas such as
                           producer_byte_rate=1048576; *.properties: everybody
  clients/ID.properties    quotas of a client id
  pipes/NAME.properties    what `keld pipe create` takes
  classes.properties       what `keld pipe classes` takes
  owned                    what --prune may delete whole, a line each, such as
                           topic:orders.*, user:anna, client:*, subject:*,
                           pipe:*;
                           without this file every topic and nothing else

Any other file stops --prune, except a README, password files and the files of
version control and editors.";

#[derive(Debug, Args)]
pub(super) struct Apply {
    /// Directory with the desired state.
    #[arg(short, long, value_name = "FOLDER")]
    folder: PathBuf,
    /// Delete configs, ACLs, quotas and topics (with their records) that no file declares.
    #[arg(long)]
    prune: bool,
    /// Also overwrite existing secrets, which cannot be read back for comparison.
    #[arg(long)]
    secrets: bool,
    /// Show the changes without applying them.
    #[arg(long)]
    dry_run: bool,
    /// Apply only if the changes still match this plan ID from --dry-run.
    #[arg(long, value_name = "NAME")]
    plan: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(
    console: &mut Terminal,
    env: &Env,
    apply: Apply,
    lent: CliBackends,
) -> Outcome {
    let Apply { folder, prune, secrets, dry_run, plan: agreed, connect, shown } = apply;
    let wanted = Folder::read(&folder)?;
    let unrecognised = unrecognised::entries(&folder, &wanted)?.join(", ");
    if !unrecognised.is_empty() {
        if prune {
            return Err(Failure::failed(format!(
                "nothing was changed: --prune does not run with unrecognised files: {unrecognised}"
            ))
            .with_hint("rename them or move them elsewhere; `keld help apply` lists the names"));
        }
        console.error(format!("warning: unrecognised files are ignored: {unrecognised}"));
    }
    let aim = PlanOptions { prune, secrets };
    let admin = connect.admin(env)?;
    let registry = match wanted.subjects {
        Some(_) => {
            // Fail fast if no broker is reachable.
            admin.describe_cluster(false).await?;
            Some((lent.registry)(env, admin.client().clone()))
        }
        None => None,
    };
    let is_about_pipes = wanted.pipes.is_some() || wanted.classes.is_some();
    let pipes = is_about_pipes.then(|| (lent.pipes)(env, admin.client().clone()));
    let cluster = Cluster { admin, registry, pipes };
    let plan = plan(&wanted, &cluster.look(&wanted).await?, aim)?;
    // Validate every change with the brokers before applying any.
    for change in &plan.changes {
        cluster.carry(change, true).await?;
    }
    if let Some(agreed) = agreed.filter(|agreed| *agreed != plan.id()) {
        plan.changes.iter().for_each(|change| console.error(change.to_string()));
        return Err(Failure::failed(format!(
            "nothing was changed: the cluster or the folder is another one since plan {agreed}"
        ))
        .with_hint(format!("if this is right, too: --plan {}", plan.id())));
    }
    if !dry_run {
        prepare(console, &cluster, (&wanted, aim), &plan, &connect).await?;
    }
    carry_out(console, &cluster, &plan, (dry_run, shown.form())).await?;
    plan.notes.iter().for_each(|note| console.error(note));
    if !plan.left.is_empty() {
        let left = plan.left.join(", ");
        let why = if prune { "not owned" } else { "left as it is without --prune" };
        console.error(format!("in no file, and {why}: {left}"));
    }
    Ok(())
}

/// Checks that all passwords are readable and confirms destructive changes.
async fn prepare(
    console: &mut Terminal,
    cluster: &Cluster,
    (wanted, aim): (&Folder, PlanOptions),
    plan: &Plan,
    connect: &Connect,
) -> Outcome {
    for change in &plan.changes {
        if let Change::Password { password, .. } = change {
            password.secret.read()?;
        }
    }
    let Some(change) = plan.changes.iter().find(|change| change.is_destructive()) else {
        return Ok(());
    };
    connect.confirm(console, &change.to_string())?;
    // The cluster may have changed while the prompt was waiting.
    let now = self::plan::plan(wanted, &cluster.look(wanted).await?, aim)?;
    if now.id() == plan.id() {
        return Ok(());
    }
    Err(Failure::failed("nothing was changed: somebody else changes the cluster at the same time")
        .with_hint("see with --dry-run what is left to do"))
}

async fn carry_out(
    console: &mut Terminal,
    cluster: &Cluster,
    plan: &Plan,
    (dry_run, form): (bool, Form),
) -> Outcome {
    let mut rows = Rows::new(&["change", "what", "settings"]);
    for (done, change) in plan.changes.iter().enumerate() {
        if !dry_run && let Err(failure) = cluster.carry(change, false).await {
            let all = plan.changes.len();
            console.error(format!("{done} of {all} changes were made; apply again for the others"));
            return Err(failure);
        }
        if form == Form::Json {
            let details = change.details().into_iter();
            let details = details.map(|detail| (detail.name, json!([detail.from, detail.to])));
            let details: serde_json::Map<_, _> = details.collect();
            rows.push(vec![json!(change.verb()), json!(change.what()), json!(details)]);
        } else {
            console.line(change.to_string());
        }
    }
    if form == Form::Json {
        rows.print(console, form);
    } else if plan.changes.is_empty() {
        console.line("everything is as the folder says");
    }
    if dry_run && !plan.changes.is_empty() {
        let told = format!("nothing is changed yet: this was --dry-run of plan {}", plan.id());
        match form {
            Form::Table => console.line(told),
            Form::Json => console.error(told),
        }
    }
    Ok(())
}
