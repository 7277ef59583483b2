//! `keld group`: members, offsets, lag and diagnosis for all group types.

mod skip;

use clap::{Args, Subcommand};
use keld_env::Env;
use keld_types::{GroupId, IsolationLevel};
use serde_json::{Value, json};

use super::strict::{self, StrictArgs};
use super::watch::Watch;
use super::{Connect, OutputArgs, Topics};
use keld_ops::cluster::{PARTIAL_LAG_WARNING, marked_partial};
use keld_ops::command_error::Outcome;
use keld_ops::gaps::Gaps;
use keld_ops::groups::{
    self, Diagnosis, GroupLag, HiddenLag, LagOptions, OffsetLags, RESET_PREVIEW_NOTE,
    RedriveReport, ResetRequest,
};
use keld_ops::partial_results::offline_coordinators;
use keld_ops::text_formatting::plural;
use keld_ops::topics::consumer_groups::redelivery_notes;
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld group list --lag
  keld group describe billing                                # lag in records and seconds, and its trend
  keld group explain billing                                 # why it lags, and the next step
  keld group lag billing
  keld group members billing -o json
  keld group reset billing orders --to earliest              # preview the new offsets
  keld group reset billing orders --to 2026-05-01T00:00:00Z --execute
  keld group reset billing orders --to 2h                    # replay the last two hours
  keld group reset billing orders -p 3 --to -10              # replay the last ten records of one partition
  keld group skip billing orders -p 3                        # show the record at which it is stuck
  keld group dead-letters                                    # list dead-letter queues
  keld group redrive workers --to-source                     # republish dead-letter records
  keld group delete billing";

#[derive(Debug, Subcommand)]
pub(super) enum Group {
    /// List groups with their state and, optionally, their lag.
    List {
        /// Groups to list (default: all).
        groups: Vec<String>,
        /// Include lag in records and seconds, and its trend.
        #[arg(long)]
        lag: bool,
        #[command(flatten)]
        lag_args: LagArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Show a group's lag per partition in records and seconds, and its trend.
    Describe {
        /// Group ID.
        group: String,
        #[command(flatten)]
        lag_args: LagArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Diagnose why a group is not making progress and suggest the next command.
    Explain {
        /// Group ID.
        group: String,
        #[command(flatten)]
        lag_args: LagArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Show offsets and lag per partition. Without a committed offset, all records count as lag.
    Lag {
        /// Group ID.
        group: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
        #[command(flatten)]
        watch: Watch,
    },
    /// Show members and their assignments.
    Members {
        /// Group ID.
        group: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Reset the offsets of an inactive group. Only a preview without `--execute`.
    Reset(Reset),
    /// Skip the record at which a group is stuck. Only a preview without `--execute`.
    Skip(skip::Skip),
    /// List share groups that have a dead-letter queue, with their pending record counts.
    #[command(visible_alias = "dead-letters")]
    Letters {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Republish records from a share group's dead-letter queue.
    Redrive {
        /// Share group ID.
        group: String,
        /// Republish each record to the partition that it came from.
        #[arg(long, required = true)]
        to_source: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Delete inactive groups.
    Delete {
        /// Group IDs.
        #[arg(required = true)]
        groups: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
}

#[derive(Debug, Args)]
pub(super) struct Reset {
    /// Group ID.
    group: String,
    #[command(flatten)]
    topics: Topics,
    /// Reset only this partition (repeatable).
    #[arg(short, long)]
    partition: Vec<i32>,
    /// Target: earliest, latest, an offset, -N from the end, +N from the committed offset, a time
    /// (2026-05-01T00:00:00, UTC), a duration ago (2h, 3d), or s@MILLISECONDS.
    #[arg(long, allow_hyphen_values = true)]
    to: String,
    /// Read `--to +N` as N offsets after the committed one (default).
    #[arg(long, overrides_with = "absolute", hide_short_help = true)]
    relative: bool,
    /// Read `--to +N` as offset N.
    #[arg(long, hide_short_help = true)]
    absolute: bool,
    /// Apply the new offsets.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    strict: StrictArgs,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

/// How lag is measured.
#[derive(Debug, Args)]
pub(super) struct LagArgs {
    /// Measure lag up to the last stable offset, for groups that use read_committed.
    #[arg(long)]
    read_committed: bool,
    /// Maximum seconds to wait for commits when measuring the lag trend [default: 6].
    #[arg(long, value_name = "SECONDS", default_value_t = LagOptions::DEFAULT_WATCH_SECONDS, hide_default_value = true)]
    watch: u32,
}

impl LagArgs {
    fn options(&self) -> LagOptions {
        let mut options = LagOptions::over(self.watch);
        if self.read_committed {
            options.isolation = IsolationLevel::ReadCommitted;
        }
        options
    }
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: Group) -> Outcome {
    match verb {
        Group::List { groups, lag, lag_args, connect, shown } => {
            let options = lag.then(|| lag_args.options());
            let admin = connect.admin(env)?;
            let listings = groups::list(&admin, &groups, options.as_ref()).await?;
            let offline = offline_coordinators(admin.client(), "__consumer_offsets").await?;
            let mut columns = vec!["group", "state", "type", "protocol"];
            if lag {
                columns.extend(["lag", "behind_s", "trend"]);
            }
            let mut hidden = HiddenLag::default();
            if lag {
                let ids = listings.iter().map(|it| GroupId::new(it.group.as_str())).collect();
                hidden = Box::pin(HiddenLag::find(&admin, ids)).await?;
            }
            if hidden.is_partial() && shown.form() == OutputFormat::Json {
                terminal.report(&marked_partial(&listings));
            } else {
                print_with_trends(terminal, shown.form(), &columns, &listings);
            }
            check_whole(terminal, hidden, offline)?;
        }
        Group::Describe { group, lag_args, connect, shown } => {
            let (admin, group) = (connect.admin(env)?, GroupId::new(group));
            let report = groups::describe(&admin, &group, &lag_args.options()).await?;
            let hidden = Box::pin(HiddenLag::find(&admin, vec![group])).await?;
            if hidden.is_partial() && shown.form() == OutputFormat::Json {
                terminal.report(&marked_partial(&report));
            } else {
                print_group(terminal, shown.form(), &report);
            }
            check_whole(terminal, hidden, report.gaps())?;
        }
        Group::Explain { group, lag_args, connect, shown } => {
            let (admin, group) = (connect.admin(env)?, GroupId::new(group));
            let options = lag_args.options();
            let mut diagnosis = groups::explain(&admin, &group, &options).await?;
            let warnings = diagnosis.read_stuck_records(&admin, options.isolation).await;
            let hidden = Box::pin(HiddenLag::find(&admin, vec![group])).await?;
            print_diagnosis(terminal, shown.form(), &diagnosis, hidden.is_partial());
            warnings.iter().for_each(|warning| terminal.error(warning));
            check_whole(terminal, hidden, Gaps::default())?;
        }
        Group::Lag { group, connect, shown, watch } => {
            let (admin, group) = (connect.admin(env)?, GroupId::new(group));
            let mut watching = watch.start(terminal, env)?;
            loop {
                let measured = Box::pin(async {
                    let lags = groups::lag(&admin, &group).await?;
                    Ok((lags, HiddenLag::find(&admin, vec![group.clone()]).await?))
                });
                let outcome = measured.await.and_then(|(lags, hidden)| {
                    print_lags(terminal, shown.form(), &lags);
                    check_whole(terminal, hidden, lags.gaps())
                });
                if let Some(outcome) = watching.end(terminal, outcome).await {
                    return outcome;
                }
            }
        }
        Group::Members { group, connect, shown } => {
            let members = groups::members(&connect.admin(env)?, &GroupId::new(group)).await?;
            let columns = ["member", "instance", "client", "host", "partitions", "assignment"];
            print_list(terminal, shown.form(), &columns, &members);
        }
        Group::Reset(args) => reset(terminal, env, args).await?,
        Group::Skip(args) => Box::pin(skip::run(terminal, env, args)).await?,
        Group::Letters { connect, shown } => {
            let queues = groups::dead_letter_queues(&connect.admin(env)?).await?;
            for warning in queues.iter().filter_map(groups::DeadLetterQueue::warning) {
                terminal.error(warning);
            }
            if queues.is_empty() && shown.form() == OutputFormat::Table {
                terminal.line(
                    "no share group has a dead-letter queue, as far as this user may see; \
                     see docs/applications/queues.md",
                );
            } else {
                let columns = ["group", "topic", "letters", "waiting"];
                print_list(terminal, shown.form(), &columns, &queues);
            }
        }
        Group::Redrive { group, to_source: _, connect, shown } => {
            let admin = connect.admin(env)?;
            let report = groups::redrive(&admin, &group).await?;
            print_redrive(terminal, shown.form(), &report, "republished");
            for note in redelivery_notes(&admin, &report, Some(&group)).await {
                terminal.error(note);
            }
            report.incomplete.outcome()?;
        }
        Group::Delete { groups, connect, shown } => {
            connect.confirm(terminal, &format!("delete group {}", groups.join(", ")))?;
            let ids: Vec<GroupId> = groups.into_iter().map(GroupId::new).collect();
            let deletion = groups::delete(&connect.admin(env)?, &ids).await?;
            match shown.form() {
                OutputFormat::Json => terminal.report(&deletion.report),
                OutputFormat::Table => {
                    for deleted in &deletion.report {
                        terminal.line(format!("deleted group {}", deleted.group));
                    }
                }
            }
            return deletion.outcome;
        }
    }
    Ok(())
}

async fn reset(terminal: &mut Terminal, env: &Env, args: Reset) -> Outcome {
    let Reset {
        group,
        topics,
        partition,
        to,
        relative,
        absolute,
        execute,
        strict: checks,
        connect,
        shown,
    } = args;
    let admin = connect.admin(env)?;
    let action = format!("reset the offsets of group {group} to {to}");
    let (group, topics) = (GroupId::new(group), topics.any()?);
    let request = ResetRequest {
        group,
        topics,
        partitions: partition,
        to,
        is_relative: relative || !absolute,
    };
    let plan = groups::plan_reset(&admin, &request).await?;
    checks.executing(execute).report(terminal, &plan.notes)?;
    let mut hidden = HiddenLag::default();
    if request.topics.is_empty() {
        hidden = Box::pin(HiddenLag::find(&admin, vec![request.group.clone()])).await?;
    }
    if execute {
        strict::confirm(terminal, &connect, &plan.notes, &action)?;
        plan.apply(&admin).await?;
    } else if request.to.parse::<i64>().is_ok() {
        plan.record_times(&admin).await.iter().for_each(|note| terminal.error(note));
    }
    print_list(terminal, shown.form(), &["topic", "partition", "from", "to"], &plan.changes());
    if !execute {
        terminal.error(RESET_PREVIEW_NOTE);
    }
    check_whole(terminal, hidden, Gaps::default())
}

/// Fails if a printed result lacks hidden topics, or has other `gaps`.
fn check_whole(terminal: &mut Terminal, hidden: HiddenLag, mut gaps: Gaps) -> Outcome {
    if hidden.is_unknown {
        terminal.error(PARTIAL_LAG_WARNING);
    }
    gaps.merge(hidden.incomplete);
    gaps.outcome()
}

fn print_group(terminal: &mut Terminal, form: OutputFormat, report: &GroupLag) {
    if form == OutputFormat::Json {
        return terminal.report(report);
    }
    let GroupLag { group, state, members, lag, behind_s, trend, partitions, .. } = report;
    let behind = behind_s.filter(|_| *lag > 0).map(|behind| format!(", {behind} s"));
    let trend = trend.as_ref().map(|trend| format!("; trend: {}", trend_text(trend)));
    let (behind, trend) = (behind.unwrap_or_default(), trend.unwrap_or_default());
    terminal.line(format!("{group}: {state}, members: {members}, lag: {lag}{behind}{trend}"));
    if !partitions.is_empty() {
        let columns =
            ["topic", "partition", "member", "committed", "end", "lag", "behind_s", "trend"];
        print_with_trends(terminal, form, &columns, partitions);
    }
}

/// Like `print_list`, for reports that have a `trend`.
fn print_with_trends<T: serde::Serialize>(
    terminal: &mut Terminal,
    form: OutputFormat,
    columns: &[&'static str],
    reports: &[T],
) {
    if form == OutputFormat::Json {
        return terminal.report(&reports);
    }
    let mut rows: Vec<Value> = reports.iter().map(|report| json!(report)).collect();
    for row in &mut rows {
        if let Some(Value::String(trend)) = row.get_mut("trend") {
            *trend = trend_text(trend).to_owned();
        }
    }
    print_list(terminal, form, columns, &rows);
}

/// The wording of a trend for people. JSON output keeps the released value.
fn trend_text(trend: &str) -> &str {
    if trend == "stands still" { "no progress" } else { trend }
}

fn print_diagnosis(
    terminal: &mut Terminal,
    form: OutputFormat,
    diagnosis: &Diagnosis,
    is_partial: bool,
) {
    match form {
        OutputFormat::Json if is_partial => return terminal.report(&marked_partial(diagnosis)),
        OutputFormat::Json => return terminal.report(diagnosis),
        OutputFormat::Table => {}
    }
    let Diagnosis { group, lag, findings, records, .. } = diagnosis;
    if findings.is_empty() {
        terminal.line(match lag {
            0 if is_partial => {
                format!("{group} has no lag in the topics that this user may describe")
            }
            0 => format!("{group} has no lag"),
            _ => format!("{group} is not held up; lag: {}", plural(lag, "record")),
        });
    }
    for finding in findings {
        terminal.line(&finding.what);
        terminal.line(format!("  next: {}", finding.next));
    }
    for record in records {
        skip::print_unread(terminal, record);
    }
}

fn print_lags(terminal: &mut Terminal, form: OutputFormat, lags: &OffsetLags) {
    if let Some(note) = &lags.note {
        terminal.error(note);
    }
    print_list(
        terminal,
        form,
        &["topic", "partition", "committed", "end", "lag"],
        &lags.partitions,
    );
}

pub(super) fn print_redrive(
    terminal: &mut Terminal,
    form: OutputFormat,
    report: &RedriveReport,
    verb: &str,
) {
    let is_empty = report.topics.is_empty() && report.pipes.is_empty();
    match form {
        OutputFormat::Json => terminal.report(&report.rows()),
        OutputFormat::Table if is_empty && !report.incomplete.is_empty() => {
            terminal.line(format!("{verb} no records from {}", report.dead_letter_topic));
        }
        OutputFormat::Table if is_empty => {
            terminal.line(format!("no new dead-letter records in {}", report.dead_letter_topic));
        }
        OutputFormat::Table => {
            for sent in &report.topics {
                let records = plural(sent.records, "record");
                terminal.line(format!("{verb} {records} to {}", sent.topic));
            }
            for pipe in &report.pipes {
                terminal.line(pipe.summary());
            }
        }
    }
}
