//! Converts records to rows. Each top-level field of a value becomes a column.
//!
//! | column | content |
//! |---|---|
//! | `_topic_partition`, `_offset`, `_time` | the record's partition, offset and timestamp |
//! | `_key` | the key as text, or `base64:` and its encoding if it is not UTF-8 |
//! | a field's name | the field; nested values are stored as JSON text |
//! | `value` | a value that is not a JSON object |
//! | `_other` | fields that do not fit their columns, as JSON, so that nothing is lost |
//!
//! The first values of a field decide its column's type.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use keld_pipes::lossless_text;
use serde_json::{Map, Value};

use crate::column::{ColumnType, Columns};
use crate::column_values::{ColumnValues, fits_double, microseconds};
use crate::compaction::OffsetRange;
use crate::data_file::DataFile;
use crate::error::TableError;
use crate::parquet::{ColumnChunk, file};
use crate::schema_types::{TimeUnit, TimeUnits};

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
    /// The units of the value's timestamp fields, from its schema. Without a schema, each number's
    /// magnitude implies its unit.
    pub time_units: Option<Arc<TimeUnits>>,
}

const PARTITION: &str = "_topic_partition";

/// The name that earlier Keld releases gave the table column for the Kafka partition number.
/// Iceberg reserves this name.
const LEGACY_PARTITION: &str = "_partition";

/// The names of Iceberg's metadata columns. Spark refuses `SELECT *` on a table that uses one.
const RESERVED: [&str; 10] = [
    LEGACY_PARTITION,
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_row_id",
    "_last_updated_sequence_number",
    "_change_type",
    "_change_ordinal",
    "_commit_snapshot_id",
];

const OFFSET: &str = "_offset";
const TIME: &str = "_time";
const KEY: &str = "_key";
const OTHER: &str = "_other";

/// The names and types of the columns that every Iceberg table gets, whatever fields its records
/// have. The column for the Kafka partition number is not in this list.
const METADATA_COLUMNS: [(&str, ColumnType); 4] = [
    (OFFSET, ColumnType::Long),
    (TIME, ColumnType::Time),
    (KEY, ColumnType::Text),
    (OTHER, ColumnType::Text),
];

/// The name of the column that stores record values that are not JSON objects.
const VALUE: &str = "value";

fn fields(value: Option<&Bytes>) -> Map<String, Value> {
    let Some(value) = value else { return Map::new() };
    let read = serde_json::from_slice(value);
    match read.unwrap_or_else(|_| lossless_text(value).into_owned().into()) {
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
        Value::Number(number) if fits_double(number) => Some(ColumnType::Double),
        Value::String(_) if microseconds(value).is_some() => Some(ColumnType::Time),
        Value::Number(_) | Value::String(_) | Value::Array(_) | Value::Object(_) => {
            Some(ColumnType::Text)
        }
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

/// Returns the name of the table column that stores the Kafka partition number.
fn partition_column(columns: &Columns) -> &'static str {
    if columns.find(LEGACY_PARTITION).is_some() { LEGACY_PARTITION } else { PARTITION }
}

/// Appends the value of a record field to its column. Returns false if the column's type cannot
/// store the value exactly.
fn put_field(cells: &mut ColumnValues, value: &Value, unit: Option<TimeUnit>) -> bool {
    match (cells.kind(), value, unit) {
        (ColumnType::Time, Value::Number(number), Some(unit)) => {
            number.as_i64().and_then(|it| unit.to_us(it)).map(|us| cells.put_long(us)).is_some()
        }
        // The column gets the nearest double even if digits are lost.
        (ColumnType::Double, Value::Number(number), _) => {
            cells.put_json(value) && fits_double(number)
        }
        _ => cells.put_json(value),
    }
}

/// Adds a table column for each record field that has none yet. The column's type is inferred from
/// the values, unless `declared_type` returns one.
fn add_columns(
    columns: &mut Columns,
    rows: &[Row],
    declared_type: &dyn Fn(&str) -> Option<ColumnType>,
) {
    columns.add(partition_column(columns), ColumnType::Long);
    for (name, kind) in METADATA_COLUMNS {
        columns.add(name, kind);
    }
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let mut new: Vec<(String, Option<ColumnType>)> = Vec::new();
    for row in rows {
        for (name, value) in fields(row.value.as_ref()) {
            if columns.find(&name).is_some()
                || RESERVED.iter().any(|it| it.eq_ignore_ascii_case(&name))
            {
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
    let partition = partition_column(columns);
    let is_own =
        |name: &str| name == partition || METADATA_COLUMNS.iter().any(|(own, _)| *own == name);
    for (place, row) in rows.iter().enumerate() {
        let mut put = |name: &str, value: &Value| {
            let Some(cells) = ids.get(name).and_then(|id| cells.get_mut(id)) else { return false };
            cells.skip_to(place);
            put_field(
                cells,
                value,
                row.time_units.as_ref().and_then(|units| units.get(name).copied()),
            )
        };
        put(partition, &span.partition.into());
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
            put(KEY, &lossless_text(key).into());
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes one row, and returns the lower bound of each column that is not null.
    fn write(columns: &mut Columns, key: &[u8], value: &'static str) -> BTreeMap<String, Vec<u8>> {
        let time_units = Some(Arc::new([("until".to_owned(), TimeUnit::Millis)].into()));
        let (key, value) = (Some(Bytes::copy_from_slice(key)), Some(value.into()));
        let rows = [Row { offset: 0, time_ms: 0, key, value, time_units }];
        let range = OffsetRange { partition: 3, first: 0, next: 1 };
        let declared = |name: &str| (name == "until").then_some(ColumnType::Time);
        let (file, _) = write_data_file(range, &rows, columns, &declared, "t").expect("a file");
        let stats = file.columns.into_iter();
        stats.filter_map(|it| Some((columns.get(it.id)?.name.clone(), it.lower?))).collect()
    }

    #[test]
    fn values_are_stored_unchanged() {
        let mut columns = Columns::default();
        let value = r#"{"until":253402214400000,"at":"9999-12-31T00:00:00Z","lat":51.248178375505404,
            "wei":123456789012345678901,"amount":1234567890.123456789}"#;
        let row = write(&mut columns, b"\x80", value);
        for name in ["until", "at"] {
            assert_eq!(row[name], 253_402_214_400_000_000_i64.to_le_bytes(), "{name}");
        }
        assert_eq!(row["lat"], 51.248_178_375_505_404_f64.to_le_bytes());
        assert_eq!((&*row[KEY], row.get(OTHER)), (&b"base64:gA=="[..], None));
        for name in ["wei", "amount"] {
            assert_eq!(columns.find(name).and_then(|it| it.kind), Some(ColumnType::Text));
        }
        let row = write(&mut columns, b"", r#"{"lat":9007199254740993}"#);
        assert!(row.contains_key("lat") && row[OTHER].starts_with(b"{\"lat\":9007"));
        assert!(!write(&mut columns, b"", r#"{"lat":1e999}"#).contains_key("lat"));
    }

    #[test]
    fn only_existing_tables_have_a_reserved_column_name() {
        let mut columns = Columns::default();
        let row = write(&mut columns, b"", r#"{"_partition":1,"_file":2}"#);
        assert_eq!(row.keys().collect::<Vec<_>>(), [KEY, OFFSET, OTHER, TIME, PARTITION]);
        let mut columns = Columns::default();
        columns.add(LEGACY_PARTITION, ColumnType::Long);
        assert_eq!(write(&mut columns, b"", "{}")[LEGACY_PARTITION], 3_i64.to_le_bytes());
        assert_eq!(columns.find(PARTITION), None);
    }
}
