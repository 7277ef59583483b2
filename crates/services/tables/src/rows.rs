//! Converts records to rows. Each top-level field of a value becomes a column.
//!
//! | column | content |
//! |---|---|
//! | `_partition`, `_offset`, `_time` | the record's partition, offset and timestamp |
//! | `_key` | the key as text |
//! | a field's name | the field; nested values are stored as JSON text |
//! | `value` | a value that is not a JSON object |
//! | `_other` | fields that do not fit their columns, as JSON, so that nothing is lost |
//!
//! The first values of a field decide its column's type.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::column::{ColumnType, Columns};
use crate::column_values::{ColumnValues, microseconds};
use crate::compaction::OffsetRange;
use crate::data_file::DataFile;
use crate::error::TableError;
use crate::parquet::{ColumnChunk, file};

/// A record to be written to a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in milliseconds since the epoch.
    pub time_ms: i64,
    /// The record's key.
    pub key: Option<Bytes>,
    /// The record's value.
    pub value: Option<Bytes>,
}

const PARTITION: &str = "_partition";
const OFFSET: &str = "_offset";
const TIME: &str = "_time";
const KEY: &str = "_key";
const OTHER: &str = "_other";

/// The metadata columns that every table has.
const METADATA_COLUMNS: [(&str, ColumnType); 5] = [
    (PARTITION, ColumnType::Long),
    (OFFSET, ColumnType::Long),
    (TIME, ColumnType::Time),
    (KEY, ColumnType::Text),
    (OTHER, ColumnType::Text),
];

/// The column for values that are not JSON objects.
const VALUE: &str = "value";

fn fields(value: Option<&Bytes>) -> Map<String, Value> {
    let Some(value) = value else { return Map::new() };
    let read = serde_json::from_slice(value);
    match read.unwrap_or_else(|_| String::from_utf8_lossy(value).into_owned().into()) {
        Value::Object(fields) => fields,
        other => [(VALUE.to_owned(), other)].into_iter().collect(),
    }
}

/// Infers a column type from a JSON value.
fn kind_of(value: &Value) -> Option<ColumnType> {
    match value {
        Value::Null => None,
        Value::Bool(_) => Some(ColumnType::Boolean),
        Value::Number(number) if number.is_i64() => Some(ColumnType::Long),
        Value::Number(_) => Some(ColumnType::Double),
        Value::String(_) if microseconds(value).is_some() => Some(ColumnType::Time),
        Value::String(_) | Value::Array(_) | Value::Object(_) => Some(ColumnType::Text),
    }
}

/// The narrowest type that can store values of both types.
fn common_type(one: ColumnType, other: ColumnType) -> ColumnType {
    match (one, other) {
        (one, other) if one == other => one,
        (ColumnType::Long, ColumnType::Double) | (ColumnType::Double, ColumnType::Long) => {
            ColumnType::Double
        }
        _ => ColumnType::Text,
    }
}

/// Adds a column for each field that has none. A type returned by `declared_type` overrides inference.
fn add_columns(
    columns: &mut Columns,
    rows: &[Row],
    declared_type: &dyn Fn(&str) -> Option<ColumnType>,
) {
    for (name, kind) in METADATA_COLUMNS {
        columns.add(name, kind);
    }
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let mut new: Vec<(String, Option<ColumnType>)> = Vec::new();
    for row in rows {
        for (name, value) in fields(row.value.as_ref()) {
            if columns.find(&name).is_some() {
                continue;
            }
            let place = *places.entry(name).or_insert_with_key(|name| {
                new.push((name.clone(), None));
                new.len() - 1
            });
            let Some((_, known)) = new.get_mut(place) else { continue };
            *known = match (*known, kind_of(&value)) {
                (Some(one), Some(other)) => Some(common_type(one, other)),
                (one, other) => one.or(other),
            };
        }
    }
    for (name, seen) in new {
        // A field that has only been null gets no column yet.
        if let Some(kind) = declared_type(&name).or(seen) {
            columns.add(&name, kind);
        }
    }
}

/// Encodes rows of one partition as a Parquet file, and adds missing columns to `columns`.
///
/// `declared_type` returns the declared type of a field, if any. `token` makes the file name unique.
pub fn write_data_file(
    span: OffsetRange,
    rows: &[Row],
    columns: &mut Columns,
    declared_type: &dyn Fn(&str) -> Option<ColumnType>,
    token: &str,
) -> Result<(DataFile, Vec<u8>), TableError> {
    add_columns(columns, rows, declared_type);
    // Sorted by column id, which is the order in the file.
    let mut cells: BTreeMap<i32, ColumnValues> = BTreeMap::new();
    let mut ids: BTreeMap<&str, i32> = BTreeMap::new();
    for column in columns.iter() {
        if let Some(kind) = column.kind {
            cells.insert(column.id, ColumnValues::new(kind));
            ids.insert(&column.name, column.id);
        }
    }
    let is_own = |name: &str| METADATA_COLUMNS.iter().any(|(own, _)| *own == name);
    for (place, row) in rows.iter().enumerate() {
        let mut put = |name: &str, value: &Value| {
            let Some(cells) = ids.get(name).and_then(|id| cells.get_mut(id)) else { return false };
            cells.skip_to(place);
            cells.put_json(value)
        };
        put(PARTITION, &span.partition.into());
        put(OFFSET, &row.offset.into());
        let mut other = Map::new();
        for (name, value) in fields(row.value.as_ref()) {
            if is_own(&name) || !put(&name, &value) {
                other.insert(name, value);
            }
        }
        other.retain(|_, value| !value.is_null());
        if !other.is_empty() {
            put(OTHER, &other.into());
        }
        if let Some(key) = &row.key {
            let key: Cow<'_, str> = String::from_utf8_lossy(key);
            put(KEY, &Value::String(key.into_owned()));
        }
        if let Some(cells) = ids.get(TIME).and_then(|id| cells.get_mut(id))
            && columns.find(TIME).is_some_and(|column| column.kind == Some(ColumnType::Time))
        {
            cells.skip_to(place);
            cells.put_long(row.time_ms.saturating_mul(1000));
        }
    }
    let mut chunks = Vec::with_capacity(cells.len());
    for (id, mut cells) in cells {
        cells.skip_to(rows.len());
        chunks.push(ColumnChunk::new(id, &cells).map_err(TableError::Encode)?);
    }
    let count = i64::try_from(rows.len()).unwrap_or(i64::MAX);
    Ok(file(span.path(token), columns, &chunks, count))
}
