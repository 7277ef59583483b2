//! The header of CSV input: its column names, and its repetitions further down.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::RowError;
use super::column_types::ColumnType;
use super::header_rows::{has_only_units, is_spanning, is_statistic, names_statistics};
use super::last_row::WriteHistory;
use super::numerals::is_figure;

/// The maximum size of a header row in bytes. The header is stored with each checkpoint.
const HEADER_BYTES_MAX: usize = 64 << 10;

/// The maximum number of columns in CSV input.
const COLUMNS_MAX: usize = 16_384;

/// The most columns of a row that is compared with the header in any order, which is quadratic.
const COMPARED_COLUMNS_MAX: usize = 1000;

/// The most further rows of a header that are stored, to recognize their repetitions.
const OTHER_ROWS_MAX: usize = 10;

/// The detected layout of the table in CSV input. It is a part of each checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Header {
    pub(super) separator: Option<u8>,
    /// Another separator that fits equally well, so that no row can be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rival_separator: Option<u8>,
    /// The trimmed column names. Empty until the header row has been read.
    pub(super) cells: Vec<String>,
    /// Whether a space follows each separator in the header, and so is not part of the next cell.
    pub(super) is_spaced: bool,
    /// Whether the header row has a quoted name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_quoted: bool,
    /// Whether the header row is not text in the input's encoding.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_invalid: bool,
    /// Whether the first row is data, so that no column has a name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_missing: bool,
    /// The other rows of a header that has several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) other_rows: Vec<Vec<String>>,
    /// How many of the next rows may still belong to the header.
    pub(super) rows_left: u8,
    /// `None` until the first row of data.
    pub(super) survey: Option<Survey>,
    pub(super) writes: WriteHistory,
}

/// The properties of the first rows of data.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Survey {
    /// Whether a column has numbers or dates, so that a row of words stands out.
    pub(super) has_figures: bool,
    /// Whether the writer quotes no cells.
    pub(super) keeps_quotes: bool,
    /// The type of each column. Empty unless types are inferred.
    pub(super) types: Vec<ColumnType>,
    /// For each of `types`, the number of values since the last cell that did not fit, up to 255.
    pub(super) streaks: Vec<u8>,
}

/// How a later row resembles the header, as it does where files were concatenated.
#[derive(Debug)]
pub(super) enum Repetition {
    Same,
    /// It differs in case, in a table of words, where it may as well be data.
    OtherCase,
    /// It has these columns, of which some are new, missing or in another place.
    Changed(Vec<String>),
}

pub(super) fn trimmed(cells: &[String]) -> Vec<String> {
    cells.iter().map(|cell| cell.trim().to_owned()).collect()
}

impl Header {
    /// Whether the row `cells` repeats a row of the header exactly.
    pub(super) fn has_row(&self, cells: &[String]) -> bool {
        let is_same = |row: &Vec<String>| cells.iter().map(|cell| cell.trim()).eq(row);
        is_same(&self.cells) || self.other_rows.iter().any(is_same)
    }

    /// How the row `cells` resembles the header. `has_figures` is that of [`Survey`].
    pub(super) fn repetition(&self, cells: &[String], has_figures: bool) -> Option<Repetition> {
        if self.has_row(cells) {
            return Some(Repetition::Same);
        }

        let known = |cell: &String| {
            let text = cell.trim();
            self.cells.iter().find(|name| !text.is_empty() && name.eq_ignore_ascii_case(text))
        };
        // These checks end at the first cells of most rows.
        let starts_with_digit = |cell: &String| cell.starts_with(|it: char| it.is_ascii_digit());
        if cells.iter().any(starts_with_digit)
            || !cells.iter().take(3).any(|cell| known(cell).is_some())
            || cells.len() > COMPARED_COLUMNS_MAX
            || cells.iter().any(|cell| is_figure(cell))
        {
            return None;
        }

        // Among words, `b,a` below `a,b` and `away,home` below `home,away` are data.
        let matches: BTreeSet<&String> = cells.iter().filter_map(known).collect();
        let telling = matches.iter().filter(|name| has_figures || name.len() > 1).count();
        let names = cells.iter().map(|cell| known(cell).map_or(cell.trim(), String::as_str));
        let names: Vec<String> = names.map(str::to_owned).collect();
        let filled =
            |row: &[String]| row.iter().rposition(|it| !it.is_empty()).map_or(0, |it| it + 1);
        let (new, old) = (&names[..filled(&names)], &self.cells[..filled(&self.cells)]);

        if telling > 1 && new == old {
            let is_same = has_figures || cells.iter().zip(old).all(|(cell, it)| cell.trim() == it);
            return Some(if is_same { Repetition::Same } else { Repetition::OtherCase });
        }
        let telling_min = if has_figures || new.starts_with(old) { 2 } else { 3 };
        let is_header = telling >= telling_min && matches.len() * 2 > new.len().min(old.len());
        is_header.then_some(Repetition::Changed(names))
    }

    /// Adds a further row to the header. Below spanning headings, it has the column names.
    pub(super) fn add_row(&mut self, cells: &[String], is_units: bool) {
        let row = trimmed(cells);
        // A name such as `min` means nothing without its heading.
        let is_unnamed = row.first().is_some_and(String::is_empty);
        let is_aggregate = names_statistics(&row);
        let has_names = is_spanning(&self.cells, &row) || is_unnamed && is_aggregate;
        if !is_units && has_names && !has_only_units(&row) {
            let mut seen = BTreeSet::new();
            let repeated: BTreeSet<&String> = row.iter().filter(|it| !seen.insert(*it)).collect();
            let mut heading = "";
            let names = (0..row.len().max(self.cells.len())).map(|index| {
                let above = self.cells.get(index).map_or("", String::as_str);
                heading = if above.is_empty() { heading } else { above };
                match row.get(index).filter(|name| !name.is_empty()) {
                    Some(name)
                        if is_unnamed
                            || repeated.contains(name)
                            || is_aggregate && is_statistic(name) =>
                    {
                        format!("{heading} {name}")
                    }
                    Some(name) => name.clone(),
                    None => above.to_owned(),
                }
            });
            let names = trimmed(&names.collect::<Vec<_>>());
            let headings = std::mem::replace(&mut self.cells, names);
            self.other_rows.push(headings);
        }
        if !self.other_rows.contains(&row) && self.other_rows.len() < OTHER_ROWS_MAX {
            self.other_rows.push(row);
        }
    }
}

/// Names an unnamed column `column_N`, and appends `_2`, `_3` and so on to a repeated name.
pub(super) fn unique_names(cells: &[String]) -> Vec<String> {
    let given: BTreeSet<&String> = cells.iter().collect();
    let mut used = BTreeSet::new();
    let name = |(number, cell): (usize, &String)| {
        let mut name = if cell.is_empty() { format!("column_{number}") } else { cell.clone() };
        let base = name.clone();
        let mut suffix = 1;
        while used.contains(&name) || name != *cell && given.contains(&name) {
            // Jump ahead, so that thousands of equal names do not take quadratic time.
            suffix = if suffix == 9 { number.max(10) } else { suffix + 1 };
            name = format!("{base}_{suffix}");
        }
        used.insert(name.clone());
        name
    };
    (1..).zip(cells).map(name).collect()
}

/// Whether a row is small enough, and text, to be a part of a header.
pub(super) fn fits_header(text: &[u8], cells: &[String]) -> bool {
    !text.contains(&0) && text.len() <= HEADER_BYTES_MAX && cells.len() <= COLUMNS_MAX
}

/// Fails if the first row is a title or a comment.
pub(super) fn check_title(text: &[u8], cells: &[String]) -> Result<(), RowError> {
    let named = cells.iter().filter(|cell| !cell.trim().is_empty()).count();
    // The unnamed first of two columns is an index, as pandas writes it.
    let is_padded = cells.len() > 2 || matches!(cells, [_, last] if last.trim().is_empty());
    if named == 1 && is_padded || text.starts_with(b"# ") && cells.len() == 1 {
        return Err(RowError::Title);
    }
    Ok(())
}
