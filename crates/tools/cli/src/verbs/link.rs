//! `keld link`: cluster links, which mirror topics of another cluster at the same offsets.

mod change;
mod create;
mod describe;
mod failback;
mod promote;
mod query;
mod verify;

use clap::{Args, Subcommand};
use keld_env::Env;

use self::create::Create;
use super::watch::Watch;
use super::{Connect, Shown, Topics};
use keld_ops::failure::Outcome;
use keld_terminal::console::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld link create west --from kafka-1:9092 --topics 'orders*,payments'
  keld link describe west                            # lag, in records and seconds
  keld link failover west                            # disaster recovery: accept writes here at once
  keld link promote west orders                      # migration: waits until nothing is missing
  keld link failback home                            # on the former primary: mirror the new one

-b names the cluster that holds the mirrors; --from names the source.";

const FAILBACK_EXAMPLES: &str = "\
Local topics become mirrors of the link's source. Records that only this cluster has are truncated. A topic
that does not share a history with the source's is refused.

Example, on the former primary, after `keld link failover` on the other cluster:
  keld link create home --from new-primary:9092 --topics orders
  keld link failback home orders";

#[derive(Debug, Subcommand)]
pub(super) enum Link {
    /// Mirror topics of another cluster.
    Create(Create),
    /// List links.
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show the state and lag of a link and of each of its topics.
    Describe {
        /// The link.
        link: String,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Stop mirroring until `resume`.
    Pause(LinkName),
    /// Resume a paused link.
    Resume(LinkName),
    /// Make mirrors writable once the source confirms that nothing is missing (migration).
    #[command(
        after_help = "Stop the source's producers first: records that they write later are not mirrored.\nExample:\n  keld link promote west orders"
    )]
    Promote(promote::Promote),
    /// Make mirrors writable at once, even if records are missing (disaster recovery).
    #[command(
        after_help = "Transactions that the source left open are aborted. Groups resume at their committed offsets.\nExample:\n  keld link failover west --dry-run"
    )]
    Failover(LinkTopics),
    /// Turn local topics into mirrors, truncating records that the source lacks.
    #[command(after_help = FAILBACK_EXAMPLES)]
    Failback(failback::Failback),
    /// Compare mirrors with the source record by record.
    Verify(verify::Verify),
    /// Delete a link that has no mirrors left.
    Delete(LinkName),
}

/// The arguments of a command on one link.
#[derive(Debug, Args)]
pub(super) struct LinkName {
    /// The link.
    link: String,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// The arguments of a command on topics of a link.
#[derive(Debug, Args)]
pub(super) struct LinkTopics {
    /// The link.
    link: String,
    #[command(flatten)]
    topics: Topics,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Link) -> Outcome {
    match verb {
        Link::Create(create) => create::run(console, env, create).await,
        Link::List { connect, shown } => {
            describe::list(console, &connect.admin(env)?, &shown).await
        }
        Link::Describe { link, watch, connect, shown } => {
            let admin = connect.admin(env)?;
            let mut watching = watch.start(console, env)?;
            loop {
                let answer = describe::describe(console, &admin, &link, shown.form()).await;
                if let Some(outcome) = watching.end(console, answer).await {
                    return outcome;
                }
            }
        }
        Link::Pause(one) => change::pause(console, env, one, true).await,
        Link::Resume(one) => change::pause(console, env, one, false).await,
        Link::Promote(promote) => promote::promote(console, env, promote).await,
        Link::Failover(target) => promote::failover(console, env, target).await,
        Link::Failback(failback) => failback::run(console, env, failback).await,
        Link::Verify(verify) => verify::run(console, env, verify).await,
        Link::Delete(one) => change::delete(console, env, one).await,
    }
}
