//! Gives a command line the flags of its edition, so that commands read only flags.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command, FromArgMatches as _};
use keld_config::Edition;
use keld_config::edition::{Switch, Unit, switches};
use keld_ops::command_error::Failure;
use keld_terminal::connection_arguments::Connect;
use keld_terminal::stdio::Terminal;

/// Adds the opposite of each flag that an edition sets. `path` is the name of `command` after `keld`.
pub(super) fn with_opposites(mut command: Command, path: &str) -> Command {
    for Switch { name, usual, edition, .. } in switches(Unit::Command).filter(|it| it.is_of(path)) {
        let opposite = Arg::new(*usual)
            .long(usual.trim_start_matches('-'))
            .action(ArgAction::SetTrue)
            .conflicts_with_all(find(&command, name).map(|flag| flag.get_id().clone()))
            .hide_short_help(true)
            .help(format!("Turn off {name}, which is the default in edition {edition}"));
        command = command.arg(opposite);
    }

    command.mut_subcommands(|inner| {
        let path = format!("{path} {}", inner.get_name());
        with_opposites(inner, path.trim_start())
    })
}

/// Returns `words` with the flags of the command's edition. `root` is the definition of all commands.
pub(super) fn complete(
    terminal: &mut Terminal,
    root: &Command,
    words: &[String],
) -> Result<Vec<String>, Failure> {
    let mut command = root;
    let mut path = Vec::new();
    while let Some(inner) = words.get(path.len() + 1).and_then(|it| command.find_subcommand(it)) {
        path.push(inner.get_name());
        command = inner;
    }
    let scope = path.join(" ");
    let mut open: Vec<_> = switches(Unit::Command).filter(|it| it.is_of(&scope)).collect();
    let mut words = words.to_vec();
    if open.is_empty() {
        return Ok(words);
    }

    // The line may be valid only with the edition's flags. The final parse reports its errors.
    let lenient = command.clone().ignore_errors(true);
    let Ok(matches) = lenient.try_get_matches_from(&words[path.len()..]) else { return Ok(words) };
    let Ok(connect) = Connect::from_arg_matches(&matches) else { return Ok(words) };
    let given = |flag: &str| {
        let source = matches.value_source(find(command, flag)?.get_id().as_str());
        (source == Some(ValueSource::CommandLine)).then_some("true")
    };
    open.retain(|switch| switch.is_open(given) && given(switch.usual).is_none());

    let edition = connect.edition()?;
    for switch in open {
        if edition == Some(switch.edition) {
            words.insert(path.len() + 1, switch.name.to_owned());
        } else if edition.is_none() && switch.edition == Edition::NEWEST {
            terminal.newer_defaults.push(switch);
        }
    }
    Ok(words)
}

/// Says once that the lack of `flag` has decided an outcome, unless the user chose that.
pub(super) fn note_old_default(terminal: &mut Terminal, flag: &str) {
    let Some(index) = terminal.newer_defaults.iter().position(|it| it.name == flag) else { return };
    let Switch { edition, effect, .. } = terminal.newer_defaults.remove(index);
    terminal.error(format!("note: --edition {edition} turns on {flag}. {effect}"));
}

fn find<'a>(command: &'a Command, flag: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|argument| argument.get_long() == flag.strip_prefix("--"))
}
