//! Appends Avro and Protobuf values to the columns without converting them to JSON.
//!
//! Only a value whose column has another type, such as a string in a declared `BIGINT`, is
//! written as JSON, so that it is converted or refused as a JSON value is. A map is JSON text.

use std::borrow::Cow;

use datafusion::arrow::temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime};
use jiter::Jiter;
use keld_schemas::change_event::Document as _;
use keld_schemas::json::Json;
use keld_schemas::{LogicalType, TypedValue, decimal};
use keld_types::base64;

use super::{ColumnBuilder, DAYS, DecodeError, JsonColumns, MILLIS, Values, append};
use crate::types::{ColumnType, scalars};

impl JsonColumns {
    /// Whether the top-level field `name` has a column, or is to be reported for lacking one.
    pub(crate) fn wants(&self, name: &str) -> bool {
        self.reports_fields || self.position(name).is_some()
    }

    /// Appends a record or a message as a row. After an error the columns are unchanged.
    pub(crate) fn push_typed(&mut self, row: &TypedValue<'_>) -> Result<(), String> {
        let Some(fields) = row.entries() else { return self.push(&json_text(row)) };
        let rows = self.rows;
        self.typed_fields(fields).map_err(|error| self.reject(rows, error))
    }

    fn typed_fields(
        &mut self,
        fields: &[(Cow<'_, str>, TypedValue<'_>)],
    ) -> Result<(), DecodeError> {
        for (name, value) in fields {
            let Some(position) = self.position(name) else {
                if self.reports_fields {
                    return Err(DecodeError::unknown_field(name, &json_text(value)));
                }
                continue;
            };
            let column = &mut self.columns[position];
            if column.is_valid.len() > self.rows {
                column.truncate(self.rows);
            }
            column.push_typed(value).map_err(|error| error.within(name))?;
        }
        self.end_row();
        Ok(())
    }
}

impl ColumnBuilder {
    pub(super) fn push_typed(&mut self, value: &TypedValue<'_>) -> Result<(), DecodeError> {
        let value = value.without_union();
        if matches!(value, TypedValue::Null) {
            self.push_null();
            return Ok(());
        }

        let pushed = match (&mut self.values, &self.column_type, value) {
            (Values::Integers(values), of, _) => integer(value, of).map(|it| values.push(it)),
            (Values::Floats(values), _, TypedValue::Double(number)) => {
                values.push(*number);
                Some(())
            }
            (Values::Decimals(values), ColumnType::Decimal(precision, scale), _) => {
                let fits = |it: &i128| it.unsigned_abs() < 10_u128.pow((*precision).into());
                unscaled(value, *scale).filter(fits).map(|it| values.push(it))
            }
            (Values::Bytes(offsets, bytes), ColumnType::Bytes, TypedValue::Bytes(data)) => {
                append(offsets, bytes, data)
            }
            (Values::Bytes(offsets, bytes), ColumnType::Text, TypedValue::Text(text)) => {
                append(offsets, bytes, text.as_bytes())
            }
            (
                Values::Bytes(offsets, bytes),
                ColumnType::Text,
                TypedValue::Map(_) | TypedValue::Record(_) | TypedValue::Array(_),
            ) => append(offsets, bytes, &json_text(value)),
            (Values::List(offsets, column), _, TypedValue::Array(items)) => {
                for item in items {
                    column.push_typed(item).map_err(DecodeError::in_list)?;
                }
                i32::try_from(column.is_valid.len()).ok().map(|end| offsets.push(end))
            }
            (Values::Struct(columns), _, TypedValue::Record(fields)) => {
                columns.typed_fields(fields)?;
                Some(())
            }
            _ => None,
        };
        if pushed.is_some() {
            self.is_valid.push(true);
            return Ok(());
        }

        let json = json_text(value);
        let mut parser = Jiter::new(&json);
        let peek = parser.peek()?;
        self.push(&mut parser, peek, None)
    }
}

/// A value as `_key`, `_value` and text columns show it: JSON with dates and timestamps in
/// ISO 8601, decimals as numbers and bytes in Base64. Views store this text, so it must not change.
pub(crate) fn json_text(value: &TypedValue<'_>) -> Vec<u8> {
    let text = value.to_json_text(|value| {
        Some(Json::String(match value {
            TypedValue::Bytes(bytes) => base64::encode(bytes),
            TypedValue::Decimal(bytes, scale) => match decimal::text(bytes, *scale) {
                // This variant holds the text of a number, which is written unchanged.
                Some(digits) => return Some(Json::Integer(digits)),
                None => base64::encode(bytes),
            },
            TypedValue::Temporal(LogicalType::Date, days) => {
                date32_to_datetime((*days).try_into().ok()?)?.date().to_string()
            }
            TypedValue::Temporal(
                LogicalType::Timestamp(unit) | LogicalType::LocalTimestamp(unit),
                count,
            ) => timestamp_us_to_datetime(unit.microseconds(*count)?)?.and_utc().to_rfc3339(),
            _ => return None,
        }))
    });
    text.into_bytes()
}

/// The stored form of a value that has the column's type `of`.
fn integer(value: &TypedValue<'_>, of: &ColumnType) -> Option<i64> {
    match (of, value) {
        (ColumnType::Boolean, TypedValue::Boolean(value)) => Some(i64::from(*value)),
        (
            ColumnType::BigInt,
            TypedValue::Integer(number) | TypedValue::ConnectTemporal(_, number),
        ) => Some(*number),
        (ColumnType::BigInt, TypedValue::WideInteger(number)) => i64::try_from(*number).ok(),
        (ColumnType::BigInt, TypedValue::Temporal(LogicalType::Time(_), count)) => Some(*count),
        (
            ColumnType::Date,
            TypedValue::Temporal(LogicalType::Date, days)
            | TypedValue::ConnectTemporal(LogicalType::Date, days),
        ) => DAYS.contains(days).then_some(*days),
        (
            ColumnType::Timestamp,
            TypedValue::Temporal(
                LogicalType::Timestamp(unit) | LogicalType::LocalTimestamp(unit),
                count,
            )
            | TypedValue::ConnectTemporal(LogicalType::LocalTimestamp(unit), count),
        ) => unit.microseconds(*count).filter(|micros| MILLIS.contains(&micros.div_euclid(1000))),
        (ColumnType::Timestamp, TypedValue::Text(text)) => scalars::timestamp(text),
        (ColumnType::Timestamp, TypedValue::EpochTime(seconds, nanos)) => {
            Some(*seconds * 1_000_000 + i64::from(*nanos / 1000))
        }
        _ => None,
    }
}

/// The unscaled value of a number with the scale `wanted`, unless that would round it.
fn unscaled(value: &TypedValue<'_>, wanted: i8) -> Option<i128> {
    let (number, scale) = match value {
        TypedValue::Decimal(bytes, scale) => (decimal::unscaled(bytes)?, *scale),
        TypedValue::Integer(number) => (i128::from(*number), 0),
        TypedValue::WideInteger(number) => (*number, 0),
        // Debezium's `VariableScaleDecimal`.
        _ => match value.fields(["scale", "value"])? {
            [Some(scale), Some(TypedValue::Bytes(bytes))] => {
                (decimal::unscaled(bytes)?, scale.integer()?)
            }
            _ => return None,
        },
    };

    let shift = i64::from(wanted).checked_sub(scale)?;
    let factor = 10_i128.checked_pow(u32::try_from(shift.unsigned_abs()).ok()?)?;
    match shift {
        0.. => number.checked_mul(factor),
        _ => (number % factor == 0).then(|| number / factor),
    }
}

#[cfg(test)]
mod tests {
    use keld_schemas::TimeUnit;

    use super::*;
    use crate::types::Column;

    #[test]
    fn every_value_gives_in_every_column_what_its_json_gives() {
        let record = |value: TypedValue<'static>| TypedValue::Record(vec![("a".into(), value)]);
        let values = [
            TypedValue::Null,
            TypedValue::Boolean(true),
            TypedValue::Integer(i64::MIN),
            TypedValue::WideInteger(-5),
            TypedValue::WideInteger(u64::MAX.into()),
            TypedValue::Double(0.1),
            TypedValue::Text("7".into()),
            TypedValue::Bytes(vec![0_u8, 255].into()),
            TypedValue::Decimal(vec![0xcf_u8, 0xc7].into(), 2),
            TypedValue::Decimal(vec![0x7f_u8; 4].into(), 2),
            TypedValue::Decimal(vec![5_u8].into(), 3),
            TypedValue::Temporal(LogicalType::Date, -1),
            TypedValue::Temporal(LogicalType::Time(TimeUnit::Millis), 5),
            TypedValue::Temporal(LogicalType::Timestamp(TimeUnit::Nanos), -1),
            TypedValue::Temporal(LogicalType::LocalTimestamp(TimeUnit::Millis), i64::MAX),
            TypedValue::EpochTime(-1, 1999),
            TypedValue::Array(vec![TypedValue::Integer(1), TypedValue::Null]),
            TypedValue::Array(vec![TypedValue::Integer(1), TypedValue::Double(1.5)]),
            TypedValue::Map(vec![("a".into(), TypedValue::WideInteger(1))]),
            record(TypedValue::Integer(1)),
        ];
        for column_type in [
            ColumnType::Boolean,
            ColumnType::BigInt,
            ColumnType::Double,
            ColumnType::Decimal(5, 2),
            ColumnType::Decimal(20, 0),
            ColumnType::Text,
            ColumnType::Bytes,
            ColumnType::Date,
            ColumnType::Timestamp,
            ColumnType::List(Box::new(ColumnType::BigInt)),
            ColumnType::Struct(vec![Column::new("a", ColumnType::BigInt)]),
        ] {
            let columns = [Column::new("a", column_type)];
            let mut typed = JsonColumns::new(&columns);
            let mut parsed = JsonColumns::new(&columns);
            for row in values.clone().map(record) {
                assert_eq!(typed.push_typed(&row), parsed.push(&json_text(&row)), "{row:?}");
            }
            assert_eq!(typed.finish().unwrap(), parsed.finish().unwrap(), "{columns:?}");
        }
    }
}
