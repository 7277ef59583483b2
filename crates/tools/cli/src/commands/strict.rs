//! `--strict`, and the question of a typed command: both let a warning stop a command before its change.

use clap::Args;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_reports::Note;
use keld_terminal::stdio::Terminal;

use super::Connect;
use super::edition_flags::note_old_default;

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct StrictArgs {
    /// Stop before the change if a check of the arguments prints a warning.
    #[arg(long)]
    pub(super) strict: bool,
}

impl StrictArgs {
    /// Prints `notes`. With `--strict`, fails if one of them is a warning.
    pub(super) fn report(self, terminal: &mut Terminal, notes: &[Note]) -> Outcome {
        notes.iter().for_each(|note| terminal.error(note.to_string()));
        if self.strict && has_warning(notes) {
            return Err(Failure::failed("nothing was changed, because --strict allows no warning")
                .with_hint("correct the command, or run it with --no-strict"));
        }
        if has_warning(notes) {
            note_old_default(terminal, "--strict");
        }
        Ok(())
    }
}

/// Like [`Connect::confirm`], but after a warning in `notes` a typed command asks on any cluster.
pub(super) fn confirm(
    terminal: &mut Terminal,
    connect: &Connect,
    notes: &[Note],
    what: &str,
) -> Outcome {
    if terminal.is_typed && has_warning(notes) {
        connect.confirm_on_any_cluster(terminal, what)
    } else {
        connect.confirm(terminal, what)
    }
}

pub(super) fn has_warning(notes: &[Note]) -> bool {
    notes.iter().any(|note| matches!(note, Note::Warning(_)))
}
