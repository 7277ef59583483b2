//! Renders rows as a table or as JSON.

use comfy_table::{CellAlignment, ContentArrangement, Table, presets};
use serde_json::{Map, Value};

use crate::escape_control_characters;
use crate::stdio::Terminal;

/// Minimum width of wrapped text.
const WIDTH_MIN: usize = 20;

/// The output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum OutputFormat {
    /// Human-readable table.
    #[default]
    Table,
    /// JSON.
    Json,
}

/// Rows with named columns.
#[derive(Clone, Debug)]
pub struct ReportTable {
    columns: Vec<&'static str>,
    rows: Vec<Vec<Value>>,
}

impl ReportTable {
    /// Creates an empty table. The column names are also the JSON field names.
    pub fn new(columns: &[&'static str]) -> Self {
        Self { columns: columns.to_vec(), rows: Vec::new() }
    }

    /// Appends a row with one value per column.
    pub fn push(&mut self, row: Vec<Value>) {
        self.rows.push(row);
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Writes all rows.
    pub fn print(&self, terminal: &mut Terminal, form: OutputFormat) {
        match form {
            OutputFormat::Json => terminal.json(self.json()),
            OutputFormat::Table => terminal.line(self.table()),
        }
    }

    /// The rows as an array of objects.
    pub fn json(&self) -> Value {
        let object = |row: &Vec<Value>| -> Value {
            let fields = self.columns.iter().zip(row);
            fields
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect::<Map<_, _>>()
                .into()
        };
        self.rows.iter().map(object).collect()
    }

    fn table(&self) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_content_arrangement(ContentArrangement::Disabled);
        table.set_header(self.columns.iter().copied().map(header));
        for row in &self.rows {
            table.add_row(row.iter().map(text));
        }
        for (at, column) in table.column_iter_mut().enumerate() {
            column.set_padding((0, 2));
            let numbers = self.rows.iter().all(|row| row.get(at).is_some_and(Value::is_number));
            if numbers && !self.rows.is_empty() {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        let lines: Vec<String> =
            table.to_string().lines().map(|line| line.trim_end().to_owned()).collect();
        lines.join("\n")
    }
}

/// Prints a list of reports: as they are in JSON, or as a table of the fields named in `columns`.
pub fn print_list<T: serde::Serialize>(
    terminal: &mut Terminal,
    form: OutputFormat,
    columns: &[&'static str],
    reports: &[T],
) {
    if form == OutputFormat::Json {
        return terminal.report(&reports);
    }
    let mut rows = ReportTable::new(columns);
    for report in reports {
        let fields = serde_json::to_value(report).unwrap_or_default();
        debug_assert!(columns.iter().all(|name| fields.get(name).is_some()), "{columns:?}");
        rows.push(columns.iter().map(|name| fields[name].clone()).collect());
    }
    rows.print(terminal, form);
}

/// Formats `text` after the label `first`, with a hanging indent. Lines are wrapped at the width
/// `columns`, or not at all if it is `None`.
pub fn beside(first: &str, text: &str, columns: Option<usize>) -> String {
    let indent = first.chars().count() + 1;
    let width = columns.map_or(usize::MAX, |columns| columns.saturating_sub(indent).max(WIDTH_MIN));
    let mut lines = vec![String::new()];
    let mut length = 0;
    for word in text.split(' ') {
        let letters = word.chars().count();
        if length > 0 && length + 1 + letters > width {
            lines.push(String::new());
            length = 0;
        }
        if let Some(line) = lines.last_mut() {
            if length > 0 {
                line.push(' ');
                length += 1;
            }
            line.push_str(word);
            length += letters;
        }
    }
    format!("{first} {}", lines.join(&format!("\n{}", " ".repeat(indent))))
}

/// Returns the table header for the JSON field `column`. JSON field names must not change, so the
/// unclear ones get a better name here, for tables only.
fn header(column: &str) -> String {
    let name = match column {
        "what" | "what_is_wrong" => "problem",
        "what it is" | "what_it_is" => "description",
        "behind_records" => "lag_records",
        "behind_s" => "lag_seconds",
        "first_then" => "new_first",
        "letters" => "records",
        "listens_at" => "address",
        "missing_s" => "missing_seconds",
        "rights" => "permissions",
        "shed" => "dropped",
        other => other,
    };
    name.to_uppercase().replace('_', " ")
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => escape_control_characters::single_line(text).into_owned(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rows() -> ReportTable {
        let mut rows = ReportTable::new(&["topic", "lag_max"]);
        rows.push(vec![json!("a"), json!(5)]);
        rows.push(vec![json!("longer"), json!(17)]);
        rows
    }

    #[test]
    fn long_text_wraps_with_a_hanging_indent() {
        let text = "the volume is nearly full, so say what may go";
        assert_eq!(beside("warning", text, None), format!("warning {text}"));
        assert_eq!(
            beside("warning", text, Some(30)),
            "warning the volume is nearly\n        full, so say what may\n        go"
        );
        let long = "a-word-that-is-longer-than-all-the-room-there-is";
        assert_eq!(beside("fix:", long, Some(10)), format!("fix: {long}"));
    }

    #[test]
    fn a_cell_stays_on_its_row() {
        let mut rows = ReportTable::new(&["group", "lag"]);
        rows.push(vec![json!("a\nb\x1b"), json!(5)]);
        assert_eq!(rows.table(), "GROUP           LAG\na\\u000ab\\u001b    5");
    }

    #[test]
    fn a_replaced_header_keeps_its_json_field_name() {
        let mut rows = ReportTable::new(&["what_is_wrong"]);
        rows.push(vec![json!("a")]);
        assert_eq!(rows.table(), "PROBLEM\na");
        assert_eq!(rows.json(), json!([{ "what_is_wrong": "a" }]));
    }

    #[test]
    fn tables_align_and_json_is_typed() {
        assert_eq!(rows().table(), "TOPIC   LAG MAX\na             5\nlonger       17");
        assert_eq!(
            rows().json(),
            json!([{ "topic": "a", "lag_max": 5 }, { "topic": "longer", "lag_max": 17 }])
        );
    }
}
