//! Recognizes the header that pandas writes for columns with several levels:
//!
//! ```text
//! ,t,t,n,n            the first level
//! ,min,max,sum,mean   a further level, after its name if it has one
//! city,,,,            the names of the index columns
//! ```

use super::header_rows::{figure_of, has_only_units, has_statistics, is_statistic, shape};
use super::numerals::is_figure;

/// The most rows between the first level and the names of the index.
const LOWER_LEVELS_MAX: usize = 4;

/// A header with several levels.
#[derive(Debug)]
pub(super) struct Levels {
    /// The name of each index column, and the labels of each other column joined by spaces.
    pub(super) names: Vec<String>,
    /// The number of rows below the first.
    pub(super) lower_rows: usize,
    pub(super) likelihood: Likelihood,
}

/// How likely it is that the lower rows belong to the header. Data can have the same empty cells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Likelihood {
    Low,
    Even,
    High,
}

fn is_filled(cell: &str) -> bool {
    !cell.trim().is_empty()
}

/// The number of leading cells that have text, if all other cells are empty.
fn index_columns(row: &[String]) -> Option<usize> {
    let count = row.iter().take_while(|cell| is_filled(cell)).count();
    let is_index = (1..row.len()).contains(&count) && !row[count..].iter().any(|it| is_filled(it));
    is_index.then_some(count)
}

fn is_spanning(headings: &[String]) -> bool {
    headings.windows(2).any(|pair| pair[0] == pair[1])
}

impl Levels {
    /// Finds the layout in the trimmed row `top` and the `rows` below it.
    pub(super) fn find(top: &[String], rows: &[Vec<String>]) -> Option<Self> {
        let position = rows.iter().position(|row| index_columns(row).is_some());
        let (lower, rest) =
            rows.split_at(position.filter(|it| (1..=LOWER_LEVELS_MAX).contains(it))?);
        let (index, data) = rest.split_first()?;
        let start = index_columns(index)?;

        let levels = || std::iter::once(top).chain(lower.iter().map(Vec::as_slice));
        let is_level = |row: &[String]| {
            row.len() == index.len() && !row[1..start].iter().any(|cell| is_filled(cell))
        };
        if !levels().all(is_level) || !top[start..].iter().all(|cell| is_filled(cell)) {
            return None;
        }
        if is_filled(&top[0]) && !is_spanning(&top[start..]) {
            return None;
        }

        let name = |column: usize| {
            let labels = levels().map(|row| row[column].trim()).filter(|it| !it.is_empty());
            if column < start { index[column].clone() } else { Vec::from_iter(labels).join(" ") }
        };
        Some(Self {
            names: (0..top.len()).map(name).collect(),
            lower_rows: lower.len() + 1,
            likelihood: likelihood(top, lower, index, data, start),
        })
    }
}

/// Judges rows that have the layout. The values begin in the column `start`.
fn likelihood(
    top: &[String],
    lower: &[Vec<String>],
    index: &[String],
    data: &[Vec<String>],
    start: usize,
) -> Likelihood {
    let is_value = |row: &[String]| {
        is_figure(&row[0]) || data.iter().any(|other| other.first() == row.first())
    };
    if is_value(index) || lower.iter().any(|row| is_filled(&row[0]) && is_value(row)) {
        return Likelihood::Low;
    }

    let is_unnamed = !is_filled(&top[0]);
    let are_lower_unnamed = lower.iter().all(|row| !is_filled(&row[0]));
    // `min` is a unit too, and so is `t`, but below `max` it is more often a column.
    let is_label = |cell: &String| is_statistic(cell) || cell.len() == 1 && has_statistics(top);
    let are_units = |row: &[String]| has_only_units(row) && !row.iter().all(is_label);
    let has_units = matches!(lower, [row] if are_units(&row[start..]));
    let is_aggregate = lower.iter().any(|row| has_statistics(row)) || has_statistics(top);
    if is_unnamed && are_lower_unnamed && is_aggregate && !has_units {
        return Likelihood::High;
    }

    // A spreadsheet has such rows as the titles of its sections.
    let has_sections = data.iter().any(|row| index_columns(row) == Some(start));
    if has_sections || has_units || !is_spanning(&top[start..]) {
        return Likelihood::Low;
    }

    // The labels of a named level are unlike the values, or the same below each heading.
    let span = top[start..].iter().take_while(|heading| **heading == top[start]).count();
    let is_unlike = |row: &[String]| {
        let figures = (start..row.len()).filter_map(|at| Some((&row[at], figure_of(data, at)?)));
        let mut figures = figures.peekable();
        figures.peek().is_some() && figures.all(|(label, it)| shape(label.trim()) != shape(it))
    };
    let repeats = |row: &[String]| {
        span > 1 && row.get(start + span..start + 2 * span) == row.get(start..start + span)
    };
    let has_labels = |row: &[String]| match is_unnamed {
        true => !is_filled(&row[0]) || is_unlike(row) || repeats(row),
        false => is_unlike(row) && repeats(row),
    };
    match lower.iter().all(|row| has_labels(row)) {
        true => Likelihood::High,
        false if is_unnamed => Likelihood::Even,
        false => Likelihood::Low,
    }
}
