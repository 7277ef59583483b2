//! The read state of one tailed file, and its stored position.

use std::sync::Arc;
use std::time::Duration;

use keld_env::{File, Monotonic};
use keld_pipes::line_framing::{
    Encoding, LineFramer, MultilineAggregator, MultilineStart, TextSegment,
};
use keld_pipes::rows::{InputState, Row, RowCheckpoint, RowOptions, RowReader};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::discovery::{self, NewFile, ReadResult};
use crate::source_offsets::to_value;

/// How long a tailed file must be idle before its buffered multiline event is emitted. The same
/// delay applies to the unterminated last line of a rotated file.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a file must be idle before a last CSV row without a line break is read. Spreadsheets
/// save such rows, but a program that is still writing may have stopped in the last column.
const LAST_ROW_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a renamed or deleted file is still polled, since the program that writes it may still
/// have it open.
const ROTATION_GRACE: Duration = Duration::from_secs(10);

/// The stored record of how far the `file` source has read one file, with the file's fingerprint.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FilePosition {
    pub(super) path: String,
    /// The byte position in the file just after the last event that was written to a topic.
    end: u64,
    /// How many leading bytes of the file form its fingerprint, which detects inode reuse.
    head: usize,
    /// The checksum of the file's leading bytes, which detects inode reuse.
    sum: u64,
    /// The state from which the CSV or JSON reader resumes at the stored byte position `end`.
    /// `None` for a file that is read as log lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rows: Option<RowPosition>,
}

#[derive(Debug, Serialize, Deserialize)]
struct RowPosition {
    checkpoint: RowCheckpoint,
    skip_until: u64,
}

/// The reader of a CSV or JSON file, which replaces the line framer.
#[derive(Debug)]
struct TailedRows {
    options: RowOptions,
    reader: RowReader,
    /// CSV or JSON rows that end before this byte position are dropped. With `source.from=end`, the
    /// existing rows are still parsed, to find the header and the start of the first new row.
    skip_until: u64,
    /// Whether the last read found no more bytes.
    is_at_end: bool,
}

impl TailedRows {
    fn new(options: RowOptions, encoding: Encoding, checkpoint: RowCheckpoint) -> Self {
        let reader = RowReader::new(options.clone(), encoding, checkpoint);
        Self { options, reader, skip_until: 0, is_at_end: false }
    }
}

/// A file that the `file` source is tailing.
#[derive(Debug)]
pub(super) struct TailedFile {
    pub(super) path: String,
    file: Option<Arc<dyn File>>,
    encoding: Encoding,
    framer: LineFramer,
    aggregator: MultilineAggregator,
    rows: Option<TailedRows>,
    begins: MultilineStart,
    bytes_max: usize,
    /// The byte position in the file after the last emitted event.
    pub(super) end: u64,
    /// The file's first bytes, which are its fingerprint.
    head: Vec<u8>,
    /// Whether the file's current path still matches a pattern in the pipe setting `source.paths`.
    pub(super) is_named: bool,
    /// When the file last grew.
    grew: Monotonic,
    /// Whether the bytes already read from the file may contain events that have not been emitted
    /// yet. Reading the file pauses until they are emitted.
    pub(super) is_behind: bool,
}

/// The FNV-1a hash of `bytes`.
fn checksum(bytes: &[u8]) -> u64 {
    let step =
        |checksum: u64, byte: &u8| (checksum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

impl FilePosition {
    fn is_of(&self, head: &[u8]) -> bool {
        head.get(..self.head).is_some_and(|head| checksum(head) == self.sum)
    }
}

impl TailedFile {
    /// Starts tailing a file. It resumes at the stored `position` if the file's first bytes match
    /// the fingerprint stored with that position.
    pub(super) fn new(
        new: NewFile,
        begins: MultilineStart,
        bytes_max: usize,
        position: Option<&FilePosition>,
        is_from_end: bool,
    ) -> Self {
        let (encoding, mark) = Encoding::of_head(&new.head);
        let known =
            position.filter(|it| it.is_of(&new.head) && it.end <= new.length).map(|it| it.end);
        let end = match known {
            Some(end) => end,
            None if is_from_end && position.is_none() => new.length,
            None => mark as u64,
        };
        let mut followed = Self {
            path: new.path,
            file: Some(new.file),
            head: new.head,
            ..Self::of_sample(begins, bytes_max)
        };
        followed.begin_again(encoding, end);
        followed
    }

    /// Makes a newly tailed file be parsed as CSV or JSON rows instead of log lines. `position` is
    /// the file's stored read position, the same one that was passed to [`Self::new`].
    pub(super) fn read_rows(&mut self, options: RowOptions, position: Option<&FilePosition>) {
        let resumed = position.filter(|it| it.is_of(&self.head) && it.end == self.end);
        let (checkpoint, skip_until) = match resumed.and_then(|it| it.rows.as_ref()) {
            Some(rows) => (rows.checkpoint.clone(), rows.skip_until),
            None => (RowCheckpoint::start(Encoding::of_head(&self.head).1 as u64), self.end),
        };
        let rows = TailedRows { skip_until, ..TailedRows::new(options, self.encoding, checkpoint) };
        self.end = rows.reader.end();
        self.rows = Some(rows);
    }

    /// Creates a tailing state with no file behind it, to split sample input into events.
    pub(super) fn of_sample(begins: MultilineStart, bytes_max: usize) -> Self {
        Self {
            path: String::new(),
            file: None,
            encoding: Encoding::Utf8,
            framer: LineFramer::new(0, Encoding::Utf8, bytes_max),
            aggregator: MultilineAggregator::new(begins.clone(), bytes_max),
            rows: None,
            begins,
            bytes_max,
            end: 0,
            head: Vec::new(),
            is_named: true,
            grew: Duration::ZERO,
            is_behind: false,
        }
    }

    /// Returns the JSON to store for this file: how far it has been read, its path and its
    /// fingerprint.
    pub(super) fn position(&self) -> Value {
        let rows = self.rows.as_ref().map(|rows| RowPosition {
            checkpoint: rows.reader.checkpoint(),
            skip_until: rows.skip_until,
        });
        // The closing bracket of a growing array is overwritten, so it cannot be in the fingerprint.
        let read = usize::try_from(self.end).ok().filter(|_| rows.is_some());
        let head = read.and_then(|read| self.head.get(..read)).unwrap_or(&self.head);
        let (head, sum) = (head.len(), checksum(head));
        to_value(&FilePosition { path: self.path.clone(), end: self.end, head, sum, rows })
    }

    /// Returns the open file and the byte position of the next read, or `None` while reading the
    /// file is paused.
    pub(super) fn wanted(&self) -> Option<(Arc<dyn File>, u64)> {
        let file = self.file.clone().filter(|_| !self.is_behind)?;
        Some((
            file,
            self.rows.as_ref().map_or(self.framer.position(), |it| it.reader.read_position()),
        ))
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        match &mut self.rows {
            Some(rows) => rows.reader.push(bytes),
            None => self.framer.push(bytes),
        }
    }

    /// Updates the tailed file's state with the result of reading it: new bytes, a truncation or an
    /// error.
    pub(super) fn take(&mut self, bytes: ReadResult, now: Monotonic) {
        if let Some(rows) = &mut self.rows {
            rows.is_at_end = matches!(&bytes, ReadResult::More(bytes) if bytes.is_empty());
        }
        match bytes {
            ReadResult::More(bytes) if bytes.is_empty() => {}
            ReadResult::More(bytes) => {
                self.grew = now;
                self.push(&bytes);
                if self.head.len() < discovery::HEAD_BYTES
                    && let Some(file) = &self.file
                {
                    self.head = discovery::head(&**file).unwrap_or_default();
                    let (encoding, mark) = Encoding::of_head(&self.head);
                    // The file was too short to detect its encoding when it was opened.
                    if self.end < mark as u64 || encoding != self.encoding && self.end <= 3 {
                        self.begin_again(encoding, mark as u64);
                    }
                }
            }
            ReadResult::Truncated => {
                tracing::info!(path = self.path, "file was truncated: reading it from the start");
                let head = self.file.as_ref().and_then(|file| discovery::head(&**file).ok());
                self.head = head.unwrap_or_default();
                let (encoding, mark) = Encoding::of_head(&self.head);
                self.begin_again(encoding, mark as u64);
            }
            ReadResult::Failed(error) => {
                tracing::debug!(path = self.path, %error, "cannot read file")
            }
        }
    }

    fn begin_again(&mut self, encoding: Encoding, position: u64) {
        self.encoding = encoding;
        self.framer = LineFramer::new(position, encoding, self.bytes_max);
        self.aggregator = MultilineAggregator::new(self.begins.clone(), self.bytes_max);
        self.end = position;
        let start = RowCheckpoint::start(position);
        self.rows = self.rows.take().map(|rows| TailedRows::new(rows.options, encoding, start));
    }

    /// Removes and returns the next row of a CSV or JSON file.
    pub(super) fn next_row(&mut self, now: Monotonic) -> Option<Row> {
        let rows = self.rows.as_mut()?;
        let state = match rows.is_at_end && now.saturating_sub(self.grew) >= LAST_ROW_TIMEOUT {
            false => InputState::Open,
            true if self.is_named => InputState::Idle,
            true => InputState::Closed,
        };
        loop {
            let row = rows.reader.next_row(state);
            self.end = rows.reader.end();
            if row.is_none() && self.is_named && rows.reader.reopen_array() {
                rows.is_at_end = false;
            }
            if row.is_none() || self.end > rows.skip_until {
                return row;
            }
        }
    }

    /// Removes and returns the next complete event from the text that has been read from the file.
    pub(super) fn next_piece(&mut self) -> Option<TextSegment> {
        loop {
            let piece = self.framer.next_piece()?;
            if let Some(whole) = self.aggregator.push(piece) {
                self.end = whole.end;
                return Some(whole);
            }
        }
    }

    /// Returns the buffered, possibly unfinished log event if the tailed file has not grown for
    /// `FLUSH_TIMEOUT`.
    pub(super) fn overdue(&mut self, now: Monotonic) -> Option<TextSegment> {
        if now.saturating_sub(self.grew) < FLUSH_TIMEOUT {
            return None;
        }
        let piece = self
            .aggregator
            .take()
            .or_else(|| (!self.is_named).then(|| self.framer.rest()).flatten())?;
        self.end = piece.end;
        Some(piece)
    }

    /// Removes and returns all text that was read from the file but not emitted yet, even an
    /// unterminated line or an unfinished multiline event.
    pub(super) fn rest(&mut self) -> impl Iterator<Item = TextSegment> + use<> {
        let last = self.framer.rest();
        let whole = last.and_then(|last| self.aggregator.push(last));
        whole.into_iter().chain(self.aggregator.take())
    }

    /// Whether tailing can stop, because the file has been renamed or deleted, is fully read, and
    /// has stopped growing.
    pub(super) fn is_done(&self, now: Monotonic) -> bool {
        let is_read = match &self.rows {
            Some(rows) => rows.is_at_end && !self.is_behind,
            None => self.end == self.framer.position(),
        };
        let is_silent = now.saturating_sub(self.grew) > ROTATION_GRACE;
        !self.is_named && is_read && is_silent
    }
}
