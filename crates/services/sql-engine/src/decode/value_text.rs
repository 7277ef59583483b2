//! Writes typed values as the JSON of `_key`, `_value` and text columns: timestamps and dates in
//! ISO 8601, decimals as numbers and bytes in Base64.

use datafusion::arrow::datatypes::{Decimal256Type, DecimalType as _, i256};
use datafusion::arrow::temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime};
use keld_schemas::json::Json;
use keld_schemas::{LogicalType, TypedValue};
use keld_types::base64;

pub(super) fn json_text(value: &TypedValue<'_>) -> Vec<u8> {
    value.to_json(readable).to_text().into_bytes()
}

fn readable(value: &TypedValue<'_>) -> Option<Json> {
    match value {
        TypedValue::Bytes(bytes) => Some(Json::String(base64::encode(bytes))),
        TypedValue::Decimal(bytes, scale) => {
            let number = i8::try_from(*scale).ok().and_then(|scale| decimal(bytes, scale));
            number.or_else(|| Some(Json::String(base64::encode(bytes))))
        }
        TypedValue::Temporal(LogicalType::Date, days) => {
            Some(Json::String(date32_to_datetime((*days).try_into().ok()?)?.date().to_string()))
        }
        TypedValue::Temporal(
            LogicalType::Timestamp(unit) | LogicalType::LocalTimestamp(unit),
            count,
        ) => timestamp(unit.microseconds(*count)?),
        _ => None,
    }
}

/// A decimal from its unscaled value in big-endian two's complement.
pub(super) fn decimal(bytes: &[u8], scale: i8) -> Option<Json> {
    let unscaled = i256::from_be_bytes(sign_extended(bytes)?);
    // This variant holds the text of a number, which is written unchanged.
    Some(Json::Integer(Decimal256Type::format_decimal(
        unscaled,
        Decimal256Type::MAX_PRECISION,
        scale,
    )))
}

/// Widens a big-endian two's complement integer. `None` if it is empty or longer than `N` bytes.
pub(super) fn sign_extended<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    let mut extended = [if *bytes.first()? >= 0x80 { 0xff } else { 0 }; N];
    extended[N.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    Some(extended)
}

pub(super) fn timestamp(micros: i64) -> Option<Json> {
    Some(Json::String(timestamp_us_to_datetime(micros)?.and_utc().to_rfc3339()))
}
