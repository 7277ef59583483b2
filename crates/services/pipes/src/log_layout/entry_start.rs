//! Tells from one line whether a logger has started an entry with it.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

use super::file_layout::FileLayout;
use super::line_prefix::without_prefix;
use super::line_scan::LineScan;
use super::times;
use crate::log_level::Level;

/// How many bytes of a line decide whether it starts with a time or a level.
pub(crate) const START_BYTES: usize = 64;

/// The first of the two lines that `java.util.logging` writes: the time, the class and the method.
static JAVA_HEADER: LazyLock<Regex> = LazyLock::new(|| {
    let pattern =
        r"^[^ ]{3,6} [0-9]{1,2}, [0-9]{4} [0-9:]{7,8}[^\n][^ \n]{2} [^ \n]+(?: [^ \n]+)?$";
    Regex::new(pattern).expect("a valid pattern")
});

/// The start of a log entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EntryStart {
    /// JSON, logfmt or a request. Their loggers escape line breaks.
    Whole,
    /// A time or a level before a message, which may have more lines.
    Header(Option<Level>),
}

impl EntryStart {
    pub(crate) fn of(line: &str) -> Option<Self> {
        if line.starts_with("{\"") {
            return Some(Self::Whole);
        }
        let scan = LineScan::of(line);
        let LineScan::Columns(columns) = &scan else { return Some(Self::Whole) };
        let level = FileLayout::default().level(line, &scan);
        let has_header = columns.is_time_certain || level.is_some_and(|it| !it.is_guessed);
        has_header.then(|| Self::Header(level.map(|it| it.level)))
    }
}

/// Whether the first word of `line` is a time, or a level in capitals. Loggers pad both with spaces.
pub(crate) fn has_leading_header(line: &str) -> bool {
    let text = line.trim_start_matches(' ');
    let (start, _) = text.split_at(text.floor_char_boundary(START_BYTES));
    let word = start.trim_start_matches('[').split([' ', ':', ']']).next().unwrap_or_default();
    let is_level = !word.contains(char::is_lowercase) && Level::of_label(word).is_some();
    is_level && line.len() - text.len() <= 3
        || times::find(start).is_some_and(|(_, span)| span.start <= 1)
}

/// The level in `second`, if the two lines are the header and the message of `java.util.logging`.
pub(crate) fn java_level(first: &str, second: &str) -> Option<Level> {
    let (label, _) = second.split_once(": ").filter(|(it, _)| !it.contains(char::is_lowercase))?;
    Level::of_label(label).filter(|_| JAVA_HEADER.is_match(first))
}

/// Puts an entry's level on the line of its time, where `java.util.logging` has broken the line.
pub(crate) fn with_whole_header(text: &str) -> Cow<'_, str> {
    match text.split_once('\n') {
        Some((first, rest)) if java_level(without_prefix(first), rest).is_some() => {
            Cow::Owned(format!("{first} {rest}"))
        }
        _ => Cow::Borrowed(text),
    }
}
