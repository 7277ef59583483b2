//! `keld edition`: shows the editions of a cluster, and moves files between editions.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use keld_config::Edition;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_ops::editions::{self, EditionReport};
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::stdio::Terminal;
use serde_json::json;

use super::{Connect, OutputArgs};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld edition check
  keld edition upgrade server.properties     # then delete the old values, one by one
  keld edition expand server.properties      # before a rollback

An edition is one number that selects safer defaults: see docs/operations/editions.md.";

#[derive(Debug, Subcommand)]
pub(super) enum EditionVerb {
    /// List the edition of each node and pipe, and what the newest would change.
    Check {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Name the newest edition in a file, and write out the old values so that nothing changes.
    Upgrade(RewriteArgs),
    /// Replace the edition in a file with the values that it stands for.
    Expand(RewriteArgs),
}

#[derive(Debug, Args)]
pub(super) struct RewriteArgs {
    /// The properties file of a node or a pipe.
    file: PathBuf,
    /// Print the new lines without changing the file.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: EditionVerb) -> Outcome {
    match verb {
        EditionVerb::Check { connect, shown } => {
            let report = editions::check(&connect.admin(env)?).await?;
            match shown.form() {
                OutputFormat::Json => terminal.report(&report),
                OutputFormat::Table => print(terminal, &report),
            }
            if report.nodes_disagree {
                terminal.flush();
                terminal.error(
                    "warning: the nodes have different editions, so what a client may do depends \
                     on the node: give all the same keld.edition",
                );
            }
            Ok(())
        }
        EditionVerb::Upgrade(arguments) => rewrite(terminal, &arguments, Some(Edition::NEWEST)),
        EditionVerb::Expand(arguments) => rewrite(terminal, &arguments, None),
    }
}

fn print(terminal: &mut Terminal, report: &EditionReport) {
    let mut rows = ReportTable::new(&["unit", "edition", "the_newest_would_set"]);
    for unit in &report.units {
        let edition = unit.edition.map_or_else(|| "unknown".to_owned(), |it| it.to_string());
        let changes = unit.changes.iter().map(|(name, [_, value])| format!("{name}={value}"));
        let mut changes: Vec<String> = changes.collect();
        let pinned = unit.pinned.iter();
        changes.extend(
            pinned.map(|(name, [old, new])| format!("{name}={new} (but it is set to {old})")),
        );
        changes.extend(unit.error.iter().map(|error| format!("({error})")));
        if changes.is_empty() {
            changes.push("nothing".to_owned());
        }

        let name = format!("{} {}", unit.kind, unit.name);
        for change in changes {
            rows.push(vec![json!(name), json!(edition), json!(change)]);
        }
    }
    rows.print(terminal, OutputFormat::Table);
}

fn rewrite(terminal: &mut Terminal, arguments: &RewriteArgs, target: Option<Edition>) -> Outcome {
    let report = editions::rewrite_file(&arguments.file, target, arguments.dry_run)?;
    if arguments.shown.form() == OutputFormat::Json {
        terminal.report(&report);
        return Ok(());
    }

    let file = arguments.file.display();
    let verb = if arguments.dry_run { "would have" } else { "now has" };
    terminal.line(match (report.changed, report.lines.is_empty()) {
        (false, _) => format!("{file} needs no change"),
        (true, true) => format!("{file} {verb} no edition, with the same meaning"),
        (true, false) => format!("{file} {verb} these lines, with the same meaning:"),
    });
    report.lines.iter().for_each(|line| terminal.line(line));
    Ok(())
}
