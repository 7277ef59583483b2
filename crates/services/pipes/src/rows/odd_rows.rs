//! Recognizes the rows of a spreadsheet that are not data.

use serde_json::{Map, Value};

use super::{Row, RowCheckpoint};
use crate::pipe_record::Payload;

/// The labels of a row of totals, in lower case.
const TOTALS: [&str; 6] = ["total", "totals", "subtotal", "grand total", "sum", "summe"];

/// Units that are also recognized without brackets, in lower case.
const UNITS: [&str; 18] = [
    "%", "$", "€", "£", "eur", "usd", "gbp", "kg", "g", "km", "cm", "mm", "ms", "s", "pcs", "°c",
    "°f", "kwh",
];

/// Words that stand for a missing number, in lower case.
const PLACEHOLDERS: [&str; 6] = ["n/a", "na", "nan", "none", "null", "unknown"];

/// The result of [`resemblance`] for a row with the label of totals.
pub const ROW_OF_TOTALS: &str = "a row of totals";

/// Finds the rows that the `file` source writes although they do not look like data.
#[derive(Debug)]
pub struct OddRowDetector {
    is_first_row: bool,
    /// The first row, while it may be a second header row.
    undecided: Option<Row>,
    sums: ColumnSums,
}

impl OddRowDetector {
    /// A detector for the rows after `checkpoint`.
    pub fn new(checkpoint: &RowCheckpoint) -> Self {
        let is_first_row = checkpoint.header.cells.is_empty();
        Self { is_first_row, undecided: None, sums: ColumnSums::default() }
    }

    /// Takes the next row, and returns a warning about it or the row above it.
    pub fn check(&mut self, row: &Row) -> Option<String> {
        let values = cells(row)?;
        let is_first = std::mem::take(&mut self.is_first_row);
        let kind = resemblance(values, is_first)
            .filter(|kind| *kind != ROW_OF_TOTALS || !self.sums.rules_out_totals(values))
            .or_else(|| self.sums.add(values));

        // A heading that spans several columns leaves all but the first without a name.
        if let Some(first) = self.undecided.take()
            && (first.has_unnamed || cells(&first).is_some_and(|it| is_second_header(it, values)))
        {
            return Some(format!(
                "line {} looks like a second header row, but is read as data: if it has the \
                 column names, set source.skip.lines={}",
                first.line,
                first.line.saturating_sub(1)
            ));
        }

        if is_first && kind.is_none() && has_only_words(values) {
            self.undecided = Some(row.clone());
        }
        Some(format!(
            "line {} looks like {}, but is read as data: a `filter` step can drop it",
            row.line, kind?
        ))
    }
}

/// The sums of the columns so far. They show a row of totals that has no label, and a row of data
/// that has such a label.
#[derive(Debug, Default)]
pub struct ColumnSums {
    sums: Vec<f64>,
    /// Whether each column has had only numbers whose value is certain.
    are_plain: Vec<bool>,
    rows: u64,
    has_totals: bool,
}

/// Parses a number, unless a separator in it may be one of thousands.
fn plain_number(text: &str) -> Option<f64> {
    let may_be_grouped = text.rsplit_once('.').is_some_and(|(_, digits)| digits.len() == 3);
    text.parse::<f64>().ok().filter(|number| number.is_finite() && !may_be_grouped)
}

impl ColumnSums {
    /// Whether a row with the label of totals is data, because each of its numbers is more than 1 %
    /// from its column's sum. After one row of totals, others may be sums of parts.
    pub fn rules_out_totals(&mut self, row: &Map<String, Value>) -> bool {
        let texts = row.values().map(|cell| cell.as_str().unwrap_or_default().trim());
        let columns = texts.zip(self.sums.iter().zip(&self.are_plain));
        let figures = columns.filter(|(text, _)| has_digit(text));
        let differences: Vec<bool> = figures
            .map(|(text, (sum, is_plain))| {
                let differs = |number: f64| (number - sum).abs() > sum.abs() * 0.01;
                *is_plain && plain_number(text).is_some_and(differs)
            })
            .collect();

        let is_data = !self.has_totals && !differences.is_empty() && !differences.contains(&false);
        self.has_totals |= !is_data;
        is_data
    }

    /// Adds a row of data. Instead names it as totals if its first cell is empty, and the others
    /// are empty or the sums of two or more rows.
    pub fn add(&mut self, row: &Map<String, Value>) -> Option<&'static str> {
        let texts = || row.values().map(|cell| cell.as_str().unwrap_or_default().trim());
        let number = |text: &str| text.replace(',', ".").parse::<f64>().ok();
        self.sums.resize(self.sums.len().max(row.len()), 0.0);
        self.are_plain.resize(self.sums.len(), true);

        let is_sum = |text: &str, sum: f64| {
            sum.abs() > 0.0 && number(text).is_some_and(|it| (it - sum).abs() <= sum.abs() * 1e-9)
        };
        let is_totals = self.rows >= 2
            && texts().next().is_some_and(str::is_empty)
            && !texts().all(str::is_empty)
            && texts().zip(&self.sums).all(|(text, sum)| text.is_empty() || is_sum(text, *sum));
        if is_totals {
            return Some(ROW_OF_TOTALS);
        }

        self.rows += 1;
        for (text, is_plain) in texts().zip(&mut self.are_plain) {
            *is_plain = *is_plain && (text.is_empty() || plain_number(text).is_some());
        }
        for (text, sum) in texts().zip(&mut self.sums) {
            if text.starts_with(|first: char| first.is_ascii_digit() || first == '-') {
                *sum += number(text).unwrap_or_default();
            }
        }
        None
    }
}

/// The cells of `row` by column, if it is a valid CSV row.
pub fn cells(row: &Row) -> Option<&Map<String, Value>> {
    match (row.item.untyped, &row.item.value) {
        (Some(_), Payload::Json(Value::Object(cells))) => Some(cells),
        _ => None,
    }
}

fn has_digit(text: &str) -> bool {
    text.contains(|letter: char| letter.is_ascii_digit())
}

/// Whether `row` has no digits, so that the next row may show it to be a second header row.
pub fn has_only_words(row: &Map<String, Value>) -> bool {
    !row.values().filter_map(Value::as_str).any(has_digit)
}

/// Whether `first` has a label above a number of `second`.
pub fn is_second_header(first: &Map<String, Value>, second: &Map<String, Value>) -> bool {
    let is_number = |text: &str| has_digit(text) && !text.contains(char::is_alphabetic);
    let is_label = |text: &str| {
        text.contains(char::is_alphabetic)
            && !PLACEHOLDERS.contains(&text.trim().to_lowercase().as_str())
    };
    second.iter().any(|(column, cell)| {
        cell.as_str().is_some_and(is_number)
            && first.get(column).and_then(Value::as_str).is_some_and(is_label)
    })
}

/// What a CSV row looks like, if not like data. `is_first` is for the row below the header.
pub fn resemblance(row: &Map<String, Value>, is_first: bool) -> Option<&'static str> {
    let cells = || {
        let texts = row.values().filter_map(Value::as_str).map(str::trim);
        texts.filter(|text| !text.is_empty())
    };
    let first = cells().next()?;
    if row.len() < 2 {
        return None;
    }

    let label = first.trim_end_matches(':');
    if TOTALS.iter().any(|total| total.eq_ignore_ascii_case(label))
        && cells().skip(1).all(has_digit)
    {
        return Some(ROW_OF_TOTALS);
    }

    let is_unit = |text: &str| {
        let is_bracketed = text.starts_with(['(', '[']) && text.ends_with([')', ']']);
        (is_bracketed && !has_digit(text)) || UNITS.contains(&text.to_lowercase().as_str())
    };
    (is_first && cells().all(is_unit)).then_some("a row of units")
}
