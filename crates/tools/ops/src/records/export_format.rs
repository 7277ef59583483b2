//! Writes records as JSON Lines or CSV without losing data.
//!
//! CSV follows RFC 4180, in UTF-8 with a byte order mark, which Excel needs to read non-ASCII text.
//!
//! | content | cell |
//! |---|---|
//! | null, or a missing field | nothing |
//! | an empty string | `""` |
//! | bytes that are not text | `base64:` and their Base64 encoding |
//! | text that could be a formula, or starts with `'` or `base64:` | `'` and the text |
//!
//! So a reader gets the original text back by removing one leading `'`.

use std::str::FromStr;

use keld_client::ConsumerRecord;
use keld_command::spreadsheet_cells::{BINARY_PREFIX, text_cell};
use keld_types::base64;
use serde_json::{Map, Value, json};

use super::columns::{Cell, Cells, Column};
use crate::json_record::{Binary, FieldsJson, HeadersJson, RecordJson};

/// The file format of an export.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExportFormat {
    /// One JSON object per record, as `keld consume -J` writes and `keld produce -J` reads it.
    JsonLines,
    /// A header row, then one row per record.
    Csv,
}

/// The error for text that names no export format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected jsonl or csv")]
pub struct UnknownFormat;

impl FromStr for ExportFormat {
    type Err = UnknownFormat;

    fn from_str(text: &str) -> Result<Self, UnknownFormat> {
        match text {
            "jsonl" => Ok(Self::JsonLines),
            "csv" => Ok(Self::Csv),
            _ => Err(UnknownFormat),
        }
    }
}

impl ExportFormat {
    /// Returns the text that precedes the first record in an export file: the header row for CSV,
    /// and nothing for JSON Lines.
    pub(super) fn header(self, columns: &[Column]) -> String {
        if self == Self::JsonLines {
            return String::new();
        }
        let rest = match columns {
            [] => "value,headers".to_owned(),
            _ => columns.iter().map(|it| text_cell(&it.to_string())).collect::<Vec<_>>().join(","),
        };
        format!("\u{feff}partition,offset,timestamp,key,{rest}\r\n")
    }

    /// Formats one record as a line of the export file, with its line ending. If there are
    /// `columns`, they are written instead of the value and the headers.
    pub(super) fn line(self, record: &ConsumerRecord, cells: &Cells, columns: &[Column]) -> String {
        match self {
            Self::JsonLines => json_line(record, cells, columns) + "\n",
            Self::Csv => csv_row(record, cells, columns) + "\r\n",
        }
    }
}

fn json_line(record: &ConsumerRecord, cells: &Cells, columns: &[Column]) -> String {
    let whole = RecordJson(record, Binary::Base64);
    if columns.is_empty() {
        return serde_json::to_string(&whole).expect("every field name is a string");
    }

    let mut line = json!(whole);
    if let Value::Object(fields) = &mut line {
        fields.retain(|name, _| !["value", "value_base64", "headers"].contains(&name.as_str()));
        columns.iter().for_each(|column| insert(fields, column.to_string(), cells.get(column)));
    }
    line.to_string()
}

fn insert(fields: &mut Map<String, Value>, name: String, cell: Cell<'_>) {
    match cell {
        Cell::Missing => {}
        Cell::Json(value) => {
            fields.insert(name, value.clone());
        }
        Cell::Bytes(bytes) => {
            let column = FieldsJson([(name.as_str(), bytes)], Binary::Base64);
            if let Value::Object(added) = json!(column) {
                fields.extend(added);
            }
        }
    }
}

fn csv_row(record: &ConsumerRecord, cells: &Cells, columns: &[Column]) -> String {
    let mut row = vec![
        record.partition.partition.to_string(),
        record.offset.to_string(),
        timestamp_cell(record.timestamp),
        csv_cell(Cell::Bytes(record.key.as_ref())),
    ];
    row.extend(columns.iter().map(|column| csv_cell(cells.get(column))));
    if columns.is_empty() {
        row.push(csv_cell(Cell::Bytes(record.value.as_ref())));
        row.push(match &record.headers[..] {
            [] => String::new(),
            headers => text_cell(&json!(HeadersJson(headers, Binary::Base64)).to_string()),
        });
    }
    row.join(",")
}

/// Formats a record timestamp for a CSV cell, as RFC 3339 in UTC. A timestamp beyond the year 9999
/// stays a number, and -1 (no timestamp) gives an empty cell.
fn timestamp_cell(ms: i64) -> String {
    match jiff::Timestamp::from_millisecond(ms) {
        _ if ms == -1 => String::new(),
        Ok(time) if ms >= 0 => format!("{time:.3}"),
        _ => ms.to_string(),
    }
}

fn csv_cell(cell: Cell<'_>) -> String {
    match cell {
        Cell::Missing | Cell::Json(Value::Null) | Cell::Bytes(None) => String::new(),
        Cell::Json(Value::String(text)) => data_cell(text.as_bytes()),
        Cell::Json(other) => text_cell(&other.to_string()),
        Cell::Bytes(Some(bytes)) => data_cell(bytes),
    }
}

/// Formats `bytes` as a CSV cell: as text if possible, otherwise as prefixed base64. Control
/// characters other than tabs and line breaks count as binary, because CSV readers drop them or
/// stop at them.
fn data_cell(bytes: &[u8]) -> String {
    let is_binary = |it: char| it.is_ascii_control() && !matches!(it, '\t' | '\r' | '\n');
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_binary) => text_cell(text),
        _ => format!("{BINARY_PREFIX}{}", base64::encode(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keld_record::{Header, TimestampType};
    use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

    use super::*;

    fn export(format: ExportFormat, value: &'static str, columns: &[&str]) -> String {
        let record = ConsumerRecord {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(1)),
            offset: Offset::new(2),
            leader_epoch: LeaderEpoch::new(0),
            timestamp: 3,
            timestamp_type: TimestampType::CreateTime,
            key: Some(Bytes::from(r#"{"id":7}"#)),
            value: Some(Bytes::from(value)),
            headers: vec![Header { key: "h".into(), value: Some(Bytes::from_static(b"\xff")) }],
        };
        let columns: Vec<Column> = columns.iter().map(|it| it.parse().expect("valid")).collect();
        format.header(&columns) + &format.line(&record, &Cells::of(&record), &columns)
    }

    #[test]
    fn csv_cells_are_reversible_and_never_formulas() {
        for (data, cell) in [
            (&b"=1+1"[..], r#""'=1+1""#),
            (b"+1", r#""'+1""#),
            (b"-1+A1", r#""'-1+A1""#),
            (b"-inf", r#""'-inf""#),
            (b"@SUM(A1)", r#""'@SUM(A1)""#),
            (b" \t=1", "\"' \t=1\""),
            (b"\rx", "\"'\rx\""),
            ("＝1".as_bytes(), "\"'＝1\""),
            (b"'quoted", r#""''quoted""#),
            (b"base64:AA==", r#""'base64:AA==""#),
            (b"a\",=1", r#""a"",=1""#),
            (b"-1.5e3", "-1.5e3"),
            (b"", r#""""#),
            (b"\0=1", "base64:AD0x"),
            (b"\xff", "base64:/w=="),
        ] {
            assert_eq!(data_cell(data), cell);
        }
    }

    #[test]
    fn columns_keep_numeric_precision_and_distinguish_null_from_missing() {
        let value = r#"{"a":{"n":[123456789012345678901234567890.10]},"s":"ü\n","z":null}"#;
        let columns = [".a.n[0]", ".s", ".z", ".no", "key.id", "header.h"];
        assert_eq!(
            export(ExportFormat::Csv, value, &columns),
            "\u{feff}partition,offset,timestamp,key,\".a.n[0]\",\".s\",\".z\",\".no\",\"key.id\",\
             \"header.h\"\r\n1,2,1970-01-01T00:00:00.003Z,\"{\"\"id\"\":7}\",\
             123456789012345678901234567890.10,\"ü\n\",,,7,base64:/w==\r\n"
        );
        assert_eq!(
            export(ExportFormat::JsonLines, value, &columns).trim_end(),
            r#"{"topic":"t","partition":1,"offset":2,"timestamp":3,"key":"{\"id\":7}",".a.n[0]":123456789012345678901234567890.10,".s":"ü\n",".z":null,"key.id":7,"header.h":"�","header.h_base64":"/w=="}"#
        );
    }

    #[test]
    fn a_column_name_cannot_be_a_formula() {
        for name in ["=1+1", "", "key", "header.", "name", ".a..b", ".a[x]"] {
            assert!(name.parse::<Column>().is_err(), "{name}");
        }
        let header = export(ExportFormat::Csv, "", &[".a\",=1"]);
        assert!(header.contains("key,\".a\"\",=1\"\r\n"), "{header}");
    }
}
