//! `keld link`: topics of another cluster at the same offsets here, and one command to fail over.

mod change;
mod create;
mod look;
mod verify;

use clap::{Args, Subcommand};
use keld_env::Env;

use self::create::Create;
use super::watch::Watch;
use super::{Connect, Shown, Topics};
use crate::console::Console;
use crate::failure::Outcome;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld link create west --from kafka-1:9092 --topics 'orders*,payments'
  keld link describe west                            # what would be lost now, in records and seconds
  keld link failover west                            # the source is lost: write here from now on
  keld link promote west orders                      # a planned move: waits until nothing is missing
  keld link failback home                            # on the former primary: follow the new one

-b names the cluster that has the copies, --from the one that they come from.";

const FAILBACK_EXAMPLES: &str = "\
Topics of this cluster follow the link's source. What they have and the source has not is cut, by leader
epochs: that is what this cluster took after the other had failed over.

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
    /// Show how a link and each of its topics does, and what would be lost if the source were lost now.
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
    /// Ask nothing of the source until `resume`.
    Pause(One),
    /// Go on where it stopped.
    Resume(One),
    /// Wait until nothing is missing, then let clients write here: for a planned move.
    #[command(
        after_help = "Stop the producers of the source first: what they write later is not here.\nExample:\n  keld link promote west orders"
    )]
    Promote(Several),
    /// Let clients write here now, whatever is missing: the source is lost.
    #[command(
        after_help = "Transactions that the source left open are aborted. Groups go on at their committed offsets.\nExample:\n  keld link failover west --dry-run"
    )]
    Failover(Several),
    /// Let topics of this cluster follow the source, and cut what it does not have.
    #[command(after_help = FAILBACK_EXAMPLES)]
    Failback(Several),
    /// Compare every record of mirrors with the source, and say where they differ.
    Verify(verify::Verify),
    /// Forget a link that has no mirrors any more.
    Delete(One),
}

/// A link.
#[derive(Debug, Args)]
pub(super) struct One {
    /// The link.
    link: String,
    /// Only say what would be done.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// A link and some of its topics.
#[derive(Debug, Args)]
pub(super) struct Several {
    /// The link.
    link: String,
    #[command(flatten)]
    topics: Topics,
    /// Only say what would be done.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Console, env: &Env, verb: Link) -> Outcome {
    match verb {
        Link::Create(create) => create::run(console, env, create).await,
        Link::List { connect, shown } => look::list(console, &connect.admin(env)?, &shown).await,
        Link::Describe { link, watch, connect, shown } => {
            let admin = connect.admin(env)?;
            let mut watching = watch.start(console, env)?;
            loop {
                let answer = look::describe(console, &admin, &link, shown.form()).await;
                if let Some(outcome) = watching.end(console, answer).await {
                    return outcome;
                }
            }
        }
        Link::Pause(one) => change::pause(console, env, one, true).await,
        Link::Resume(one) => change::pause(console, env, one, false).await,
        Link::Promote(several) => change::promote(console, env, several).await,
        Link::Failover(several) => change::failover(console, env, several).await,
        Link::Failback(several) => change::failback(console, env, several).await,
        Link::Verify(verify) => verify::run(console, env, verify).await,
        Link::Delete(one) => change::delete(console, env, one).await,
    }
}
