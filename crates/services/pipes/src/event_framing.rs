//! Splits a log's bytes into the events that the program logged (`docs/design/log-layouts.md`).
//!
//! ```text
//! bytes --line_framing--> lines --container_entries--> a stream's lines --extent--> events
//! ```
//!
//! Events leave in the order of their first lines. Reading again from an [`EventPosition`] returns
//! each event once, and a position has no text, which a transform may have to hide.

mod container_entries;
mod extent;
mod held_line;
mod stream;
#[cfg(test)]
mod tests;

use std::time::Duration;

use encoding_rs::{Encoding, UTF_8};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::container_entries::ContainerEntry;
use self::held_line::{HeldLine, HeldPrefix};
pub use self::stream::EventStart;
use self::stream::{OVERLAPPING_MAX, Stream};
use crate::line_framing::{LineFramer, TextSegment};
use crate::log_reader::{Extraction, LogOptions, LogReader};
use crate::otlp;
use crate::transform::Transform;

/// How many lines of other streams may wait behind an event that could still get another line.
const WAITING_LINES_MAX: usize = 1024;

/// How large [`events_of_text`] lets a joined event grow, which must fit in a record.
const TEXT_EVENT_BYTES_MAX: usize = 512 << 10;

/// The start of a line in OTLP's file format, which has a batch of events.
const OTLP_START: &str = "{\"resourceLogs\":";

/// The place in a log at which reading resumes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventPosition {
    /// The byte position before which every line is in a returned event.
    pub end: u64,
    /// The number of the line at `end`, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// The same byte position for plain lines, standard output and standard error, if one of them is
    /// ahead of `end`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emitted: Option<[u64; 3]>,
    /// The same byte position for each writer that is ahead in a file with prefixes, after a hash
    /// of its name. Unused places are zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writers: Option<[(u32, u64); OVERLAPPING_MAX]>,
    /// For each stream of `emitted`, whether its next line is the rest of one that was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expects_rest: Option<[bool; 3]>,
}

impl EventPosition {
    /// The position of the line with the number `line` that starts at the byte `end`.
    pub const fn at(end: u64, line: Option<u64>) -> Self {
        Self { end, line, emitted: None, writers: None, expects_rest: None }
    }

    /// The byte position after the last line that is in a returned event.
    pub fn reach(&self) -> u64 {
        let writers = self.writers.into_iter().flatten().map(|(_, end)| end);
        self.emitted.into_iter().flatten().chain(writers).fold(self.end, u64::max)
    }
}

/// Splits pushed bytes into events.
#[derive(Debug)]
pub struct EventFramer {
    lines: LineFramer,
    encoding: &'static Encoding,
    starts: EventStart,
    bytes_max: usize,
    /// Plain lines, standard output and standard error.
    streams: [Stream; 3],
    /// The byte position after the last line that `lines` has returned, and the line's number there.
    framed: (u64, Option<u64>),
    pushed_at: Duration,
    input: Input,
}

/// The state of the input after the pushed bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Input {
    Open,
    EndsLine,
    Closed,
}

/// The events of a whole `text`, each with its `level` and its unchanged text as `msg`. Empty lines
/// are left out, and no line is split, however long it is.
pub fn events_of_text(text: &str) -> Vec<Value> {
    let bytes_max = text.split('\n').map(str::len).fold(TEXT_EVENT_BYTES_MAX, usize::max);
    let mut framer = EventFramer::new(EventPosition::default(), UTF_8, EventStart::Auto, bytes_max);
    framer.push(text.as_bytes(), Duration::ZERO);
    framer.close();

    let events = std::iter::from_fn(|| framer.next_event());
    let text_of = |event: TextSegment| match event.invalid {
        Some(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        None => event.text,
    };
    let texts: Vec<_> = events.map(text_of).filter(|text| !text.is_empty()).collect();

    let options = LogOptions { extraction: Extraction::Full, ..LogOptions::default() };
    let mut reader = LogReader::new(options);
    reader.preview(texts.iter().map(String::as_str));
    let event_of = |text: String| match reader.read(&text, 0).0.level {
        level if level.is_empty() => Value::String(text),
        level => json!({ "level": level, "msg": text }),
    };
    texts.into_iter().map(event_of).collect()
}

impl EventFramer {
    /// A framer whose first bytes are at `position`, and whose events have at most `bytes_max`.
    pub fn new(
        position: EventPosition,
        encoding: &'static Encoding,
        starts: EventStart,
        bytes_max: usize,
    ) -> Self {
        let mut streams = position.emitted.unwrap_or_default().map(Stream::after);
        let writers = position.writers.into_iter().flatten();
        streams[0].overlapping = writers.filter(|(_, end)| *end > position.end).collect();
        for (stream, expects) in streams.iter_mut().zip(position.expects_rest.unwrap_or_default()) {
            stream.expects_rest = expects;
        }

        Self {
            lines: LineFramer::new(position.end, encoding, bytes_max).with_line(position.line),
            encoding,
            starts,
            bytes_max,
            streams,
            framed: (position.end, position.line),
            pushed_at: Duration::ZERO,
            input: Input::Open,
        }
    }

    /// If one of `steps` hides a field, a split line waits longer for its rest, and its parts are
    /// marked if that comes too late.
    #[must_use]
    pub fn with_transforms(mut self, steps: &[Transform]) -> Self {
        for stream in &mut self.streams {
            stream.hides_fields = steps.iter().any(Transform::is_protective);
        }
        self
    }

    /// Adds the bytes that were read at `now`, on a monotonic clock.
    pub fn push(&mut self, bytes: &[u8], now: Duration) {
        self.lines.push(bytes);
        self.pushed_at = now;
        self.input = Input::Open;
    }

    /// The byte position at which the next pushed bytes start.
    pub fn read_position(&self) -> u64 {
        self.lines.position()
    }

    /// Treats the last bytes as a line, although they have no line break.
    pub fn end_line(&mut self) {
        if self.input == Input::Open {
            self.input = Input::EndsLine;
        }
    }

    /// Ends the input, so that [`Self::next_event`] returns everything.
    pub fn close(&mut self) {
        self.input = Input::Closed;
    }

    /// The next event whose end is known. A container's event is in the form of one entry.
    pub fn next_event(&mut self) -> Option<TextSegment> {
        loop {
            if let Some(event) = self.take_event(|_, _| false) {
                return Some(event);
            }
            let line = match self.lines.next_piece() {
                None if self.input != Input::Open => self.lines.rest(),
                line => line,
            };
            let Some(line) = line else { break };
            self.add(line);
        }

        if self.input != Input::Closed {
            return None;
        }
        self.streams.iter_mut().for_each(Stream::end_split_line);
        self.take_event(|_, _| true)
    }

    /// The next event that has waited long enough for more lines. Call it at the end of the file,
    /// when [`Self::next_event`] has none.
    pub fn overdue(&mut self, now: Duration) -> Option<TextSegment> {
        for stream in &mut self.streams {
            stream.expire_split_line(now);
        }
        self.take_event(|stream, starts| stream.is_overdue(now, starts))
    }

    /// The position after the events that have been returned.
    pub fn position(&self) -> EventPosition {
        let oldest = self.streams.iter().filter_map(Stream::oldest).min();
        let (end, line) = oldest.unwrap_or(self.framed);
        let emitted = self.streams.each_ref().map(|stream| stream.emitted);
        let expects_rest = self.streams.each_ref().map(|stream| stream.expects_rest);
        let mut ahead = self.streams[0].overlapping.iter().filter(|(_, it)| *it > end);
        let writers: [(u32, u64); OVERLAPPING_MAX] =
            std::array::from_fn(|_| ahead.next().copied().unwrap_or_default());

        EventPosition {
            end,
            line,
            emitted: emitted.iter().any(|it| *it > end).then_some(emitted),
            writers: writers.iter().any(|(_, it)| *it > end).then_some(writers),
            expects_rest: expects_rest.contains(&true).then_some(expects_rest),
        }
    }

    /// Whether every pushed byte is in a returned event.
    pub fn is_empty(&self) -> bool {
        self.position().end == self.read_position()
    }

    /// Whether a line that a container runtime has split lacks its last entry.
    pub fn is_unfinished(&self) -> bool {
        self.streams.iter().any(|stream| stream.has_split_line() || stream.lacks_rest())
    }

    /// Completes the split lines of a rotated file from the first bytes of `next`, its successor,
    /// which then skips those entries. Returns the remaining events if every line is complete.
    /// Both positions must be stored together.
    pub fn finish_with(&mut self, next: &mut Self) -> Vec<TextSegment> {
        // The rest may be written only after this file has ended.
        for (stream, successor) in self.streams.iter().zip(&mut next.streams) {
            successor.expects_rest |= successor.emitted == 0 && stream.lacks_rest();
        }

        let mut lines = next.lines.clone();
        let mut entries: [Vec<_>; 3] = Default::default();
        while self.streams.iter().any(Stream::has_split_line)
            && let Some(line) = lines.next_piece()
        {
            let Some(entry) = ContainerEntry::of(&line, next.encoding) else { continue };
            let index = stream_index(Some(&entry));
            if !self.streams[index].has_split_line() || next.streams[index].emitted > 0 {
                continue;
            }

            let is_partial = entry.is_partial;
            let (end, end_line) = self.framed;
            let taken = line.end;
            entries[index].push((TextSegment { end, end_line, ..line }, entry));
            if !is_partial {
                next.streams[index].emitted = taken;
                next.streams[index].expects_rest = false;
                for (line, entry) in std::mem::take(&mut entries[index]) {
                    self.streams[index].push_entry(end, line, entry, self.bytes_max);
                }
            }
        }
        std::iter::from_fn(|| self.take_event(|_, _| true)).collect()
    }

    fn add(&mut self, line: TextSegment) {
        let (start, _) = std::mem::replace(&mut self.framed, (line.end, line.end_line));
        let entry = ContainerEntry::of(&line, self.encoding);
        let stream = &mut self.streams[stream_index(entry.as_ref())];
        if line.end <= stream.emitted {
            return;
        }

        stream.arrived = self.pushed_at;
        let is_detected = matches!(self.starts, EventStart::Auto | EventStart::Unindented);
        if let Some(entry) = entry {
            stream.push_entry(start, line, entry, self.bytes_max);
        } else if line.text.starts_with(OTLP_START)
            && is_detected
            && let Some(events) = otlp_events(&line)
        {
            let emitted = stream.emitted;
            for segment in events.into_iter().filter(|event| event.end > emitted) {
                stream.push(HeldLine { start, segment, wrapped: None, prefix: None });
            }
        } else {
            let prefix = is_detected.then(|| HeldPrefix::of(&line.text, self.pushed_at)).flatten();
            stream.push(HeldLine { start, segment: line, wrapped: None, prefix });
        }
    }

    /// Removes the event that starts first, if its end is known or if it `is_due`.
    fn take_event(&mut self, is_due: impl Fn(&Stream, &EventStart) -> bool) -> Option<TextSegment> {
        let held: usize = self.streams.iter().map(Stream::held_lines).sum();
        let streams = self.streams.iter_mut().filter(|stream| stream.held_lines() > 0);
        let first = streams.min_by_key(|stream| stream.start())?;
        let is_complete = first.has_event(&self.starts, self.bytes_max)
            || held - first.held_lines() > WAITING_LINES_MAX
            || is_due(first, &self.starts);
        if is_complete { first.take_event() } else { None }
    }
}

fn stream_index(entry: Option<&ContainerEntry>) -> usize {
    entry.map_or(0, |entry| 1 + usize::from(entry.is_stderr))
}

/// The events of a line in OTLP's file format, each as JSON. They end at the line's last bytes, one
/// byte apart, so that a position can stand between them.
fn otlp_events(line: &TextSegment) -> Option<Vec<TextSegment>> {
    let events = otlp::of_json(line.text.as_bytes(), 0).ok().filter(|it| !it.is_empty())?;
    let first_end = (line.end + 1).checked_sub(events.len() as u64)?;
    let segments = events.into_iter().zip(first_end..).map(|(event, end)| {
        let has_time = event.ts_ns != 0;
        let mut json = event.into_json();
        if let Some(fields) = json.as_object_mut().filter(|_| !has_time) {
            fields.shift_remove("ts");
        }
        TextSegment { text: json.to_string(), end, line: line.line, ..TextSegment::default() }
    });
    Some(segments.collect())
}
