//! Encodes records as JSON Lines, CSV or Parquet files, and names the files. Does no I/O.

use std::collections::BTreeMap;

use bytes::Bytes;
use jiff::Timestamp;
use keld_pipes::{Item, Options, RecordKind, lossless_text};
use keld_schemas::TypeTree;
use keld_schemas::change_event::leading_wrapper_parts;
use keld_tables::{FileColumns, Record, standalone_files};
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::commit_log::OutputFile;
use crate::pipe_error::PipeError;
use crate::schema_decoding::Decoding;
use crate::sinks::deletions::{DELETED, KEY, deleted_key, deletion};
use crate::sinks::iceberg::declared_columns;

/// The smallest unit of time by which files are placed in directories.
const HOUR_MS: i64 = 3_600_000;

/// The format and the directories of a sink's files.
pub(super) struct FileLayout {
    format: Format,
    /// The `strftime` pattern of a record's directory, with a trailing slash unless it is empty.
    directory: &'static str,
}

enum Format {
    JsonLines,
    Csv { fields: Vec<String> },
    Parquet { declared: BTreeMap<String, TypeTree>, uses_logical_types: bool },
}

/// The reason why a record goes to the dead-letter topic.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnfitRecord {
    #[error("a CSV row needs a JSON object as the record's value")]
    NotAnObject,
    #[error("the value has none of the fields in sink.fields, which are case-sensitive")]
    NoFields,
    #[error("the value has its fields inside Kafka Connect's wrapper: add the step `typed`")]
    Wrapped,
    #[error("the record's timestamp {0} is not a date: correct it, or set sink.partition=none")]
    Timestamp(i64),
}

/// A CSV line. As in PostgreSQL, null is empty and the empty string is `""`.
fn csv_line(cells: impl Iterator<Item = Option<String>>) -> String {
    let cell = |cell: Option<String>| match cell {
        Some(text) if text.is_empty() || text.contains([',', '"', '\n', '\r']) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        plain => plain.unwrap_or_default(),
    };
    cells.map(cell).collect::<Vec<_>>().join(",") + "\n"
}

fn csv_row(item: &Item, fields: &[String]) -> Result<String, UnfitRecord> {
    let row: Map<String, Value> =
        serde_json::from_str(&item.text()).map_err(|_| UnfitRecord::NotAnObject)?;
    if !fields.iter().any(|name| row.contains_key(name)) {
        let is_wrapped = leading_wrapper_parts(&row.into()).is_some();
        return Err(if is_wrapped { UnfitRecord::Wrapped } else { UnfitRecord::NoFields });
    }
    Ok(csv_line(fields.iter().map(|name| match row.get(name)? {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    })))
}

/// The cells [`DELETED`] and [`KEY`] of a removal that the columns `fields` would not show.
fn csv_removal(item: &Item, fields: &[String]) -> Option<String> {
    let scope = match RecordKind::of(item, false) {
        RecordKind::Tombstone if item.key.is_some() => "true",
        _ if fields.iter().any(|name| name == "op") => return None,
        RecordKind::Delete if item.key.is_some() => "true",
        RecordKind::Truncation => "all",
        _ => return None,
    };
    let key = item.key.as_deref().map(|key| lossless_text(key).into_owned());
    Some(csv_line([Some(scope.to_owned()), key].into_iter()))
}

/// A CSV file. It has the columns of [`csv_removal`] only if a record has those cells as its key.
fn csv_file(fields: &[String], records: &[&Record]) -> Vec<u8> {
    let names = fields.iter().cloned();
    if records.iter().all(|record| record.key.is_none()) {
        return join_lines(csv_line(names.map(Some)), records);
    }

    let mut content =
        csv_line(names.chain([DELETED, KEY].map(str::to_owned)).map(Some)).into_bytes();
    for record in records {
        let line = record.value.as_deref().unwrap_or_default();
        content.extend_from_slice(line.strip_suffix(b"\n").unwrap_or(line));
        content.push(b',');
        content.extend_from_slice(record.key.as_deref().unwrap_or(b",\n"));
    }
    content
}

fn json_line(item: &Item) -> Vec<u8> {
    if let Some(deletion) = deletion(item) {
        return format!("{deletion}\n").into_bytes();
    }
    let text = item.text();
    if serde_json::from_str::<IgnoredAny>(&text).is_err() {
        return format!("{}\n", Value::from(&*text)).into_bytes();
    }

    // In valid JSON, a line break is only white space.
    let mut line = Vec::with_capacity(text.len() + 1);
    line.extend(text.bytes().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }));
    line.push(b'\n');
    line
}

impl FileLayout {
    pub(super) fn new(options: &Options, uses_logical_types: bool) -> Result<Self, PipeError> {
        let fields: Vec<String> = options.list("fields").map(str::to_owned).collect();
        let declared = declared_columns(options)?;
        let name = options.text("format");
        if fields.is_empty() == (name == "csv") {
            return Err(PipeError::config(
                "sink.format=csv and sink.fields need each other: set both or neither",
            ));
        }
        if !declared.is_empty() && name != "parquet" {
            return Err(PipeError::config("sink.column has no effect without sink.format=parquet"));
        }

        let format = match name {
            "csv" => Format::Csv { fields },
            "parquet" => Format::Parquet { declared, uses_logical_types },
            _ => Format::JsonLines,
        };
        let directory = match options.text("partition") {
            "day" => "date=%Y-%m-%d/",
            "hour" => "date=%Y-%m-%d/hour=%H/",
            _ => "",
        };
        Ok(Self { format, directory })
    }

    /// Whether [`Self::files`] uses and changes the topic's columns.
    pub(super) fn has_columns(&self) -> bool {
        matches!(self.format, Format::Parquet { .. })
    }

    pub(super) fn decoding(&self) -> Decoding {
        match self.format {
            Format::JsonLines => Decoding::JsonLines,
            Format::Csv { .. } => Decoding::Csv,
            Format::Parquet { .. } => Decoding::Columns { is_copy: false },
        }
    }

    /// Converts an item for buffering. In the text formats, the record's value is its line.
    pub(super) fn record(&self, item: &Item) -> Result<Record, UnfitRecord> {
        let time_ms = item.timestamp_ms;
        if !self.directory.is_empty() && Timestamp::from_millisecond(time_ms).is_err() {
            return Err(UnfitRecord::Timestamp(time_ms));
        }

        let record = Record { offset: item.offset, time_ms, ..Record::default() };
        let line = match &self.format {
            Format::JsonLines => json_line(item),
            Format::Csv { fields } => match csv_removal(item, fields) {
                None => csv_row(item, fields)?.into_bytes(),
                Some(cells) => {
                    let value = Some(csv_line(fields.iter().map(|_| None)).into());
                    return Ok(Record { key: Some(cells.into()), value, ..record });
                }
            },
            Format::Parquet { .. } => {
                let key = item.key.clone();
                let mark =
                    || deleted_key(item).map(|_| json!({ DELETED: true }).to_string().into());
                return Ok(Record {
                    key,
                    value: item.bytes().or_else(mark),
                    headers: item.headers.clone(),
                    ..record
                });
            }
        };
        Ok(Record { value: Some(Bytes::from(line)), ..record })
    }

    /// Encodes the records of one partition as one file per directory. `token` keeps the names apart
    /// from those of another pipe, or of an earlier topic of this name.
    pub(super) fn files(
        &self,
        topic: &str,
        records: &[&Record],
        token: u64,
        columns: &mut FileColumns,
    ) -> Result<Vec<OutputFile>, PipeError> {
        let mut directories: BTreeMap<String, Vec<&Record>> = BTreeMap::new();
        let hour = |record: &Record| record.time_ms.div_euclid(HOUR_MS);
        for run in records.chunk_by(|one, next| hour(one) == hour(next)) {
            let time = Timestamp::from_millisecond(run[0].time_ms).unwrap_or_default();
            let directory = time.strftime(self.directory).to_string();
            directories.entry(directory).or_default().extend_from_slice(run);
        }

        let stems = directories.iter().filter_map(|(directory, records)| {
            let Record { partition, offset, .. } = *records.first()?;
            Some(format!("{topic}/{directory}{partition:05}-{offset:020}-{token:016x}"))
        });
        let stems: Vec<String> = stems.collect();
        let groups = directories.into_values();
        let (extension, contents): (_, Vec<Vec<u8>>) = match &self.format {
            Format::JsonLines => {
                ("jsonl", groups.map(|it| join_lines(String::new(), &it)).collect())
            }
            Format::Csv { fields } => ("csv", groups.map(|it| csv_file(fields, &it)).collect()),
            Format::Parquet { declared, uses_logical_types } => {
                let files = standalone_files(
                    declared.clone(),
                    *uses_logical_types,
                    columns,
                    groups.collect(),
                );
                ("parquet", files.map_err(|error| PipeError::from(error).context(topic))?)
            }
        };
        Ok(stems.iter().map(|stem| format!("{stem}.{extension}")).zip(contents).collect())
    }
}

fn join_lines(header: String, records: &[&Record]) -> Vec<u8> {
    let mut content = header.into_bytes();
    for line in records.iter().filter_map(|record| record.value.as_ref()) {
        content.extend_from_slice(line);
    }
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrapped_csv_row_is_refused_with_its_remedy() {
        let value = serde_json::json!({ "schema": { "type": "struct" }, "payload": { "id": 1 } });
        let row = csv_row(&Item::new(value, 0), &["id".to_owned()]);
        assert!(matches!(row, Err(UnfitRecord::Wrapped)), "{row:?}");
    }

    #[test]
    fn each_record_is_one_line_in_the_directory_of_its_time() {
        let layout = FileLayout { format: Format::JsonLines, directory: "%Y-%m-%d/%H/" };
        let record = |(offset, timestamp_ms): (i64, i64)| {
            let value = keld_pipes::Payload::Bytes(format!("[\r\n{offset}]").into());
            layout.record(&Item { offset, timestamp_ms, value, ..Item::default() }).unwrap()
        };
        let records: Vec<Record> =
            (0..).zip([0, HOUR_MS - 1, HOUR_MS, 1, -1]).map(record).collect();
        let records: Vec<&Record> = records.iter().collect();

        let files = layout.files("t", &records, 0, &mut FileColumns::default()).unwrap();
        let files: Vec<(&str, &str)> = files
            .iter()
            .map(|(name, content)| (&name[2..15], std::str::from_utf8(content).unwrap()))
            .collect();
        let expected = [
            ("1969-12-31/23", "[  4]\n"),
            ("1970-01-01/00", "[  0]\n[  1]\n[  3]\n"),
            ("1970-01-01/01", "[  2]\n"),
        ];
        assert_eq!(files, expected);
    }
}
