//! The column types of the change events of Keld's sources, which store them beside their position.
//!
//! A change of a type starts a snapshot, whose ID in each record is thus the version of the types.

use std::collections::BTreeMap;

use keld_record::{Header, Record};
use keld_schemas::change_event::{self, SNAPSHOT_HEADER};
use keld_schemas::{LogicalType, SourceColumnType, TimeUnit};
use serde::Deserialize;

use crate::table::{FieldEncoding, TableSpec};
use crate::types::{ColumnType, UNSCALED_DECIMAL};
use crate::{IntegerWidth, SourceKind, SourceKinds};

/// The OIDs of `cidr`, `money`, `inet`, `timetz`, `pg_lsn` and the range types.
const OWN_ORDER_TYPES: [u32; 11] = [650, 790, 869, 1266, 3220, 3904, 3906, 3908, 3910, 3912, 3926];

/// The lowest OID of a type that is not built in, such as an enum.
const FIRST_CUSTOM_TYPE: u32 = 10_000;

/// The type that a field has at its source, and how its JSON must be converted.
pub(crate) type SourceType = (ColumnType, Option<FieldEncoding>);

/// The newest columns of a captured table.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct SourceTable {
    columns: Vec<SourceColumn>,
    /// The declared columns of a MySQL table.
    #[serde(default)]
    definition: serde_json::Value,
    pub(crate) since_ms: i64,
    /// The ID of the table's newest repeated snapshot. Earlier records may have had other types.
    #[serde(default)]
    pub(crate) snapshot: i64,
}

#[derive(Debug, Deserialize)]
struct SourceColumn {
    name: String,
    #[serde(rename = "type")]
    of: SourceColumnType,
}

/// The version of the column types with which `record` was written. The first is 0.
pub(crate) fn types_version(record: &Record) -> i64 {
    change_event::types_version(Header::last_value(&record.headers, SNAPSHOT_HEADER))
}

impl SourceTable {
    pub(crate) fn types(&self) -> impl Iterator<Item = (String, SourceType)> {
        self.columns.iter().filter_map(|it| Some((it.name.clone(), source_type(it.of)?)))
    }

    /// Every column, with its type if SQL has it.
    pub(crate) fn columns(&self) -> BTreeMap<String, Option<ColumnType>> {
        self.columns.iter().map(|it| (it.name.clone(), source_type(it.of).map(|it| it.0))).collect()
    }

    /// The columns that are timestamps without a time zone.
    pub(crate) fn local_times(&self) -> Vec<String> {
        let is_local = |it: &&SourceColumn| {
            matches!(it.of.temporal_type(), Some(LogicalType::LocalTimestamp(_)))
        };
        self.columns.iter().filter(is_local).map(|it| it.name.clone()).collect()
    }

    /// The columns whose type SQL lacks. `table` has the types of their JSON.
    pub(crate) fn kinds(&self, table: &TableSpec) -> SourceKinds {
        let kind = |SourceColumn { name, of }: &SourceColumn| {
            let is_count = || {
                table
                    .columns
                    .iter()
                    .any(|it| it.name == *name && it.column_type == ColumnType::BigInt)
            };
            let is_enum = || self.definition["columns"][name.to_lowercase()]["kind"] == "enum";
            let kind = match of.id {
                17 => SourceKind::Bytes,
                20 => SourceKind::Integer(IntegerWidth::BigInt),
                21 | 23 => SourceKind::Integer(IntegerWidth::Integer),
                114 => SourceKind::JsonText,
                700 => SourceKind::Real,
                // The modifier is 4 more than the length.
                1042 if of.modifier > 4 => SourceKind::Padded(of.modifier - 4),
                1083 => SourceKind::Time(of.temporal_type()?.unit_ns()?.try_into().ok()?),
                1186 if is_count() => SourceKind::Duration,
                1186 => SourceKind::Interval,
                2950 => SourceKind::Uuid,
                3802 => SourceKind::Json,
                id if id >= FIRST_CUSTOM_TYPE || OWN_ORDER_TYPES.contains(&id) || is_enum() => {
                    SourceKind::OwnOrder
                }
                _ => return None,
            };
            Some((name.clone(), kind))
        };
        self.columns.iter().filter_map(kind).collect()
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

fn source_type(of: SourceColumnType) -> Option<SourceType> {
    if of.is_unconstrained_numeric() {
        return Some((UNSCALED_DECIMAL, Some(FieldEncoding::DecimalText)));
    }
    if let Some((precision, scale)) = of.precision_and_scale() {
        return Some((ColumnType::decimal(precision.unsigned_abs(), scale)?, None));
    }

    let column_type = match (of.temporal_type(), of.id) {
        (Some(LogicalType::Date), _) => ColumnType::Date,
        (Some(LogicalType::LocalTimestamp(TimeUnit::Micros)), _) => {
            return Some((ColumnType::Timestamp, Some(FieldEncoding::Micros)));
        }
        (Some(LogicalType::LocalTimestamp(_)), _) | (_, 1184) => ColumnType::Timestamp,
        (_, 16) => ColumnType::Boolean,
        (_, 17) => ColumnType::Bytes,
        (_, 20 | 21 | 23) => ColumnType::BigInt,
        (_, 25 | 1042 | 1043) => ColumnType::Text,
        (_, 700 | 701) => ColumnType::Double,
        _ => return None,
    };
    Some((column_type, None))
}
