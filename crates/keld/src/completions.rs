//! `keld completions SHELL`: prints a shell completion script.

use std::process::ExitCode;

use clap::{Command, CommandFactory, Parser};
use clap_complete::{Shell, generate};

use crate::command_output;

/// Prints a shell completion script for keld's commands, options and values.
#[derive(Debug, Parser)]
#[command(
    name = "keld completions",
    bin_name = "keld completions",
    after_help = "Examples:\n  source <(keld completions bash)          # add to ~/.bashrc to keep it\n  keld completions zsh > ~/.zfunc/_keld    # with fpath+=~/.zfunc before compinit\n  keld completions fish > ~/.config/fish/completions/keld.fish"
)]
struct Arguments {
    /// The shell.
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn command() -> Command {
    Arguments::command()
}

/// Runs `keld completions` with the arguments `words`. Prints the shell completion script for
/// `whole`, the clap definition of all commands.
pub(crate) fn run(words: &[String], mut whole: Command) -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse_from(words);
    let mut script = Vec::new();
    generate(arguments.shell, &mut whole, "keld", &mut script);
    command_output::print_result(String::from_utf8_lossy(&script))?;
    Ok(ExitCode::SUCCESS)
}
