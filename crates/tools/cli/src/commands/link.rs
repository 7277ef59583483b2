//! `keld link`: cluster links, which mirror topics of another cluster at the same offsets.

use std::time::Duration;

use clap::{Args, Subcommand};
use keld_env::Env;
use keld_links::seconds;

use super::watch::Watch;
use super::{Connect, OutputArgs, Topics};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::input_files;
use keld_ops::links::{
    self, LinkDetails, MirrorSelection, NewLink, PromoteOptions, Promoted, VerifyRequest,
};
use keld_ops::shutdown_signal::Stop;
use keld_ops::text_formatting::shell_quote;
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld link create west --from kafka-1:9092 --topics 'orders*,payments'
  keld link describe west                            # lag, in records and seconds
  keld link drill west                               # would a failover work, and what would it lose?
  keld link failover west                            # disaster recovery: accept writes here at once
  keld link promote west orders                      # migration: waits until nothing is missing
  keld link failback home                            # on the former primary: mirror the new one

-b names the cluster that holds the mirrors; --from names the source.";

const FAILBACK_EXAMPLES: &str = "\
Local topics become mirrors of the link's source. Records that only this cluster has are saved in files,
which `keld cluster health` lists, and truncated. A topic that does not share a history with the source's is
refused.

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
        shown: OutputArgs,
    },
    /// Show the state and lag of a link and of each of its topics.
    Describe {
        /// Link name.
        link: String,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Stop mirroring until `resume`.
    Pause(LinkName),
    /// Resume a paused link.
    Resume(LinkName),
    /// Make mirrors writable once the source confirms that nothing is missing (migration).
    #[command(
        after_help = "Stop the source's producers first: records that they write later are not mirrored.\nExample:\n  keld link promote west orders"
    )]
    Promote(Promote),
    /// Show what a failover would lose, and fail if a pipe or a view would not start.
    #[command(
        after_help = "It changes nothing. Each broker reads from the databases, stores and servers of the pipes that it would run.\nExample:\n  keld link drill west"
    )]
    Drill {
        /// Link name.
        link: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Make mirrors writable at once, even if records are missing (disaster recovery).
    #[command(
        after_help = "Transactions that the source left open are aborted. Groups resume at their committed offsets.\nExample:\n  keld link failover west --dry-run"
    )]
    Failover(LinkTopics),
    /// Turn local topics into mirrors, saving and truncating records that the source lacks.
    #[command(after_help = FAILBACK_EXAMPLES)]
    Failback(Failback),
    /// Compare mirrors with the source record by record.
    Verify(Verify),
    /// Delete a link that has no mirrors left.
    Delete(LinkName),
}

/// The arguments of a command on one link.
#[derive(Debug, Args)]
pub(super) struct LinkName {
    /// Link name.
    link: String,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

/// The arguments of a command on topics of a link.
#[derive(Debug, Args)]
pub(super) struct LinkTopics {
    /// Link name.
    link: String,
    #[command(flatten)]
    topics: Topics,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Topics that start with __ are not mirrored; _schemas is mirrored like any other topic.\nRequires ALTER and ALTER_CONFIGS on the cluster.\nExample:\n  keld link create west --from kafka-1:9092 --from-config west.properties --topics 'orders*' --dry-run"
)]
pub(super) struct Create {
    /// Link name: letters, digits, - and _.
    link: String,
    /// Bootstrap servers of the source, host:port, comma separated.
    #[arg(long, value_name = "SERVERS")]
    from: Option<String>,
    /// Client properties file with the TLS and SASL settings for the source.
    #[arg(long, value_name = "FILE")]
    from_config: Option<String>,
    /// Topics to mirror, comma separated, * matches any characters.
    #[arg(long, value_name = "NAMES", default_value = "*")]
    topics: String,
    /// Topics to exclude.
    #[arg(long, value_name = "NAMES", default_value = "")]
    exclude: String,
    /// Groups whose offsets are copied; empty for none.
    #[arg(long, value_name = "NAMES", default_value = "*")]
    groups: String,
    /// Principals whose ACLs are copied, such as `User:*`; empty for none.
    #[arg(long, value_name = "PRINCIPALS", default_value = "")]
    acls: String,
    /// Prefix for mirror names, such as `west.`, so that both clusters can write.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Also mirror the source's pipes. They continue here after a promotion or failover.
    #[arg(long)]
    pipes: bool,
    /// Replication factor of the mirrors; the cluster's default unless given.
    #[arg(long)]
    replication_factor: Option<i16>,
    /// Do not contact the source first, for example if only the brokers can reach it.
    #[arg(long)]
    unseen: bool,
    /// Validate the link and list the topics that would be mirrored.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct Promote {
    #[command(flatten)]
    target: LinkTopics,
    /// Fail without changing anything if the mirrors are not complete after this many seconds.
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u32>,
    /// Promote although the link reports a loss, such as records that expired at the source.
    #[arg(long)]
    accept_loss: bool,
}

#[derive(Debug, Args)]
pub(super) struct Failback {
    #[command(flatten)]
    target: LinkTopics,
    /// Fail back even if a topic cannot be compared with the source now.
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Connects to both clusters, so it needs credentials for both. Between Keld clusters only checksums and differing ranges are transferred; from other clusters every record is read.\nExample:\n  keld link verify west orders --from-config west.properties"
)]
pub(super) struct Verify {
    /// Link name.
    link: String,
    #[command(flatten)]
    topics: Topics,
    /// Brokers of the source [default: the link's].
    #[arg(long, value_name = "SERVERS")]
    from: Option<String>,
    /// Client properties file for the source, with TLS and SASL settings.
    #[arg(long, value_name = "FILE")]
    from_config: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

impl LinkTopics {
    fn selection(&self) -> Result<MirrorSelection, Failure> {
        let (link, topics) = (self.link.clone(), self.topics.any()?);
        Ok(MirrorSelection { link, topics, dry_run: self.dry_run })
    }
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: Link) -> Outcome {
    match verb {
        Link::Create(args) => create(terminal, env, args).await?,
        Link::List { connect, shown } => {
            let summaries = links::list(&connect.admin(env)?).await?;
            let columns =
                ["link", "source", "state", "topics", "behind_records", "behind_s", "what"];
            print_list(terminal, shown.form(), &columns, &summaries);
        }
        Link::Describe { link, watch, connect, shown } => {
            let admin = connect.admin(env)?;
            let mut watching = watch.start(terminal, env)?;
            loop {
                let details = links::describe(&admin, &link).await;
                let outcome =
                    details.map(|details| print_details(terminal, shown.form(), &details));
                if let Some(outcome) = watching.end(terminal, outcome).await {
                    return outcome;
                }
            }
        }
        Link::Pause(LinkName { link, dry_run, connect, shown }) => {
            let paused = links::set_paused(&connect.admin(env)?, &link, true, dry_run).await?;
            shown.done(terminal, &paused.done);
        }
        Link::Resume(LinkName { link, dry_run, connect, shown }) => {
            let resumed = links::set_paused(&connect.admin(env)?, &link, false, dry_run).await?;
            shown.done(terminal, &resumed.done);
        }
        Link::Promote(Promote { target, timeout, accept_loss }) => {
            let (admin, selection) = (target.connect.admin(env)?, target.selection()?);
            let timeout = timeout.map(|seconds| Duration::from_secs(seconds.into()));
            let options = PromoteOptions { timeout, accepts_loss: accept_loss };
            let mut stop = Stop::on_signals(env)?;
            let progress = |line| terminal.error(line);
            let promoted =
                links::promote(&admin, &selection, options, stop.requested(), progress).await?;
            print_promoted(terminal, &target, "Promoted", &promoted);
        }
        Link::Failover(target) => {
            let promoted =
                links::failover(&target.connect.admin(env)?, &target.selection()?).await?;
            print_promoted(terminal, &target, "Failed over", &promoted);
        }
        Link::Drill { link, connect, shown } => {
            let drill = links::drill(&connect.admin(env)?, &link).await?;
            print_drill(terminal, shown.form(), &drill);
            drill.outcome()?;
        }
        Link::Failback(args) => failback(terminal, env, args).await?,
        Link::Verify(args) => verify(terminal, env, args).await?,
        Link::Delete(LinkName { link, dry_run, connect, shown }) => {
            shown.done(terminal, &links::delete(&connect.admin(env)?, &link, dry_run).await?.done);
        }
    }
    Ok(())
}

async fn create(terminal: &mut Terminal, env: &Env, args: Create) -> Outcome {
    let (admin, form) = (args.connect.admin(env)?, args.shown.form());
    let new = NewLink {
        link: args.link,
        from: args.from,
        source_properties: input_files::properties(args.from_config.as_deref())?,
        topics: args.topics,
        exclude: args.exclude,
        groups: args.groups,
        acls: args.acls,
        prefix: args.prefix,
        has_pipes: args.pipes,
        replication_factor: args.replication_factor,
        skip_source_check: args.unseen,
        dry_run: args.dry_run,
    };
    let created = links::create(&admin, &new).await?;
    created.warnings.iter().for_each(|warning| terminal.error(warning));
    let (link, quoted) = (&new.link, shell_quote(&new.link));
    match form {
        _ if new.dry_run => {
            print_list(terminal, form, &["topic", "partitions", "mirror"], &created.mirrors);
        }
        OutputFormat::Json => terminal.report(&links::describe(&admin, link).await?),
        OutputFormat::Table => {
            terminal
                .line(format!("created link {link}; `keld link describe {quoted}` shows its lag"));
        }
    }
    Ok(())
}

async fn failback(terminal: &mut Terminal, env: &Env, args: Failback) -> Outcome {
    let LinkTopics { link, topics, dry_run, connect, shown } = args.target;
    let admin = connect.admin(env)?;
    let plan = links::plan_failback(&admin, &link, &topics.any()?, args.force).await?;
    plan.warnings.iter().for_each(|warning| terminal.error(warning));
    if dry_run {
        shown.done(terminal, &format!("would {}; nothing was changed", plan.action()));
        return Ok(());
    }
    connect.confirm(terminal, &plan.action())?;
    shown.done(terminal, &plan.apply(&admin).await?.done);
    Ok(())
}

async fn verify(terminal: &mut Terminal, env: &Env, args: Verify) -> Outcome {
    let Verify { link, topics, from, from_config, connect, shown } = args;
    let source_properties = input_files::properties(from_config.as_deref())?;
    let request = VerifyRequest { link, topics: topics.any()?, from, source_properties };
    let verification = links::verify(&connect.admin(env)?, &request).await?;
    let columns =
        ["topic", "partition", "records", "differs_at", "missing_at_start", "missing_at_end"];
    print_list(terminal, shown.form(), &columns, &verification.partitions);
    verification.warnings.iter().for_each(|warning| terminal.error(warning));
    verification.failure.map_or(Ok(()), Err)
}

fn print_details(terminal: &mut Terminal, form: OutputFormat, details: &LinkDetails) {
    if form == OutputFormat::Json {
        return terminal.report(details);
    }
    let LinkDetails { link: name, state, source, status, topics, topic_patterns, .. } = details;
    terminal.line(format!("{name} is {state}: {source}, cluster {}", status.cluster_id));
    if !status.problem.is_empty() {
        terminal.line(&status.problem);
    }
    for (id, reason) in &status.silent_brokers {
        terminal.line(format!("broker {id} sent no report: {reason}"));
    }
    terminal.line(format!("data loss if the source failed now: {}", status.lag()));
    if let Some(cut) = &status.cut {
        terminal.line(format!("cut for a failover: {cut}"));
    }
    terminal.line(match status.groups_age {
        None if details.has_outdated_broker => {
            "group offsets: unknown, because a broker runs an earlier release of Keld".to_owned()
        }
        None => "group offsets: not synced yet".to_owned(),
        Some(age) => format!("group offsets: synced {} s ago", seconds(age)),
    });
    for (group, problem) in &status.group_problems {
        terminal.line(format!("  except group {group}: {problem}"));
    }
    for loss in &status.losses {
        terminal.line(format!("loss that blocks a promotion: {}", loss.message));
    }
    if let Some((age, downtime)) = details.last_failover() {
        terminal.line(format!(
            "last promotion or failover: {} s ago; writable here {} s after the source's last response",
            seconds(age),
            seconds(downtime)
        ));
    }
    if topics.is_empty() {
        return terminal.line(format!("no mirrors yet of {topic_patterns}"));
    }
    terminal.line("");
    let columns = ["topic", "state", "partitions", "behind_records", "behind_s", "what"];
    print_list(terminal, form, &columns, topics);
}

fn print_drill(terminal: &mut Terminal, form: OutputFormat, drill: &links::Drill) {
    if form == OutputFormat::Json {
        return terminal.report(drill);
    }
    terminal.line(format!("a failover now would lose {}\n", drill.loss));
    print_list(terminal, form, &["kind", "name", "state", "what"], &drill.checks);
}

fn print_promoted(terminal: &mut Terminal, target: &LinkTopics, verb: &str, promoted: &Promoted) {
    let form = target.shown.form();
    print_list(terminal, form, &["topic", "missing_records", "missing_s"], &promoted.topics);
    promoted.warnings.iter().for_each(|warning| terminal.error(warning));
    if form == OutputFormat::Table {
        terminal.error(match promoted.topics.len() {
            _ if target.dry_run => "Dry run: nothing was changed.".to_owned(),
            1 => format!("{verb} 1 topic. It now accepts writes."),
            count => format!("{verb} {count} topics. They now accept writes."),
        });
    }
}
