//! Converts between PostgreSQL values and Debezium's JSON encoding with
//! `decimal.handling.mode=string`.

use jiff::civil::DateTime;
use keld_types::base64;
use serde_json::Value;

use crate::time;

const BOOLEAN: u32 = 16;
const BYTES: u32 = 17;
const BIGINT: u32 = 20;
const SMALLINT: u32 = 21;
const INTEGER: u32 = 23;
const TEXT: u32 = 25;
const OID: u32 = 26;
const JSON: u32 = 114;
const REAL: u32 = 700;
const DOUBLE: u32 = 701;
const DATE: u32 = 1082;
const TIME: u32 = 1083;
const TIMESTAMP: u32 = 1114;
const TIMESTAMP_WITH_ZONE: u32 = 1184;
const INTERVAL: u32 = 1186;
const JSONB: u32 = 3802;

/// The lowest OID of a PostgreSQL type that is not built in, and may therefore be a domain.
const FIRST_CUSTOM: u32 = 10_000;

const DAY_US: i64 = 86_400_000_000;

/// The two infinite values of PostgreSQL's `timestamp`, each with the number that Debezium encodes
/// it as in any time unit.
const INFINITIES: [(&str, i64); 2] =
    [("infinity", 9_223_372_036_825_200_000), ("-infinity", -9_223_372_036_832_400_000)];

/// The Gregorian calendar repeats every 400 years, which have this many microseconds.
const CYCLE_US: i64 = 146_097 * DAY_US;

/// The PostgreSQL data type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Type {
    /// The type's OID.
    pub id: u32,
    /// The type modifier: the fractional-second precision for time types, or −1 if unspecified.
    pub modifier: i32,
}

impl Type {
    pub(crate) const fn of(id: u32) -> Self {
        Self { id, modifier: -1 }
    }

    /// Whether PostgreSQL itself defines the type, so that it cannot be a domain.
    pub const fn is_built_in(self) -> bool {
        self.id < FIRST_CUSTOM
    }

    /// The unit of Debezium's numeric encoding of this date or time type, in microseconds.
    fn unit_us(self) -> i64 {
        match (self.id, self.modifier) {
            (DATE, _) => DAY_US,
            (_, 0..=3) => 1000,
            _ => 1,
        }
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
        let count = |text: &str| Some(parse_us(text)?.div_euclid(self.unit_us()).into());
        match self.id {
            BOOLEAN => Some((text == "t").into()),
            BIGINT | SMALLINT | INTEGER | OID => text.parse::<i64>().ok().map(Value::from),
            REAL | DOUBLE => text.parse::<f64>().ok().filter(|it| it.is_finite()).map(Value::from),
            DATE => match text.strip_suffix(" BC") {
                Some(date) => count(&format!("{date} 00:00:00 BC")),
                None => count(&format!("{text} 00:00:00")),
            },
            TIME if text == "24:00:00" => count("1970-01-02 00:00:00"),
            TIME => count(&format!("1970-01-01 {text}")),
            TIMESTAMP => match INFINITIES.iter().find(|(name, _)| *name == text) {
                Some((_, number)) => Some((*number).into()),
                None => count(text),
            },
            TIMESTAMP_WITH_ZONE => {
                // The connection's time zone is UTC.
                let text = text.strip_suffix("+00")?.replacen(' ', "T", 1);
                let (seconds, fraction) = text.split_once('.').unwrap_or((&text, ""));
                let digits = usize::try_from(self.modifier).unwrap_or(6).min(6);
                let point = if digits == 0 { "" } else { "." };
                Some(format!("{seconds}{point}{fraction:0<digits$}Z").into())
            }
            BYTES => {
                let digits = text.strip_prefix("\\x")?;
                let pair = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
                let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(pair).collect();
                Some(base64::encode(&bytes?).into())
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
        let moment = || time::civil_of_us(value.as_i64()?.checked_mul(self.unit_us())?);
        match self.id {
            DATE => Some(format_moment(moment()?, "").into()),
            TIME if value.as_i64() == Some(DAY_US / self.unit_us()) => Some("24:00:00".into()),
            INTERVAL => Some(format!("{} microseconds", value.as_i64()?).into()),
            TIME => Some(time::time_of_day(moment()?).into()),
            TIMESTAMP => match INFINITIES.iter().find(|(_, number)| *value == *number) {
                Some((name, _)) => Some((*name).into()),
                None => moment()
                    .map(|it| format_moment(it, &format!(" {}", time::time_of_day(it))).into()),
            },
            JSON | JSONB => serde_json::from_str(value.as_str()?).ok(),
            BYTES => {
                let bytes = base64::decode_lenient(value.as_str()?)?;
                let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                Some(format!("\\x{digits}").into())
            }
            _ => None,
        }
    }
}

/// Parses a timestamp without a zone, which may end in ` BC`, into microseconds.
fn parse_us(text: &str) -> Option<i64> {
    let Some(text) = text.strip_suffix(" BC") else { return time::us_of_text(text) };
    // 1 BC is the year 0. PostgreSQL starts in 4713 BC, so 12 cycles later every year is positive.
    let (year, rest) = text.split_once('-')?;
    let shifted = 12 * 400 + 1 - i32::from(year.parse::<u16>().ok()?);
    Some(time::us_of_text(&format!("{shifted:04}-{rest}"))? - 12 * CYCLE_US)
}

/// Formats the date of `moment` followed by the text `time`, as PostgreSQL does. Appends ` BC` for
/// years before 1.
fn format_moment(moment: DateTime, time: &str) -> String {
    let (year, era) =
        if moment.year() > 0 { (moment.year(), "") } else { (1 - moment.year(), " BC") };
    format!("{year:04}-{:02}-{:02}{time}{era}", moment.month(), moment.day())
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
            (DATE, "infinity", json!("infinity")),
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
    fn times_of_any_year_and_bytes_come_back_as_they_were() {
        for (id, modifier, text, value) in [
            (DATE, -1, "9999-12-31", json!(2_932_896)),
            (DATE, -1, "0001-01-01", json!(-719_162)),
            (DATE, -1, "0001-12-31 BC", json!(-719_163)),
            (TIMESTAMP, 3, "0001-12-31 23:59:59.000 BC", json!(-62_135_596_801_000_i64)),
            (TIMESTAMP, -1, "infinity", json!(9_223_372_036_825_200_000_i64)),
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
    }
}
