//! What a table knows of a data file without opening it.

use serde_json::{Value, json};

/// A Parquet file of a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct File {
    /// Where it is, below the table.
    pub path: String,
    /// Its rows.
    pub rows: i64,
    /// Its length.
    pub bytes: i64,
    /// Its columns, in the order in which they lie in it.
    pub columns: Vec<Stats>,
}

/// A column in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stats {
    /// Its number.
    pub id: i32,
    /// The bytes that it takes.
    pub bytes: i64,
    /// Rows without a value.
    pub nulls: i64,
    /// No value is less, where there are any.
    pub lower: Option<Vec<u8>>,
    /// No value is greater.
    pub upper: Option<Vec<u8>>,
}

/// Bytes as Avro's JSON has them: characters up to U+00FF.
fn characters(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
}

fn bytes(value: &Value) -> Option<Vec<u8>> {
    value.as_str()?.chars().map(|letter| u8::try_from(letter).ok()).collect()
}

impl File {
    /// The part of a manifest's entry that describes it.
    pub(crate) fn to_json(&self, location: &str) -> Value {
        let map = |value: &dyn Fn(&Stats) -> Option<Value>| -> Value {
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
            Some(Stats {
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
