//! Recognizes the rows of a spreadsheet that are not data.

use keld_pipes::Payload;
use keld_pipes::rows::Row;
use serde_json::{Map, Value};

/// The labels of a row of totals, in lower case.
const TOTALS: [&str; 6] = ["total", "totals", "subtotal", "grand total", "sum", "summe"];

/// Units that are also recognized without brackets, in lower case.
const UNITS: [&str; 18] = [
    "%", "$", "€", "£", "eur", "usd", "gbp", "kg", "g", "km", "cm", "mm", "ms", "s", "pcs", "°c",
    "°f", "kwh",
];

/// Words that stand for a missing number, in lower case.
const PLACEHOLDERS: [&str; 6] = ["n/a", "na", "nan", "none", "null", "unknown"];

/// The cells of `row` by column, if it is a valid CSV row.
pub(super) fn cells(row: &Row) -> Option<&Map<String, Value>> {
    match (row.item.untyped, &row.item.value) {
        (Some(_), Payload::Json(Value::Object(cells))) => Some(cells),
        _ => None,
    }
}

fn has_digit(text: &str) -> bool {
    text.contains(|letter: char| letter.is_ascii_digit())
}

/// Whether `row` has no digits, so that the next row may show it to be a second header row.
pub(super) fn has_only_words(row: &Map<String, Value>) -> bool {
    !row.values().filter_map(Value::as_str).any(has_digit)
}

/// Whether `first` has a label above a number of `second`.
pub(super) fn is_second_header(first: &Map<String, Value>, second: &Map<String, Value>) -> bool {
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
pub(super) fn resemblance(row: &Map<String, Value>, is_first: bool) -> Option<&'static str> {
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
        return Some("a row of totals");
    }

    let is_unit = |text: &str| {
        let is_bracketed = text.starts_with(['(', '[']) && text.ends_with([')', ']']);
        (is_bracketed && !has_digit(text)) || UNITS.contains(&text.to_lowercase().as_str())
    };
    (is_first && cells().all(is_unit)).then_some("a row of units")
}
