//! Recognizes a spreadsheet's row of totals by its label and by the sums of the rows above it.

use super::numerals::{Numeral, is_figure};
use crate::pipe_record::DecimalMark;

/// The labels of a row of totals, in lower case.
const LABELS: [&str; 10] = [
    "total",
    "totals",
    "subtotal",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "totale",
    "合计",
    "合計",
];

/// How sure it is that a row holds totals.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Totals {
    /// It has the label, and its numbers are the sums of the rows above.
    Verified,
    /// It has only the sums, or the label and numbers that cannot be checked.
    Likely,
    /// It has the label, but its numbers are not the sums, so it is data.
    RuledOut,
}

/// A number with the configured decimal mark, and with the other one. Only `1.234` and `1,234` have
/// two values.
type Readings = [f64; 2];

/// The sums of the columns so far.
#[derive(Debug, Default)]
pub(super) struct ColumnSums {
    columns: Vec<ColumnSum>,
    rows: u64,
    has_totals: bool,
    /// Whether an earlier reader may have returned rows that are not in the sums.
    pub(super) is_partial: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct ColumnSum {
    all: Readings,
    /// The value of `all` at the last row of totals.
    subtotalled: Readings,
    /// Whether the column has had a cell whose value is not certain.
    is_uncertain: bool,
}

/// Whether the first value of a row is the label of totals, and all others are figures.
pub(super) fn has_label(cells: &[String]) -> bool {
    let mut texts = cells.iter().map(|cell| cell.trim()).filter(|text| !text.is_empty());
    let label = texts.next().unwrap_or_default().trim_end_matches(':');
    cells.len() > 1
        && !label.starts_with(|first: char| first.is_ascii_digit())
        && LABELS.iter().any(|it| it.eq_ignore_ascii_case(label))
        && texts.all(is_figure)
}

/// Whether a line of `bytes` starts with the label of totals. It is much cheaper than splitting rows.
pub(super) fn may_have_label(bytes: &[u8]) -> bool {
    let breaks = memchr::memchr2_iter(b'\r', b'\n', bytes);
    std::iter::once(0).chain(breaks.map(|at| at + 1)).any(|start| {
        let is_syntax = |byte: &&u8| byte.is_ascii_punctuation() || matches!(**byte, b' ' | b'\t');
        let text = &bytes[start + bytes[start..].iter().take_while(is_syntax).count()..];
        text.first().is_some_and(|first| !first.is_ascii_digit())
            && LABELS.iter().any(|label| {
                text.get(..label.len()).is_some_and(|it| it.eq_ignore_ascii_case(label.as_bytes()))
            })
    })
}

/// The number in a cell, and whether it is certain. In `1.234`, the point may separate thousands.
fn amount(text: &str, mark: DecimalMark) -> Option<(Readings, bool)> {
    let bytes = text.as_bytes();
    if bytes.first()?.is_ascii_alphabetic() {
        return None;
    }

    let may_be_grouped = matches!(bytes, [.., b'.', _, _, _]);
    if let Ok(number) = text.parse::<f64>()
        && !(may_be_grouped && mark == DecimalMark::Comma)
    {
        let other = if may_be_grouped { number * 1000.0 } else { number };
        return number.is_finite().then_some(([number, other], !may_be_grouped));
    }

    // Dates are frequent, and need no second attempt.
    let is_date = matches!(bytes, [_, _, _, _, b'-', _, ..] | [_, _, b'/' | b':', ..]);
    let parse = |mark| Numeral::parse_displayed(text, mark)?.json.parse::<f64>().ok();
    let number = (!is_date).then(|| parse(mark))??;
    let other = match text.trim_end_matches(|it: char| !it.is_ascii_digit()).as_bytes() {
        [.., b'.' | b',', _, _, _] if mark == DecimalMark::Comma => parse(DecimalMark::Point)?,
        [.., b'.' | b',', _, _, _] => parse(DecimalMark::Comma)?,
        _ => number,
    };
    Some(([number, other], false))
}

impl ColumnSum {
    /// Whether `number` is within the fraction `tolerance` of the sum or of the subtotal.
    fn is(self, number: Readings, tolerance: f64) -> bool {
        (0..2).any(|at| {
            let is_near =
                |sum: f64| sum != 0.0 && (number[at] - sum).abs() <= sum.abs() * tolerance;
            is_near(self.all[at]) || is_near(self.all[at] - self.subtotalled[at])
        })
    }
}

impl ColumnSums {
    /// Takes the next row, and adds it to the sums unless it holds totals.
    pub(super) fn check(&mut self, cells: &[String], mark: DecimalMark) -> Option<Totals> {
        self.columns.resize(self.columns.len().max(cells.len()), ColumnSum::default());
        let totals = match has_label(cells) {
            true => Some(self.check_labelled(cells, mark)),
            false => self.has_only_sums(cells, mark).then_some(Totals::Likely),
        };
        if matches!(totals, Some(Totals::Verified | Totals::Likely)) {
            self.has_totals = true;
            self.columns.iter_mut().for_each(|column| column.subtotalled = column.all);
            return totals;
        }

        self.rows += 1;
        for (cell, column) in cells.iter().zip(&mut self.columns) {
            let text = cell.trim();
            let (number, is_certain) = amount(text, mark).unwrap_or(([0.0; 2], text.is_empty()));
            column.all = [column.all[0] + number[0], column.all[1] + number[1]];
            column.is_uncertain |= !is_certain;
        }
        totals
    }

    fn check_labelled(&self, cells: &[String], mark: DecimalMark) -> Totals {
        let (mut figures, mut sums, mut others) = (0, 0, 0);
        for (cell, column) in cells.iter().zip(&self.columns).filter(|(it, _)| is_figure(it)) {
            figures += 1;
            let Some((number, is_certain)) = amount(cell.trim(), mark) else { continue };

            // A spreadsheet adds the exact values, but saves rounded ones.
            sums += usize::from(column.is(number, 1e-3));
            let differs = (number[0] - column.all[0]).abs() > column.all[0].abs() * 0.01;
            others += usize::from(is_certain && !column.is_uncertain && differs);
        }

        // The other columns may have averages. After one row of totals, others may sum up parts.
        // One row can equal the next by chance, so all of two or more numbers must agree.
        let has_sums = match self.rows {
            0 => false,
            1 => sums > 1 && sums == figures,
            _ => sums > 0 && sums * 2 >= figures,
        };
        if has_sums {
            Totals::Verified
        } else if !self.has_totals && figures > 0 && others == figures {
            Totals::RuledOut
        } else {
            Totals::Likely
        }
    }

    /// Whether the first cell is empty, and the others are empty or the sums of two or more rows.
    fn has_only_sums(&self, cells: &[String], mark: DecimalMark) -> bool {
        let is_sum = |(cell, column): (&String, &ColumnSum)| {
            let text = cell.trim();
            text.is_empty() || amount(text, mark).is_some_and(|(it, _)| column.is(it, 1e-9))
        };
        self.rows >= 2
            && cells.len() > 1
            && cells.first().is_some_and(|cell| cell.trim().is_empty())
            && cells.iter().zip(&self.columns).all(is_sum)
    }
}
