//! The metadata that a manifest stores about a data file.

use serde_json::{Value, json};

/// A Parquet file of a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataFile {
    /// The path of the Parquet file, relative to the Iceberg table's location.
    pub path: String,
    /// The number of rows.
    pub rows: i64,
    /// The file size in bytes.
    pub bytes: i64,
    /// Statistics of each column, in file order.
    pub columns: Vec<ColumnStats>,
}

/// Statistics of one column in a data file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnStats {
    /// The Iceberg field id.
    pub id: i32,
    /// The size in bytes of the column's Parquet pages.
    pub bytes: i64,
    /// The number of null values.
    pub nulls: i64,
    /// A lower bound of the column's values in this data file, if known.
    pub lower: Option<Vec<u8>>,
    /// An upper bound of the column's values in this data file, if known.
    pub upper: Option<Vec<u8>>,
}

/// Encodes bytes as Avro's JSON encoding does: one character up to U+00FF per byte.
fn characters(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
}

fn bytes(value: &Value) -> Option<Vec<u8>> {
    value.as_str()?.chars().map(|letter| u8::try_from(letter).ok()).collect()
}

impl DataFile {
    /// Returns this file's description as the `data_file` record of an Iceberg manifest entry.
    pub(crate) fn to_json(&self, location: &str) -> Value {
        let map = |value: &dyn Fn(&ColumnStats) -> Option<Value>| -> Value {
            let pairs = self.columns.iter().filter_map(|column| {
                value(column).map(|value| json!({ "key": column.id, "value": value }))
            });
            pairs.collect()
        };
        json!({
            "content": 0,
            "file_path": format!("{location}/{}", self.path),
            "file_format": "PARQUET",
            "partition": {},
            "record_count": self.rows,
            "file_size_in_bytes": self.bytes,
            "column_sizes": map(&|column| Some(column.bytes.into())),
            "value_counts": map(&|_| Some(self.rows.into())),
            "null_value_counts": map(&|column| Some(column.nulls.into())),
            "lower_bounds": map(&|column| column.lower.as_deref().map(characters)),
            "upper_bounds": map(&|column| column.upper.as_deref().map(characters)),
        })
    }

    pub(crate) fn of_json(value: &Value, location: &str) -> Option<Self> {
        let of = |name: &str, id: i32| {
            let mut pairs = value[name].as_array()?.iter();
            pairs.find(|pair| pair["key"] == id).map(|pair| &pair["value"])
        };
        let path = value["file_path"].as_str()?.strip_prefix(location)?.strip_prefix('/')?;
        let column = |pair: &Value| {
            let id = i32::try_from(pair["key"].as_i64()?).ok()?;
            Some(ColumnStats {
                id,
                bytes: pair["value"].as_i64()?,
                nulls: of("null_value_counts", id)?.as_i64()?,
                lower: of("lower_bounds", id).and_then(bytes),
                upper: of("upper_bounds", id).and_then(bytes),
            })
        };
        Some(Self {
            path: path.to_owned(),
            rows: value["record_count"].as_i64()?,
            bytes: value["file_size_in_bytes"].as_i64()?,
            columns: value["column_sizes"].as_array()?.iter().map(column).collect::<Option<_>>()?,
        })
    }
}
