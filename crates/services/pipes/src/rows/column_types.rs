//! Infers one type for each CSV column from a sample of its cells, and converts cells to it.
//!
//! The column decides what a cell means: `NA` is missing among numbers and Namibia among words, and
//! `10115` is text beside `01067`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::notices::ColumnProblem;
use super::numerals::{
    Evidence, Numeral, infinity, is_formula_error, is_local_date, is_no_value, is_placeholder,
    plain_evidence,
};
use crate::pipe_record::DecimalMark;

/// The inferred type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ColumnType {
    /// The column has had no value yet. Its first one decides.
    #[default]
    Unknown,
    Boolean,
    Text,
    #[serde(untagged)]
    Number(Evidence),
}

/// The samples of columns, by name.
pub(super) type ColumnSamples = BTreeMap<String, ColumnSample>;

/// The kinds of values in the sampled cells of one column.
#[derive(Clone, Debug, Default)]
pub(super) struct ColumnSample {
    booleans: usize,
    /// The cells that can be read as numbers, and those of them that may be codes instead.
    numerals: usize,
    doubtful: usize,
    shows: Evidence,
    /// The most that a numeral needs, with its line.
    needs: (Evidence, u64),
    /// The other cells. Some are formatted numbers or dates, and some of the rest have a digit.
    words: usize,
    formatted: usize,
    with_digit: usize,
    /// The line of the first such cell, and why the cell is not a number.
    first_word: Option<(u64, ColumnProblem)>,
    /// The length of the shortest numeral, and of the shortest code with a leading zero.
    numeral_width: Option<usize>,
    code_width: Option<usize>,
    /// The line of the first such code.
    code_line: Option<u64>,
    /// Whether a numeral has more than one character.
    has_long_numeral: bool,
}

fn boolean(text: &str) -> Option<bool> {
    let is_true = text.eq_ignore_ascii_case("true");
    (is_true || text.eq_ignore_ascii_case("false")).then_some(is_true)
}

/// Whether `cell` has only digits and a leading zero.
fn is_padded(cell: &[u8]) -> bool {
    matches!(cell, [b'0', _, ..]) && cell.iter().all(u8::is_ascii_digit)
}

impl ColumnSample {
    /// Whether the column is text, and further cells would not change the warning about it.
    fn is_settled(&self) -> bool {
        /// After this many more words than numbers, a column is plainly text.
        const WORDS_MAX: usize = 100;
        /// This many cells show whether most are numbers.
        const CELLS_MAX: usize = 10_000;

        self.words > self.numerals + WORDS_MAX
            || self.words > 0 && self.words + self.numerals > CELLS_MAX
    }

    /// Adds `cell` if it is a code, or a number in JSON's syntax without an exponent, as most are.
    fn add_plain(&mut self, cell: &[u8], line: u64, mark: DecimalMark) -> bool {
        let narrowest = |width: Option<usize>| Some(width.unwrap_or(usize::MAX).min(cell.len()));
        let (unsigned, sign) = match cell.strip_prefix(b"-") {
            Some(unsigned) => (unsigned, Evidence::Sign),
            None => (cell, Evidence::Digits),
        };

        let point = if mark == DecimalMark::Comma { b',' } else { b'.' };
        if let Some(shows) = plain_evidence(unsigned, point) {
            self.numerals += 1;
            self.numeral_width = narrowest(self.numeral_width);
            self.has_long_numeral |= cell.len() > 1;
            self.shows = self.shows.max(shows).max(sign);
        } else if is_padded(cell) {
            self.code_width = narrowest(self.code_width);
            self.code_line.get_or_insert(line);
        } else {
            return false;
        }
        true
    }

    /// Adds a cell of the row on `line`, unless it is a word that would make the column text.
    pub(super) fn try_add(&mut self, cell: &[u8], line: u64, mark: DecimalMark) -> bool {
        if cell.is_empty() || self.is_settled() || self.add_plain(cell, line, mark) {
            return true;
        }
        let Ok(cell) = std::str::from_utf8(cell) else { return false };

        let mut next = self.clone();
        next.add(cell, line, mark);
        let is_added = self.words > 0 || next.words == 0 && next.needs == self.needs;
        if is_added {
            *self = next;
        }
        is_added
    }

    /// Adds a cell of the row on `line`.
    pub(super) fn add(&mut self, cell: &str, line: u64, mark: DecimalMark) {
        let text = cell.trim();
        if text.is_empty() || self.is_settled() || self.add_plain(text.as_bytes(), line, mark) {
            return;
        }

        if let Some(numeral) = Numeral::parse(text, mark) {
            self.numerals += 1;
            self.numeral_width = Some(self.numeral_width.unwrap_or(usize::MAX).min(text.len()));
            self.has_long_numeral = true;
            self.doubtful += usize::from(numeral.needs == Evidence::Sign);
            self.shows = self.shows.max(numeral.shows);
            if numeral.needs > self.needs.0 {
                self.needs = (numeral.needs, line);
            }
        } else if boolean(text).is_some() {
            self.booleans += 1;
        } else if !is_placeholder(text) && !is_formula_error(text) && infinity(text).is_none() {
            let problem = match Numeral::parse(text, DecimalMark::Comma) {
                Some(_) if mark == DecimalMark::Point => ColumnProblem::DecimalComma,
                _ if is_local_date(text) => ColumnProblem::Date,
                _ => ColumnProblem::Text,
            };
            let has_digit = text.bytes().any(|byte| byte.is_ascii_digit());
            let is_formatted = problem == ColumnProblem::Date
                || has_digit && text.parse::<f64>().is_ok_and(f64::is_infinite)
                || has_digit && Numeral::parse_displayed(text, mark).is_some();
            self.words += 1;
            self.formatted += usize::from(is_formatted);
            self.with_digit += usize::from(has_digit && !is_formatted);
            self.first_word.get_or_insert((line, problem));
        }
    }

    /// Whether the column is padded with zeros, as postal codes are. `8` beside `007` is not.
    fn has_codes(&self) -> bool {
        self.code_width.is_some_and(|code| self.numeral_width.is_none_or(|it| it >= code))
    }

    /// The line of a code that makes the column text. Single digits stay numbers beside it.
    fn deciding_code(&self) -> Option<u64> {
        self.code_line.filter(|_| self.has_long_numeral || self.has_codes())
    }

    pub(super) fn column_type(&self) -> ColumnType {
        match (self.words, self.numerals, self.booleans) {
            _ if self.deciding_code().is_some() => ColumnType::Text,
            (0, 0, 0) => ColumnType::Unknown,
            (0, 0, _) => ColumnType::Boolean,
            (0, _, 0) if self.needs.0 <= self.shows => ColumnType::Number(self.shows),
            _ => ColumnType::Text,
        }
    }

    /// If most cells look like numbers and the column is text, the line that is to blame, and
    /// its problem.
    pub(super) fn surprise(&self) -> Option<(u64, ColumnProblem)> {
        // `0x10` and `about 5` look like numbers beside some, but a column of hashes has a few too.
        let numbers = self.numerals - self.doubtful;
        let figures = numbers + self.formatted + self.with_digit.min(numbers * 4);
        if self.has_codes() || figures * 2 < self.numerals + self.words + self.booleans {
            return None;
        }

        let (needs, line) = self.needs;
        let problem =
            if needs == Evidence::Mark { ColumnProblem::Thousands } else { ColumnProblem::Text };
        let code = self.deciding_code().map(|line| (line, ColumnProblem::Text));
        self.first_word.or(code).or((needs > self.shows).then_some((line, problem)))
    }
}

impl ColumnType {
    /// Converts a cell of a column that has this type. A cell that does not fit stays as it is.
    pub(super) fn convert(
        &mut self,
        cell: String,
        mark: DecimalMark,
    ) -> (Value, Option<ColumnProblem>) {
        let text = cell.trim();
        if *self == Self::Unknown {
            let mut sample = ColumnSample::default();
            sample.add(text, 0, mark);
            *self = sample.column_type();
        }

        let value = match self {
            _ if text.is_empty() => Some(Value::Null),
            Self::Unknown if is_no_value(text) => Some(Value::Null),
            Self::Unknown | Self::Text => return (cell.into(), None),
            Self::Boolean => boolean(text).map(Value::Bool),
            Self::Number(evidence) => number(text, mark, evidence),
        };
        match value {
            Some(value) => (value, None),
            None if is_placeholder(text) => (Value::Null, None),
            None if is_formula_error(text) => (Value::Null, Some(ColumnProblem::FormulaError)),
            None if is_padded(text.as_bytes()) && *self != Self::Boolean => {
                (cell.into(), Some(ColumnProblem::Code))
            }
            None => (cell.into(), Some(ColumnProblem::Misfit)),
        }
    }
}

fn number(text: &str, mark: DecimalMark, evidence: &mut Evidence) -> Option<Value> {
    // Most cells are in JSON's syntax already, and can show nothing new.
    let has_point = mark == DecimalMark::Point && *evidence == Evidence::Mark;
    let is_plain = |byte: u8| byte.is_ascii_digit() || has_point && matches!(byte, b'.' | b'-');
    if text.bytes().all(is_plain)
        && let Ok(number) = text.parse()
    {
        return Some(Value::Number(number));
    }

    let Some(numeral) = Numeral::parse(text, mark) else { return infinity(text).map(Value::from) };
    *evidence = numeral.shows.max(*evidence);
    (numeral.needs <= *evidence).then(|| numeral.json.parse().ok().map(Value::Number))?
}
