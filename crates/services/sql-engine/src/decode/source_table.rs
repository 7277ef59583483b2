//! The column types of the change events of Keld's sources, which store them beside their position.
//!
//! A change of a type starts a snapshot, whose ID in each record is thus the version of the types.

use keld_record::{Header, Record};
use keld_schemas::change_event::SNAPSHOT_HEADER;
use serde::Deserialize;

use crate::table::{FieldEncoding, TableSpec};
use crate::types::{ColumnType, UNSCALED_DECIMAL};

/// The type that a field has at its source, and how its JSON must be converted.
pub(crate) type SourceType = (ColumnType, Option<FieldEncoding>);

/// The newest columns of a captured table.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct SourceTable {
    columns: Vec<SourceColumn>,
    pub(crate) since_ms: i64,
    /// The ID of the table's newest repeated snapshot. Earlier records may have had other types.
    #[serde(default)]
    pub(crate) snapshot: i64,
}

#[derive(Debug, Deserialize)]
struct SourceColumn {
    name: String,
    #[serde(rename = "type")]
    postgres_type: PostgresType,
}

#[derive(Clone, Copy, Debug, Deserialize)]
struct PostgresType {
    /// The OID.
    id: u32,
    modifier: i64,
}

/// The version of the column types with which `record` was written. The first is 0.
pub(crate) fn types_version(record: &Record) -> i64 {
    let header = Header::last_value(&record.headers, SNAPSHOT_HEADER);
    header.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0)
}

impl SourceTable {
    pub(crate) fn types(&self) -> impl Iterator<Item = (String, SourceType)> {
        self.columns
            .iter()
            .filter_map(|it| Some((it.name.clone(), it.postgres_type.source_type()?)))
    }

    /// `table` with the units that its timestamps have in this version. The columns stay.
    pub(crate) fn with_units(&self, table: &TableSpec) -> TableSpec {
        let mut table = table.clone();
        for (name, (column_type, encoding)) in self.types() {
            let is_timestamp = column_type == ColumnType::Timestamp
                && table.columns.iter().any(|it| it.name == name && it.column_type == column_type);
            if is_timestamp {
                table.encodings.remove(&name);
                table.encodings.extend(encoding.map(|encoding| (name, encoding)));
            }
        }
        table
    }
}

impl PostgresType {
    fn source_type(self) -> Option<SourceType> {
        let column_type = match self.id {
            16 => ColumnType::Boolean,
            17 => ColumnType::Bytes,
            20 | 21 | 23 => ColumnType::BigInt,
            25 | 1042 | 1043 => ColumnType::Text,
            700 | 701 => ColumnType::Double,
            1082 => ColumnType::Date,
            // A `timestamp` with more than three fractional digits is written in microseconds.
            1114 if !(0..=3).contains(&self.modifier) => {
                return Some((ColumnType::Timestamp, Some(FieldEncoding::Micros)));
            }
            1114 | 1184 => ColumnType::Timestamp,
            1700 if self.modifier < 4 => {
                return Some((UNSCALED_DECIMAL, Some(FieldEncoding::DecimalText)));
            }
            // The modifier of a `numeric` is 4 more than its precision and its 11 bits of scale.
            1700 => {
                let bits = self.modifier - 4;
                ColumnType::decimal((bits >> 16).unsigned_abs(), bits & 0x7ff)?
            }
            _ => return None,
        };
        Some((column_type, None))
    }
}
