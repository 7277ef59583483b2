//! `keld group skip`: moves a group past the record at which it is stuck.

use std::time::Duration;

use clap::Args;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_ops::groups::{SkipRequest, UnreadRecord};
use keld_terminal::output::OutputFormat;
use keld_terminal::stdio::Terminal;
use keld_types::{GroupId, IsolationLevel, PartitionIndex, TopicPartition};

use crate::commands::{Connect, OutputArgs, Topics};

#[derive(Debug, Args)]
pub(in crate::commands) struct Skip {
    /// Group ID.
    group: String,
    #[command(flatten)]
    topics: Topics,
    /// Partition in which the group is stuck.
    #[arg(short, long)]
    partition: i32,
    /// Offset of the record, as the preview shows it. A second run then skips nothing.
    #[arg(long)]
    offset: Option<i64>,
    /// Ignore aborted records, for groups that use read_committed.
    #[arg(long)]
    read_committed: bool,
    /// Skip the record.
    #[arg(long, requires = "offset")]
    execute: bool,
    /// Seconds to wait for a moment without members, such as a restart of the consumers.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, args: Skip) -> Outcome {
    let admin = args.connect.admin(env)?;
    let request = SkipRequest {
        group: GroupId::new(args.group),
        partition: TopicPartition::new(args.topics.one()?, PartitionIndex::new(args.partition)),
        offset: args.offset,
        isolation: match args.read_committed {
            true => IsolationLevel::ReadCommitted,
            false => IsolationLevel::ReadUncommitted,
        },
    };
    let SkipRequest { group, partition, .. } = &request;

    let record = if args.execute {
        args.connect.confirm(terminal, &format!("skip a record of {partition} for {group}"))?;
        request.execute(&admin, Duration::from_secs(args.wait.into())).await?
    } else {
        request.record(&admin).await?
    };

    match (args.shown.form(), &record) {
        (OutputFormat::Json, _) => {
            let skipped = args.execute && record.is_some();
            terminal.json(serde_json::json!({ "skipped": skipped, "record": record }));
        }
        (OutputFormat::Table, None) => {
            terminal.line(format!("{group} is already past that record"));
        }
        (OutputFormat::Table, Some(record)) if args.execute => {
            print_record(terminal, "skipped", record);
        }
        (OutputFormat::Table, Some(record)) => print_unread(terminal, record),
    }
    Ok(())
}

/// Prints a record at which a group may be stuck, and the command that skips it.
pub(super) fn print_unread(terminal: &mut Terminal, record: &UnreadRecord) {
    print_record(terminal, "first unread record:", record);
    terminal.line(format!("  to skip it: {}", record.skip));
}

fn print_record(terminal: &mut Terminal, label: &str, record: &UnreadRecord) {
    let UnreadRecord { topic, partition, offset, .. } = record;
    terminal.line(format!("{label} {topic}-{partition} at offset {offset}"));
    terminal.line(format!("  key: {}", record.key.as_deref().unwrap_or("null")));
    terminal.line(format!("  value: {}", record.value.as_deref().unwrap_or("null")));
    for header in &record.headers {
        terminal.line(format!("  header: {header}"));
    }
}
