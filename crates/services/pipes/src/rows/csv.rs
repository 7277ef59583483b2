//! Converts CSV rows to JSON objects. A value is its cell's unchanged text, unless the options ask
//! for types.

mod header_reading;

use serde_json::{Map, Value};

use super::column_types::{ColumnSamples, ColumnType};
use super::fields::{Dialect, Fields, MARK, Split, declared_separator, is_fence, is_line_break};
use super::header::{Header, trimmed, unique_names};
use super::input::Input;
use super::lookahead::Lookahead;
use super::notices::{ColumnProblem, NoticeKind, Notices};
use super::totals::{self, ColumnSums, Totals};
use super::{InputState, Row, RowError, RowFormat, RowOptions, missing_key, separator};
use crate::json_text::{write_text, write_value};
use crate::pipe_record::Payload;

/// After this many values of one type, a cell of another type is an error. Fewer values are only the
/// start of a growing file, whose column may well be mixed.
const STREAK_MIN: u8 = 100;

#[derive(Debug)]
pub(super) struct CsvParser {
    pub(super) header: Header,
    /// The header of the file before a rotation.
    pub(super) predecessor: Option<Header>,
    /// The unique field name of each column.
    pub(super) names: Vec<String>,
    pub(super) sums: ColumnSums,
    /// The result of a first pass over the file.
    pub(super) samples: Option<ColumnSamples>,
    /// The line of a row with only empty cells, which is worth a warning if data follows it.
    empty_line: Option<u64>,
    pub(super) notices: Notices,
    /// Whether a row's value is JSON text instead of a tree.
    pub(super) writes_text: bool,
    /// The length of the last such text, from which the next one gets its capacity.
    text_bytes: usize,
}

/// The result of reading the row at the start of the buffered input.
enum Outcome {
    /// The rows after it decide, and have not arrived.
    Wait,
    /// It must be split again, because more is known about the table.
    Again,
    Skip,
    Reject(RowError),
    Data,
}

/// The row at the start of the buffered input.
struct Pending<'a> {
    /// The buffered input, and the part of it that is the row.
    bytes: &'a [u8],
    text: &'a [u8],
    cells: &'a [String],
    line: u64,
    dialect: Dialect,
    options: &'a RowOptions,
    state: InputState,
}

impl Pending<'_> {
    fn lookahead(&self) -> Option<Lookahead<'_>> {
        let columns =
            if self.dialect.columns > 0 { self.dialect.columns } else { self.cells.len() };
        Lookahead::new(self.bytes, Dialect { columns, ..self.dialect }, self.options, self.state)
    }
}

/// The JSON object of a row, while its fields are added.
enum RowObject {
    Tree(Map<String, Value>),
    Text(Vec<u8>),
}

impl RowObject {
    /// Adds a field whose name no earlier one has.
    fn add(&mut self, name: &str, value: Value) {
        match self {
            Self::Tree(fields) => drop(fields.insert(name.to_owned(), value)),
            Self::Text(text) => {
                let before = if text.is_empty() { b'{' } else { b',' };
                text.push(before);
                write_text(text, name);
                text.push(b':');
                write_value(text, &value);
            }
        }
    }

    fn finish(self) -> Payload {
        match self {
            Self::Tree(fields) => Payload::Json(fields.into()),
            Self::Text(text) if text.is_empty() => Payload::Bytes("{}".into()),
            Self::Text(mut text) => {
                text.push(b'}');
                Payload::Bytes(text.into())
            }
        }
    }
}

/// Old Windows programs end a file with Ctrl-Z.
fn is_blank(cell: &str) -> bool {
    matches!(cell.trim(), "" | "\u{1a}")
}

impl CsvParser {
    pub(super) fn new(header: Header) -> Self {
        let names = unique_names(&header.cells);
        let mut sums = ColumnSums::default();
        sums.is_partial = !names.is_empty();
        Self {
            header,
            predecessor: None,
            names,
            sums,
            samples: None,
            empty_line: None,
            notices: Notices::default(),
            writes_text: false,
            text_bytes: 0,
        }
    }

    /// How to split the next row, if the separator is known.
    pub(super) fn dialect(&self, options: &RowOptions) -> Option<Dialect> {
        self.header.separator.map(|separator| self.dialect_with(separator, options))
    }

    fn dialect_with(&self, separator: u8, options: &RowOptions) -> Dialect {
        Dialect {
            separator,
            // Names are trimmed, so a space before a quoted one is never a part of it.
            is_spaced: self.header.is_spaced || self.names.is_empty() && options.columns.is_empty(),
            keeps_quotes: self.header.survey.as_ref().is_some_and(|it| it.keeps_quotes),
            columns: self.names.len(),
        }
    }

    pub(super) fn next_row(
        &mut self,
        input: &mut Input,
        options: &RowOptions,
        state: InputState,
    ) -> Option<Row> {
        loop {
            if input.cursor.is_in_row && input.line_length() != Some(0) {
                self.header.writes.add_remainder(input);
                return reject_line(input, options, state, RowError::Remainder);
            }
            input.cursor.is_in_row = false;

            let dialect = self.skip_to_row(input, options, state)?;
            let fields = match dialect.split(input.pending(), options.bytes_max, state) {
                Split::Row(fields) if fields.is_terminated => fields,
                Split::Unclosed => {
                    return reject_line(input, options, state, RowError::UnclosedQuote);
                }
                _ if input.pending().len() > options.bytes_max => {
                    let error = RowError::TooLong(options.bytes_max);
                    return reject_line(input, options, state, error);
                }
                Split::Row(fields) if self.is_last_row(&fields, input, state) => fields,
                _ => {
                    if state == InputState::Idle {
                        self.notices.add(NoticeKind::Unfinished, input.line());
                    }
                    return None;
                }
            };

            let (bytes, line) = (input.pending(), input.line());
            let text = &bytes[..fields.length];
            let row = Pending { bytes, text, cells: &fields.cells, line, dialect, options, state };
            let result = match self.judge(&row, input.encoding.name()) {
                Outcome::Wait => return None,
                Outcome::Again => continue,
                Outcome::Skip => None,
                Outcome::Reject(error) => Some(Err(error)),
                Outcome::Data => Some(self.convert(fields.cells, line, options)),
            };
            if fields.is_doubtful {
                self.notices.add(NoticeKind::DoubtfulQuote, line);
            }

            input.cursor.is_in_row = !fields.is_terminated;
            let text = input.take(fields.length + usize::from(fields.is_terminated));
            if let Some(result) = result {
                let invalid = |error| Row::invalid(line, text.slice(..fields.length), error);
                return Some(result.unwrap_or_else(invalid));
            }
        }
    }

    /// Skips empty lines and those above the header. Returns how to split the row after them, or
    /// `None` if it has not arrived.
    fn skip_to_row(
        &mut self,
        input: &mut Input,
        options: &RowOptions,
        state: InputState,
    ) -> Option<Dialect> {
        let is_complete = state == InputState::Closed || input.pending().len() > options.bytes_max;
        loop {
            let first = *input.pending().first()?;
            if is_line_break(first) {
                input.skip_while(is_line_break);
            } else if input.pending().starts_with(MARK) {
                input.take(MARK.len());
            } else if self.names.is_empty() {
                let length = input.line_length().or(is_complete.then(|| input.pending().len()))?;
                let declared = declared_separator(&input.pending()[..length]);
                let is_syntax = declared.is_some() || is_fence(&input.pending()[..length]);
                if input.cursor.lines >= options.skip_lines && !is_syntax {
                    break;
                }
                self.header.separator = self.header.separator.or(declared);
                input.take(length);
            } else {
                break;
            }
        }

        if self.names.is_empty() {
            self.continue_table(input, options, state)?;
        }
        if let Some(dialect) = self.dialect(options) {
            return Some(dialect);
        }
        let detection = separator::detect(input.pending(), options, state)?;
        if detection.rival.is_some() {
            self.header.separator = Some(detection.separator);
            self.header.rival_separator = detection.rival;
        }
        Some(self.dialect_with(detection.separator, options))
    }

    /// Whether a row without a line break is complete.
    fn is_last_row(&self, fields: &Fields, input: &Input, state: InputState) -> bool {
        state == InputState::Closed
            || state == InputState::Idle
                && fields.cells.len() >= self.names.len()
                && !self.header.writes.expects_more(input)
    }

    fn judge(&mut self, row: &Pending<'_>, encoding: &'static str) -> Outcome {
        let Pending { text, cells, options, .. } = *row;
        // In a table with one column, `""` is how a writer tells an empty cell from an empty line.
        let columns = self.names.len().max(options.columns.len());
        let is_empty_cell = columns == 1 && cells.len() == 1 && text.starts_with(b"\"");
        if cells.iter().all(|cell| is_blank(cell)) && !is_empty_cell {
            if cells.len() == columns && columns > 1 && self.header.survey.is_some() {
                self.empty_line.get_or_insert(row.line);
            }
            return Outcome::Skip;
        }
        if row.dialect.is_markup(text) {
            return Outcome::Skip;
        }

        let has_header = options.columns.is_empty();
        if std::str::from_utf8(text).is_err() {
            // No later row may take the place of an invalid header.
            if has_header && self.names.is_empty() {
                self.header.is_invalid = true;
                self.header.separator = Some(row.dialect.separator);
            }
            return Outcome::Reject(RowError::Encoding(encoding));
        }
        if self.header.is_invalid {
            return Outcome::Reject(RowError::HeaderEncoding(encoding));
        }
        if let Some(rival) = self.header.rival_separator {
            let separator = row.dialect.separator.into();
            return Outcome::Reject(RowError::AmbiguousSeparator(separator, rival.into()));
        }
        if self.names.is_empty() && has_header {
            return self.read_header(row);
        }
        if self.names.is_empty() {
            self.header.separator = Some(row.dialect.separator);
            self.set_names(trimmed(&options.columns));
            return Outcome::Again;
        }

        let in_header = self
            .check_repetition(row)
            .or_else(|| self.check_data_frame(row))
            .or_else(|| self.check_lower_row(row));
        if let Some(outcome) = in_header.or_else(|| self.survey(row)) {
            return outcome;
        }

        if self.has_excess(cells) {
            let (found, expected) = (cells.len(), self.names.len());
            return Outcome::Reject(RowError::TooManyFields { found, expected });
        }
        if cells.len() == 1
            && let Some(other) = self.other_separator(row)
        {
            return Outcome::Reject(RowError::OtherSeparator(other.into()));
        }
        self.check_totals(row)
    }

    /// Whether a row has values beyond the last column.
    fn has_excess(&self, cells: &[String]) -> bool {
        cells.iter().skip(self.names.len()).any(|cell| !is_blank(cell))
    }

    fn set_names(&mut self, cells: Vec<String>) {
        self.names = unique_names(&cells);
        self.header.cells = cells;
        self.header.survey = None;
        self.sums = ColumnSums::default();
    }

    /// Looks ahead from the first row of data. Returns `None` if that has been done.
    fn survey(&mut self, row: &Pending<'_>) -> Option<Outcome> {
        let types = if row.options.infers_types { self.names.len() } else { 0 };
        if self.header.survey.as_ref().is_some_and(|survey| survey.types.len() == types) {
            return None;
        }

        let Some(lookahead) = row.lookahead() else { return Some(Outcome::Wait) };
        let whole = self.samples.as_ref();
        let survey =
            lookahead.survey(&self.header, &self.names, row.line, whole, &mut self.notices);
        self.header.survey = Some(survey);
        Some(Outcome::Again)
    }

    /// For a row that parsed as a single field, returns another separator that occurs in it, if the
    /// one in use is probably wrong. That is the case if it was detected in a title line, or if the
    /// user chose it and the header does not contain it.
    fn other_separator(&self, row: &Pending<'_>) -> Option<u8> {
        let other = separator::most_frequent(row.text).filter(|it| *it != row.dialect.separator)?;
        let is_detected = row.options.format == RowFormat::Csv { separator: None };
        let is_in_header =
            matches!(&self.header.cells[..], [name] if name.contains(char::from(other)));
        (row.options.columns.is_empty() && (is_detected || is_in_header)).then_some(other)
    }

    fn check_totals(&mut self, row: &Pending<'_>) -> Outcome {
        let empty_line = self.empty_line.take();
        let (kind, outcome) = match self.sums.check(row.cells, row.options.decimal_mark) {
            None => {
                if let Some(line) = empty_line {
                    self.notices.add(NoticeKind::EmptyRow, line);
                }
                return Outcome::Data;
            }
            Some(Totals::RuledOut) => (NoticeKind::TotalsLabel, Outcome::Data),
            Some(_) if row.options.skips_non_data => (NoticeKind::SkippedTotals, Outcome::Skip),
            Some(Totals::Verified) if row.options.rejects_totals => {
                return Outcome::Reject(RowError::Totals);
            }
            Some(_) => (NoticeKind::Totals, Outcome::Data),
        };
        self.notices.add(kind, row.line);
        outcome
    }

    /// Converts a row of data to a record.
    fn convert(
        &mut self,
        cells: Vec<String>,
        line: u64,
        options: &RowOptions,
    ) -> Result<Row, RowError> {
        let key = match &options.key {
            Some(key) => {
                let index = self.names.iter().position(|name| name == key);
                let index = index.ok_or_else(|| missing_key(key, self.names.iter()))?;
                cells.get(index).filter(|cell| !cell.is_empty()).cloned()
            }
            None => None,
        };

        let mut object = match self.writes_text {
            true => RowObject::Text(Vec::with_capacity(self.text_bytes + self.text_bytes / 4)),
            false => RowObject::Tree(Map::with_capacity(self.names.len())),
        };
        let mut types = self.header.survey.iter_mut().flat_map(|survey| {
            survey.streaks.resize(survey.types.len(), 0);
            survey.types.iter_mut().zip(&mut survey.streaks)
        });
        // The label of totals that are written as data fits no column of numbers.
        let may_misfit = options.infers_types && totals::has_label(&cells);
        let mut cells = cells.into_iter();
        let (mut is_short, mut has_named, mut has_unnamed) = (false, false, false);
        for (name, given) in self.names.iter().zip(&self.header.cells) {
            let (cell, column_type) = (cells.next(), types.next());
            // Spreadsheets save trailing separators for columns that were once in use.
            if given.is_empty() && cell.as_ref().is_none_or(String::is_empty) {
                continue;
            }
            is_short |= cell.is_none();
            // The unnamed columns before all others are the index of a data frame.
            has_unnamed |= has_named && given.is_empty();
            has_named |= !given.is_empty();

            let (value, problem) = match (cell, column_type) {
                (None, _) => (Value::Null, None),
                (Some(cell), None) => (Value::String(cell), None),
                (Some(cell), Some((column_type, streak))) => {
                    let (value, problem) = column_type.convert(cell, options.decimal_mark);
                    if problem != Some(ColumnProblem::Misfit) || may_misfit {
                        *streak = streak.saturating_add(u8::from(!value.is_null()));
                    } else if *streak < STREAK_MIN {
                        *streak = 0;
                    } else {
                        let is_boolean = *column_type == ColumnType::Boolean;
                        let values = if is_boolean { "booleans" } else { "numbers" };
                        return Err(RowError::Misfit { column: name.clone(), values });
                    }
                    (value, problem)
                }
            };
            if let Some(problem) = problem {
                self.notices.add(NoticeKind::Column(name.clone(), problem), line);
            }
            object.add(name, value);
        }
        if is_short {
            self.notices.add(NoticeKind::ShortRow, line);
        }
        if has_unnamed {
            self.notices.add(NoticeKind::UnnamedColumn, line);
        }

        if let RowObject::Text(text) = &object {
            self.text_bytes = text.len();
        }
        let mut row = Row::valid(line, key, object.finish());
        row.item.untyped = Some(options.decimal_mark);
        for (name, given) in self.names.iter().zip(&self.header.cells) {
            if name.len() != given.len() && !given.is_empty() {
                row.item.note_repeated_column(name);
            }
        }
        for date in &options.dates {
            date.convert(&mut row.item).map_err(|error| RowError::Date(error.to_string()))?;
        }
        Ok(row)
    }
}

/// Returns the buffered bytes up to the next line break as an invalid row, so that one missing
/// quote does not invalidate the following rows too. A long line is returned in parts.
fn reject_line(
    input: &mut Input,
    options: &RowOptions,
    state: InputState,
    error: RowError,
) -> Option<Row> {
    let pending = input.pending().len();
    let length = match input.line_length().filter(|length| *length <= options.bytes_max) {
        Some(length) => length,
        None if pending > options.bytes_max => input.boundary(options.bytes_max),
        None if pending > 0 && state.is_settled() => pending,
        None => return None,
    };
    input.cursor.is_in_row = true;
    Some(Row::invalid(input.line(), input.take(length), error))
}
