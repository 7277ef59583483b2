//! `keld man DIRECTORY`: generates man pages.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::{CommandFactory as _, Parser};
use keld_cli::{ManualPage, manual_of, manual_of_scripts, manual_of_text};

use crate::{command_output, daemon, start, storage};

/// Writes a man page for each command and each of Kafka's scripts.
#[derive(Debug, Parser)]
#[command(
    name = "keld man",
    bin_name = "keld man",
    after_help = "Example:\n  keld man ~/.local/share/man/man1 && man keld-topic"
)]
struct Arguments {
    /// The output directory: `man1` below a directory that `manpath` lists.
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
}

/// The command's definition, for completions and man pages.
pub(crate) fn command() -> clap::Command {
    Arguments::command()
}

/// Runs `keld man` with the arguments `words`. Writes man pages for every command in the clap tree
/// `whole`, and for the Kafka-compatible scripts.
pub(crate) fn run(words: &[String], whole: &clap::Command) -> anyhow::Result<ExitCode> {
    let directory = Arguments::parse_from(words).directory;
    fs::create_dir_all(&directory)
        .with_context(|| format!("cannot create {}", directory.display()))?;
    let pages = pages(whole);
    for page in &pages {
        let path = directory.join(format!("{}.1", page.name));
        fs::write(&path, &page.text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    command_output::print_result(format_args!(
        "wrote {} pages to {}\n",
        pages.len(),
        directory.display()
    ))?;
    Ok(ExitCode::SUCCESS)
}

fn pages(whole: &clap::Command) -> Vec<ManualPage> {
    let mut pages = manual_of(whole);
    pages.extend(manual_of_scripts());
    pages.extend(manual_of(&start::command().name("kafka-server-start")));
    pages.extend(manual_of(&daemon::command().name("kafka-server-stop")));
    let storage = storage::HELP;
    pages.push(manual_of_text(
        "kafka-storage",
        "Formats a node's log directories and generates IDs",
        storage,
    ));
    pages
}
