//! Partition specs whose fields are time transforms.

use jiff::SignedDuration;
use jiff::civil::Date;
use serde_json::{Value, json};

use crate::data_file::Partition;
use crate::datum::{DAY_US, Datum};
use crate::iceberg_schema::{ColumnType, Schema};

/// A partition transform that maps a time to a number of units since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeTransform {
    /// Iceberg's `year`.
    Year,
    /// Iceberg's `month`.
    Month,
    /// Iceberg's `day`.
    Day,
    /// Iceberg's `hour`.
    Hour,
}

/// How the rows of a table are partitioned.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionSpec {
    pub(crate) id: i64,
    pub(crate) fields: Vec<PartitionField>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PartitionField {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) source_id: i32,
    pub(crate) transform: TimeTransform,
}

impl TimeTransform {
    /// Parses a transform's Iceberg name.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Year, Self::Month, Self::Day, Self::Hour].into_iter().find(|it| it.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Year => "year",
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
        }
    }

    /// Whether Iceberg defines the transform for a column of this type.
    pub(crate) fn accepts(self, kind: &ColumnType) -> bool {
        matches!(kind, ColumnType::Timestamp | ColumnType::Timestamptz)
            || *kind == ColumnType::Date && self != Self::Hour
    }

    fn apply(self, value: i64, kind: &ColumnType) -> i32 {
        let days = if *kind == ColumnType::Date { value } else { value.div_euclid(DAY_US) };
        let units = match self {
            Self::Year => months(days).div_euclid(12),
            Self::Month => months(days),
            Self::Day => days,
            Self::Hour => value.div_euclid(DAY_US / 24),
        };
        // Iceberg's Java library truncates in the same way, beyond the year 240,000.
        units as i32
    }
}

/// The number of whole months from 1970-01-01 to a day.
fn months(days: i64) -> i64 {
    // `Date` ends in the year 9999, but the calendar repeats after 400 years.
    const CYCLE_DAYS: i64 = 146_097;
    let hours = SignedDuration::from_hours(days.rem_euclid(CYCLE_DAYS) * 24);
    let date = Date::constant(1970, 1, 1).saturating_add(hours);
    let years = days.div_euclid(CYCLE_DAYS) * 400 + i64::from(date.year()) - 1970;
    years * 12 + i64::from(date.month()) - 1
}

impl PartitionSpec {
    pub(crate) fn fields_json(&self) -> Value {
        let field = |field: &PartitionField| {
            json!({
                "name": field.name,
                "transform": field.transform.name(),
                "source-id": field.source_id,
                "field-id": field.id,
            })
        };
        self.fields.iter().map(field).collect()
    }

    /// The names of the fields in a manifest, escaped as Iceberg does for Avro.
    pub(crate) fn avro_names(&self) -> Vec<String> {
        let escape = |(index, letter): (usize, char)| match letter {
            '0'..='9' if index == 0 => format!("_{letter}"),
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => letter.to_string(),
            _ => format!("_x{:X}", u32::from(letter)),
        };
        self.fields.iter().map(|field| field.name.char_indices().map(escape).collect()).collect()
    }

    /// The fields of a manifest entry's `partition` record, as an Avro schema.
    pub(crate) fn avro_fields(&self) -> Value {
        let field = |(field, name): (&PartitionField, String)| {
            let kind = match field.transform {
                TimeTransform::Day => json!({ "type": "int", "logicalType": "date" }),
                _ => json!("int"),
            };
            json!({ "name": name, "type": ["null", kind], "default": null, "field-id": field.id })
        };
        self.fields.iter().zip(self.avro_names()).map(field).collect()
    }

    /// The partition of a row.
    pub(crate) fn partition(&self, schema: &Schema, row: &[Datum]) -> Partition {
        let value = |field: &PartitionField| {
            let (column, value) =
                schema.fields.iter().zip(row).find(|(column, _)| column.id == field.source_id)?;
            Some(field.transform.apply(value.as_long()?, &column.kind))
        };
        Partition { spec_id: self.id, values: self.fields.iter().map(value).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transforms_count_units_since_1970() {
        for (text, expected) in [
            ("1970-01-01T00:00:00", [0, 0, 0, 0]),
            ("1969-12-31T23:59:59", [-1, -1, -1, -1]),
            ("2024-02-29T23:00:00", [54, 649, 19_782, 474_791]),
            ("2024-03-01T00:00:00", [54, 650, 19_783, 474_792]),
            ("9999-12-31T00:00:00", [8029, 96_359, 2_932_896, 70_389_504]),
        ] {
            let us = keld_pipes::timestamps::us_of_text(text).expect("a time");
            let transforms = ["year", "month", "day", "hour"].map(TimeTransform::parse);
            let units = transforms.map(|it| it.expect("known").apply(us, &ColumnType::Timestamp));
            assert_eq!(units, expected, "{text}");
        }
    }
}
