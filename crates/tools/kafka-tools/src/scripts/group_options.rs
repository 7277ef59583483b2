//! Options shared by the consumer, share and streams group scripts.

use crate::options::{OptionSpec, Options, flag, maybe, value};
use keld_ops::command_error::{Failure, Outcome};

const SHARED_SPECS: [OptionSpec; 23] = [
    value("bootstrap-server", "host:port", "REQUIRED: the broker to connect to."),
    value("command-config", "file", "Properties file with client configs."),
    value("group", "group", "Group (repeatable)."),
    flag("all-groups", "Apply to all groups of this type."),
    flag("list", "List all groups of this type."),
    flag("describe", "Show a group's offsets and lag (default), members or state."),
    flag("members", "With --describe: the members."),
    flag("offsets", "With --describe: offsets and lag."),
    maybe(
        "state",
        "states",
        "With --describe: show the state. With --list: show states, or list only groups in \
         the given states.",
    ),
    flag("verbose", "With --describe: more columns."),
    flag("delete", "Delete groups without members."),
    value("timeout", "ms", "Timeout in milliseconds (default: 30000)."),
    flag("reset-offsets", "Set the offsets of a group without members."),
    flag("delete-offsets", "Delete the group's offsets of topics."),
    flag("dry-run", "Only show the new offsets."),
    flag("execute", "Set the new offsets."),
    flag("export", "Show the new offsets as CSV."),
    value("to-offset", "offset", "Reset to this offset."),
    value("from-file", "file", "Reset to the offsets of a CSV file."),
    value("to-datetime", "time", "Reset to a time: YYYY-MM-DDThh:mm:ss.sss."),
    flag("to-earliest", "Reset to the earliest offset."),
    flag("to-latest", "Reset to the latest offset."),
    flag("to-current", "Reset to the current offset."),
];

/// The option `--topic` of `kafka-consumer-groups` and `kafka-share-groups`.
pub(super) const TOPIC: OptionSpec =
    value("topic", "topic", "Topic, or topic:0,1 for specific partitions (repeatable).");
pub(super) const ALL_TOPICS: OptionSpec =
    flag("all-topics", "All topics for which the group has committed offsets.");
/// The option `--by-duration`, which resets offsets to a duration before now. Only the scripts for
/// consumer and streams groups have it.
pub(super) const BY_DURATION: OptionSpec =
    value("by-duration", "duration", "Reset to a duration before now: PnDTnHnMnS.");
pub(super) const SHIFT_BY: OptionSpec =
    value("shift-by", "count", "Shift offsets by this number, which may be negative.");

/// Returns the total number of command-line options of a script such as `kafka-consumer-groups`:
/// those that all group scripts share, plus the script's `own`.
pub(super) const fn all(own: usize) -> usize {
    SHARED_SPECS.len() + own
}

/// Concatenates the command-line options that all group scripts share with the options of one such
/// script.
pub(super) const fn with<const OWN: usize, const ALL: usize>(
    own: [OptionSpec; OWN],
) -> [OptionSpec; ALL] {
    let mut options = [SHARED_SPECS[0]; ALL];
    let mut at = 0;
    while at < ALL {
        options[at] =
            if at < SHARED_SPECS.len() { SHARED_SPECS[at] } else { own[at - SHARED_SPECS.len()] };
        at += 1;
    }
    options
}

/// Fails if a command-line option is given without an action that it applies to. `places` lists
/// each option with its actions.
pub(super) fn check_option_actions(options: &Options, places: &[(&str, &[&str])]) -> Outcome {
    let is_lost = |(option, with): &&(&str, &[&str])| {
        options.has(option) && !with.iter().any(|action| options.has(action))
    };
    match places.iter().find(is_lost) {
        None => Ok(()),
        Some((option, _)) => Err(Failure::usage(format!(
            "Option(s) [{option}] are unavailable given other options on the command line"
        ))),
    }
}

/// Rejects `--dry-run` together with a delete action, which would ignore it and really delete.
pub(super) fn check_dry_run(options: &Options) -> Outcome {
    match ["delete", "delete-offsets"].into_iter().find(|action| options.has(action)) {
        Some(action) if options.has("dry-run") => Err(Failure::usage(format!(
            "Option [{action}] has no [dry-run]; only [reset-offsets] has. Nothing was deleted"
        ))),
        _ => Ok(()),
    }
}

/// Parses the `--state` list of the share and streams group scripts, ignoring case and empty items.
/// Returns the states as they are spelled in `valid`.
pub(super) fn parse_states(options: &Options, valid: &[&str]) -> Result<Vec<String>, Failure> {
    let text = options.get("state").unwrap_or_default();
    let mut states = Vec::new();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let known = valid.iter().find(|known| known.eq_ignore_ascii_case(name));
        let known = known.ok_or_else(|| {
            let valid = valid.join(", ");
            Failure::usage(format!("Invalid state list '{text}'. Valid states are: {valid}"))
        })?;
        states.push((*known).to_owned());
    }
    Ok(states)
}

/// Validates the options of `--describe`. Fails if more than one of `--members`, `--offsets` and
/// `--state` is given, or if `--state` has a value.
pub(super) fn check_description(options: &Options) -> Outcome {
    if !options.has("describe") {
        return Ok(());
    }
    let parts = ["members", "offsets", "state"];
    if parts.iter().filter(|part| options.has(part)).count() > 1 {
        return Err(Failure::usage(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
        ));
    }
    if options.get("state").is_some() {
        return Err(Failure::usage("Option [describe] does not take a value for [state]"));
    }
    Ok(())
}
