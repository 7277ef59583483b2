//! Writes text as CSV cells that a spreadsheet shows as text.

/// The start of a cell that holds bytes in Base64.
pub const BINARY_PREFIX: &str = "base64:";

/// The characters that start a formula. Some spreadsheets accept the full-width forms too.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Formats text as a CSV cell that a spreadsheet does not run as a formula.
pub fn text_cell(text: &str) -> String {
    if is_number(text) {
        return text.to_owned();
    }
    // Spreadsheets skip blanks before a formula.
    let start = text.trim_start_matches(|it: char| it.is_whitespace() || it == '\u{feff}');
    let needs_mark = start.starts_with(FORMULA_STARTS)
        || text.starts_with(['\t', '\r', '\n', '\''])
        || text.starts_with(BINARY_PREFIX);
    let mark = if needs_mark { "'" } else { "" };
    format!("\"{mark}{}\"", text.replace('"', "\"\""))
}

/// Whether `text` is a plain number such as `-1.5e3`, which is no formula despite its sign.
fn is_number(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    unsigned.starts_with(|it: char| it.is_ascii_digit()) && unsigned.parse::<f64>().is_ok()
}
