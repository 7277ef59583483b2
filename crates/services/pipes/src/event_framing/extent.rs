//! Finds the last line of an event, for `source.events=auto`.
//!
//! A line joins the event only on evidence: it is a part of a stack trace, or it is indented below a
//! log header. Other lines stay pending, and join only if such a part follows them, as the frames
//! follow an exception's message of several lines.
//!
//! | phase | the last lines were | continues with |
//! |---|---|---|
//! | `Whole` | JSON, logfmt, a request or a warning's source line | nothing |
//! | `Blank` | blank | the report of a crash |
//! | `Text` | plain text | a frame, or the fields of an object that it opens |
//! | `Header` | a log header and its message | indented lines, an exception, a traceback or a frame |
//! | `Warning` | a warning of Python or Node.js | its source line or hint |
//! | `PanicLocation`, `SourceLocation` | the first of a crash in Rust or Node.js | any line |
//! | `Message` | an exception and its message | a frame |
//! | `Frames`, `GoFrames` | frames | frames and causes |
//! | `Traceback`, `PythonFrames` | Python's title and frames | indented lines, then the exception |
//! | `PythonException` | that exception | indented lines, notes, or a chained traceback |

mod python;

use self::python::is_python_dump;
use crate::colours::without_colours;
use crate::log_layout::entry_start::{EntryStart, has_leading_header, java_level};
use crate::log_layout::trace_lines::TraceLine;
use crate::log_level::Level;

/// The maximum number of message lines between two parts of a trace.
const PENDING_LINES_MAX: usize = 64;

/// Words with which a logger's message announces the exception that it adds.
const PROBLEM_WORDS: [&str; 8] =
    ["exception", "error", "fail", "retry", "ignor", "cannot", "could not", "unable"];

/// The circumstances of a line, which its text does not show.
#[derive(Clone, Copy, Debug)]
pub(super) struct LineContext {
    pub(super) origin: LineOrigin,
    pub(super) gap: Gap,
    /// Whether the line must stay with the one before it.
    pub(super) is_attached: bool,
}

/// The way in which a line has reached its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LineOrigin {
    File,
    /// A collector has added a prefix, and may have dropped empty lines.
    Prefixed,
    Stdout,
    Stderr,
}

/// The time between a line and the one before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Gap {
    SameWrite,
    Pause,
    Unknown,
}

/// The lines of one event so far.
#[derive(Debug)]
pub(super) struct Extent {
    /// The first line, or both lines of a header of `java.util.logging`.
    first: String,
    phase: Phase,
    /// How many lines have joined.
    lines: usize,
    /// How many further lines may belong to it.
    pending: usize,
    follows_blank: bool,
    /// The header's level, if it has one.
    level: Option<Level>,
    /// Whether the lines so far can only be a trace, while `Error: text` may be plain text.
    is_certain: bool,
    /// Whether the last line has announced an exception without naming it.
    expects_exception: bool,
    /// Whether the fields of an exception or an object follow, as between the braces of Node.js.
    has_fields: bool,
    /// The number of lines before a traceback that is another event if its exception was not caught.
    before_traceback: Option<usize>,
    /// The number of lines before an exception that is another event unless the logger added it.
    before_exception: Option<usize>,
    /// How many further lines the message of a Python exception has, according to its `raise`.
    message_lines: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Whole,
    Blank,
    Text,
    Header,
    Warning,
    PanicLocation,
    SourceLocation,
    Message,
    Frames,
    GoFrames,
    Traceback,
    PythonFrames,
    PythonException,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Joins,
    Pending,
    Ends,
}

/// Whether two lines start alike, as two entries of a log do. It spares most lines any other check.
pub(super) fn are_alike(first: &str, second: &str) -> bool {
    match (first.as_bytes(), second.as_bytes()) {
        ([b'0'..=b'9', ..], [b'0'..=b'9', ..]) | ([b'{', b'"', ..], _) => true,
        // Frames start alike too.
        ([b' ' | b'\t' | b'/' | b'#' | b'\x1b', ..], _) => false,
        ([a, b, c, ..], [x, y, z, ..]) => [a, b, c] == [x, y, z] && !second.ends_with('\''),
        _ => false,
    }
}

impl Extent {
    pub(super) fn new(first: &str) -> Self {
        let first = without_colours(first).into_owned();
        let role = TraceLine::of(&first);
        let mut level = None;
        let phase = match role {
            TraceLine::Blank => Phase::Blank,
            TraceLine::Crash if first.starts_with("thread '") && first.ends_with(':') => {
                Phase::PanicLocation
            }
            TraceLine::SourceLocation => Phase::SourceLocation,
            TraceLine::Warning => Phase::Warning,
            TraceLine::Crash
            | TraceLine::RubyError
            | TraceLine::Exception
            | TraceLine::Cause
            | TraceLine::PythonThread
            | TraceLine::Title => Phase::Message,
            TraceLine::Traceback => Phase::Traceback,
            TraceLine::PythonFrame => Phase::PythonFrames,
            TraceLine::Goroutine | TraceLine::GoFrame => Phase::GoFrames,
            TraceLine::Frame => Phase::Frames,
            _ => match EntryStart::of(&first) {
                Some(EntryStart::Whole) => Phase::Whole,
                Some(EntryStart::Header(found)) => {
                    level = found;
                    Phase::Header
                }
                None => Phase::Text,
            },
        };

        let is_certain = matches!(role, TraceLine::Crash | TraceLine::RubyError);
        let announces = |words: &&str| first.contains(words);
        let expects_exception = role == TraceLine::SourceLocation
            || role == TraceLine::Crash
                && (first.ends_with(':')
                    || [" ignored ", " overflowed ", " GCs ", " Python "].iter().any(announces));
        let has_fields = match phase {
            Phase::Header => opens_fields(&first),
            Phase::Text => first.ends_with('{'),
            _ => false,
        };
        Self {
            first,
            phase,
            lines: 1,
            pending: 0,
            follows_blank: false,
            level,
            is_certain,
            expects_exception,
            has_fields,
            before_traceback: None,
            before_exception: None,
            message_lines: 0,
        }
    }

    /// How many lines belong to the event.
    pub(super) fn lines(&self) -> usize {
        self.before_exception.unwrap_or(self.lines)
    }

    /// Whether no line can join.
    pub(super) fn is_whole(&self) -> bool {
        self.phase == Phase::Whole
    }

    /// Whether the trace visibly lacks its end.
    pub(super) fn is_cut(&self) -> bool {
        matches!(self.phase, Phase::PanicLocation | Phase::Traceback | Phase::PythonFrames)
    }

    /// Adds the next line if it `belongs` to the event, and returns that.
    pub(super) fn join_if(&mut self, belongs: bool) -> bool {
        if belongs {
            self.lines += std::mem::take(&mut self.pending) + 1;
        }
        belongs
    }

    /// Adds the next line. Returns whether the event is still open.
    pub(super) fn add(&mut self, coloured: &str, context: LineContext) -> bool {
        let LineContext { origin, gap, is_attached } = context;
        let line = without_colours(coloured);
        let role = TraceLine::of(&line);
        let starts_thread = matches!(role, TraceLine::Goroutine | TraceLine::PythonThread);
        self.follows_blank |= starts_thread && self.is_certain && origin == LineOrigin::Prefixed;

        let verdict = match self.phase {
            Phase::Whole => Verdict::Ends,
            Phase::Header if gap == Gap::Pause && !line.starts_with([' ', '\t']) => Verdict::Ends,
            Phase::Blank if matches!(role, TraceLine::Crash | TraceLine::SourceLocation) => {
                *self = Self { lines: self.lines, ..Self::new(&line) };
                Verdict::Joins
            }
            Phase::Blank => Verdict::Ends,
            _ if self.has_fields && line.starts_with(['}', ']']) => self.close_fields(&line),
            Phase::PanicLocation => self.enter(Phase::Message, Verdict::Joins),
            Phase::SourceLocation => self.enter(Phase::Message, Verdict::Pending),
            Phase::Warning => self.after_warning(&line, role),
            Phase::Traceback | Phase::PythonFrames => self.in_traceback(&line, role),
            Phase::PythonException
                if self.is_note(coloured, context) && role == TraceLine::Text =>
            {
                self.message_lines = self.message_lines.saturating_sub(1);
                Verdict::Joins
            }
            Phase::PythonException => self.after_traceback(&line, role),
            Phase::Text => self.after_text(&line, role),
            Phase::Header => self.after_header(&line, role, origin),
            Phase::Message | Phase::Frames | Phase::GoFrames => self.in_trace(&line, role),
        };
        if self.before_exception.is_some() && verdict == Verdict::Joins && self.is_logged(&line) {
            self.before_exception = None;
        }

        self.follows_blank = role == TraceLine::Blank;
        if self.join_if(verdict == Verdict::Joins || is_attached && self.pending == 0) {
            return true;
        }
        self.pending += 1;
        verdict == Verdict::Pending && self.pending <= PENDING_LINES_MAX
    }

    fn enter(&mut self, phase: Phase, verdict: Verdict) -> Verdict {
        self.phase = phase;
        verdict
    }

    /// The verdict for a line that belongs to the line before it, but proves nothing about that.
    fn like_previous(&self) -> Verdict {
        if self.pending == 0 { Verdict::Joins } else { Verdict::Pending }
    }

    fn reports_problem(&self) -> bool {
        self.level >= Some(Level::Warn)
    }

    fn announces_exception(&self) -> bool {
        let header = self.first.to_ascii_lowercase();
        self.level > Some(Level::Warn)
            || header.ends_with(':')
            || PROBLEM_WORDS.iter().any(|word| header.contains(word))
    }

    /// Whether a trace directly below the header may be the program's own output to standard error,
    /// as that of `printStackTrace` is.
    fn may_be_printed(&self, origin: LineOrigin) -> bool {
        self.level.is_some()
            && !self.reports_problem()
            && !self.announces_exception()
            && origin != LineOrigin::Stdout
    }

    /// Whether only a logger writes this line of a trace. Logback and Log4j name each frame's
    /// archive, and `java.util.logging` ends a trace with an empty line.
    fn is_logged(&self, line: &str) -> bool {
        line.ends_with(']') && line.contains(") ") && line.trim_start().starts_with("at ")
            || line.ends_with(" common frames omitted")
            || line.is_empty()
                && self
                    .first
                    .split_once('\n')
                    .and_then(|(time, rest)| java_level(time, rest))
                    .is_some()
    }

    fn close_fields(&mut self, line: &str) -> Verdict {
        self.has_fields = opens_fields(line);
        match self.phase {
            Phase::Message | Phase::GoFrames => self.enter(Phase::Frames, Verdict::Joins),
            _ => Verdict::Joins,
        }
    }

    fn after_text(&mut self, line: &str, role: TraceLine) -> Verdict {
        match role {
            TraceLine::Frame | TraceLine::GoFrame | TraceLine::Title => self.in_trace(line, role),
            TraceLine::Indented if self.has_fields => Verdict::Pending,
            _ => Verdict::Ends,
        }
    }

    fn after_header(&mut self, line: &str, role: TraceLine, origin: LineOrigin) -> Verdict {
        // Java and .NET qualify their classes. Their loggers add a trace at any level, while a bare
        // `Error` after a line that announces none is the output of `console.error`.
        let is_qualified = self.pending == 0
            && line.split([':', ' ']).next().is_some_and(|class| class.contains('.'));
        // A prefix that is only a time may be the logger's own, before a padded column.
        let is_entry =
            || has_leading_header(line) || origin == LineOrigin::Prefixed && has_header(line);
        match role {
            TraceLine::Blank => self.like_previous(),
            TraceLine::Indented if is_entry() && self.has_fields => Verdict::Pending,
            TraceLine::Indented if is_entry() => Verdict::Ends,
            // Python reports a syntax error without a traceback, and without a function's name.
            TraceLine::PythonFrame if !line.contains(", in ") => Verdict::Ends,
            TraceLine::Indented | TraceLine::PythonFrame => self.like_previous(),
            TraceLine::Traceback
                if self.reports_problem() && self.announces_exception() && self.pending == 0 =>
            {
                self.enter(Phase::Traceback, Verdict::Joins)
            }
            // `exc_info` is usual at the level `debug`, but not at `info`.
            TraceLine::Traceback
                if self.level == Some(Level::Info) && self.may_be_printed(origin) =>
            {
                Verdict::Ends
            }
            TraceLine::Traceback => {
                self.before_traceback = Some(self.lines);
                self.enter(Phase::Traceback, Verdict::Pending)
            }
            TraceLine::Exception if is_qualified => {
                self.before_exception = self.may_be_printed(origin).then_some(self.lines);
                self.enter(Phase::Message, Verdict::Joins)
            }
            TraceLine::Exception
                if self.reports_problem() && (self.pending > 0 || self.announces_exception()) =>
            {
                self.enter(Phase::Message, Verdict::Pending)
            }
            TraceLine::Exception => Verdict::Ends,
            TraceLine::Detail => self.like_previous(),
            TraceLine::Text => match java_level(&self.first, line).filter(|_| self.lines == 1) {
                Some(level) => {
                    self.level = Some(level);
                    // The header has no message, so this line may announce an exception.
                    self.first.extend(["\n", line]);
                    Verdict::Joins
                }
                None if self.reports_problem() && EntryStart::of(line).is_none() => {
                    Verdict::Pending
                }
                None => Verdict::Ends,
            },
            _ => self.in_trace(line, role),
        }
    }

    fn in_trace(&mut self, line: &str, role: TraceLine) -> Verdict {
        let is_message = self.phase == Phase::Message;
        let has_frames = matches!(self.phase, Phase::Frames | Phase::GoFrames);
        match role {
            TraceLine::Blank if has_frames || self.is_certain => self.like_previous(),
            TraceLine::Frame => {
                self.has_fields |= line.ends_with('{');
                self.expects_exception = false;
                self.enter(Phase::Frames, Verdict::Joins)
            }
            TraceLine::GoFrame => self.enter(Phase::GoFrames, Verdict::Joins),
            TraceLine::Goroutine if has_frames && !self.follows_blank => Verdict::Ends,
            TraceLine::Goroutine if self.phase != Phase::Frames => {
                self.enter(Phase::GoFrames, Verdict::Joins)
            }
            TraceLine::PythonThread
                if (self.follows_blank || !has_frames) && is_python_dump(&self.first) =>
            {
                self.enter(Phase::Message, Verdict::Joins)
            }
            TraceLine::Title if !has_frames => self.enter(Phase::Message, Verdict::Pending),
            TraceLine::Chain if !has_frames => self.chain(),
            TraceLine::Cause => {
                self.is_certain = true;
                self.expects_exception = line == "Causes:";
                self.enter(Phase::Message, Verdict::Joins)
            }
            // A cause is raised on another line, while a program in a crash loop repeats itself.
            TraceLine::RubyError
                if self.phase == Phase::Frames
                    && !self.follows_blank
                    && self.first.contains(":in ")
                    && line
                        .split_once(":in ")
                        .is_some_and(|(at, _)| !self.first.starts_with(at)) =>
            {
                self.enter(Phase::Message, Verdict::Joins)
            }
            TraceLine::Traceback if self.expects_exception => {
                self.enter(Phase::Traceback, Verdict::Joins)
            }
            TraceLine::Exception | TraceLine::RubyError if self.expects_exception => {
                self.expects_exception = false;
                Verdict::Joins
            }
            TraceLine::Indented if has_leading_header(line) && !self.has_fields => Verdict::Ends,
            // Node.js and Ruby mark the failing expression.
            TraceLine::Indented | TraceLine::Text
                if is_message && line.contains('^') && is_marker(line) =>
            {
                Verdict::Joins
            }
            TraceLine::Indented if self.phase == Phase::Frames && !self.follows_blank => {
                self.like_previous()
            }
            TraceLine::Indented if is_message && self.is_certain => self.like_previous(),
            TraceLine::Text if has_header(line) => Verdict::Ends,
            TraceLine::Blank | TraceLine::Indented | TraceLine::Detail | TraceLine::Text
                if self.phase != Phase::Frames || self.has_fields =>
            {
                Verdict::Pending
            }
            _ => Verdict::Ends,
        }
    }
}

/// Whether `line` starts another entry. An exception's message may have JSON without a level.
fn has_header(line: &str) -> bool {
    match EntryStart::of(line) {
        Some(EntryStart::Whole) => !line.starts_with('{') || line.contains("\"level\""),
        start => start.is_some(),
    }
}

fn opens_fields(line: &str) -> bool {
    line.ends_with(['{', '['])
}

fn is_marker(line: &str) -> bool {
    line.trim().bytes().all(|byte| matches!(byte, b'^' | b'~'))
}
