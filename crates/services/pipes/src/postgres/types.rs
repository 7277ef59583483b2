//! Converts between PostgreSQL values and Debezium's JSON encoding with
//! `decimal.handling.mode=string`.

use keld_schemas::{LogicalType, SourceColumnType, TimeUnit};
use keld_types::base64;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::date_conversion::{self, DAY_US};

pub(super) const BOOLEAN: u32 = 16;
pub(super) const BYTES: u32 = 17;
pub(super) const BIGINT: u32 = 20;
pub(super) const SMALLINT: u32 = 21;
pub(super) const INTEGER: u32 = 23;
pub(super) const TEXT: u32 = 25;
const OID: u32 = 26;
const JSON: u32 = 114;
pub(super) const REAL: u32 = 700;
pub(super) const DOUBLE: u32 = 701;
pub(super) const DATE: u32 = 1082;
pub(super) const TIME: u32 = 1083;
pub(super) const TIMESTAMP: u32 = 1114;
pub(super) const TIMESTAMP_WITH_ZONE: u32 = 1184;
pub(super) const INTERVAL: u32 = 1186;
pub(super) const TIME_WITH_ZONE: u32 = 1266;
pub(super) const NUMERIC: u32 = 1700;
pub(super) const UUID: u32 = 2950;
pub(super) const JSONB: u32 = 3802;

/// The lowest OID of a PostgreSQL type that is not built in, and may therefore be a domain.
const FIRST_CUSTOM: u32 = 10_000;

/// Element types, each with the OID of its array type.
pub(super) const ARRAYS: [(u32, u32); 16] = [
    (BOOLEAN, 1000),
    (BYTES, 1001),
    (SMALLINT, 1005),
    (INTEGER, 1007),
    (TEXT, 1009),
    (BIGINT, 1016),
    (REAL, 1021),
    (DOUBLE, 1022),
    (JSON, 199),
    (TIMESTAMP, 1115),
    (DATE, 1182),
    (TIME, 1183),
    (TIMESTAMP_WITH_ZONE, 1185),
    (NUMERIC, 1231),
    (UUID, 2951),
    (JSONB, 3807),
];

/// The two infinite values of PostgreSQL's `timestamp`, each with the number that Debezium encodes
/// it as in microseconds.
const INFINITE_US: [(&str, i64); 2] = [("infinity", i64::MAX), ("-infinity", i64::MIN)];

/// The two infinite values of PostgreSQL's `timestamp`, each with the number that Debezium encodes
/// it as in milliseconds. Older versions of Debezium use these numbers for microseconds too.
const INFINITE_MS: [(&str, i64); 2] =
    [("infinity", 9_223_372_036_825_200_000), ("-infinity", -9_223_372_036_832_400_000)];

/// The two infinite values of PostgreSQL's `date`, each with the number that Debezium encodes it
/// as. Both numbers are far outside PostgreSQL's range of dates.
const INFINITE_DATES: [(&str, i64); 2] =
    [("infinity", 2_146_033_979), ("-infinity", -2_147_472_691)];

/// The number that older versions of Debezium use for the `date` value `infinity`.
const OLD_INFINITE_DATE: [(&str, i64); 1] = [("infinity", -2_147_472_692)];

/// The PostgreSQL data type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Type {
    /// The type's OID.
    pub id: u32,
    /// The type modifier: the fractional-second precision for time types, or −1 if unspecified.
    pub modifier: i32,
}

impl Type {
    pub(crate) const TEXT: Self = Self::of(TEXT);

    pub(crate) const fn of(id: u32) -> Self {
        Self { id, modifier: -1 }
    }

    /// Whether PostgreSQL itself defines the type, so that it cannot be a domain.
    pub const fn is_built_in(self) -> bool {
        self.id < FIRST_CUSTOM
    }

    /// Whether Debezium encodes values of the type as a number of days, milliseconds or microseconds.
    pub fn is_temporal(self) -> bool {
        self.as_source().temporal_type().is_some()
    }

    /// The name that Debezium's schemas give a `date`, a `timestamp` or a `timestamptz`.
    pub fn debezium_time_name(self) -> Option<&'static str> {
        match self.id {
            DATE => Some("io.debezium.time.Date"),
            TIMESTAMP if self.unit_us() == 1 => Some("io.debezium.time.MicroTimestamp"),
            TIMESTAMP => Some("io.debezium.time.Timestamp"),
            TIMESTAMP_WITH_ZONE => Some("io.debezium.time.ZonedTimestamp"),
            _ => None,
        }
    }

    /// The precision and the scale of a `numeric(P,S)`. Returns `None` for a negative scale, for
    /// an unconstrained `numeric` and for other types.
    pub fn precision_and_scale(self) -> Option<(i64, i64)> {
        self.as_source().precision_and_scale()
    }

    /// Whether this is `interval`, which also stands for MySQL's `TIME`.
    pub fn is_interval(self) -> bool {
        self.id == INTERVAL
    }

    /// Whether this is `numeric`.
    pub fn is_numeric(self) -> bool {
        self.id == NUMERIC
    }

    /// The meaning of the count that change events have for a value or an array item.
    pub fn event_time(self) -> Option<LogicalType> {
        self.without_array().as_source().temporal_type()
    }

    /// Whether this is `bytea` or an array of it, which change events have in Base64.
    pub fn has_bytes(self) -> bool {
        self.without_array().id == BYTES
    }

    pub(crate) fn without_array(self) -> Self {
        let item = ARRAYS.iter().find(|(_, array)| *array == self.id);
        Self { id: item.map_or(self.id, |(item, _)| *item), ..self }
    }

    pub(super) fn as_source(self) -> SourceColumnType {
        SourceColumnType { id: self.id, modifier: self.modifier }
    }

    /// The value, in PostgreSQL's text format, that Debezium emits for a `NOT NULL` column which
    /// PostgreSQL did not send.
    pub(crate) fn placeholder(self) -> String {
        match self.id {
            BOOLEAN => "f",
            BIGINT | SMALLINT | INTEGER | OID | REAL | DOUBLE => "0",
            NUMERIC => {
                let scale = self.precision_and_scale().and_then(|it| usize::try_from(it.1).ok());
                let scale = scale.unwrap_or(0);
                return format!("{:.scale$}", 0.0);
            }
            DATE => "1970-01-01",
            TIME => "00:00:00",
            TIMESTAMP => "1970-01-01 00:00:00",
            // This one is already JSON text, because it has no fraction at any precision.
            TIMESTAMP_WITH_ZONE => "1970-01-01T00:00:00Z",
            BYTES => "\\x",
            _ if self.item().is_some() => "{}",
            _ => "",
        }
        .to_owned()
    }

    /// A value of this type as change events have it, from which a sink can infer a column's type.
    pub fn sample(self) -> Value {
        let text =
            if matches!(self.id, REAL | DOUBLE) { "0.5".to_owned() } else { self.placeholder() };
        self.value(&text).unwrap_or_else(|| text.into())
    }

    pub(crate) fn is_json(self) -> bool {
        matches!(self.id, JSON | JSONB)
    }

    /// Returns this type if it is built into PostgreSQL, and otherwise `text`, because a custom
    /// type may not exist in another database.
    pub fn portable(self) -> Self {
        if self.is_built_in() { self } else { Self::TEXT }
    }

    /// A type that holds every JSON value of the same kind as `value`, or `None` for null.
    pub(crate) fn of_json(value: &Value) -> Option<Self> {
        Some(Self::of(match value {
            Value::Null => return None,
            Value::Bool(_) => BOOLEAN,
            Value::Number(_) => NUMERIC,
            Value::String(_) => TEXT,
            Value::Array(_) | Value::Object(_) => JSONB,
        }))
    }

    /// The unit of Debezium's numeric encoding of this time or timestamp type, in microseconds.
    fn unit_us(self) -> i64 {
        if self.as_source().time_unit() == TimeUnit::Millis { 1000 } else { 1 }
    }

    /// The element type, if this is an array type that maps to a JSON array.
    fn item(self) -> Option<Self> {
        Some(Self::of(match self.id {
            1000 => BOOLEAN,
            1005 | 1007 | 1016 => BIGINT,
            1021 | 1022 => DOUBLE,
            // Arrays of `text`, `char`, `varchar`, `numeric` and `uuid`.
            1009 | 1014 | 1015 | 1231 | 2951 => TEXT,
            _ => return None,
        }))
    }

    /// Converts a value of this type from PostgreSQL's text format to JSON. Returns `None` if the
    /// caller should use the text unchanged as a JSON string.
    pub(crate) fn value(self, text: &str) -> Option<Value> {
        let count =
            |text: &str| Some(date_conversion::parse_us(text)?.div_euclid(self.unit_us()).into());
        match self.id {
            BOOLEAN => Some((text == "t").into()),
            BIGINT | SMALLINT | INTEGER | OID => text.parse::<i64>().ok().map(Value::from),
            REAL | DOUBLE => text.parse::<f64>().ok().filter(|it| it.is_finite()).map(Value::from),
            DATE => infinity(&INFINITE_DATES, text)
                .or_else(|| date_conversion::parse_days(text).map(Value::from)),
            TIME if text == "24:00:00" => count("1970-01-02 00:00:00"),
            TIME => count(&format!("1970-01-01 {text}")),
            TIMESTAMP => {
                let numbers = if self.unit_us() == 1 { &INFINITE_US } else { &INFINITE_MS };
                infinity(numbers, text).or_else(|| count(text))
            }
            // The connection's time zone is UTC.
            TIMESTAMP_WITH_ZONE => {
                let digits = usize::try_from(self.modifier).unwrap_or(6).min(6);
                date_conversion::to_iso(text, digits).map(Value::from)
            }
            BYTES => {
                let digits = text.strip_prefix("\\x")?;
                Some(base64::encode(&hex::decode(digits).ok()?).into())
            }
            _ => self.item()?.list(text),
        }
    }

    /// Parses an array such as `{1,NULL,"a \"b\""}`. Returns `None` for a multidimensional array.
    fn list(self, text: &str) -> Option<Value> {
        let mut letters = text.strip_prefix('{')?.chars();
        let (mut items, mut item) = (Vec::new(), String::new());
        let (mut is_within, mut is_quoted) = (false, false);
        while let Some(letter) = letters.next() {
            match letter {
                '\\' => item.push(letters.next()?),
                '"' => (is_within, is_quoted) = (!is_within, true),
                '{' if !is_within => return None,
                ',' | '}' if !is_within => {
                    match (&*item, is_quoted) {
                        ("", false) => {}
                        ("NULL", false) => items.push(Value::Null),
                        (text, _) => items.push(self.value(text).unwrap_or_else(|| text.into())),
                    }
                    (item, is_quoted) = (String::new(), false);
                }
                other => item.push(other),
            }
        }
        Some(items.into())
    }

    /// Converts a value of this column type from Debezium's encoding to JSON that PostgreSQL
    /// accepts as input. Returns `None` if no conversion applies.
    pub(crate) fn cell(self, value: &Value) -> Option<Value> {
        let us = || value.as_i64()?.checked_mul(self.unit_us());
        let infinite = |names: &[(&str, i64)]| {
            names.iter().find(|(_, number)| *value == *number).map(|(name, _)| Value::from(*name))
        };
        match self.id {
            DATE => infinite(&INFINITE_DATES)
                .or_else(|| infinite(&OLD_INFINITE_DATE))
                .or_else(|| date_conversion::format_date(value.as_i64()?, "").map(Value::from)),
            TIME if us() == Some(DAY_US) => Some("24:00:00".into()),
            TIME => date_conversion::format_time(us()?).map(Value::from),
            INTERVAL => Some(format!("{} microseconds", value.as_i64()?).into()),
            TIMESTAMP => infinite(&INFINITE_US).or_else(|| infinite(&INFINITE_MS)).or_else(|| {
                let time = format!(" {}", date_conversion::format_time(us()?.rem_euclid(DAY_US))?);
                date_conversion::format_date(us()?.div_euclid(DAY_US), &time).map(Value::from)
            }),
            TIMESTAMP_WITH_ZONE => date_conversion::from_iso(value.as_str()?).map(Value::from),
            // The sink casts a document from its text, which keeps `null` and the formatting.
            JSON | JSONB => match value {
                Value::Null => None,
                Value::String(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => None,
                other => Some(other.to_string().into()),
            },
            BYTES => {
                let bytes = base64::decode_lenient(value.as_str()?)?;
                Some(format!("\\x{}", hex::encode(bytes)).into())
            }
            _ => {
                let (id, _) = ARRAYS.iter().find(|(_, array)| *array == self.id)?;
                let element = Self { id: *id, ..self };
                let cell = |item: &Value| match element.is_json() {
                    true => item.as_str().and_then(|text| text.parse().ok()),
                    false => element.cell(item),
                };
                let items = value.as_array()?.iter();
                Some(items.map(|item| cell(item).unwrap_or_else(|| item.clone())).collect())
            }
        }
    }
}

/// Returns Debezium's number for `text` if that is `infinity` or `-infinity`, looked up in the
/// table `numbers`.
fn infinity(numbers: &[(&str, i64)], text: &str) -> Option<Value> {
    numbers.iter().find(|(name, _)| *name == text).map(|(_, number)| (*number).into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_have_the_types_that_debezium_gives_them() {
        for (id, text, expected) in [
            (BOOLEAN, "t", json!(true)),
            (BIGINT, "-5", json!(-5)),
            (DOUBLE, "1.5", json!(1.5)),
            (DOUBLE, "NaN", json!("NaN")),
            (1700, "19.90", json!("19.90")),
            (TIMESTAMP_WITH_ZONE, "1970-01-01 00:00:01.5+00", json!("1970-01-01T00:00:01.500000Z")),
            (DATE, "infinity", json!(2_146_033_979)),
            (TIMESTAMP_WITH_ZONE, "infinity", json!("infinity")),
            (1007, "{}", json!([])),
            (1007, "{1,NULL}", json!([1, null])),
            (1007, "{{1},{2}}", json!("{{1},{2}}")),
            (1009, r#"{a,"","NULL","{b,\"c\\}"}"#, json!(["a", "", "NULL", "{b,\"c\\}"])),
        ] {
            let value = Type::of(id).value(text).unwrap_or_else(|| text.into());
            assert_eq!(value, expected, "{id} {text}");
        }
    }

    #[test]
    fn zoned_timestamps_outside_four_digit_years_have_a_sign() {
        let of = Type { id: TIMESTAMP_WITH_ZONE, modifier: 0 };
        for (text, iso, input) in [
            ("0044-03-15 12:00:00+00 BC", "-0043-03-15T12:00:00Z", "0044-03-15T12:00:00Z BC"),
            ("0001-03-15 12:00:00+00 BC", "0000-03-15T12:00:00Z", "0001-03-15T12:00:00Z BC"),
            ("10000-01-01 00:00:00+00", "+10000-01-01T00:00:00Z", "10000-01-01T00:00:00Z"),
        ] {
            assert_eq!(of.value(text), Some(iso.into()));
            assert_eq!(of.cell(&iso.into()), Some(input.into()));
        }
        assert_eq!(of.cell(&"-infinity".into()), None);
    }

    #[test]
    fn dates_times_and_bytea_round_trip_including_extreme_years() {
        for (id, modifier, text, value) in [
            (DATE, -1, "9999-12-31", json!(2_932_896)),
            (DATE, -1, "0001-01-01", json!(-719_162)),
            (DATE, -1, "0001-12-31 BC", json!(-719_163)),
            (DATE, -1, "5874897-12-31", json!(2_145_042_905)),
            (DATE, -1, "-infinity", json!(-2_147_472_691)),
            (TIMESTAMP, 3, "10000-01-01 00:00:00.000", json!(253_402_300_800_000_i64)),
            (TIMESTAMP, 3, "0001-12-31 23:59:59.000 BC", json!(-62_135_596_801_000_i64)),
            (TIMESTAMP, -1, "-infinity", json!(i64::MIN)),
            (TIMESTAMP, 3, "infinity", json!(9_223_372_036_825_200_000_i64)),
            (TIME, 0, "24:00:00", json!(86_400_000)),
            (TIME, -1, "00:00:01.000002", json!(1_000_002)),
            (TIMESTAMP, -1, "1969-12-31 23:59:58.500", json!(-1_500_000)),
            (TIMESTAMP, 3, "9999-12-31 23:59:59.999", json!(253_402_300_799_999_i64)),
            (BYTES, -1, "\\x6869", json!("aGk=")),
        ] {
            let of = Type { id, modifier };
            assert_eq!(of.value(text).as_ref(), Some(&value), "{text}");
            assert_eq!(of.cell(&value), Some(text.into()));
        }
        for (id, older) in [(DATE, -2_147_472_692), (TIMESTAMP, 9_223_372_036_825_200_000_i64)] {
            assert_eq!(Type::of(id).cell(&older.into()), Some("infinity".into()));
        }
    }
}
