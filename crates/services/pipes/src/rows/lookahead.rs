//! Reads the buffered rows after the current one without consuming them, so that a checkpoint is
//! never ahead of the rows that were returned.

use std::collections::BTreeSet;

use super::column_types::{ColumnSample, ColumnSamples, ColumnType};
use super::fields::Dialect;
use super::header::{Header, Repetition, Survey};
use super::header_rows::{figure_of, is_unknown_word};
use super::notices::{NoticeKind, Notices};
use super::numerals::{is_code, is_figure, is_placeholder};
use super::{InputState, RowOptions, totals};

/// How much input decides whether quotes are syntax, and the types of the columns of a stream.
pub(super) const SAMPLE_BYTES: usize = 1 << 20;

/// How many rows show which columns have figures.
const ROWS_AHEAD: usize = 20;

/// How many rows choose among separators.
const SEPARATOR_ROWS: usize = 100;

/// The buffered input from the start of a row.
#[derive(Clone, Copy)]
pub(super) struct Lookahead<'a> {
    bytes: &'a [u8],
    dialect: Dialect,
    options: &'a RowOptions,
    state: InputState,
}

impl<'a> Lookahead<'a> {
    /// Returns `None` while more of the sample is about to arrive, so that a complete file gives
    /// the same result however it is read.
    pub(super) fn new(
        bytes: &'a [u8],
        dialect: Dialect,
        options: &'a RowOptions,
        state: InputState,
    ) -> Option<Self> {
        match bytes.get(..SAMPLE_BYTES) {
            Some(bytes) => Some(Self { bytes, dialect, options, state: InputState::Paused }),
            None => (state != InputState::Open).then_some(Self { bytes, dialect, options, state }),
        }
    }

    /// The rows that are neither blank nor markup, each with its offset.
    fn rows(self) -> impl Iterator<Item = (usize, Vec<String>)> {
        let rows = self.dialect.rows(self.bytes, self.options.bytes_max, self.state);
        rows.filter_map(move |(offset, mut fields)| {
            if self.dialect.is_markup(&self.bytes[offset..offset + fields.length]) {
                return None;
            }

            // The last cell may be half of a number, but no number starts as a code does.
            let is_whole = fields.is_terminated || self.state.is_settled();
            if !is_whole && !fields.cells.last().is_some_and(|cell| is_code(cell)) {
                fields.cells.pop();
            }
            fields.cells.iter().any(|it| !it.trim().is_empty()).then_some((offset, fields.cells))
        })
    }

    pub(super) fn first_row(self) -> Option<Vec<String>> {
        self.rows().next().map(|(_, cells)| cells)
    }

    /// The next rows after the first, up to a repetition of `header`.
    pub(super) fn following(self, header: &Header) -> Vec<Vec<String>> {
        let rows = self.rows().skip(1).map(|(_, cells)| cells);
        let rows = rows.take_while(|cells| !header.has_row(cells));
        rows.take(ROWS_AHEAD).collect()
    }

    /// Whether the first row is the only one so far.
    pub(super) fn is_last_row(self) -> bool {
        self.rows().nth(1).is_none()
    }

    /// Scores the dialect: 2 for each row with all its columns, and 1 for each with only some.
    /// Returns `None` if no row is complete.
    pub(super) fn fit(self, has_header: bool) -> Option<usize> {
        let columns = self.dialect.columns;
        let rows = self.dialect.rows(self.bytes, self.options.bytes_max, self.state);
        let rows = rows.skip(usize::from(has_header)).take(SEPARATOR_ROWS);
        let scores = rows.filter_map(|(_, fields)| {
            let is_full = fields.cells.len() == columns;
            let has_excess = fields.cells.iter().skip(columns).any(|it| !it.trim().is_empty());
            let score =
                if is_full { 2 } else { usize::from(fields.cells.len() > 1 && !has_excess) };
            (fields.is_terminated || is_full && self.state.is_settled()).then_some(score)
        });
        scores.reduce(|sum, score| sum + score)
    }

    /// Whether each row starts with a name of its own that has no column in the header, as R's
    /// `write.table` writes it.
    pub(super) fn has_row_names(self, header: &Header) -> bool {
        let is_digits = |cell: &String| cell.parse::<i64>().is_ok();
        let mut names = BTreeSet::new();
        let mut has_last_cell = false;
        // Unquoted decimal commas give each row a further cell too.
        let mut may_have_fractions = self.dialect.separator == b',';
        let rows = self.dialect.rows(self.bytes, self.options.bytes_max, self.state);
        let rows = rows.filter(|(_, fields)| fields.is_terminated || self.state.is_settled());
        for (offset, fields) in rows.take(ROWS_AHEAD).filter(|it| !header.has_row(&it.1.cells)) {
            let [name, values @ ..] = &fields.cells[..] else { return false };
            let is_quoted = self.bytes.get(offset) == Some(&b'"');
            if values.len() != header.cells.len() || !is_quoted || !names.insert(name.clone()) {
                return false;
            }
            has_last_cell |= values.last().is_some_and(|cell| !cell.is_empty());
            may_have_fractions &= values.windows(2).any(|pair| pair.iter().all(is_digits));
        }
        has_last_cell && !may_have_fractions
    }

    /// Whether the first row, `cells`, has the only words of long columns of figures. Data would
    /// rarely have them in just that row.
    pub(super) fn has_only_words(self, cells: &[String], header: &Header) -> bool {
        let ahead = self.following(header);
        let is_label = |index: &usize| {
            is_unknown_word(cells[*index].trim()) && figure_of(&ahead, *index).is_some()
        };
        let labels: Vec<usize> = (0..cells.len()).filter(is_label).collect();

        let has_figures = |row: &[String]| {
            let mut below = labels.iter().filter_map(|index| row.get(*index)).map(|it| it.trim());
            below.all(|text| text.is_empty() || is_figure(text) || is_placeholder(text))
        };
        let mut rows = self.rows().skip(1).take_while(|(_, row)| !header.has_row(row));
        ahead.len() == ROWS_AHEAD && !labels.is_empty() && rows.all(|(_, row)| has_figures(&row))
    }

    /// Surveys the rows of data. The first is on `line`, and `names` are those of their fields.
    /// `whole` has the samples of a pass over the whole file.
    pub(super) fn survey(
        mut self,
        header: &Header,
        names: &[String],
        line: u64,
        whole: Option<&ColumnSamples>,
        notices: &mut Notices,
    ) -> Survey {
        let first: Vec<_> = self.rows().take(ROWS_AHEAD).map(|(_, cells)| cells).collect();
        let first: Vec<_> = first.into_iter().filter(|cells| !header.has_row(cells)).collect();
        let has_figures = (0..names.len()).any(|index| figure_of(&first, index).is_some());

        // A writer that quotes its header quotes other cells too.
        self.dialect.keeps_quotes = !header.is_quoted && self.has_only_bare_quotes();
        let mut survey =
            Survey { has_figures, keeps_quotes: self.dialect.keeps_quotes, ..Survey::default() };
        if !self.options.infers_types {
            return survey;
        }

        let known: Option<Vec<ColumnSample>> =
            whole.and_then(|whole| names.iter().map(|name| whole.get(name).cloned()).collect());
        let samples = known.unwrap_or_else(|| self.sample(header, has_figures, line));
        for (name, sample) in names.iter().zip(samples) {
            if self.options.dates.iter().any(|date| date.column() == name) {
                survey.types.push(ColumnType::Text);
                continue;
            }
            survey.types.push(sample.column_type());
            if let Some((line, problem)) = sample.surprise() {
                notices.add(NoticeKind::Column(name.clone(), problem), line);
            }
        }
        survey
    }

    /// Whether the sample has quotes that are text, and no cell that needs its quotes.
    fn has_only_bare_quotes(self) -> bool {
        if !self.dialect.may_lack_quoting() || memchr::memchr(b'"', self.bytes).is_none() {
            return false;
        }

        let mut has_bare_quote = false;
        for (_, fields) in self.dialect.rows(self.bytes, self.options.bytes_max, self.state) {
            if fields.needs_quoting {
                return false;
            }
            has_bare_quote |= fields.has_bare_quote;
        }
        has_bare_quote
    }

    fn sample(self, header: &Header, has_figures: bool, mut line: u64) -> Vec<ColumnSample> {
        let mut columns = vec![ColumnSample::default(); header.cells.len()];
        let mut is_in_header = false;
        let mut counted = 0;
        for (offset, cells) in self.rows() {
            line += line_breaks(&self.bytes[std::mem::replace(&mut counted, offset)..offset]);
            is_in_header = match header.repetition(&cells, has_figures) {
                Some(Repetition::Changed(_)) => break,
                Some(Repetition::Same) => true,
                Some(Repetition::OtherCase) => false,
                None => is_in_header && has_figures && !cells.iter().any(|cell| is_figure(cell)),
            };
            let is_too_long = cells.iter().skip(columns.len()).any(|it| !it.trim().is_empty());
            if is_in_header || is_too_long || totals::has_label(&cells) {
                continue;
            }

            for (column, cell) in columns.iter_mut().zip(&cells) {
                column.add(cell, line, self.options.decimal_mark);
            }
        }
        columns
    }
}

fn line_breaks(bytes: &[u8]) -> u64 {
    let breaks = memchr::memchr2_iter(b'\r', b'\n', bytes);
    breaks.filter(|at| !bytes[*at..].starts_with(b"\r\n")).count() as u64
}
