//! Turns the bytes of one file into records, and knows the position after the last one.

use std::io;
use std::sync::Arc;

use keld_config::Encoding;
use keld_env::Monotonic;
use keld_pipes::event_framing::{EventFramer, EventPosition};
use keld_pipes::line_framing::{LineFramer, TextSegment};
use keld_pipes::rows::{InputState, Row, RowCheckpoint, RowError, RowFormat, RowReader};
use keld_pipes::{Item, LineReader, LineSyntax};
use serde::{Deserialize, Serialize};

use super::content::Content;
use super::record_format::{RecordFormat, skipped_rest};

/// The maximum number of records that the `file` source writes in one Kafka transaction.
const RECORDS_MAX: usize = 5000;

/// The state from which a decoder resumes.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Cursor {
    #[serde(flatten)]
    events: EventPosition,
    /// The time of a log's last line, which decides a repeated hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time_ns: Option<i64>,
    /// The number of the last record among the parts of its line or row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    part: Option<u32>,
    /// `None` for a file that is read as log lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rows: Option<RowPosition>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct RowPosition {
    checkpoint: RowCheckpoint,
    /// Rows that end before this byte position are dropped. With `source.from=end`, the existing
    /// rows are still parsed, to find the header and the start of the first new row.
    skip_until: u64,
}

impl Cursor {
    /// The cursor after `end` bytes that were not parsed.
    pub(super) fn at(end: u64) -> Self {
        Self { events: EventPosition::at(end, None), ..Self::default() }
    }

    /// The byte position before which all text is written.
    pub(super) fn end(&self) -> u64 {
        self.events.end
    }

    pub(super) fn has_rows(&self) -> bool {
        self.rows.is_some()
    }

    /// The state of a table whose columns are known.
    pub(super) fn table(&self) -> Option<&RowCheckpoint> {
        self.rows.as_ref().map(|it| &it.checkpoint).filter(|it| it.has_columns())
    }

    /// The byte position after the last written text. A container's streams may be ahead of `end`.
    pub(super) fn reach(&self) -> u64 {
        self.events.reach()
    }
}

/// Whether more bytes may follow those that a decoder has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Supply {
    /// The file has more.
    More,
    /// The file has no more at the moment.
    Paused,
    /// The file has not grown for so long that its last line counts as complete.
    Idle,
    /// The file will not grow.
    Ended,
}

/// The records of one transaction.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) items: Vec<Item>,
    pub(super) now: Monotonic,
    pub(super) now_ns: i64,
    pub(super) lines: u64,
    pub(super) unparsed: u64,
    pub(super) warning: Option<String>,
}

impl Batch {
    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= RECORDS_MAX
    }
}

pub(super) struct Decoder {
    format: Arc<RecordFormat>,
    pub(super) encoding: &'static Encoding,
    syntax: Syntax,
}

enum Syntax {
    Lines(Box<Lines>),
    Rows(Box<Rows>),
}

struct Lines {
    framer: EventFramer,
    reader: LineReader,
    /// Whether the next event is the rest of a line whose start has been written.
    is_rest: bool,
    /// The part number of the last event, and how far that is ahead of the framer's.
    part: (u32, u32),
}

struct Rows {
    reader: RowReader,
    skip_until: u64,
    /// How many parts of an oversized row have been read.
    parts: u32,
}

impl Rows {
    /// Returns the number of `row` among the parts of an oversized row, from 1, or else 0.
    fn count_part(&mut self, row: &Row, is_json: bool) -> u32 {
        // Only the first part of a CSV row is `TooLong`, and only the last of a JSON item is not.
        let part = match row.error {
            Some(RowError::TooLong(_)) if !is_json => 1,
            Some(RowError::TooLong(_) | RowError::Remainder) => self.parts.saturating_add(1),
            _ => 0,
        };
        let is_last = is_json && matches!(row.error, Some(RowError::Remainder));
        self.parts = if is_last { 0 } else { part };
        part
    }

    fn emit(&mut self, format: &RecordFormat, path: &str, supply: Supply, batch: &mut Batch) {
        let is_json = format.rows.as_ref().is_some_and(|it| it.format == RowFormat::Json);
        let state = match supply {
            Supply::More => InputState::Open,
            Supply::Paused => InputState::Paused,
            Supply::Idle => InputState::Idle,
            Supply::Ended => InputState::Closed,
        };
        while !batch.is_full() {
            let row = self.reader.next_row(state);
            if let Some(warning) = self.reader.take_warning() {
                batch.warning = Some(format!("{path}: {warning}"));
            }
            let Some(row) = row else {
                if supply != Supply::More {
                    self.reader.reopen_array();
                }
                return;
            };

            let (part, end) = (self.count_part(&row, is_json), self.reader.end());
            if end > self.skip_until && !format.skips_part(part) {
                let mut item = format.row_item(row, path, batch.now_ns);
                if part > format.parts_max {
                    item.parse_error = Some(skipped_rest(path, end));
                }
                batch.items.push(item);
            }
        }
    }
}

impl Lines {
    /// Continues the part numbers of a line whose start was written by another framer.
    fn number_part(&mut self, event: &mut TextSegment) {
        let (last, mut offset) = self.part;
        if std::mem::take(&mut self.is_rest) {
            offset = last.max(1);
            event.part = event.part.max(1);
        } else if event.part <= 1 {
            offset = 0;
        }
        event.part = event.part.saturating_add(offset);
        self.part = (event.part, offset);
    }

    fn events(
        &mut self,
        supply: Supply,
        next: Option<&mut Self>,
        batch: &Batch,
    ) -> Vec<TextSegment> {
        let room = RECORDS_MAX.saturating_sub(batch.items.len());
        let mut events: Vec<_> =
            std::iter::from_fn(|| self.framer.next_event()).take(room).collect();
        if events.len() == room || supply == Supply::More {
            return events;
        }

        // A container runtime may rotate between two parts of a line.
        if let Some(next) = next.filter(|_| self.framer.is_unfinished()) {
            events.extend(self.framer.finish_with(&mut next.framer));
        }
        match supply {
            Supply::Idle => self.framer.end_line(),
            Supply::Ended => self.framer.close(),
            Supply::More | Supply::Paused => {}
        }
        let framer = &mut self.framer;
        events.extend(std::iter::from_fn(|| {
            framer.next_event().or_else(|| framer.overdue(batch.now))
        }));
        events
    }
}

/// A line feed and a carriage return in `encoding`.
fn line_breaks(encoding: &'static Encoding) -> [&'static [u8]; 2] {
    match encoding.name() {
        "UTF-16LE" => [b"\n\0", b"\r\0"],
        "UTF-16BE" => [b"\0\n", b"\0\r"],
        _ => [b"\n", b"\r"],
    }
}

impl Decoder {
    /// A decoder that resumes at `cursor` in a file that begins with `start`.
    pub(super) fn new(format: &Arc<RecordFormat>, start: &[u8], cursor: &Cursor) -> Self {
        let (encoding, mark) = format.encoding_of(start);
        let part = cursor.part.unwrap_or(0);
        let syntax = if let Some(options) = &format.rows {
            let RowPosition { checkpoint, skip_until } =
                cursor.rows.clone().unwrap_or(RowPosition {
                    checkpoint: RowCheckpoint::start(mark as u64),
                    skip_until: cursor.end(),
                });
            let reader = RowReader::new(options.clone(), encoding, checkpoint);
            Syntax::Rows(Box::new(Rows { reader, skip_until, parts: part }))
        } else {
            let mut reader = LineReader::new(format.logs.clone(), &format.steps);
            let mut position = cursor.events;
            if position.end > mark as u64 {
                // The lines before the position are not read again, but they show the layout.
                let mut framer = LineFramer::new(0, encoding, format.bytes_max);
                framer.push(start.get(mark..).unwrap_or_default());
                let pieces: Vec<_> = std::iter::from_fn(|| framer.next_piece()).collect();
                reader.preview(pieces.iter().map(|piece| piece.text.as_str()));
            } else {
                (position.end, position.line) = (mark as u64, Some(1));
            }
            reader.resume_after(cursor.time_ns);
            let framer = format.event_framer(position, encoding);
            Syntax::Lines(Box::new(Lines { framer, reader, is_rest: false, part: (part, 0) }))
        };
        Self { format: Arc::clone(format), encoding, syntax }
    }

    pub(super) fn cursor(&self) -> Cursor {
        match &self.syntax {
            Syntax::Lines(lines) => Cursor {
                events: lines.framer.position(),
                time_ns: lines.reader.last_time_ns(),
                part: Some(lines.part.0).filter(|part| *part > 0),
                rows: None,
            },
            Syntax::Rows(rows) => {
                let checkpoint = rows.reader.checkpoint();
                let position = RowPosition { checkpoint, skip_until: rows.skip_until };
                let part = Some(rows.parts).filter(|part| *part > 0);
                Cursor { rows: Some(position), part, ..Cursor::at(rows.reader.end()) }
            }
        }
    }

    /// The byte position at which the next pushed bytes start. It moves back before the closing
    /// bracket of a JSON array, which a writer may overwrite.
    pub(super) fn read_position(&self) -> u64 {
        match &self.syntax {
            Syntax::Lines(lines) => lines.framer.read_position(),
            Syntax::Rows(rows) => rows.reader.read_position(),
        }
    }

    /// Adds `bytes`, which follow the text `before`. The file last changed at `changed_at`, and has
    /// the modification time `modified_ns`.
    pub(super) fn push(
        &mut self,
        before: &[u8],
        bytes: &[u8],
        changed_at: Monotonic,
        modified_ns: i64,
    ) {
        let lines = match &mut self.syntax {
            Syntax::Rows(rows) => return rows.reader.push(bytes),
            Syntax::Lines(lines) => lines,
        };

        // The last line was written without its line break.
        let [feed, carriage] = line_breaks(self.encoding);
        let mut bytes = bytes;
        let is_mark = self.format.encoding_of(before).1 == before.len();
        if lines.framer.is_empty() && !is_mark && !before.ends_with(feed) {
            let after_carriage = before.ends_with(carriage);
            let rest = bytes.strip_prefix(carriage).filter(|_| !after_carriage).unwrap_or(bytes);
            if let Some(rest) = rest.strip_prefix(feed) {
                let EventPosition { end, line, .. } = lines.framer.position();
                let end = end + (bytes.len() - rest.len()) as u64;
                let position = EventPosition::at(end, line.map(|it| it.saturating_add(1)));
                lines.framer = self.format.event_framer(position, self.encoding);
                bytes = rest;
            } else {
                lines.is_rest = !after_carriage;
            }
        }
        lines.reader.set_modified(modified_ns);
        lines.framer.push(bytes, changed_at);
    }

    /// Offers the columns of the `predecessor` to a table that has no header yet.
    pub(super) fn follow<'a>(&mut self, predecessor: impl FnOnce() -> Option<&'a RowCheckpoint>) {
        if let Syntax::Rows(rows) = &mut self.syntax
            && rows.reader.awaits_header()
            && let Some(table) = predecessor()
        {
            rows.reader.follow(table);
        }
    }

    /// Lets the reader of a table see other parts of `content`, which has `length` bytes.
    pub(super) fn consult(&mut self, content: &mut Content, length: u64) -> io::Result<()> {
        match &mut self.syntax {
            Syntax::Lines(_) => Ok(()),
            Syntax::Rows(rows) => {
                rows.reader.consult_file(length, |from, end| content.read(from, end))
            }
        }
    }

    /// Adds the complete records of the file at `path` to `batch`, until that is full. `next` is the
    /// decoder of the log's next file, if that has written nothing yet.
    pub(super) fn emit(
        &mut self,
        path: &str,
        supply: Supply,
        next: Option<&mut Self>,
        batch: &mut Batch,
    ) {
        let lines = match &mut self.syntax {
            Syntax::Rows(rows) => return rows.emit(&self.format, path, supply, batch),
            Syntax::Lines(lines) => lines,
        };
        let mut next = next.and_then(|next| match &mut next.syntax {
            Syntax::Lines(lines) => Some(&mut **lines),
            Syntax::Rows(_) => None,
        });

        let mut events = lines.events(supply, next.as_deref_mut(), batch);
        events.iter_mut().for_each(|event| lines.number_part(event));
        events.retain(|event| !self.format.skips_part(event.part));

        lines.reader.preview(events.iter().map(|event| event.text.as_str()));
        batch.items.reserve(events.len());
        for event in events {
            let (item, syntax) =
                self.format.line_item(&mut lines.reader, &event, self.encoding, path, batch.now_ns);
            batch.items.push(item);
            batch.lines += 1;
            batch.unparsed += u64::from(syntax == LineSyntax::Unparsed);
        }
        // A rotation may fall in the repeated hour.
        if let Some(next) = next {
            next.reader.resume_after(lines.reader.last_time_ns());
        }
    }
}
