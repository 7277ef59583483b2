//! A line that waits for the end of its event, with the parts that are not the application's.

use std::borrow::Cow;
use std::time::Duration;

use super::extent::{Gap, LineOrigin};
use crate::line_framing::{Completeness, TextSegment};
use crate::log_layout::line_prefix::LinePrefix;

/// A logger writes an entry at once, so a line after such a pause is not a part of it.
const PAUSE_NS: i64 = 2_000_000_000;

/// A container runtime stamps the lines of one write within this time.
const WRITE_NS: i64 = 1_000_000;

/// How rsyslog writes a tab.
const SYSLOG_TAB: &str = "#011";

/// A line as the application wrote it.
#[derive(Debug)]
pub(super) struct HeldLine {
    /// The byte position of the line, or of its first entry.
    pub(super) start: u64,
    /// The file's line. For several entries it has the text of the first and the end of the last.
    pub(super) segment: TextSegment,
    pub(super) wrapped: Option<Box<WrappedLine>>,
    pub(super) prefix: Option<Box<HeldPrefix>>,
}

/// The application's text inside a container runtime's entries.
#[derive(Debug)]
pub(super) struct WrappedLine {
    pub(super) text: String,
    pub(super) time_ns: i64,
    pub(super) is_stderr: bool,
}

/// A line's [`LinePrefix`].
#[derive(Debug)]
pub(super) struct HeldPrefix {
    /// A hash of the container or process that has written the line.
    pub(super) writer: u32,
    /// When the line was read.
    pub(super) arrived: Duration,
    bytes: usize,
    time_ns: Option<i64>,
}

impl HeldPrefix {
    pub(super) fn of(line: &str, arrived: Duration) -> Option<Box<Self>> {
        let LinePrefix { writer, time_ns, text, .. } = LinePrefix::of(line)?;
        // FNV-1a. Positions store the hash, so it must not change.
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let writer = writer.bytes().fold(0x811c_9dc5, step);
        Some(Box::new(Self { writer, arrived, bytes: line.len() - text.len(), time_ns }))
    }
}

impl HeldLine {
    /// The line without a container runtime's wrapper, and without its prefix if it `drops_prefix`.
    pub(super) fn text(&self, drops_prefix: bool) -> Cow<'_, str> {
        let line = self.wrapped.as_ref().map_or(&self.segment.text, |it| &it.text);
        let Some(prefix) = self.prefix.as_ref().filter(|_| drops_prefix) else {
            return Cow::Borrowed(line);
        };
        match line.get(prefix.bytes..).unwrap_or_default() {
            text if text.starts_with(SYSLOG_TAB) => Cow::Owned(text.replace(SYSLOG_TAB, "\t")),
            text => Cow::Borrowed(text),
        }
    }

    pub(super) fn can_join(&self) -> bool {
        let TextSegment { part, invalid, completeness, .. } = &self.segment;
        *part == 0 && invalid.is_none() && *completeness != Completeness::Start
    }

    pub(super) fn origin(&self) -> LineOrigin {
        match &self.wrapped {
            Some(wrapped) if wrapped.is_stderr => LineOrigin::Stderr,
            Some(_) => LineOrigin::Stdout,
            None if self.prefix.is_some() => LineOrigin::Prefixed,
            None => LineOrigin::File,
        }
    }

    pub(super) fn gap_since(&self, previous: &Self) -> Gap {
        let (Some(time), Some(before)) = (self.time_ns(), previous.time_ns()) else {
            return Gap::Unknown;
        };
        match time.saturating_sub(before) {
            // A time in whole milliseconds is too coarse to show it.
            0..WRITE_NS if time % WRITE_NS != 0 => Gap::SameWrite,
            PAUSE_NS.. => Gap::Pause,
            _ => Gap::Unknown,
        }
    }

    fn time_ns(&self) -> Option<i64> {
        self.wrapped.as_ref().map(|it| it.time_ns).or_else(|| self.prefix.as_ref()?.time_ns)
    }
}
