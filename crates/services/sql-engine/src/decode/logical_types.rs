//! Converts the decimals and timestamps of Kafka Connect and Debezium to the JSON that columns decode.

use std::collections::BTreeMap;

use keld_schemas::change_event::row_schema;
use keld_schemas::{LogicalType, TimeUnit};
use serde_json::Value;

use super::envelope;
use super::value_text::{decimal, timestamp};
use crate::table::{FieldEncoding, TableSpec};
use crate::types::{ColumnType, PRECISION_MAX};

/// The column type of a decimal whose scale is not fixed, as for `NUMERIC` in `CREATE TABLE`.
pub(crate) const UNSCALED_DECIMAL: ColumnType = ColumnType::Decimal(PRECISION_MAX, 10);

/// The type that a field has at its source, and how its JSON must be converted.
pub(crate) type SourceType = (ColumnType, Option<FieldEncoding>);

/// Converts the fields that a table's `encodings` name.
#[derive(Debug, Default)]
pub(super) struct FieldConverter {
    /// The last Connect schema, and its types. They override the table's, because a later schema
    /// can have another scale or unit.
    schema: Vec<u8>,
    types: BTreeMap<String, SourceType>,
}

impl FieldConverter {
    /// Returns `row`, which is a part of the record's `value`, if a field had to be converted. An
    /// invalid value is left for its column to report.
    pub(super) fn convert(
        &mut self,
        table: &TableSpec,
        value: &[u8],
        row: &[u8],
    ) -> Option<Vec<u8>> {
        if table.encodings.is_empty() {
            return None;
        }

        if table.has_connect_envelope
            && let Some([Some(schema)]) = envelope::fields(value, ["schema"])
            && schema != self.schema
        {
            self.schema = schema.to_vec();
            self.types = connect_types(schema, table.is_debezium);
        }

        envelope::replace_fields(row, |name, json| {
            let stored = *table.encodings.get(name)?;
            let encoding = self.types.get(name).map_or(Some(stored), |(_, own)| *own)?;
            let converted = convert(encoding, json);
            refuse_rounding(table, name, converted.as_deref().unwrap_or(json)).or(converted)
        })
    }
}

/// Returns a value that the column `name` rejects, if it would round the decimal `json`. Only a
/// declaration asks for rounding.
fn refuse_rounding(table: &TableSpec, name: &str, json: &[u8]) -> Option<Vec<u8>> {
    let column = table.columns.iter().find(|column| column.name == name)?;
    let ColumnType::Decimal(_, scale) = column.column_type else { return None };
    let text = std::str::from_utf8(json).ok()?.trim_matches('"');
    let (_, fraction) = text.split_once('.')?;

    let is_rounded = fraction.trim_end_matches('0').len() > usize::from(scale.unsigned_abs());
    (is_rounded && !table.is_declared)
        .then(|| Value::from(format!("{text} (too many digits)")).to_string().into_bytes())
}

fn convert(encoding: FieldEncoding, json: &[u8]) -> Option<Vec<u8>> {
    let value: Value = serde_json::from_slice(json).ok()?;
    let unscaled = |base64: &Value| keld_types::base64::decode(base64.as_str()?);
    let converted = match encoding {
        FieldEncoding::Millis | FieldEncoding::DecimalText => return None,
        FieldEncoding::Micros => timestamp(value.as_i64()?),
        FieldEncoding::Nanos => timestamp(TimeUnit::Nanos.microseconds(value.as_i64()?)?),
        FieldEncoding::Decimal(scale) => decimal(&unscaled(&value)?, scale),
        FieldEncoding::VariableDecimal => {
            decimal(&unscaled(&value["value"])?, value["scale"].as_i64()?.try_into().ok()?)
        }
    };
    Some(converted?.to_text().into_bytes())
}

/// The fields of a Connect schema whose type their JSON does not show. For a change event, these
/// are the fields of its row.
pub(crate) fn connect_types(schema: &[u8], is_debezium: bool) -> BTreeMap<String, SourceType> {
    fn fields(schema: &Value) -> impl Iterator<Item = &Value> {
        schema["fields"].as_array().into_iter().flatten()
    }

    let schema: Value = serde_json::from_slice(schema).unwrap_or_default();
    let row = match is_debezium {
        true => row_schema(&schema),
        false => Some(&schema),
    };
    let typed = |field: &Value| Some((field["field"].as_str()?.to_owned(), connect_type(field)?));
    row.into_iter().flat_map(fields).filter_map(typed).collect()
}

fn connect_type(field: &Value) -> Option<SourceType> {
    let timestamp = |encoding: FieldEncoding| (ColumnType::Timestamp, Some(encoding));
    Some(match LogicalType::of_connect(field)? {
        LogicalType::Decimal(scale) => {
            let column_type = ColumnType::decimal(PRECISION_MAX.into(), scale)?;
            (column_type, Some(FieldEncoding::Decimal(scale.try_into().ok()?)))
        }
        LogicalType::VariableScaleDecimal => {
            (UNSCALED_DECIMAL, Some(FieldEncoding::VariableDecimal))
        }
        LogicalType::Date => (ColumnType::Date, None),
        LogicalType::LocalTimestamp(TimeUnit::Millis) => timestamp(FieldEncoding::Millis),
        LogicalType::LocalTimestamp(TimeUnit::Micros) => timestamp(FieldEncoding::Micros),
        LogicalType::LocalTimestamp(TimeUnit::Nanos) => timestamp(FieldEncoding::Nanos),
        _ => return None,
    })
}
