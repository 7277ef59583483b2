//! `keld topic redrive`: republishes the dead-letter records of pipes, Kafka Connect and Spring.

use clap::Args;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_ops::groups::redrive_topic;
use keld_ops::pipes::RedriveOptions;
use keld_ops::shared_arguments::topic_name;
use keld_ops::topics::consumer_groups::redelivery_notes;
use keld_terminal::stdio::Terminal;

use crate::commands::group::print_redrive;
use crate::commands::{Connect, OutputArgs};

#[derive(Debug, Args)]
pub(in crate::commands) struct Redrive {
    /// Dead-letter topic.
    topic: String,
    /// Give each record to its pipe again, or else republish it to the partition that it came from.
    #[arg(long)]
    execute: bool,
    /// Also send a pipe's records if it is unknown whether their keys have newer ones.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, args: Redrive) -> Outcome {
    let topic = topic_name(&args.topic)?;
    let admin = args.connect.admin(env)?;
    if args.execute {
        args.connect.confirm(terminal, &format!("republish the records of {topic}"))?;
    }

    let options = RedriveOptions { executes: args.execute, is_forced: args.force };
    let report = redrive_topic(&admin, &topic, options).await?;
    let verb = if args.execute { "republished" } else { "would republish" };
    print_redrive(terminal, args.shown.form(), &report, verb);
    for note in redelivery_notes(&admin, &report, None).await {
        terminal.error(note);
    }
    if !args.execute && !(report.topics.is_empty() && report.pipes.is_empty()) {
        terminal.error("nothing was changed; add --execute to republish these records");
    }
    report.incomplete.outcome()
}
