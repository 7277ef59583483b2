//! The phases of Python's tracebacks and warnings.

use super::{Extent, Gap, LineContext, LineOrigin, Phase, Verdict, has_header, is_marker};
use crate::colours::without_colours;
use crate::log_layout::entry_start::has_leading_header;
use crate::log_layout::trace_lines::TraceLine;

/// The first words of a text that continues a Python exception, as those of `add_note` usually do.
const NOTE_WORDS: [&str; 18] = [
    "while", "While", "when", "When", "during", "During", "in", "for", "at", "on", "with", "from",
    "see", "note:", "Note:", "NOTE:", "hint:", "Hint:",
];

/// The colour in which Python prints a note.
const NOTE_COLOUR: &str = "\x1b[36m";

impl Extent {
    /// Whether `line` is a further line of a Python exception's text. Python does not mark a note,
    /// and the output of `print` could stand in its place.
    pub(super) fn is_note(&self, line: &str, context: LineContext) -> bool {
        let is_likely = line.starts_with(NOTE_COLOUR)
            || context.origin == LineOrigin::Stderr && context.gap == Gap::SameWrite
            || line.split_once(' ').is_some_and(|(word, _)| NOTE_WORDS.contains(&word));
        is_likely
            && self.pending == 0
            && !self.follows_blank
            && context.gap != Gap::Pause
            && !has_header(&without_colours(line))
    }

    pub(super) fn after_warning(&mut self, line: &str, role: TraceLine) -> Verdict {
        // Python prints the statement if it has the file, and indents it by two spaces.
        let has_source = self.first.contains(".py:");
        let is_source = line.strip_prefix("  ").is_some_and(|it| !it.starts_with(' '));
        match role {
            TraceLine::Frame if self.pending == 0 => self.in_trace(line, role),
            _ if !has_source => Verdict::Ends,
            TraceLine::Indented if is_source && !has_leading_header(line) => {
                self.enter(Phase::Whole, Verdict::Joins)
            }
            TraceLine::Blank | TraceLine::Indented | TraceLine::Text if !has_header(line) => {
                Verdict::Pending
            }
            _ => Verdict::Ends,
        }
    }

    pub(super) fn chain(&mut self) -> Verdict {
        self.expects_exception = true;
        self.enter(Phase::PythonException, Verdict::Joins)
    }

    pub(super) fn in_traceback(&mut self, line: &str, role: TraceLine) -> Verdict {
        // Only an uncaught exception has passed through the program's outermost frame.
        let is_outermost = line.ends_with(" in <module>") || line.ends_with("_run_module_as_main");
        if let Some(lines) = self.before_traceback
            && self.phase == Phase::Traceback
            && is_outermost
        {
            self.pending += std::mem::replace(&mut self.lines, lines) - lines;
            return Verdict::Ends;
        }

        self.expects_exception = false;
        let class = line.split(':').next().unwrap_or_default();
        let is_class = class.chars().all(|it| it.is_alphanumeric() || "._<>/".contains(it));
        match role {
            TraceLine::Blank => Verdict::Pending,
            TraceLine::Traceback => Verdict::Ends,
            // A group has its exceptions inside its margin.
            _ if line.starts_with("  | ") && self.phase == Phase::Traceback => {
                self.enter(Phase::PythonException, Verdict::Joins)
            }
            _ if role == TraceLine::PythonFrame || line.starts_with([' ', '\t']) => {
                if !is_marker(line) {
                    let statement = line.split_once("raise ").unwrap_or_default().1;
                    self.message_lines =
                        statement.matches("\\n").count() + line.matches(".add_note(").count();
                }
                self.enter(Phase::PythonFrames, Verdict::Joins)
            }
            _ if is_class && !has_leading_header(line) => {
                // Pydantic lists each invalid field above an indented reason.
                self.has_fields = line.contains(" validation error");
                self.enter(Phase::PythonException, Verdict::Joins)
            }
            _ => Verdict::Ends,
        }
    }

    pub(super) fn after_traceback(&mut self, line: &str, role: TraceLine) -> Verdict {
        let is_message = self.message_lines > 0 && !has_leading_header(line);
        self.message_lines = self.message_lines.saturating_sub(1);
        match role {
            TraceLine::Chain => self.chain(),
            _ if is_message => Verdict::Joins,
            TraceLine::Traceback if self.expects_exception => {
                self.enter(Phase::Traceback, Verdict::Joins)
            }
            TraceLine::Blank | TraceLine::Detail => self.like_previous(),
            TraceLine::Indented if has_leading_header(line) => Verdict::Ends,
            TraceLine::Indented if self.has_fields => Verdict::Joins,
            TraceLine::Indented | TraceLine::PythonFrame if !self.follows_blank => {
                self.like_previous()
            }
            TraceLine::Indented | TraceLine::Text if !has_header(line) => Verdict::Pending,
            _ => Verdict::Ends,
        }
    }
}

/// Whether `first` starts the output of Python's `faulthandler`.
pub(super) fn is_python_dump(first: &str) -> bool {
    ["Fatal Python ", "Windows fatal ", "Timeout ("].iter().any(|start| first.starts_with(start))
        || TraceLine::of(first) == TraceLine::PythonThread
}
