//! The binary's complete command tree, for shell completions and man pages.

use clap::{Arg, Command};

use crate::{completions, container, demo, dev, manual, start};

pub(crate) fn all() -> Command {
    let file =
        || Arg::new("config").short('c').long("config").value_hint(clap::ValueHint::FilePath);
    let storage = Command::new("storage")
        .about("Format a node's directories, draw ids")
        .subcommand(Command::new("random-uuid"))
        .subcommand(Command::new("info").arg(file()))
        .subcommand(Command::new("format").arg(file()));
    let own = [
        start::command().name("start"),
        container::command().name("container"),
        dev::command().name("dev"),
        demo::command().name("demo"),
        completions::command().name("completions"),
        manual::command().name("man"),
        storage,
    ];
    let about = "An event streaming platform that speaks Apache Kafka's protocol";
    keld_cli::command().name("keld").about(about).subcommands(own)
}

#[cfg(test)]
mod tests {
    use clap_complete::{Shell, generate};

    use super::*;

    #[test]
    fn every_shell_gets_every_verb() {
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
    fn the_first_help_names_everything() {
        for (verb, _) in keld_cli::verbs() {
            assert!(crate::HELP.contains(&format!("\n  {verb} ")), "{verb}");
        }
        for script in keld_cli::kafka_scripts() {
            assert!(crate::HELP.contains(script), "{script}");
        }
    }
}
