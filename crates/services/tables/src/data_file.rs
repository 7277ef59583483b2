//! The metadata that a manifest stores about a data file or delete file, and the names of files.

use serde_json::{Map, Value, json};

/// A Parquet file of a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataFile {
    /// The absolute location of the file.
    pub path: String,
    /// The number of rows.
    pub rows: i64,
    /// The file size in bytes.
    pub bytes: i64,
    pub(crate) content: Content,
    pub(crate) partition: Partition,
    /// The per-column statistics of a newly written file. They are not loaded for a file that is
    /// listed in an existing manifest.
    pub(crate) columns: Vec<ColumnStats>,
}

/// A newly encoded Parquet file in memory, with its manifest entry.
#[derive(Debug)]
pub struct EncodedFile {
    /// The file's manifest entry.
    pub file: DataFile,
    /// The file's content.
    pub bytes: Vec<u8>,
}

/// The kind of rows in a file. The numbers are Iceberg's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Content {
    Data = 0,
    PositionDeletes = 1,
    EqualityDeletes = 2,
}

/// An Iceberg table partition: the ID of its partition spec and one value per field of the spec.
/// The values are meaningful only if all those fields are time transforms.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Partition {
    pub(crate) spec_id: i64,
    pub(crate) values: Vec<Option<i32>>,
}

/// Statistics of one column in a data file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ColumnStats {
    pub(crate) id: i32,
    /// The size in bytes of the column's Parquet pages.
    pub(crate) bytes: i64,
    pub(crate) nulls: i64,
    pub(crate) lower: Option<Vec<u8>>,
    pub(crate) upper: Option<Vec<u8>>,
}

/// The topic partition and offset range of the records in a data file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct OffsetRange {
    /// The partition index.
    pub partition: i32,
    /// The offset of the first record in the data file.
    pub first: i64,
    /// The offset after the last record.
    pub next: i64,
}

impl OffsetRange {
    /// The location of a data file for this range. `token` makes the name unique.
    pub(crate) fn path(self, location: &str, token: &str) -> String {
        let Self { partition, first, next } = self;
        format!("{location}/data/{partition:05}-{first:020}-{next:020}-{token}.parquet")
    }

    /// Parses a data file's location. Returns `None` for files that other engines wrote.
    pub fn of_path(path: &str) -> Option<Self> {
        let name = path.rsplit_once("/data/")?.1.strip_suffix(".parquet")?;
        let mut parts = name.splitn(4, '-');
        let mut number =
            |digits: usize| parts.next().filter(|it| it.len() >= digits)?.parse::<i64>().ok();
        let (partition, first, next) = (number(5)?, number(20)?, number(20)?);
        Some(Self { partition: i32::try_from(partition).ok()?, first, next })
    }
}

/// The path of a file relative to a table's location, if it is below that. Engines spell the schemes
/// of one location differently.
pub fn relative_path<'a>(location: &str, path: &'a str) -> Option<&'a str> {
    fn without_scheme(path: &str) -> &str {
        let schemes = ["file://", "file:", "s3://", "s3a://", "s3n://"];
        schemes.iter().find_map(|scheme| path.strip_prefix(scheme)).unwrap_or(path)
    }
    let path = without_scheme(path).strip_prefix(without_scheme(location))?.strip_prefix('/')?;
    path.split('/').all(|part| !matches!(part, "" | "..")).then_some(path)
}

/// Encodes bytes as Avro's JSON encoding does: one character up to U+00FF per byte.
pub(crate) fn characters(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
}

impl DataFile {
    /// The `data_file` record of a manifest entry. `names` are those of the partition's fields.
    pub(crate) fn to_json(&self, names: &[String]) -> Value {
        let map = |value: &dyn Fn(&ColumnStats) -> Option<Value>| -> Value {
            let pairs = self.columns.iter().filter_map(|column| {
                value(column).map(|value| json!({ "key": column.id, "value": value }))
            });
            pairs.collect()
        };
        let values = self.partition.values.iter().map(|value| Value::from(*value));
        json!({
            "content": self.content as i64,
            "file_path": self.path,
            "file_format": "PARQUET",
            "partition": names.iter().cloned().zip(values).collect::<Map<_, _>>(),
            "record_count": self.rows,
            "file_size_in_bytes": self.bytes,
            "column_sizes": map(&|column| Some(column.bytes.into())),
            "value_counts": map(&|_| Some(self.rows.into())),
            "null_value_counts": map(&|column| Some(column.nulls.into())),
            "lower_bounds": map(&|column| column.lower.as_deref().map(characters)),
            "upper_bounds": map(&|column| column.upper.as_deref().map(characters)),
        })
    }

    pub(crate) fn of_json(value: &Value, spec_id: i64) -> Option<Self> {
        let values = value["partition"].as_object()?.values();
        let values = values.map(|value| i32::try_from(value.as_i64()?).ok()).collect();
        Some(Self {
            path: value["file_path"].as_str()?.to_owned(),
            rows: value["record_count"].as_i64()?,
            bytes: value["file_size_in_bytes"].as_i64()?,
            content: match value["content"].as_i64().unwrap_or_default() {
                0 => Content::Data,
                1 => Content::PositionDeletes,
                _ => Content::EqualityDeletes,
            },
            partition: Partition { spec_id, values },
            columns: Vec::new(),
        })
    }
}
