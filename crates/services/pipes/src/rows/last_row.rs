//! Decides whether the last row of an idle file is complete, although it has no line break.
//!
//! Spreadsheets and editors save such rows, but a program may also stall in the last cell. The bytes
//! are the same, so the evidence is where the file has paused before.

use serde::{Deserialize, Serialize};

use super::input::Input;

/// The size of the buffers of C, Go and Java is a multiple of this. Input that ends at such a
/// multiple has most likely been cut by a writer that has more to write.
const WRITER_BUFFER_BYTES: u64 = 4096;

/// A writer with this score ends its rows. The pause in the last row has already cost it one point.
const SCORE_MIN: u8 = 2;

/// The highest score, so that a few writes show a new habit.
const SCORE_MAX: u8 = 10;

/// How the writer of a growing file ends its writes. It is a part of each checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct WriteHistory {
    /// The length of the input at its last pause.
    paused_at: u64,
    /// The pauses after a line break, minus those within a row.
    score: u8,
    /// Whether a row has continued after it was read.
    has_stalled: bool,
}

impl WriteHistory {
    /// Records that `input` has no more bytes at the moment, and no complete row.
    pub(super) fn add_pause(&mut self, input: &Input) {
        let length = input.read_position();
        if std::mem::replace(&mut self.paused_at, length) == length {
            return;
        }
        self.score = match input.pending().is_empty() && !input.cursor.is_in_row {
            true => self.score.saturating_add(1).min(SCORE_MAX),
            false => self.score.saturating_sub(1),
        };
    }

    /// Records that the buffered `input` continues a line whose start was returned.
    pub(super) fn add_remainder(&mut self, input: &Input) {
        self.has_stalled |= !input.pending().is_empty() && input.cursor.position == self.paused_at;
    }

    /// Whether the writer of `input` is expected to add a line break.
    pub(super) fn expects_more(self, input: &Input) -> bool {
        self.has_stalled
            || self.score >= SCORE_MIN
            || input.read_position().is_multiple_of(WRITER_BUFFER_BYTES)
    }
}
