//! Collects everything that one line shows about its layout, without deciding between the readings.

use std::ops::Range;

use super::access::AccessLine;
use super::columns::{self, Column};
use super::dates::WrittenTime;
use super::levels::{self, LevelColumn};
use super::{key_values, times};

/// How many bytes of a line can be its header. It bounds the work for a line of any length.
const HEADER_BYTES_MAX: usize = 512;

/// A line that is not JSON.
#[derive(Debug)]
pub(crate) enum LineScan<'a> {
    Access(AccessLine<'a>),
    Logfmt(Vec<(&'a str, &'a str)>),
    Columns(ColumnScan<'a>),
}

/// A line of columns that ends with a message.
#[derive(Debug)]
pub(crate) struct ColumnScan<'a> {
    pub(super) line: &'a str,
    pub(super) written: Option<WrittenTime>,
    /// A Unix time in nanoseconds, which precedes any written time.
    pub(super) unix_ns: Option<i64>,
    /// The position of the written time, or else of the Unix time. Empty without either.
    pub(super) time_span: Range<usize>,
    /// Whether the time stands where no sentence would have it.
    pub(super) is_time_certain: bool,
    pub(super) columns: Vec<Column<'a>>,
    pub(super) levels: Vec<LevelColumn<'a>>,
}

impl<'a> LineScan<'a> {
    pub(crate) fn of(line: &'a str) -> Self {
        let access = AccessLine::parse(line).map(Self::Access);
        let pairs = || {
            key_values::pairs(line)
                .filter(|pairs| pairs.len() > 1 && !is_audit(line))
                .map(Self::Logfmt)
        };
        access.or_else(pairs).unwrap_or_else(|| Self::Columns(ColumnScan::of(line)))
    }
}

impl<'a> ColumnScan<'a> {
    fn of(line: &'a str) -> Self {
        let (head, _) = line.split_at(line.floor_char_boundary(HEADER_BYTES_MAX));
        let head = head.lines().next().unwrap_or_default();

        let written = times::find(head);
        let before = written.as_ref().and_then(|(_, span)| head.get(..span.start));
        let (unix_ns, unix_span) = times::find_unix(before.unwrap_or(head)).unzip();
        let starts_with_unix = unix_span.as_ref().is_some_and(|span| span.start <= 1);
        let (written, written_span) = written.filter(|_| !starts_with_unix).unzip();
        let time_span = written_span.or(unix_span).unwrap_or_default();

        let columns = columns::split(head, time_span.clone());
        let is_klog = time_span.start == 1 && head.starts_with(char::is_alphabetic);
        let levels = levels::candidates(&columns, is_klog);

        let mut earlier = columns.iter().take_while(|column| column.start < time_span.start);
        let follows_prose = earlier
            .any(|it| it.is_prose() && it.text.len() > 1 && levels::of_field(it.text).is_none());
        let is_bracketed = before.is_some_and(|text| text.ends_with('['));
        let is_rails_request = head.starts_with("Started ") && head.contains("\" for ");
        let is_time_certain = starts_with_unix
            || unix_ns.is_some() && is_audit(head)
            || written.is_some() && (!follows_prose || is_bracketed || is_rails_request);
        Self { line, written, unix_ns, time_span, is_time_certain, columns, levels }
    }

    /// Whether the line is blank or indented, as those of a stack trace are.
    pub(crate) fn is_continuation(&self) -> bool {
        !self.is_time_certain && self.line.chars().next().is_none_or(char::is_whitespace)
    }
}

/// Whether `line` is from Linux's audit log, which has its time inside a value.
fn is_audit(line: &str) -> bool {
    line.starts_with("type=") && line.contains(" msg=audit(")
}
