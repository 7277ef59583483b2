//! Splits CSV, TSV and JSON input into records, for `keld produce` and the `file` source.
//!
//! Bytes are pushed as they arrive, so memory use is bounded by the longest row and a sample. After any row the
//! reader's [`RowCheckpoint`] can be stored, and a new reader continues from it exactly. An invalid
//! row is returned with its text, and reading continues after it.

mod column_types;
mod csv;
mod fields;
mod file_passes;
mod header;
mod header_levels;
mod header_rows;
mod input;
mod json;
mod last_row;
mod lookahead;
mod notices;
pub(crate) mod numerals;
mod separator;
#[cfg(test)]
mod tests;
mod totals;

use bytes::Bytes;
use encoding_rs::Encoding;
use serde::{Deserialize, Serialize};

use self::csv::CsvParser;
use self::header::Header;
use self::input::{Cursor, Input};
use self::json::JsonScanner;
pub use self::notices::Notice;
use crate::csv_conversion::DateColumn;
use crate::pipe_record::{DecimalMark, Item, Payload};

/// The syntax of the input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RowFormat {
    /// Delimited text with a header row. Without a `separator`, it is taken from a `sep=` line or
    /// detected in the first rows.
    Csv {
        /// The byte between fields.
        separator: Option<u8>,
    },
    /// JSON values. Each item of a top-level array is a record, and so is any other value.
    Json,
}

/// The options for reading CSV or JSON rows.
#[derive(Clone, Debug)]
pub struct RowOptions {
    /// The syntax of the input.
    pub format: RowFormat,
    /// The column or top-level field whose text becomes the record key.
    pub key: Option<String>,
    /// The column names of CSV input without a header row. Empty if it has one.
    pub columns: Vec<String>,
    /// The number of lines to ignore at the start of CSV input.
    pub skip_lines: u64,
    /// The number of rows in the header, or `None` to judge them by their content.
    pub header_rows: Option<u8>,
    /// Whether rows that may be totals or a part of the header are skipped.
    pub skips_non_data: bool,
    /// Whether a row is invalid if it is labelled as totals and has the sums of the rows above.
    pub rejects_totals: bool,
    /// Whether each column gets the type that its cells spell.
    pub infers_types: bool,
    /// The columns that are converted to ISO 8601.
    pub dates: Vec<DateColumn>,
    /// How CSV cells write fractions.
    pub decimal_mark: DecimalMark,
    /// The maximum size of a row in bytes.
    pub bytes_max: usize,
}

/// A separator that is not one ASCII character.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("must be one ASCII character other than a quote or a line break, or `tab`")]
pub struct InvalidSeparator;

impl RowOptions {
    /// The defaults for `format`.
    pub fn new(format: RowFormat, bytes_max: usize) -> Self {
        Self {
            format,
            key: None,
            columns: Vec::new(),
            skip_lines: 0,
            header_rows: None,
            skips_non_data: false,
            rejects_totals: false,
            infers_types: false,
            dates: Vec::new(),
            decimal_mark: DecimalMark::Point,
            bytes_max,
        }
    }

    /// Parses a field separator, such as `;` or `tab`.
    pub fn parse_separator(text: &str) -> Result<u8, InvalidSeparator> {
        match text.as_bytes() {
            b"tab" | b"\\t" => Ok(b'\t'),
            [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
            _ => Err(InvalidSeparator),
        }
    }
}

/// The reason why a row cannot become a record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RowError {
    /// The row has bytes that are invalid in the named encoding.
    #[error("the row is not valid {0}")]
    Encoding(&'static str),
    /// The header row has bytes that are invalid in the named encoding.
    #[error("the header row is not valid {0}")]
    HeaderEncoding(&'static str),
    /// The row has values beyond the last column.
    #[error("the row has {found} fields, but the header has {expected}")]
    TooManyFields {
        /// The number of fields in the row.
        found: usize,
        /// The number of columns that a row is expected to have.
        expected: usize,
    },
    /// The first CSV row looks like a title instead of a header: it has only one non-empty cell, or
    /// is a comment.
    #[error("the row looks like a title or a comment, not a header with column names")]
    Title,
    /// The CSV row parsed as a single field, but contains a separator other than the header's. The
    /// header row was probably misread.
    #[error(
        "the row is separated by {0:?}, which does not separate the header: a title may be above \
         the header"
    )]
    OtherSeparator(char),
    /// Two separators give the first rows the same number of cells as the header.
    #[error("the separator may be {0:?} or {1:?}, because both fit the rows")]
    AmbiguousSeparator(char, char),
    /// The first row contains NUL bytes or is far too long, so the input is probably not CSV.
    #[error(
        "the row is not a header with column names: the input may be binary, or UTF-16 without a byte-order mark"
    )]
    NotHeader,
    /// The first row has numbers or dates wherever the next rows do, so no column has a name.
    #[error("the input has no header, because its first row looks like data")]
    NoHeader,
    /// The row below the header has words above numbers, and may be data or a part of the header.
    #[error("the row looks like a second header row or a row of units, not like data")]
    SecondHeader,
    /// The row has the label of totals, and the sums of the rows above it.
    #[error("the row has the totals of the rows above it")]
    Totals,
    /// A cell does not have the inferred type with which the rows above it were returned.
    #[error("column `{column:.40}` has {values} in the rows above, but other text in this row")]
    Misfit {
        /// The name of the column.
        column: String,
        /// The kind of the column's values.
        values: &'static str,
    },
    /// A cell does not have its column's date format. Holds the column and the reason.
    #[error("{0}")]
    Date(String),
    /// A cell starts with a quote, and no quote ends it.
    #[error("a quoted field has no closing quote")]
    UnclosedQuote,
    /// The row exceeds this number of bytes.
    #[error("the row is longer than {0} bytes, or a closing quote or bracket is missing")]
    TooLong(usize),
    /// The text is the rest of a row whose start was already returned. A row is split like this if
    /// it is too long, or if the input paused in the middle of it.
    #[error("the text is the rest of a row whose start was already processed")]
    Remainder,
    /// The row lacks the column or field that was chosen as the record key.
    #[error("the key `{key}` is missing: the fields are {fields}")]
    MissingKey {
        /// The name of the key column or field.
        key: String,
        /// The names of the columns or fields that the row does have, comma separated.
        fields: String,
    },
    /// An item is not valid JSON. Holds the parser's message.
    #[error("the item is not valid JSON: {0}")]
    InvalidJson(String),
    /// The input ends inside an array or an item.
    #[error("the input ends before the closing bracket")]
    Truncated,
}

/// A CSV row or a JSON item.
#[derive(Clone, PartialEq, Debug)]
pub struct Row {
    /// The number of the line on which the row starts, from 1. For a JSON item that is not valid
    /// text, it is the line of the first invalid byte.
    pub line: u64,
    /// The row's key and JSON value. For an invalid row, the value is its text.
    pub item: Item,
    /// Why the row is invalid, if it is.
    pub error: Option<RowError>,
}

impl Row {
    fn valid(line: u64, key: Option<String>, value: Payload) -> Self {
        let item = Item { key: key.map(Bytes::from), value, ..Item::default() };
        Self { line, item, error: None }
    }

    fn invalid(line: u64, text: Bytes, error: RowError) -> Self {
        Self { error: Some(error), ..Self::valid(line, None, Payload::Bytes(text)) }
    }
}

fn missing_key<'a>(key: &str, fields: impl Iterator<Item = &'a String>) -> RowError {
    let fields: Vec<String> = fields.take(20).map(|name| format!("`{name:.40}`")).collect();
    let fields = if fields.is_empty() { "none".to_owned() } else { fields.join(", ") };
    RowError::MissingKey { key: key.to_owned(), fields }
}

/// The state of a [`RowReader`] after a row, from which another reader can continue.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RowCheckpoint {
    cursor: Cursor,
    header: Header,
}

impl RowCheckpoint {
    /// Returns the checkpoint from which to read an input from its start. `mark_bytes` is the
    /// length of the byte-order mark to skip, or 0.
    pub fn start(mark_bytes: u64) -> Self {
        Self { cursor: Cursor { position: mark_bytes, ..Cursor::default() }, ..Self::default() }
    }

    /// Whether the input is a table whose columns are known.
    pub fn has_columns(&self) -> bool {
        !self.header.cells.is_empty()
    }
}

/// Whether more input may follow, which decides if a last row without a line break is complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputState {
    /// More bytes can be read at once, so the reader may wait for the rows after the next one.
    Open,
    /// All bytes that exist have been pushed. More may follow, so a row needs its line break.
    Paused,
    /// No new input has arrived for a while. A last CSV row without a line break is accepted if it
    /// has all its columns, and its writer is not expected to add one.
    Idle,
    /// The input has ended.
    Closed,
}

impl InputState {
    /// Whether text without a line break may be a whole row.
    fn is_settled(self) -> bool {
        matches!(self, Self::Idle | Self::Closed)
    }
}

#[derive(Debug)]
enum Syntax {
    Csv(Box<CsvParser>),
    Json(JsonScanner),
}

/// Converts pushed bytes to rows.
#[derive(Debug)]
pub struct RowReader {
    options: RowOptions,
    input: Input,
    syntax: Syntax,
    /// The input position from which reading would resume: after the last row that was returned, or
    /// else after the header.
    committed: Cursor,
}

impl RowReader {
    /// A reader that continues from `checkpoint`. Push the bytes from [`Self::read_position`] on.
    pub fn new(
        options: RowOptions,
        encoding: &'static Encoding,
        checkpoint: RowCheckpoint,
    ) -> Self {
        let RowCheckpoint { cursor, header } = checkpoint;
        let syntax = match options.format {
            RowFormat::Csv { separator } => {
                let header = Header { separator: header.separator.or(separator), ..header };
                Syntax::Csv(Box::new(CsvParser::new(header)))
            }
            RowFormat::Json => Syntax::Json(JsonScanner::default()),
        };
        Self { options, input: Input::new(encoding, cursor), syntax, committed: cursor }
    }

    /// Lets the values of CSV rows be JSON text, which is faster than a tree for a caller that only
    /// needs [`Item::bytes`]. Such a row cannot get the types of a schema.
    pub fn prefer_text(&mut self) {
        if let Syntax::Csv(parser) = &mut self.syntax {
            // Dates are converted in the tree.
            parser.writes_text = self.options.dates.is_empty();
        }
    }

    /// Whether the reader has yet to find a header that its options do not describe.
    pub fn awaits_header(&self) -> bool {
        let Syntax::Csv(parser) = &self.syntax else { return false };
        let header = &parser.header;
        let has_failed = header.is_missing || header.is_invalid || header.rival_separator.is_some();
        header.cells.is_empty()
            && !has_failed
            && self.options.columns.is_empty()
            && self.options.header_rows.is_none()
    }

    /// Offers the columns of the file that this input succeeds after a rotation. They apply if the
    /// first row is no header. Call it while [`Self::awaits_header`] holds.
    pub fn follow(&mut self, predecessor: &RowCheckpoint) {
        if let Syntax::Csv(parser) = &mut self.syntax {
            parser.predecessor = Some(predecessor.header.clone());
        }
    }

    /// Appends the next bytes of the input.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
    }

    /// The byte position in the input at which the next pushed bytes start.
    pub fn read_position(&self) -> u64 {
        self.input.read_position()
    }

    /// The byte position in the input after the last returned row.
    pub fn end(&self) -> u64 {
        self.committed.position
    }

    /// Returns the reader's state after the last returned row, from which a new reader can resume.
    pub fn checkpoint(&self) -> RowCheckpoint {
        let header = match &self.syntax {
            Syntax::Csv(parser) => parser.header.clone(),
            Syntax::Json(_) => Header::default(),
        };
        RowCheckpoint { cursor: self.committed, header }
    }

    /// The next row, or `None` if the pushed bytes hold no further one.
    pub fn next_row(&mut self, state: InputState) -> Option<Row> {
        if state == InputState::Closed {
            self.input.close();
        }
        let mut row = match &mut self.syntax {
            Syntax::Csv(parser) => {
                let row = parser.next_row(&mut self.input, &self.options, state);
                if row.is_none() && state != InputState::Open {
                    parser.header.writes.add_pause(&self.input);
                }
                self.committed = self.input.cursor;
                row
            }
            Syntax::Json(scanner) => {
                let item = scanner.next_item(&mut self.input, &self.options, state);
                // An array that is still empty may grow too.
                if let Some(start) = scanner.array_start.take() {
                    self.committed = start;
                }
                item
            }
        }?;
        self.committed = self.input.cursor;

        let is_text = |bytes: Bytes| std::str::from_utf8(&bytes).is_ok();
        if row.error.is_some()
            && !row.item.bytes().is_none_or(is_text)
            && let Some(original) = self.input.taken_bytes()
        {
            row.item.value = Payload::Bytes(original);
        }
        Some(row)
    }

    /// The warnings about the rows so far.
    pub fn notices(&self) -> &[Notice] {
        match &self.syntax {
            Syntax::Csv(parser) => &parser.notices.all,
            Syntax::Json(_) => &[],
        }
    }

    /// The warnings for a pipe's status, if there is a new one since the last call.
    pub fn take_warning(&mut self) -> Option<String> {
        let Syntax::Csv(parser) = &mut self.syntax else { return None };
        let notices = &mut parser.notices;
        let is_new =
            std::mem::replace(&mut notices.reported, notices.all.len()) < notices.all.len();
        is_new.then(|| notices.all.iter().map(Notice::for_pipe).collect::<Vec<_>>().join("; "))
    }

    /// If the bytes after the last item close a JSON array, rewinds to before them so that they are
    /// read again. This is needed because a program that appends to an array overwrites its closing
    /// bracket. Returns whether the array was closed.
    pub fn reopen_array(&mut self) -> bool {
        let is_closed = self.committed.is_in_array && !self.input.cursor.is_in_array;
        if is_closed {
            self.input = Input::new(self.input.encoding, self.committed);
            self.syntax = Syntax::Json(JsonScanner::default());
        }
        is_closed
    }
}
