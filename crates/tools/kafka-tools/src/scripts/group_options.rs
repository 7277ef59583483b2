//! Options shared by the consumer, share and streams group scripts.

use crate::options::{OptionSpec, Options, flag, maybe, value};
use keld_ops::failure::{Failure, Outcome};

const ALIKE: [OptionSpec; 23] = [
    value("bootstrap-server", "host:port", "REQUIRED: the broker to connect to."),
    value("command-config", "file", "Properties file with settings of the client."),
    value("group", "group", "The group; may stand several times."),
    flag("all-groups", "All groups of the kind."),
    flag("list", "List all groups of the kind."),
    flag("describe", "Show a group's offsets and lag (default), members or state."),
    flag("members", "With --describe: the members."),
    flag("offsets", "With --describe: offsets and lag."),
    maybe("state", "states", "With --describe: the state; with --list: states, or only these."),
    flag("verbose", "With --describe: more columns."),
    flag("delete", "Delete groups without members."),
    value("timeout", "ms", "How long the answer may take; 30000 when left out."),
    flag("reset-offsets", "Set the offsets of a group without members."),
    flag("delete-offsets", "Delete the group's offsets of topics."),
    flag("dry-run", "Only show the new offsets."),
    flag("execute", "Set the new offsets."),
    flag("export", "Show the new offsets as CSV."),
    value("to-offset", "offset", "Reset to this offset."),
    value("from-file", "file", "Reset to the offsets of a CSV file."),
    value("to-datetime", "time", "Reset to the records of a time: YYYY-MM-DDThh:mm:ss.sss."),
    flag("to-earliest", "Reset to the earliest records."),
    flag("to-latest", "Reset to the end."),
    flag("to-current", "Reset to where the group is."),
];

/// The topic selector of the consumer and share group scripts.
pub(super) const TOPIC: OptionSpec =
    value("topic", "topic", "A topic, or topic:0,1 for some partitions; may stand several times.");
pub(super) const ALL_TOPICS: OptionSpec =
    flag("all-topics", "All topics that the group has offsets of.");
/// A relative reset strategy, for groups that commit offsets (consumer and streams groups).
pub(super) const BY_DURATION: OptionSpec =
    value("by-duration", "duration", "Reset to the records of so long ago: PnDTnHnMnS.");
pub(super) const SHIFT_BY: OptionSpec =
    value("shift-by", "count", "Move forward, or back when negative.");

/// The total option count of a script with `own` options of its own.
pub(super) const fn all(own: usize) -> usize {
    ALIKE.len() + own
}

/// Concatenates the shared options and a script's own.
pub(super) const fn with<const OWN: usize, const ALL: usize>(
    own: [OptionSpec; OWN],
) -> [OptionSpec; ALL] {
    let mut options = [ALIKE[0]; ALL];
    let mut at = 0;
    while at < ALL {
        options[at] = if at < ALIKE.len() { ALIKE[at] } else { own[at - ALIKE.len()] };
        at += 1;
    }
    options
}

/// Fails if an option is given without one of the actions that it applies to.
pub(super) fn check_places(options: &Options, places: &[(&str, &[&str])]) -> Outcome {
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

/// Rejects `--dry-run` with the actions that would ignore it and delete.
pub(super) fn check_dry_run(options: &Options) -> Outcome {
    match ["delete", "delete-offsets"].into_iter().find(|action| options.has(action)) {
        Some(action) if options.has("dry-run") => Err(Failure::usage(format!(
            "Option [{action}] has no [dry-run]; only [reset-offsets] has. Nothing was deleted"
        ))),
        _ => Ok(()),
    }
}

/// Fails if `--describe` has more than one view, or `--state` has a value.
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
