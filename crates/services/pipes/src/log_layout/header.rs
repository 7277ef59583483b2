//! Separates a line's header from its message, and finds the logger in the header.
//!
//! No text is dropped, except punctuation: a header column without a meaning stays as context.

use super::columns::Column;
use super::dates::WrittenDate;
use super::levels::{Evidence, LevelColumn};
use super::line_scan::ColumnScan;

/// The parts of a line, other than its time and level. A missing part is empty.
#[derive(Debug, Default)]
pub(crate) struct Header<'a> {
    pub(crate) host: &'a str,
    pub(crate) program: &'a str,
    pub(crate) pid: &'a str,
    pub(crate) logger: &'a str,
    /// The other columns, such as the thread.
    pub(crate) context: Vec<&'a str>,
    pub(crate) message: &'a str,
}

impl<'a> Header<'a> {
    /// The header of a line in a syslog file: `TIME HOST PROGRAM[PID]: `.
    pub(super) fn of_syslog(scan: &ColumnScan<'a>) -> Option<Self> {
        let [host, tag, ..] = scan.columns.as_slice() else { return None };
        let is_host = host.text.chars().all(|it| it.is_alphanumeric() || "._-".contains(it));
        let has_level = scan.levels.iter().any(|it| it.index < 2 && it.evidence > Evidence::Weak);
        let name = tag.text.strip_suffix(':').filter(|name| !name.is_empty())?;
        let (program, pid) =
            name.strip_suffix(']').and_then(|it| it.rsplit_once('[')).unwrap_or((name, ""));

        let time = scan.line.get(scan.time_span.clone())?;
        let is_syslog_time = match scan.written?.date {
            WrittenDate::NoYear { .. } => time.starts_with(char::is_alphabetic),
            _ => !pid.is_empty() || !time.contains([' ', 'Z']) && scan.written?.offset.is_some(),
        };
        let message = scan.line.get(tag.end()..)?.trim_start();
        (scan.time_span.start == 0 && is_syslog_time && is_host && !has_level).then(|| Self {
            host: host.text,
            program,
            pid,
            message,
            ..Self::default()
        })
    }

    /// The header that reaches at least to the byte `time_end` and includes `level`.
    pub(super) fn of_columns(
        scan: &ColumnScan<'a>,
        time_end: usize,
        level: Option<LevelColumn<'a>>,
        has_logger: bool,
    ) -> Self {
        let mut header = Self::default();
        let level_column = level.and_then(|it| scan.columns.get(it.index));
        let mut end = time_end.max(level_column.map_or(0, Column::end));
        // A time that was not accepted belongs to the message, and so does all that follows it.
        let limit = if scan.time_span.end > time_end { scan.time_span.start } else { usize::MAX };
        if end == 0 || end > limit {
            return Self { message: scan.line, ..header };
        }

        let count = scan.columns.iter().take_while(|column| column.end() <= end).count();
        let (inside, after) = scan.columns.split_at(count);
        if after.is_empty() && count == super::columns::COLUMNS_MAX {
            return Self { message: scan.line, ..header };
        }
        // A level that ends the line follows the message.
        let is_message = |it: &Column<'_>| it.start > time_end && it.is_prose();
        if let (Some(level), [words @ .., _]) = (level, inside)
            && after.is_empty()
            && words.len() == level.index
            && level_column.is_some_and(|it| it.content() == level.word && !it.text.ends_with(':'))
            && words.iter().any(is_message)
        {
            return Self::of_columns(scan, time_end, None, false);
        }

        let mut is_closed = false;
        for (index, column) in inside.iter().enumerate().filter(|(_, it)| !it.is_separator()) {
            match level.filter(|level| level.index == index) {
                Some(level) => {
                    let start = header.add_level_column(column, level.word, column.end() == end);
                    is_closed = start.is_some();
                    end = start.unwrap_or(end);
                }
                None if has_logger && header.logger.is_empty() && is_logger(column) => {
                    header.logger = column.text.trim_end_matches(':');
                }
                None => header.context.push(column.text),
            }
        }

        if !is_closed {
            // The last column is the message, whatever it looks like.
            let usable =
                after.iter().take_while(|it| it.end() < limit.min(scan.line.trim_end().len()));
            end = header.extend(usable, has_logger).unwrap_or(end);
        }
        if has_logger && header.logger.is_empty() {
            header.take_bracketed_logger();
        }
        let rest =
            scan.line.get(end..).unwrap_or_default().trim_start_matches([']', ':', ',', ';']);
        header.message = rest.trim_start_matches([' ', '\u{a0}', '\u{202f}', '\t', '\n', '|', ']']);
        header
    }

    /// Keeps the text that shares the level's column. Returns where the message starts, if the
    /// column shows that.
    fn add_level_column(
        &mut self,
        column: &Column<'a>,
        word: &str,
        is_last: bool,
    ) -> Option<usize> {
        let (before, after) = column.text.split_once(word)?;
        let name = before.trim_matches(['[', ':', '.', '-']);
        if column.content() == word
            || before.ends_with(['=', '"']) && !after.contains(char::is_alphanumeric)
        {
            // PostgreSQL's `LOG:` is followed by the message, and .NET's `info:` by the logger.
            return (is_last && after == ":" && word.starts_with(char::is_uppercase))
                .then(|| column.end());
        }

        match after.strip_prefix([':', '-']) {
            Some(rest) if is_last && !column.is_bracketed() && !before.starts_with('%') => {
                let python = rest.split_once(':').filter(|_| name.is_empty());
                let (logger, message) = python.unwrap_or((name, rest));
                self.set_logger(logger);
                return Some(column.end() - message.len());
            }
            _ if after == "]" && before.ends_with(':') => self.set_logger(name),
            _ => self.context.push(column.text),
        }
        None
    }

    /// Adds the leading `columns` that still belong to the header. Returns where they end.
    fn extend<'b>(
        &mut self,
        columns: impl Iterator<Item = &'b Column<'a>>,
        has_logger: bool,
    ) -> Option<usize>
    where
        'a: 'b,
    {
        let mut end = None;
        // A number is a process ID only if more of the header follows.
        let mut numbers = Vec::new();
        for column in columns {
            if column.is_number() && !column.is_delimited {
                numbers.push(column.text);
                continue;
            }
            let is_id =
                column.text.bytes().all(|byte| byte.is_ascii_digit() || b"#:".contains(&byte));
            let is_context = is_id || column.text.starts_with('[');
            let takes_logger = has_logger && self.logger.is_empty() && is_logger(column);
            if !(is_context || takes_logger || column.is_separator()) {
                break;
            }

            self.context.append(&mut numbers);
            end = Some(column.end());
            if takes_logger {
                self.logger = column.text.trim_end_matches(':');
            } else if !column.is_separator() {
                self.context.push(column.text.trim_end_matches(':'));
            }
            if !self.logger.is_empty() && (column.is_separator() || column.text.ends_with(':')) {
                break;
            }
        }
        end
    }

    fn set_logger(&mut self, name: &'a str) {
        if !name.is_empty() {
            let former = std::mem::replace(&mut self.logger, name);
            self.context.extend(Some(former).filter(|it| !it.is_empty()));
        }
    }

    fn take_bracketed_logger(&mut self) {
        let name = |text: &'a str| Some(text.strip_prefix('[')?.strip_suffix(']')?.trim());
        let is_name = |text: &&'a str| {
            name(text).is_some_and(|it| is_qualified(it) && !it.contains([' ', '=']))
        };
        if let Some(at) = self.context.iter().position(is_name) {
            self.logger = name(self.context.remove(at)).unwrap_or_default();
        }
    }
}

fn is_logger(column: &Column<'_>) -> bool {
    let text = column.text;
    text.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && !text.contains(['=', '"', '@'])
        && (column.is_delimited || text.ends_with(':') || is_qualified(text) && column.start > 0)
}

/// Whether `text` is a name such as `shop.Cart` or `shop::cart`.
fn is_qualified(text: &str) -> bool {
    text.starts_with(char::is_alphabetic)
        && (text.trim_end_matches('.').contains('.') || text.contains("::"))
}
