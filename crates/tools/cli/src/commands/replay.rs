//! `keld replay`.

use clap::Args;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_ops::replay::{Replay, ReplayReport, ReplayRequest};
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::progress::TerminalMonitor;
use keld_terminal::stdio::Terminal;

use super::{Connect, OutputArgs};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld replay pricing --since 2027-01-05 --until 2027-01-06             # preview
  keld replay pricing --since 2027-01-05 --until 2027-01-06 --execute   # replace that day's output
  keld replay pricing --execute   # continue after an interruption";

#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    /// The corrected pipe or SQL stream.
    name: String,
    /// The first record timestamp of the range: a date, a time, or a duration such as 2d.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// The first timestamp after the range. By default, the range has all later records.
    #[arg(long, value_name = "TIME", requires = "since")]
    until: Option<String>,
    /// Replace the output, or continue an unfinished replay.
    #[arg(long)]
    execute: bool,
    /// Accept a risk that the preview names, such as `lookup:pricing` (repeatable).
    #[arg(long, value_name = "ID")]
    accept: Vec<String>,
    /// End an unfinished replay where it is, and resume the pipes and views that it has paused.
    #[arg(long, conflicts_with_all = ["since", "execute", "accept"])]
    abandon: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, arguments: ReplayArgs) -> Outcome {
    let ReplayArgs { name, since, until, execute, accept, abandon, connect, shown } = arguments;
    let admin = connect.admin(env)?;
    if abandon {
        connect.confirm(terminal, &format!("abandon the replay of {name}"))?;
        let done = Replay::abandon(&admin, &name).await?;
        shown.done(terminal, &done);
        return Ok(());
    }

    let request = ReplayRequest { name, since, until, accepted: accept.into_iter().collect() };
    let replay =
        Replay::preview(&admin, &request, &mut TerminalMonitor::new(terminal, env)).await?;
    let is_table = shown.form() == OutputFormat::Table;
    if is_table {
        print_preview(terminal, &replay.report);
    }

    let mut report = replay.report.clone();
    if execute && report.obstacles.is_empty() {
        connect.confirm(terminal, &format!("replay {} {}", report.name, report.range))?;
        report = replay.execute(&admin, &mut TerminalMonitor::new(terminal, env)).await?;
    } else if report.obstacles.is_empty() {
        terminal.error("nothing was changed; add --execute to replace these records");
    }

    if !is_table {
        terminal.report(&report);
    } else if report.executed {
        terminal.line(format!("replayed {} {}", report.name, report.range));
    }
    report.outcome()
}

fn print_preview(terminal: &mut Terminal, report: &ReplayReport) {
    terminal.line(format!("replay of {} {}", report.name, report.range));
    let columns = ["object", "action", "records", "changed", "added", "removed"];
    print_list(terminal, OutputFormat::Table, &columns, &report.objects);
    for sample in &report.samples {
        terminal.line(sample);
    }
    for note in &report.notes {
        terminal.error(format!("note: {note}"));
    }
}
