//! Columns of the record browser and of exports: fields of a key or value, and headers.

use std::cell::OnceCell;
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use keld_client::ConsumerRecord;
use keld_filter::JsonPath;
use serde_json::Value;

/// The maximum number of columns of one query.
pub const COLUMNS_MAX: usize = 100;

/// A part of a record, named as in a `--where` condition: `.customer.name`, `key.id`,
/// `header.trace-id` or `value`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Column {
    name: String,
    part: RecordPart,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum RecordPart {
    Value,
    ValueField(JsonPath),
    KeyField(JsonPath),
    Header(String),
}

/// The error for text that names no column.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidColumn(String);

impl FromStr for Column {
    type Err = InvalidColumn;

    fn from_str(name: &str) -> Result<Self, InvalidColumn> {
        let is_path = |text: &&str| text.starts_with(['.', '[']);
        let path = |text| JsonPath::parse(text).map_err(|error| InvalidColumn(error.to_string()));
        let part = if name == "value" {
            RecordPart::Value
        } else if is_path(&name) {
            RecordPart::ValueField(path(name)?)
        } else if let Some(field) = name.strip_prefix("key").filter(is_path) {
            RecordPart::KeyField(path(field)?)
        } else if let Some(header) = name.strip_prefix("header.").filter(|it| !it.is_empty()) {
            RecordPart::Header(header.to_owned())
        } else {
            let expected = "expected .FIELD, key.FIELD, header.NAME or value";
            return Err(InvalidColumn(expected.to_owned()));
        };
        Ok(Self { name: name.to_owned(), part })
    }
}

impl fmt::Display for Column {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}

impl Column {
    /// Whether the column is a field of the value, which must then be JSON.
    pub(super) fn is_value_field(&self) -> bool {
        matches!(self.part, RecordPart::ValueField(_))
    }
}

/// The value of one column, such as a JSON field or a header, for one record.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Cell<'a> {
    /// The record has no such field or header.
    Missing,
    /// The value of a JSON field of the record. Numbers keep their full precision.
    Json(&'a Value),
    /// The raw bytes of the record's whole value or of a header. `None` if it is null.
    Bytes(Option<&'a Bytes>),
}

/// Extracts column values, such as JSON fields and headers, from one record for a table row. The
/// key and the value are each parsed at most once, when a column needs them.
#[derive(Debug)]
pub(super) struct Cells<'a> {
    record: &'a ConsumerRecord,
    key: OnceCell<Option<Value>>,
    value: OnceCell<Option<Value>>,
}

impl<'a> Cells<'a> {
    pub(super) fn of(record: &'a ConsumerRecord) -> Self {
        Self { record, key: OnceCell::new(), value: OnceCell::new() }
    }

    pub(super) fn get(&self, column: &Column) -> Cell<'_> {
        let field = match &column.part {
            RecordPart::Value => return Cell::Bytes(self.record.value.as_ref()),
            RecordPart::Header(name) => {
                let mut headers = self.record.headers.iter();
                let last = headers.rfind(|header| header.key == name.as_bytes());
                return last.map_or(Cell::Missing, |header| Cell::Bytes(header.value.as_ref()));
            }
            RecordPart::ValueField(path) => self.value().and_then(|value| path.get(value)),
            RecordPart::KeyField(path) => {
                let key = self.key.get_or_init(|| parse(self.record.key.as_ref()));
                key.as_ref().and_then(|key| path.get(key))
            }
        };
        field.map_or(Cell::Missing, Cell::Json)
    }

    /// Whether the record has a value that is not JSON.
    pub(super) fn has_opaque_value(&self) -> bool {
        self.record.value.is_some() && self.value().is_none()
    }

    fn value(&self) -> Option<&Value> {
        self.value.get_or_init(|| parse(self.record.value.as_ref())).as_ref()
    }
}

fn parse(data: Option<&Bytes>) -> Option<Value> {
    let data: &[u8] = data?;
    serde_json::from_slice(data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data)).ok()
}

impl Cell<'_> {
    /// The first `chars_max` characters of the cell for display. `None` if it is missing.
    pub(super) fn preview(self, chars_max: usize) -> Option<String> {
        let start = |text: &str| text.chars().take(chars_max).collect::<String>();
        Some(match self {
            Self::Missing => return None,
            Self::Bytes(None) => "null".to_owned(),
            Self::Json(Value::String(text)) => start(text),
            Self::Json(other) => start(&other.to_string()),
            Self::Bytes(Some(bytes)) => start(&keld_pipes::lossless_text(bytes)),
        })
    }
}
