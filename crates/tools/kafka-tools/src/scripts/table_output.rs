//! Tables in the style of Kafka's tools: each cell is padded to its column's width and followed by
//! a tab.

use keld_terminal::stdio::Terminal;

/// Prints `rows` as a table. The header row is included in `rows`, and all rows have the same
/// number of cells.
pub(super) fn print(terminal: &mut Terminal, rows: &[Vec<String>]) {
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(String::len).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}\t"));
        terminal.line(cells.collect::<String>());
    }
}
