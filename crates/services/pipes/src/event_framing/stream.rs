//! Holds the lines of one output stream until the end of their event is known.

use std::collections::VecDeque;
use std::time::Duration;

use regex::Regex;

use super::container_entries::{ContainerEntry, with_content};
use super::extent::{Extent, Gap, LineContext, are_alike};
use super::held_line::{HeldLine, WrappedLine};
use crate::line_framing::{Completeness, TextSegment};

/// How long an event waits for another line.
const EVENT_TIMEOUT: Duration = Duration::from_millis(750);

/// The same for a trace or a container's line whose end is visibly missing.
const CUT_TIMEOUT: Duration = Duration::from_secs(3);

/// The same for a line whose rest is probably in the program's output buffer.
const BUFFERED_TIMEOUT: Duration = Duration::from_secs(20);

/// The same if a transform hides fields, because the pipe then refuses a part of a line.
const HIDDEN_FIELDS_TIMEOUT: Duration = Duration::from_secs(3600);

/// The size at which Docker and containerd split a line.
const SPLIT_BYTES: usize = 16 << 10;

/// How far a part of an oversized line may exceed the size limit to end with a whole character.
const OVERRUN_BYTES_MAX: usize = 4 * SPLIT_BYTES;

/// The maximum number of lines with other prefixes between two lines of an event.
const OTHER_LINES_MAX: usize = 256;

/// How many writers' events may overlap in a file with prefixes. Each needs a place in the position.
pub(super) const OVERLAPPING_MAX: usize = 4;

/// Bounds the memory for an event of very short lines.
const EVENT_LINES_MAX: usize = 32_768;

/// Which lines start an event.
#[derive(Clone, Debug)]
pub enum EventStart {
    /// Every line.
    Each,
    /// Every line that continues neither a stack trace nor the message below a log header.
    Auto,
    /// Like [`Self::Auto`], but never a line that is indented or empty.
    Unindented,
    /// Every line that matches this regular expression.
    Matching(Regex),
}

/// The first entries of a line that a container runtime has split.
#[derive(Debug)]
struct SplitLine {
    start: u64,
    segment: TextSegment,
    joined: ContainerEntry,
    last_entry_bytes: usize,
}

/// The lines of standard output, of standard error, or of a file without such streams.
#[derive(Debug, Default)]
pub(super) struct Stream {
    lines: VecDeque<HeldLine>,
    /// The event that starts at the first of `lines`, once another line has been compared with it.
    extent: Option<Extent>,
    /// The indexes in `lines` of the further lines that `extent` has examined.
    examined: Vec<usize>,
    /// The size of those lines.
    extent_bytes: usize,
    /// The index of the last line that was examined, or passed over for its prefix.
    scanned: usize,
    split: Option<Box<SplitLine>>,
    /// How many parts of an oversized split line are complete.
    parts: u32,
    /// The end of the last event that was returned. An event whose lines alternate with those of
    /// another writer counts only up to the first of those.
    pub(super) emitted: u64,
    /// The writer and the end of each such event, while an earlier line is held.
    pub(super) overlapping: Vec<(u32, u64)>,
    /// Whether a transform hides fields. Only then are the parts of a line marked as such.
    pub(super) hides_fields: bool,
    /// Whether the last event that was returned lacks its end, so that the next line is that end.
    pub(super) expects_rest: bool,
    /// When the last line or entry was read.
    pub(super) arrived: Duration,
}

impl Stream {
    /// A stream whose events up to the byte position `emitted` have been returned.
    pub(super) fn after(emitted: u64) -> Self {
        Self { emitted, ..Self::default() }
    }

    /// Adds `line`, unless it is in an event that has been returned.
    pub(super) fn push(&mut self, line: HeldLine) {
        let is_emitted = line.prefix.as_ref().is_some_and(|prefix| {
            let mut events = self.overlapping.iter();
            events.any(|(writer, end)| *writer == prefix.writer && line.segment.end <= *end)
        });
        if !is_emitted {
            self.lines.push_back(line);
        }
    }

    pub(super) fn push_entry(
        &mut self,
        start: u64,
        segment: TextSegment,
        entry: ContainerEntry,
        bytes_max: usize,
    ) {
        let is_full = self.split.as_ref().is_some_and(|split| {
            let bytes = split.joined.content.len() + entry.content.len();
            bytes > bytes_max + OVERRUN_BYTES_MAX
                || bytes > bytes_max && split.joined.text().is_some()
        });
        if is_full {
            self.parts = self.parts.saturating_add(1);
            self.end_part(self.parts);
        }

        let is_partial = entry.is_partial;
        let last_entry_bytes = entry.content.len();
        if let Some(split) = &mut self.split {
            split.joined.content.extend(entry.content);
            split.joined.is_partial = is_partial;
            split.last_entry_bytes = last_entry_bytes;
            split.segment.end = segment.end;
            split.segment.end_line = segment.end_line;
            split.segment.completeness = segment.completeness;
        } else if is_partial || self.parts > 0 {
            let split = SplitLine { start, segment, joined: entry, last_entry_bytes };
            self.split = Some(Box::new(split));
        } else {
            let text = entry.text().unwrap_or_default().into_owned();
            let ContainerEntry { time_ns, is_stderr, .. } = entry;
            let wrapped = Some(Box::new(WrappedLine { text, time_ns, is_stderr }));
            self.lines.push_back(HeldLine { start, segment, wrapped, prefix: None });
        }
        if !is_partial {
            self.end_split_line();
        }
    }

    /// Ends the split line, if there is one, with the entries that have arrived.
    pub(super) fn end_split_line(&mut self) {
        let parts = std::mem::take(&mut self.parts);
        self.end_part(if parts > 0 { parts.saturating_add(1) } else { 0 });
    }

    fn end_part(&mut self, part: u32) {
        let Some(split) = self.split.take() else { return };
        let SplitLine { start, mut segment, joined, .. } = *split;
        let text = joined.text().map(std::borrow::Cow::into_owned);
        segment.text = match &text {
            Some(text) => with_content(&segment, text, joined.is_partial),
            None => String::new(),
        };
        let ContainerEntry { time_ns, is_stderr, is_partial, content, .. } = joined;
        segment.invalid = text.is_none().then(|| content.into());
        segment.part = part;
        if is_partial && self.hides_fields {
            segment.completeness = Completeness::Start;
        }

        let wrapped = text.map(|text| Box::new(WrappedLine { text, time_ns, is_stderr }));
        self.lines.push_back(HeldLine { start, segment, wrapped, prefix: None });
    }

    pub(super) fn has_split_line(&self) -> bool {
        self.split.is_some()
    }

    /// Whether a transform hides fields, and the stream's next entry would continue a line.
    pub(super) fn lacks_rest(&self) -> bool {
        let is_start = |line: &HeldLine| line.segment.completeness == Completeness::Start;
        self.hides_fields
            && (self.has_split_line() || self.lines.back().map_or(self.expects_rest, is_start))
    }

    /// Ends a split line whose rest is not expected any more.
    pub(super) fn expire_split_line(&mut self, now: Duration) {
        let Some(split) = &self.split else { return };
        let content = split.joined.content.trim_ascii();
        let is_buffered = split.last_entry_bytes >= SPLIT_BYTES
            || content.starts_with(b"{")
                && (!content.ends_with(b"}") || split.last_entry_bytes.is_multiple_of(1024));
        let is_object = content.starts_with(b"{") && !is_buffered;
        let timeout = match is_buffered {
            _ if self.hides_fields && !is_object => HIDDEN_FIELDS_TIMEOUT,
            true => BUFFERED_TIMEOUT,
            false => CUT_TIMEOUT,
        };
        if now.saturating_sub(self.arrived) >= timeout {
            self.end_split_line();
        }
    }

    pub(super) fn held_lines(&self) -> usize {
        self.lines.len()
    }

    /// The byte position of the first complete line.
    pub(super) fn start(&self) -> Option<u64> {
        Some(self.lines.front()?.start)
    }

    /// The byte position and the number of the first line that is held, complete or not.
    pub(super) fn oldest(&self) -> Option<(u64, Option<u64>)> {
        let complete = self.lines.front().map(|it| (it.start, it.segment.line));
        complete.or_else(|| self.split.as_ref().map(|it| (it.start, it.segment.line)))
    }

    /// Whether the first event has waited long enough for another line.
    pub(super) fn is_overdue(&self, now: Duration, starts: &EventStart) -> bool {
        let (Some(first), Some(last)) = (self.lines.front(), self.lines.get(self.last_examined()))
        else {
            return false;
        };
        let timeout = |extent: &Extent| match extent {
            extent if extent.is_whole() && matches!(starts, EventStart::Auto) => Duration::ZERO,
            extent if extent.is_cut() => CUT_TIMEOUT,
            _ => EVENT_TIMEOUT,
        };
        let timeout =
            self.extent.as_ref().map_or_else(|| timeout(&Extent::new(&first.text(true))), timeout);

        // The lines of other writers must not delay the event.
        let arrived = last.prefix.as_ref().map_or(self.arrived, |prefix| prefix.arrived);
        now.saturating_sub(arrived) >= timeout
    }

    fn last_examined(&self) -> usize {
        self.examined.last().copied().unwrap_or(0)
    }

    /// The writer of the first event, if its lines have prefixes. Above a line without one, a
    /// prefix is the application's own header.
    fn writer(&self) -> Option<u32> {
        let prefix = self.lines.front()?.prefix.as_ref()?;
        self.lines.get(1)?.prefix.as_ref().map(|_| prefix.writer)
    }

    /// Whether a position can describe one more overlapping event, which starts at the byte `start`.
    fn can_overlap(&self, start: u64) -> bool {
        self.overlapping.iter().filter(|(_, end)| *end > start).count() < OVERLAPPING_MAX
    }

    /// Whether the lines that are held show where the first event ends.
    pub(super) fn has_event(&mut self, starts: &EventStart, bytes_max: usize) -> bool {
        let Some(first) = self.lines.front() else { return false };
        if matches!(starts, EventStart::Each) || !first.can_join() || self.expects_rest {
            return true;
        }

        let writer = self.writer();
        loop {
            let (at, last) = (self.scanned + 1, self.last_examined());
            let (Some(line), Some(previous)) = (self.lines.get(at), self.lines.get(last)) else {
                return false;
            };
            if writer.is_some() && line.prefix.as_ref().map(|it| it.writer) != writer {
                let may_continue = line.prefix.is_some()
                    && line.gap_since(previous) != Gap::Pause
                    && at - last <= OTHER_LINES_MAX
                    && at < EVENT_LINES_MAX
                    && self.can_overlap(first.start);
                if !may_continue {
                    return true;
                }
                self.scanned = at;
                continue;
            }

            let (first_text, text) = (first.text(writer.is_some()), line.text(writer.is_some()));
            let is_detected = !matches!(starts, EventStart::Matching(_));
            let is_attached = matches!(starts, EventStart::Unindented)
                && writer.is_none()
                && (text.is_empty() || text.starts_with([' ', '\t']));
            if last == 0 && is_detected && !is_attached && are_alike(&first_text, &text) {
                return true;
            }

            self.extent_bytes += text.len() + 1;
            let is_full = first.text(false).len() + self.extent_bytes > bytes_max;
            if is_full || at >= EVENT_LINES_MAX || !line.can_join() {
                return true;
            }

            self.scanned = at;
            self.examined.push(at);
            let extent = self.extent.get_or_insert_with(|| Extent::new(&first_text));
            let is_open = if let EventStart::Matching(pattern) = starts {
                extent.join_if(!pattern.is_match(&text))
            } else {
                let gap = line.gap_since(previous);
                extent.add(&text, LineContext { origin: line.origin(), gap, is_attached })
            };
            if !is_open {
                return true;
            }
        }
    }

    /// Removes the first event, with the lines that are known to belong to it.
    pub(super) fn take_event(&mut self) -> Option<TextSegment> {
        let count = self.extent.take().map_or(1, |extent| extent.lines());
        let writer = self.writer();
        let mut first = self.lines.pop_front()?;
        if self.hides_fields {
            self.mark_rest(&mut first);
        }

        self.emitted = first.segment.end;
        self.overlapping.retain(|(_, end)| *end > first.start);
        let event = if count > 1 { self.join(first, count, writer) } else { first.segment };
        self.expects_rest = event.completeness == Completeness::Start;
        self.examined.clear();
        (self.scanned, self.extent_bytes) = (0, 0);
        Some(event)
    }

    /// Marks `line`, the next to be returned, if its start was in an earlier event or file.
    fn mark_rest(&self, line: &mut HeldLine) {
        let ends_object = |text: &str| {
            text.ends_with('}')
                && text.contains("\":")
                && text.matches('}').count() > text.matches('{').count()
        };
        let is_rest = self.expects_rest || self.emitted == 0 && ends_object(&line.text(false));
        if is_rest && line.segment.completeness != Completeness::Start {
            line.segment.completeness = Completeness::Rest;
        }
    }

    /// Removes the other lines of the event that has `count` of them, and joins them to `first`.
    fn join(&mut self, first: HeldLine, count: usize, writer: Option<u32>) -> TextSegment {
        let mut others = Vec::with_capacity(count - 1);
        for index in self.examined.iter().take(count - 1) {
            let passed_over = index - 1 - others.len();
            let Some(line) = self.lines.remove(passed_over) else { break };
            if passed_over == 0 {
                self.emitted = line.segment.end;
            }
            others.push(line);
        }

        // The event keeps the prefix of its first line that is not empty.
        let lines = std::iter::once(&first).chain(&others);
        let lines = lines.skip_while(|line| line.text(writer.is_some()).is_empty());
        let texts: Vec<_> =
            lines.enumerate().map(|(at, line)| line.text(writer.is_some() && at > 0)).collect();
        let mut text = texts.join("\n");
        text.truncate(text.trim_end_matches('\n').len());
        if first.wrapped.is_some() {
            text = with_content(&first.segment, &text, false);
        }

        let TextSegment { end, end_line, .. } = others.last().unwrap_or(&first).segment;
        if let Some(writer) = writer.filter(|_| end > self.emitted) {
            self.overlapping.push((writer, end));
        }
        TextSegment { text, end, end_line, ..first.segment }
    }
}
