//! Writes a source value and a stored value as texts that are equal if they mean the same.
//!
//! It shares no conversion with the writer, so that `verify` finds the writer's mistakes.

use jiff::civil::DateTime;
use keld_pipes::postgres::Type;
use keld_types::base64;
use serde_json::Value;

use crate::datum::Datum;
use crate::iceberg_schema::ColumnType;

// The OIDs of the types that events have as counts.
const DATE: u32 = 1082;
const TIME: u32 = 1083;
const TIMESTAMP: u32 = 1114;

const DAY_US: i128 = 86_400_000_000;

/// A number without a unit has the coarsest unit that puts it before the year 2286.
const INFERRED_US_MAX: i128 = 10_000_000_000_000_000;

/// The exceptions to that rule: 0001-01-01 and 9999-12-31.
const EXTREME_DAYS: [i128; 2] = [-719_162, 2_932_896];

/// The microseconds in the unit that events have for a column of the type `of`.
pub(super) fn unit_us(of: Type) -> Option<i128> {
    match (of.id, of.modifier) {
        (DATE, _) => Some(DAY_US),
        (TIME | TIMESTAMP, 0..=3) => Some(1000),
        (TIME | TIMESTAMP, _) => Some(1),
        _ => None,
    }
}

/// The text of `value`, from a source column of the type `of`, for a column of the type `kind`.
/// `None` if such a column cannot mean the same.
pub(super) fn of_source(value: &Value, of: Type, kind: &ColumnType) -> Option<String> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Some(match (kind, value) {
        (_, Value::Null) | (ColumnType::Boolean, Value::Bool(_)) => text,
        (ColumnType::String, _) => {
            let is_time = is_spelled_time(of, kind);
            let time = is_time.then(|| of_source(value, of, &ColumnType::Timestamp)).flatten();
            time.unwrap_or_else(|| format!("{text:?}"))
        }
        (ColumnType::Int | ColumnType::Long | ColumnType::Decimal(..), _) => number(&text)?,
        (ColumnType::Float, _) => f64::from(text.parse::<f32>().ok()?).to_string(),
        (ColumnType::Double, _) => text.parse::<f64>().ok()?.to_string(),
        (ColumnType::Uuid, _) => text.replace('-', "").to_ascii_lowercase(),
        (ColumnType::Binary | ColumnType::Fixed(_), _) => {
            format!("{:?}", text.trim_start_matches("base64:"))
        }
        (ColumnType::List(element), Value::Array(items)) => {
            list(items.iter().map(|item| of_source(item, of, &element.kind)))?
        }
        (ColumnType::Struct(fields), Value::Object(_)) => {
            list(fields.iter().map(|field| of_source(&value[&field.name], of, &field.kind)))?
        }
        (ColumnType::Time, Value::String(_)) => {
            microseconds(&format!("1970-01-01T{text}"))?.to_string()
        }
        (ColumnType::Date | ColumnType::Timestamp | ColumnType::Timestamptz, Value::String(_)) => {
            microseconds(text.trim())?.to_string()
        }
        (
            ColumnType::Date | ColumnType::Time | ColumnType::Timestamp | ColumnType::Timestamptz,
            _,
        ) => {
            let unit = unit_us(of).filter(|_| (of.id == TIME) == (*kind == ColumnType::Time))?;
            let us = i128::from(value.as_i64()?) * unit;
            if *kind == ColumnType::Date { us } else { finite(us) }.to_string()
        }
        _ => return None,
    })
}

/// The text of a number that only a `setting` such as `time(ms)` declares as a date or a time.
pub(super) fn of_declared(value: &Value, kind: &ColumnType, setting: &str) -> Option<String> {
    if let (ColumnType::List(element), Value::Array(items)) = (kind, value) {
        return list(items.iter().map(|item| of_declared(item, &element.kind, setting)));
    }
    let Value::Number(count) = value else { return value.is_null().then(|| value.to_string()) };
    let (whole, fraction) = count.as_str().split_once('.').unwrap_or((count.as_str(), ""));
    let billionths: i128 = format!("{whole}{fraction:0<9.9}").parse().ok()?;
    let in_us =
        |unit_ns: i64| Some(billionths.checked_mul(unit_ns.into())?.div_euclid(10_i128.pow(12)));

    let us = match (kind, setting.split(['(', ')']).nth(1)) {
        (_, Some("s")) => in_us(1_000_000_000),
        (_, Some("ms")) => in_us(1_000_000),
        (_, Some("ns")) => in_us(1),
        (_, Some("us")) | (ColumnType::Time, _) => in_us(1000),
        (ColumnType::Date, _) => in_us(86_400_000_000_000),
        (ColumnType::Timestamp | ColumnType::Timestamptz, _) => {
            let readings = || [1_000_000_000, 1_000_000, 1000, 1].into_iter().filter_map(in_us);
            let is_extreme =
                |us: &i128| EXTREME_DAYS.iter().any(|day| (us.div_euclid(DAY_US) - day).abs() <= 1);
            readings().find(is_extreme).or_else(|| readings().find(|us| us.abs() < INFERRED_US_MAX))
        }
        _ => None,
    };
    us.map(|us| us.to_string())
}

/// The text of `datum`, which a column of the type `kind` stores.
pub(super) fn of_stored(datum: &Datum, kind: &ColumnType) -> Option<String> {
    Some(match (datum, kind) {
        (Datum::Null, _) => "null".to_owned(),
        (Datum::Boolean(value), _) => value.to_string(),
        (Datum::Long(value), ColumnType::Int | ColumnType::Long) => number(&value.to_string())?,
        (Datum::Long(days), ColumnType::Date) => (i128::from(*days) * DAY_US).to_string(),
        (Datum::Long(us), _) => finite((*us).into()).to_string(),
        (Datum::Double(value), _) => value.to_string(),
        (Datum::Decimal(unscaled), ColumnType::Decimal(_, scale)) => {
            number(&format!("{unscaled}e-{scale}"))?
        }
        (Datum::Bytes(text), ColumnType::String) => {
            format!("{:?}", std::str::from_utf8(text).ok()?)
        }
        (Datum::Bytes(bytes), ColumnType::Uuid) => {
            format!("{:032x}", u128::from_be_bytes(*bytes.first_chunk()?))
        }
        (Datum::Bytes(bytes), _) => format!("{:?}", base64::encode(bytes)),
        (Datum::List(items), ColumnType::List(element)) => {
            list(items.iter().map(|it| of_stored(it, &element.kind)))?
        }
        (Datum::Struct(values), ColumnType::Struct(fields)) => {
            list(values.iter().zip(fields).map(|(value, field)| of_stored(value, &field.kind)))?
        }
        _ => return None,
    })
}

/// Whether a text column has the values of a source column of the type `of` in ISO 8601.
pub(super) fn is_spelled_time(of: Type, kind: &ColumnType) -> bool {
    *kind == ColumnType::String && matches!(of.id, DATE | TIMESTAMP)
}

/// Gives each infinite timestamp one count, whatever its unit was.
fn finite(us: i128) -> i128 {
    us.clamp((-i64::MAX).into(), i64::MAX.into())
}

fn list(items: impl Iterator<Item = Option<String>>) -> Option<String> {
    Some(format!("[{}]", items.collect::<Option<Vec<_>>>()?.join(",")))
}

/// A numeral as its significant digits and an exponent.
fn number(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or(("", mantissa), |rest| ("-", rest));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_end_matches('0');
    if digits.is_empty() {
        return Some("0".to_owned());
    }

    let shift = i64::try_from(whole.len()).ok()? - i64::try_from(digits.len()).ok()?;
    Some(format!(
        "{sign}{}e{}",
        digits.trim_start_matches('0'),
        shift.checked_add(exponent.parse().ok()?)?
    ))
}

/// Parses ISO 8601. `jiff::Timestamp` ends before the last day of 9999, and needs a zone.
fn microseconds(text: &str) -> Option<i128> {
    if let Some(sign @ ("" | "-")) = text.strip_suffix("infinity") {
        return Some(finite(if sign.is_empty() { i128::MAX } else { i128::MIN }));
    }
    let civil = || {
        let time: DateTime = text.trim_end_matches('Z').parse().ok()?;
        Some(time.duration_since(DateTime::constant(1970, 1, 1, 0, 0, 0, 0)).as_nanos())
    };
    let zoned = text.parse().ok().map(jiff::Timestamp::as_nanosecond);
    Some(zoned.or_else(civil)?.div_euclid(1000))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stored_value_equals_only_the_source_value_that_it_means() {
        let (date, time, bigint, numeric) = (1082, 1083, 20, 1700);
        for (value, id, kind, stored, is_equal) in [
            (json!(2), date, ColumnType::Timestamp, Datum::Long(172_800_000_000), true),
            (json!(2), date, ColumnType::Timestamp, Datum::Long(2_000_000), false),
            (json!(2), time, ColumnType::Timestamp, Datum::Long(2), false),
            (json!(2), bigint, ColumnType::Date, Datum::Long(2), false),
            (json!("-0.50"), numeric, ColumnType::Decimal(9, 4), Datum::Decimal(-5000), true),
            (json!("50"), numeric, ColumnType::Decimal(9, 4), Datum::Decimal(5000), false),
        ] {
            let expected = of_source(&value, Type { id, modifier: -1 }, &kind);
            assert_eq!(expected == of_stored(&stored, &kind), is_equal, "{value} {kind}");
        }
    }
}
