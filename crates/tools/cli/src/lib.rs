//! The `keld` subcommands and Kafka-compatible scripts, built on `keld-client`.
//!
//! ```text
//! keld topic | produce | consume | sql | group | transaction | config | apply | acl | schema |
//! role | secure | cluster | why | link | pipe | cert | log | bench | profile
//! kafka-topics, kafka-console-producer, kafka-console-consumer, kafka-consumer-groups,
//! kafka-configs, kafka-get-offsets, kafka-dump-log, kafka-reassign-partitions,
//! kafka-leader-election, kafka-metadata-quorum, kafka-features, kafka-cluster, kafka-log-dirs,
//! kafka-broker-api-versions, kafka-share-groups, kafka-streams-groups, kafka-transactions, kafka-acls,
//! kafka-console-share-consumer (also with .sh, or as the name of a symlink)
//! ```
//!
//! Subcommands print tables or JSON and suggest a fix when they fail.
//! The scripts accept Kafka's flags and print Kafka's output, so existing automation keeps working.

mod commands;
mod man_pages;

use std::ffi::OsString;
use std::io::ErrorKind;
use std::process::ExitCode;

pub use keld_command::profiles;
use keld_env::Env;
use keld_env::os::OsRuntime;
pub use keld_ops::input_files::SURROUNDINGS;
pub use keld_ops::shutdown_signal::StopSignals;
pub use keld_terminal::connection_arguments::EditionFlag;
pub use keld_terminal::stdio::{Buffer, Terminal};
pub use man_pages::{ManualPage, manual_of, manual_of_scripts, manual_of_text};

use keld_kafka_tools::scripts::Script;

/// Whether a program name or first argument names a Kafka script, such as `bin/kafka-topics.sh`.
pub fn is_kafka_script(name: &str) -> bool {
    Script::by_name(name).is_some()
}

/// The names of Kafka's scripts, without `.sh`.
pub fn kafka_scripts() -> impl Iterator<Item = &'static str> {
    Script::names()
}

/// Whether `name` is a subcommand of this crate.
pub fn is_command(name: &str) -> bool {
    commands::NAMES.iter().any(|(verb, _)| *verb == name)
}

/// The name and summary of each subcommand, for the binary's help.
pub fn commands() -> impl Iterator<Item = (&'static str, &'static str)> {
    commands::NAMES.into_iter()
}

/// A warning for each `KEY=VALUE` of `-X` that no command reads.
pub fn unread_client_settings(pairs: &[String]) -> Vec<String> {
    keld_terminal::connection_arguments::unread_settings(pairs.iter(), None)
}

/// The clap definition of all subcommands, for shell completions.
pub fn command() -> clap::Command {
    commands::command()
}

/// Runs a command to completion on a runtime of its own. `arguments` starts with the program name.
///
/// The program name must be a script name, or the first argument a script name or a subcommand.
/// Anything else is a usage error.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    let runtime = match OsRuntime::start(1, 4) {
        Ok(runtime) => runtime,
        Err(error) => {
            Terminal::process().error(format!("cannot start threads: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let env = runtime.env();
    let code = runtime.block_on(async move {
        let mut terminal = Terminal::process();
        run_with(&mut terminal, &env, arguments).await
    });
    // `None` means a panic, whose message has already been printed.
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(70))
}

/// Runs a CLI command with the standard input, output and error of `terminal`, and returns the exit
/// code.
pub async fn run_with(terminal: &mut Terminal, env: &Env, arguments: Vec<OsString>) -> i32 {
    let mut words: Vec<String> = Vec::with_capacity(arguments.len());
    for argument in arguments {
        match argument.into_string() {
            Ok(word) => words.push(word),
            Err(argument) => {
                terminal.error(format!("argument {} is not UTF-8", argument.display()));
                return 2;
            }
        }
    }
    let by_program = words.first().and_then(|name| Script::by_name(name));
    let by_argument = words.get(1).and_then(|name| Script::by_name(name));
    if by_program.is_some() || by_argument.is_some() {
        terminal.keep_redirected_output_exact();
    }
    let code = match (by_program, by_argument) {
        (Some(script), _) => script.run(terminal, env, &words[1..]).await,
        (None, Some(script)) => script.run(terminal, env, &words[2..]).await,
        (None, None) => commands::run(terminal, env, &words).await,
    };
    terminal.flush();
    match terminal.take_failure() {
        // A broken pipe is no error: a reader such as `head` has seen enough.
        None => code,
        Some(error) if error.kind() == ErrorKind::BrokenPipe => code,
        Some(error) => {
            terminal.error(format!("error: cannot write to standard output: {error}"));
            code.max(1)
        }
    }
}
