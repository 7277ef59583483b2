//! `keld topic`: create, list, describe, grow, delete, save and load topics.

mod backup;
mod delete;
mod erase;
mod redrive;
mod tiering;
mod usage;

use clap::{Args, Subcommand};
use keld_client::Admin;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_ops::partitioners::{Partitioner, growth_warning};
use keld_ops::shared_arguments::topic_name;
use keld_ops::storage_tasks;
use keld_ops::text_formatting::plural;
use keld_ops::topics::delete_records::{TrimPlan, TrimRequest};
use keld_ops::topics::rename::{RenameRequest, rename};
use keld_ops::topics::repartition::{RepartitionRequest, repartition};
use keld_ops::topics::{self, CreateRequest, consumer_groups, copy};
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::progress::TerminalMonitor;
use keld_terminal::stdio::Terminal;

use super::cluster::reassign;
use super::default_flags::IfIdleArgs;
use super::strict::{self, StrictArgs};
use super::{Connect, OutputArgs};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld topic create orders -p 6 -c retention.ms=1d
  keld topic list -o json
  keld topic describe orders
  keld topic grow orders -p 12
  keld topic set-replication-factor orders 3
  keld topic usage --watch                # disk usage and rates, largest first
  keld topic readers orders               # its consumer groups and their lag
  keld topic redrive orders-dlt           # preview the dead-letter records to republish
  keld topic rename orders purchases
  keld topic copy orders orders-before
  keld topic copy orders orders-12 -p 12  # another partition count, with each key in order
  keld topic trim orders --to 7d          # preview the records to delete
  keld topic erase orders --key c-17      # preview the erasure of a key's records
  keld topic compact customers            # remove replaced values now
  keld topic delete orders
  keld topic undelete orders              # during the grace period
  keld topic save orders                  # back up to orders.keld; restore with `keld topic load`";

const RENAME_HELP: &str = "\
The topic keeps its records, replication factor, configs, schemas and the positions of its groups.
Stop its consumers first. ACLs, pipes and links are not changed, so the command fails if one depends
on the old name.

By default nothing is copied, the offsets stay, and producers get errors until they use the new name.
With --by-copy, which Apache Kafka needs, the records are copied and numbered from 0, and the old
topic is deleted. That takes as long as `keld topic save`, and producers must stop too.";

#[derive(Debug, Subcommand)]
pub(super) enum Topic {
    /// Create topics.
    Create {
        /// Topic names.
        #[arg(required = true)]
        names: Vec<String>,
        /// Number of partitions (default: the broker's `num.partitions`).
        #[arg(short, long)]
        partitions: Option<i32>,
        /// Replication factor (default: the broker's `default.replication.factor`).
        #[arg(short, long)]
        replicas: Option<i16>,
        /// Topic config (repeatable).
        #[arg(short, long, value_name = "KEY=VALUE")]
        config: Vec<String>,
        /// Do not fail if a topic already exists.
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// List topics.
    List {
        /// Include internal topics.
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Show partitions with leaders, replicas and offsets.
    Describe {
        /// Topic names.
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Increase the number of partitions. To keep the order of keys, use `keld topic copy`.
    Grow {
        /// Topic name.
        name: String,
        /// New total number of partitions.
        #[arg(short, long)]
        partitions: i32,
        #[command(flatten)]
        if_idle: IfIdleArgs,
        /// Also grow a compacted topic that has records, although old values of its keys then stay.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Delete topics with all their records.
    Delete(delete::Delete),
    /// Bring back a deleted topic with its records, settings and consumer offsets.
    Undelete(delete::Undelete),
    /// Change the number of replicas of every partition.
    SetReplicationFactor(reassign::SetReplicationFactor),
    /// Show disk usage and growth rates per topic.
    Usage(usage::Usage),
    /// Show the groups that consume a topic and their lag.
    Readers {
        /// Topic name.
        topic: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Republish the dead-letter records of a pipe, Kafka Connect or Spring. Only a preview without
    /// `--execute`.
    Redrive(redrive::Redrive),
    /// Rename a topic that has no active consumers.
    #[command(after_help = RENAME_HELP)]
    Rename {
        /// Topic to rename.
        topic: String,
        /// New topic name.
        to: String,
        /// Keep the offsets and copy nothing (default). Needs Keld nodes, and ALTER and
        /// ALTER_CONFIGS on the cluster.
        #[arg(long, overrides_with = "by_copy", hide_short_help = true)]
        in_place: bool,
        /// Copy the records and delete the old topic. Works on Apache Kafka too.
        #[arg(long)]
        by_copy: bool,
        /// Let clients create the old name again automatically.
        #[arg(long, conflicts_with_all = ["by_copy", "allow_lost_offsets"])]
        allow_old_name: bool,
        /// Continue although the new name has other ACLs than the old one.
        #[arg(long)]
        allow_other_acls: bool,
        /// Rename by copying although groups that this user may not describe lose their offsets.
        #[arg(long, conflicts_with = "in_place")]
        allow_lost_offsets: bool,
        #[command(flatten)]
        strict: StrictArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Copy a topic's records and configs to a new topic.
    Copy {
        /// Topic to copy.
        topic: String,
        /// Name of the new topic.
        to: String,
        /// Number of partitions of the new topic. Keeps each key's order and translates the groups'
        /// offsets. Stop the topic's clients first, or add `--cutover`.
        #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..=100_000))]
        partitions: Option<i32>,
        /// The producers' partitioner: murmur2_random (Java), consistent_random (librdkafka) or
        /// fnv1a_random (Sarama) (default: detected from the keys).
        #[arg(long, requires = "partitions")]
        partitioner: Option<String>,
        /// Let groups with lag consume some records again, if partitions are merged.
        #[arg(long, requires = "partitions")]
        allow_repeats: bool,
        /// Copy while clients use the topic. Once its consumers have stopped, make it read-only and
        /// copy the rest.
        #[arg(long, requires = "partitions")]
        cutover: bool,
        /// Also wait for the producers to stop. Then rename the topic to NAME, and give the copy its
        /// name.
        #[arg(long, value_name = "NAME", requires = "cutover")]
        retire_as: Option<String>,
        #[command(flatten)]
        strict: StrictArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Delete a topic's oldest records. Only a preview without `--execute`.
    Trim(Trim),
    /// Erase the records of a key or condition from every copy. Only a preview without `--execute`.
    Erase(erase::Erase),
    /// Let consumers skip the lost records that `keld cluster health` reports. Deletes nothing.
    AcceptLoss {
        /// Topic name.
        topic: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Compact every replica of a compacted topic now, including its newest records.
    Compact {
        /// Topic name.
        topic: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Save a topic to a file: configs and records with their offsets, timestamps and headers.
    Save(backup::Save),
    /// Restore a topic from a saved file.
    Load(backup::Load),
}

#[derive(Debug, Args)]
pub(super) struct Trim {
    /// Topic name.
    topic: String,
    /// Trim only this partition (repeatable).
    #[arg(short, long)]
    partition: Vec<i32>,
    /// First record to keep: an offset, -N from the end, a time (2026-05-01T00:00:00, UTC), a
    /// duration ago (2h, 3d), s@MILLISECONDS, or latest to keep none.
    #[arg(long, allow_hyphen_values = true)]
    to: String,
    /// Delete the records.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    strict: StrictArgs,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: Topic) -> Outcome {
    match verb {
        Topic::Save(save) => backup::save(terminal, env, save).await?,
        Topic::Load(load) => backup::load(terminal, env, load).await?,
        Topic::Redrive(verb) => Box::pin(redrive::run(terminal, env, verb)).await?,
        Topic::Usage(usage) => usage::run(terminal, env, usage).await?,
        Topic::SetReplicationFactor(verb) => {
            reassign::set_replication_factor(terminal, env, verb).await?;
        }
        Topic::Trim(verb) => trim(terminal, env, verb).await?,
        Topic::Erase(verb) => Box::pin(erase::run(terminal, env, verb)).await?,
        Topic::AcceptLoss { topic, connect, shown } => {
            let topic = topic_name(&topic)?;
            connect.confirm(terminal, &format!("accept the lost records of {topic}"))?;
            let monitor = &mut TerminalMonitor::new(terminal, env);
            let report = storage_tasks::accept_loss(&connect.admin(env)?, &topic, monitor).await?;
            let columns = ["broker", "replicas", "accepted_offsets"];
            print_list(terminal, shown.form(), &columns, &report.brokers);
            report.outcome?;
        }
        Topic::Compact { topic, connect, shown } => {
            let topic = topic_name(&topic)?;
            connect.confirm(terminal, &format!("compact {topic}"))?;
            let monitor = &mut TerminalMonitor::new(terminal, env);
            let report = storage_tasks::compact(&connect.admin(env)?, &topic, monitor).await?;
            let columns = ["broker", "replicas", "bytes_before", "removed_bytes"];
            print_list(terminal, shown.form(), &columns, &report.brokers);
            report.outcome?;
        }
        Topic::Create { names, partitions, replicas, config, if_not_exists, connect, shown } => {
            let names = topics::names(&names)?;
            let request =
                CreateRequest { names, partitions, replicas, configs: config, if_not_exists };
            for (name, value) in request.configs.iter().filter_map(|pair| pair.split_once('=')) {
                if let Some(warning) = keld_ops::configs::retention_warning(name, value) {
                    terminal.error(warning);
                }
            }
            let created = topics::create(&connect.admin(env)?, &request).await?;
            print_lines(terminal, shown.form(), &created.report, |it| {
                let (partitions, replicas) =
                    (plural(it.partitions, "partition"), plural(it.replicas, "replica"));
                format!("created topic {} with {partitions}, {replicas}", it.topic)
            });
            created.outcome?;
        }
        Topic::List { all, connect, shown } => {
            let topics = topics::list(&connect.admin(env)?, all).await?;
            print_list(terminal, shown.form(), &["topic", "partitions", "internal", "id"], &topics);
        }
        Topic::Describe { names, connect, shown } => {
            describe(terminal, &connect.admin(env)?, &names, shown.form()).await?;
        }
        Topic::Grow { name, partitions, if_idle, force, connect, shown } => {
            let topic = topic_name(&name)?;
            let admin = connect.admin(env)?;
            if if_idle.is_on() {
                Box::pin(topics::check_idle(&admin, std::slice::from_ref(&topic))).await?;
            }
            let warning = growth_warning(&admin, &topic).await;
            shown.done(terminal, &topics::grow(&admin, &topic, partitions, force).await?.done);
            if let Some(warning) = warning {
                terminal.error(warning);
            }
        }
        Topic::Delete(arguments) => delete::delete(terminal, env, arguments).await?,
        Topic::Undelete(arguments) => delete::undelete(terminal, env, arguments).await?,
        Topic::Readers { topic, connect, shown } => {
            let topic = topic_name(&topic)?;
            let groups = consumer_groups::list(&connect.admin(env)?, &topic).await?;
            if groups.is_empty() {
                terminal.error(consumer_groups::none_found(&topic));
            }
            let columns = ["group", "type", "state", "members", "partitions", "lag"];
            print_list(terminal, shown.form(), &columns, &groups);
        }
        Topic::Rename {
            topic,
            to,
            in_place,
            by_copy,
            allow_old_name,
            allow_other_acls,
            allow_lost_offsets,
            strict,
            connect,
            shown,
        } => {
            let (from, to) = (topic_name(&topic)?, topic_name(&to)?);
            connect.confirm(terminal, &format!("rename {from} to {to}"))?;
            let monitor = &mut TerminalMonitor::new(terminal, env);
            let request = RenameRequest {
                from,
                to,
                is_in_place: in_place || !(by_copy || allow_lost_offsets),
                allows_old_name: allow_old_name,
                allows_other_acls: allow_other_acls,
                allows_lost_offsets: allow_lost_offsets,
                is_strict: strict.is_on(),
            };
            let report = Box::pin(rename(&connect.admin(env)?, &request, monitor)).await?;
            shown.done(terminal, &report.done);
        }
        Topic::Copy {
            topic,
            to,
            partitions,
            partitioner,
            allow_repeats,
            cutover,
            retire_as,
            strict,
            connect,
            shown,
        } => {
            let (from, to) = (topic_name(&topic)?, topic_name(&to)?);
            let retire_as = retire_as.as_deref().map(topic_name).transpose()?;
            if cutover {
                connect.confirm(terminal, &format!("replace {from} by {to}"))?;
            }
            let monitor = &mut TerminalMonitor::new(terminal, env);
            let admin = connect.admin(env)?;
            let is_strict = strict.is_on();
            let report = match partitions {
                None => copy::copy(&admin, (&from, &to), is_strict, monitor).await?,
                Some(partitions) => {
                    let partitioner = partitioner.as_deref().map(Partitioner::parse).transpose()?;
                    let request = RepartitionRequest {
                        from,
                        to,
                        partitions,
                        partitioner,
                        allow_repeats,
                        cutover,
                        retire_as,
                        is_strict,
                    };
                    Box::pin(repartition(&admin, &request, monitor)).await?
                }
            };
            shown.done(terminal, &report.done);
        }
    }
    Ok(())
}

/// Prints `reports` as JSON, or in text output as one line per report, formatted by `line`.
fn print_lines<T: serde::Serialize>(
    terminal: &mut Terminal,
    form: OutputFormat,
    reports: &[T],
    line: impl Fn(&T) -> String,
) {
    match form {
        OutputFormat::Json => terminal.report(&reports),
        OutputFormat::Table => reports.iter().for_each(|report| terminal.line(line(report))),
    }
}

async fn describe(
    terminal: &mut Terminal,
    admin: &Admin,
    names: &[String],
    form: OutputFormat,
) -> Outcome {
    let mut names = topics::names(names)?;
    names.sort();
    names.dedup();
    let columns = ["topic", "partition", "leader", "epoch", "replicas", "isr", "start", "end"];
    let partitions = topics::describe(admin, &names).await?;
    print_list(terminal, form, &columns, &partitions);
    if form == OutputFormat::Table {
        for (topic, overrides) in topics::overrides(admin, &names).await? {
            for (name, value) in overrides? {
                terminal.line(format!("{topic}: {name}={}", value.as_deref().unwrap_or("null")));
            }
        }
        tiering::print_coverage(terminal, &partitions);
        tiering::print(terminal, &partitions);
    }
    Ok(())
}

async fn trim(terminal: &mut Terminal, env: &Env, verb: Trim) -> Outcome {
    let admin = verb.connect.admin(env)?;
    let request =
        TrimRequest { topic: topic_name(&verb.topic)?, partitions: verb.partition, to: verb.to };
    let plan = TrimPlan::new(&admin, &request).await?;
    verb.strict.executing(verb.execute).report(terminal, &plan.notes)?;
    if verb.execute {
        let TrimRequest { topic, to, .. } = &request;
        let action = format!("delete records of {topic} up to {to}");
        strict::confirm(terminal, &verb.connect, &plan.notes, &action)?;
        plan.execute(&admin).await?;
    } else if request.to.parse::<i64>().is_ok() {
        plan.record_times(&admin).await.iter().for_each(|note| terminal.error(note));
    }
    let columns = ["topic", "partition", "first", "first_then", "deleted"];
    print_list(terminal, verb.shown.form(), &columns, plan.partitions());
    if !verb.execute {
        terminal.error(TrimPlan::PREVIEW_NOTE);
    }
    Ok(())
}
