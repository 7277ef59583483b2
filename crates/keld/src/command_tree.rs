//! The binary's complete command tree, for shell completions and man pages.

use clap::{Arg, Command};

use crate::{completions, console, container, demo, dev, man_pages, start};

pub(crate) fn all() -> Command {
    let file = || {
        Arg::new("config")
            .value_name("FILE")
            .help("The node's server.properties")
            .short('c')
            .long("config")
            .value_hint(clap::ValueHint::FilePath)
    };
    let storage = Command::new("storage")
        .about("Format a node's log directories and generate IDs")
        .subcommand(Command::new("random-uuid").about("Print a random cluster ID"))
        .subcommand(Command::new("info").about("Describe the log directories").arg(file()))
        .subcommand(
            Command::new("recover")
                .about("Replay the journal after a power loss, before another broker takes over")
                .arg(file()),
        )
        .subcommand(
            Command::new("format")
                .about("Format the log directories; `keld storage --help` lists all flags")
                .arg(file()),
        );
    let own = [
        start::command().name("start"),
        container::command().name("container"),
        dev::command().name("dev"),
        demo::command().name("demo"),
        console::command::command().name("console"),
        completions::command().name("completions"),
        man_pages::command().name("man"),
        storage,
    ];
    let about = "A Kafka-compatible event streaming platform";
    keld_cli::command().name("keld").about(about).subcommands(own)
}

#[cfg(test)]
mod tests {
    use clap_complete::{Shell, generate};

    use super::*;

    #[test]
    fn completions_cover_commands_and_flags() {
        all().debug_assert();
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let mut script = Vec::new();
            generate(shell, &mut all(), "keld", &mut script);
            let script = String::from_utf8(script).expect("text");
            for word in ["consume", "since", "dev", "nodes", "schema", "rebalance"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
    }

    #[test]
    fn the_top_level_help_lists_every_command() {
        for (verb, _) in keld_cli::commands() {
            assert!(crate::HELP.contains(&format!("\n  {verb} ")), "{verb}");
        }
        for script in keld_cli::kafka_scripts() {
            assert!(crate::HELP.contains(script), "{script}");
        }
        assert_eq!(crate::HELP.lines().find(|line| line.len() > 80), None);
    }
}
