//! Tables as Kafka's tools print them: each column as wide as its widest cell, and a tab behind it.

use crate::console::Console;

/// Prints rows of equal length, the headers among them.
pub(super) fn print(console: &mut Console, rows: &[Vec<String>]) {
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(String::len).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}\t"));
        console.line(cells.collect::<String>());
    }
}
