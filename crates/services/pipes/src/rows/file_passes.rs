//! The passes over a regular file that give a reader what its buffer does not show: the types of
//! whole columns, and the sums of the rows before a restart.

use serde_json::Value;

use super::column_types::{ColumnSample, ColumnSamples};
use super::csv::CsvParser;
use super::fields::{Dialect, is_line_break};
use super::header::Header;
use super::input::{Cursor, Input};
use super::lookahead::SAMPLE_BYTES;
use super::{InputState, Row, RowOptions, RowReader, Syntax, totals};
use crate::pipe_record::Payload;

/// The size of one read.
const READ_BYTES: u64 = 256 << 10;

/// Text of this size fits the sample of a reader in any encoding, and needs no first pass.
const SAMPLED_BYTES_MAX: u64 = SAMPLE_BYTES as u64 / 3;

impl RowReader {
    /// Lets the reader see other parts of its input, if that is a file of `length` bytes. Call it
    /// after each push. `read` returns the bytes between two positions.
    ///
    /// The file is read at most twice: before the first row if types are inferred, and up to the
    /// position if a row may have the totals of rows that an earlier reader returned.
    pub fn consult_file<E>(
        &mut self,
        length: u64,
        mut read: impl FnMut(u64, u64) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        let Syntax::Csv(parser) = &mut self.syntax else { return Ok(()) };
        let needs_types = self.options.infers_types
            && parser.header.survey.is_none()
            && parser.samples.is_none()
            && length.saturating_sub(self.committed.position) > SAMPLED_BYTES_MAX;
        let needs_sums = parser.sums.is_partial && totals::may_have_label(self.input.pending());
        if !needs_types && !needs_sums {
            return Ok(());
        }

        let options = RowOptions {
            infers_types: false,
            key: None,
            dates: Vec::new(),
            ..self.options.clone()
        };
        let encoding = self.input.encoding;
        if needs_sums {
            let header = Header { separator: parser.header.separator, ..Header::default() };
            let mut pass = Pass::new(&options, Input::new(encoding, Cursor::default()), header);
            pass.run(self.committed.position, &mut read, InputState::Closed, |pass, state| {
                while pass.next_row(state).is_some() {}
            })?;
            parser.sums = pass.parser.sums;
        }
        if needs_types {
            let input = Input::new(encoding, self.committed);
            let mut pass = Pass::new(&options, input, parser.header.clone());
            let mut table = SampledTable::default();
            pass.run(length, &mut read, InputState::Idle, |pass, state| {
                table.add_rows(pass, state)
            })?;
            table.switch_to(&[]);
            parser.samples = Some(table.others);
        }
        Ok(())
    }
}

/// A second parser on the same file.
struct Pass<'a> {
    options: &'a RowOptions,
    input: Input,
    parser: CsvParser,
}

impl<'a> Pass<'a> {
    fn new(options: &'a RowOptions, input: Input, header: Header) -> Self {
        Self { options, input, parser: CsvParser::new(header) }
    }

    fn next_row(&mut self, state: InputState) -> Option<Row> {
        self.parser.next_row(&mut self.input, self.options, state)
    }

    /// Pushes the bytes up to `end`, and lets `consume` take the rows. `last` is the final state.
    fn run<E>(
        &mut self,
        end: u64,
        read: &mut impl FnMut(u64, u64) -> Result<Vec<u8>, E>,
        last: InputState,
        mut consume: impl FnMut(&mut Self, InputState),
    ) -> Result<(), E> {
        loop {
            let from = self.input.read_position();
            let bytes =
                if from < end { read(from, end.min(from + READ_BYTES))? } else { Vec::new() };
            if bytes.is_empty() {
                consume(self, last);
                return Ok(());
            }
            self.input.push(&bytes);
            consume(self, InputState::Open);
        }
    }
}

/// The samples of all cells so far. Concatenated tables share those of columns with the same name.
#[derive(Default)]
struct SampledTable {
    names: Vec<String>,
    /// The sample of each column in `names`.
    columns: Vec<ColumnSample>,
    others: ColumnSamples,
}

impl SampledTable {
    fn switch_to(&mut self, names: &[String]) {
        self.others.extend(self.names.drain(..).zip(self.columns.drain(..)));
        self.names = names.to_vec();
        self.columns.extend(names.iter().map(|it| self.others.remove(it).unwrap_or_default()));
    }

    fn add_rows(&mut self, pass: &mut Pass<'_>, state: InputState) {
        loop {
            let is_in_data = pass.parser.header.survey.is_some()
                && pass.parser.header.rows_left == 0
                && !pass.input.cursor.is_in_row;
            if is_in_data && let Some(dialect) = pass.parser.dialect(pass.options) {
                self.add_plain_rows(&mut pass.input, dialect, pass.options);
            }

            let row = pass.next_row(state);
            if self.names != pass.parser.names {
                self.switch_to(&pass.parser.names);
            }
            let Some(row) = row else { return };
            let Payload::Json(Value::Object(mut fields)) = row.item.value else { continue };
            let cell = |name: &String| match fields.get_mut(name).map(Value::take) {
                Some(Value::String(text)) => text,
                _ => String::new(),
            };
            let cells: Vec<String> = self.names.iter().map(cell).collect();
            if !totals::has_label(&cells) {
                for (column, cell) in self.columns.iter_mut().zip(&cells) {
                    column.add(cell, row.line, pass.options.decimal_mark);
                }
            }
        }
    }

    /// Takes the leading rows that have one line and make no column text, without allocating their
    /// cells. Any other row may be a header or totals, which only the parser can tell.
    fn add_plain_rows(&mut self, input: &mut Input, dialect: Dialect, options: &RowOptions) {
        input.skip_while(is_line_break);
        let pending = input.pending();
        let mut line = input.line();
        let mut taken = 0;
        while let Some(length) = memchr::memchr2(b'\r', b'\n', &pending[taken..]) {
            let mut columns = self.columns.iter_mut();
            let add = |cell: &[u8]| {
                columns.next().is_some_and(|it| it.try_add(cell, line, options.decimal_mark))
            };
            let text = &pending[taken..taken + length];
            if !dialect.all_plain_cells(text, add) || columns.next().is_some() {
                break;
            }
            taken += length + 1 + usize::from(pending[taken + length..].starts_with(b"\r\n"));
            line += 1;
        }
        input.take(taken);
    }
}
