//! `keld log`: inspects a partition's files.

use clap::Subcommand;

use super::OutputArgs;
use keld_kafka_tools::scripts::dump_files;
use keld_ops::command_error::Outcome;
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld log dump data/orders-0/00000000000000000000.log
  keld log dump --print data/orders-0/00000000000000000000.log
  keld log dump data/orders-0/*.index data/orders-0/*.timeindex";

#[derive(Debug, Subcommand)]
pub(super) enum Log {
    /// Dump segments, indexes, producer snapshots and metadata snapshots (read-only).
    Dump {
        /// Files: .log, .index, .timeindex, .txnindex, .snapshot, .checkpoint.
        #[arg(required = true)]
        files: Vec<String>,
        /// Also print record keys and values.
        #[arg(short, long)]
        print: bool,
        #[command(flatten)]
        shown: OutputArgs,
    },
}

pub(super) fn run(terminal: &mut Terminal, verb: Log) -> Outcome {
    match verb {
        Log::Dump { files, print, shown } => dump_files(terminal, &files, print, shown.form()),
    }
}
