//! Keeps values exact on their way into a PostgreSQL column: converts Avro's logical types, finds
//! values that a column would round, and widens columns.

use bigdecimal::BigDecimal;
use keld_schemas::{Leaf, LogicalType, Node, Readable};
use keld_types::base64;
use serde_json::Value;

use super::date_conversion::DAY_US;
use super::types::{
    ARRAYS, BIGINT, BYTES, DATE, DOUBLE, INTEGER, INTERVAL, NUMERIC, REAL, SMALLINT, TEXT, TIME,
    TIME_WITH_ZONE, TIMESTAMP, TIMESTAMP_WITH_ZONE, Type, UUID,
};

const CHAR: u32 = 1042;
const VARCHAR: u32 = 1043;

/// The number of fractional digits of a time without a declared precision.
const TIME_DIGITS_MAX: i32 = 6;

/// The number of significant digits that identifies any double.
const DOUBLE_DIGITS_MAX: usize = 17;

/// The amount by which the modifier of a `varchar` exceeds its length.
const LENGTH_HEADER: i32 = 4;

impl Type {
    /// Whether this is a date, a time or a timestamp, with or without a time zone.
    pub(crate) fn is_time(self) -> bool {
        self.is_temporal() || self.id == TIMESTAMP_WITH_ZONE
    }

    /// Converts a typed value to the form that [`Self::cell`] expects for this column type. Returns
    /// `None` if the column takes the value as it is, such as a timestamp in a `bigint`.
    pub(crate) fn convert_logical(self, node: Node<'_>) -> Option<Value> {
        if node.value.is_array() && node.types.has_leaves() {
            let element = ARRAYS.iter().find(|(_, array)| *array == self.id);
            let element = element.map_or(self, |(id, _)| Self::of(*id));
            let convert = |item: Node<'_>| {
                element.convert_logical(item).unwrap_or_else(|| item.value.clone())
            };
            return Some(node.items().map(convert).collect());
        }

        let text = match node.types.leaf() {
            None if self.is_time() => return Self::time_text(Node::untyped(node.value)),
            None => {
                return node
                    .types
                    .has(Leaf::is_binary_decimal)
                    .then(|| node.to_readable(Readable::Decimals));
            }
            Some(Leaf::Bytes(_) | Leaf::Decimal { .. }) if self.id == BYTES => {
                base64::encode(&node.bytes()?)
            }
            Some(Leaf::Bytes(_)) if self.id == UUID => {
                format!("{:032x}", u128::from_be_bytes(node.bytes()?.try_into().ok()?))
            }
            Some(leaf) if leaf.is_binary_decimal() => node.decimal()?,
            Some(Leaf::DurationCount(_)) if self.is_interval() || self.is_time() => {
                let us = i64::try_from(node.duration()?.nanos.div_euclid(1000)).ok()?;
                return Self::span_text(us, self.id == TIME);
            }
            Some(_) if !self.is_time() && !self.is_interval() => return None,
            Some(_) => return Self::time_text(node),
        };
        Some(text.into())
    }

    /// The text of a date or a time, whatever its unit.
    pub(crate) fn time_text(node: Node<'_>) -> Option<Value> {
        if node.types.leaf().and_then(Leaf::time_type) == Some(LogicalType::Date) {
            return Self::of(DATE).cell(node.value);
        }

        // Debezium's numbers for infinity are the extremes, or overflow.
        let time = node.time()?;
        let count = node.value.as_i64();
        let extreme = count.filter(|it| [i64::MIN, i64::MAX].contains(it));
        let us = extreme.or(time.nanos.div_euclid(1000).try_into().ok()).or(count)?;
        match time.of.is_time_of_day() {
            true => Self::span_text(us, true),
            false => Self::of(TIMESTAMP).cell(&us.into()),
        }
    }

    /// The text of `us` microseconds: a time of day if `prefers_time` and it is within a day, and else
    /// an interval. PostgreSQL rejects an interval's text for a time, which would wrap at midnight.
    fn span_text(us: i64, prefers_time: bool) -> Option<Value> {
        let is_time = prefers_time && (0..=DAY_US).contains(&us);
        Self::of(if is_time { TIME } else { INTERVAL }).cell(&us.into())
    }

    /// Whether this is `text`, `varchar` or `char`.
    pub(crate) fn is_text(self) -> bool {
        matches!(self.id, TEXT | VARCHAR | CHAR)
    }

    /// The type in which PostgreSQL must parse the values of this one, if that is another.
    pub(crate) fn input_type(self) -> Option<&'static str> {
        match self.without_array().id {
            _ if self.is_json() => Some("text"),
            // `timestamp` would ignore an offset. The connection's time zone is UTC.
            TIMESTAMP if self.id == TIMESTAMP => Some("timestamptz"),
            TIMESTAMP => Some("timestamptz[]"),
            _ => None,
        }
    }

    /// Whether PostgreSQL would accept `cell`, a result of [`Self::cell`], but store another value:
    /// a rounded one, or one without its date, its time or its offset.
    pub(crate) fn rounds(self, cell: &Value) -> bool {
        let text = match cell {
            Value::Array(items) => {
                let element = self.without_array();
                return items.iter().any(|item| element.rounds(item));
            }
            Value::String(text) => text.as_str(),
            Value::Number(number) => number.as_str(),
            _ => return false,
        };

        match self.id {
            NUMERIC => {
                self.precision_and_scale().is_some_and(|(_, scale)| exceeds_scale(text, scale))
            }
            REAL => text.parse::<f32>().is_ok_and(|it| is_other_number(text, it, it.into())),
            DOUBLE => text.parse::<f64>().is_ok_and(|it| is_other_number(text, it, it)),
            VARCHAR => usize::try_from(self.modifier - LENGTH_HEADER).is_ok_and(|length| {
                text.len() > length
                    && text.chars().count() > length
                    && text.chars().skip(length).all(|letter| letter == ' ')
            }),
            DATE | TIME | TIME_WITH_ZONE | TIMESTAMP | TIMESTAMP_WITH_ZONE => {
                split_time(text).is_some_and(|parts| self.cuts_time(parts))
            }
            _ => false,
        }
    }

    /// Whether this time type loses one of the parts of a [`split_time`].
    fn cuts_time(self, [date, time, zone]: [&str; 3]) -> bool {
        let has_digits = |text: &str| text.bytes().any(|digit| matches!(digit, b'1'..=b'9'));
        let fraction = time.split_once('.').map_or("", |(_, fraction)| fraction);
        let kept = usize::try_from(self.time_digits()).unwrap_or_default();
        let is_rounded = fraction.get(kept..).is_some_and(has_digits);

        let zone = zone.trim_start_matches([' ', '+', '-', '0', ':']);
        let is_utc = ["", "Z", "UTC", "AM", "PM"].iter().any(|it| it.eq_ignore_ascii_case(zone));
        match self.id {
            DATE => has_digits(time) && !date.ends_with(['+', '-']),
            TIME => is_rounded || has_digits(date) || !is_utc,
            TIME_WITH_ZONE => is_rounded || has_digits(date),
            _ => is_rounded,
        }
    }

    /// Whether [`Self::convert_logical`] drops digits of `node`, because PostgreSQL's times have
    /// microseconds. The JSON parser's depth limit bounds the recursion.
    pub(crate) fn drops_nanoseconds(self, node: Node<'_>) -> bool {
        if node.value.is_array() {
            let element = ARRAYS.iter().find(|(_, array)| *array == self.id);
            return element.is_some_and(|(id, _)| {
                node.items().any(|item| Self::of(*id).drops_nanoseconds(item))
            });
        }

        // The extremes stand for infinity.
        (self.is_time() || self.is_interval())
            && node.types.leaf().is_some()
            && !matches!(node.value.as_i64(), Some(i64::MIN | i64::MAX))
            && node.time().or_else(|| node.duration()).is_some_and(|it| it.nanos % 1000 != 0)
    }

    /// Whether a column of this type would take `value`, as change events have it for the type
    /// `source`, for something else. Events have times as numbers, and bytes in Base64.
    pub(crate) fn misreads(self, source: Self, value: &Value) -> bool {
        let is_time = |of: Self| of.is_time() || of.is_interval();
        match value {
            _ if self.id == source.id || !self.is_built_in() => false,
            Value::Number(_) if source.is_interval() => false,
            Value::Number(_) => is_time(self) != is_time(source),
            Value::String(_) => self.id == BYTES || source.id == BYTES,
            _ => false,
        }
    }

    /// Whether only a schema gives a field this type, and it has a narrower one of the same kind.
    pub fn is_declared_size(self) -> bool {
        matches!(self.id, INTEGER | BIGINT | DOUBLE | TIME | TIMESTAMP | TIMESTAMP_WITH_ZONE)
    }

    /// Whether this type differs from `other`, and holds all of its values unchanged.
    pub fn is_wider_than(self, other: Self) -> bool {
        match (other.id, self.id) {
            _ if self == other => false,
            (SMALLINT, INTEGER | BIGINT) | (INTEGER, BIGINT) | (REAL, DOUBLE) => true,
            (VARCHAR, TEXT) => true,
            (SMALLINT | INTEGER | BIGINT | NUMERIC, NUMERIC) if self.modifier < 0 => true,
            (NUMERIC, NUMERIC) => {
                let sizes = self.precision_and_scale().zip(other.precision_and_scale());
                sizes.is_some_and(|(new, old)| new.1 >= old.1 && new.0 - new.1 >= old.0 - old.1)
            }
            (VARCHAR, VARCHAR) => {
                other.modifier >= 0 && (self.modifier < 0 || self.modifier > other.modifier)
            }
            (TIME | TIMESTAMP | TIMESTAMP_WITH_ZONE, id) if id == other.id => {
                self.time_digits() > other.time_digits()
            }
            _ => false,
        }
    }

    fn time_digits(self) -> i32 {
        if self.modifier < 0 { TIME_DIGITS_MAX } else { self.modifier }
    }
}

/// Whether the number `text` has more than `scale` significant fractional digits.
fn exceeds_scale(text: &str, scale: i64) -> bool {
    let written = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let may_exceed = text.contains(['e', 'E']) || i64::try_from(written).is_ok_and(|it| it > scale);
    may_exceed
        && text
            .parse::<BigDecimal>()
            .is_ok_and(|it| it.normalized().fractional_digit_count() > scale)
}

/// Whether `text` is no spelling of the nearest float, which is `stored` and has the value `exact`.
/// Programs print a float with the fewest digits that identify it, or with a fixed number of them.
fn is_other_number(text: &str, stored: impl ToString, exact: f64) -> bool {
    let shortest = stored.to_string();
    if shortest == text || !exact.is_finite() {
        return false;
    }

    let Ok(number) = text.parse::<BigDecimal>().map(|it| it.normalized()) else { return false };
    let digits = usize::try_from(number.digits()).unwrap_or(usize::MAX);
    let fixed = format!("{exact:.*e}", digits.clamp(1, DOUBLE_DIGITS_MAX) - 1);
    [shortest, fixed].iter().all(|it| it.parse::<BigDecimal>().is_ok_and(|it| it != number))
}

/// Splits `text` into what precedes its time of day, that time, and what follows it.
fn split_time(text: &str) -> Option<[&str; 3]> {
    let (before, _) = text.split_once(':')?;
    let (date, rest) = text.split_at(before.trim_end_matches(|it: char| it.is_ascii_digit()).len());
    let zone = rest.trim_start_matches(|it: char| it.is_ascii_digit() || it == ':' || it == '.');
    Some([date, &rest[..rest.len() - zone.len()], zone])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use keld_schemas::{BinaryForm, TimeUnit, TypeTree};

    const NUMERIC_10_2: Type = Type { id: NUMERIC, modifier: 655_366 };

    #[test]
    fn a_logical_type_is_converted_only_for_a_column_that_needs_it() {
        let millis = Leaf::Count(LogicalType::Timestamp(TimeUnit::Millis));
        let form = BinaryForm::Latin1;
        for (id, leaf, value, expected) in [
            (TIMESTAMP, millis, json!(1500), Some(json!("1970-01-01 00:00:01.500"))),
            (BIGINT, millis, json!(1500), None),
            (1115, millis, json!([0, null]), Some(json!(["1970-01-01 00:00:00.000", null]))),
            (NUMERIC, Leaf::decimal(2, form), json!("\u{ff}\0"), Some(json!("-2.56"))),
            (BYTES, Leaf::Bytes(form), json!("h\u{ff}"), Some(json!("aP8="))),
            (TEXT, Leaf::Bytes(form), json!("hi"), None),
        ] {
            let leaf = TypeTree::Leaf(leaf);
            let types = if value.is_array() { TypeTree::array([leaf]) } else { leaf };
            let node = Node { value: &value, types: &types };
            assert_eq!(Type::of(id).convert_logical(node), expected, "{id} {value}");
        }
    }

    #[test]
    fn a_duration_has_its_own_unit_in_any_column() {
        let types = TypeTree::Leaf(Leaf::DurationCount(TimeUnit::Nanos));
        let node = Node { value: &json!(2_000_000), types: &types };
        assert_eq!(Type::of(1186).convert_logical(node), Some(json!("2000 microseconds")));
        assert_eq!(
            Type { id: TIME, modifier: 3 }.convert_logical(node),
            Some(json!("00:00:00.002"))
        );
    }

    #[test]
    fn a_time_keeps_its_unit_in_an_interval_and_does_not_wrap() {
        let convert = |id: u32, of: LogicalType, count: i64| {
            let types = TypeTree::Leaf(Leaf::Count(of));
            Type::of(id).convert_logical(Node { value: &count.into(), types: &types })
        };
        let [millis, micros] = [TimeUnit::Millis, TimeUnit::Micros].map(LogicalType::Time);
        assert_eq!(convert(INTERVAL, millis, 45_000_000), Some(json!("12:30:00.000")));
        assert_eq!(convert(INTERVAL, LogicalType::Date, 20_454), Some(json!("2026-01-01")));
        assert_eq!(convert(TIME, micros, 90_000_000_000), Some(json!("90000000000 microseconds")));
        assert_eq!(convert(TIME, millis, -1), Some(json!("-1000 microseconds")));
    }

    #[test]
    fn a_column_of_another_kind_loses_a_part() {
        let noon = json!("2026-01-01 12:30:00.000");
        for (id, whole, cut) in [
            (DATE, json!("2026-01-01 00:00:00.000"), noon.clone()),
            (DATE, json!("0044-03-15 BC"), json!("0044-03-15 12:30:00.000 BC")),
            (DATE, json!("2026-01-01T00:00:00+02:00"), json!("2026-01-01T10:00Z")),
            (TIME, json!("12:30:00.000"), noon.clone()),
            (TIME, json!("12:30+00:00"), json!("12:30+02:00")),
            (DOUBLE, json!("0.10000000000000001"), json!(9_007_199_254_740_993_i64)),
            (REAL, json!("0.10000000149011612"), json!(16_777_217)),
            (1182, json!(["2026-01-01", null]), json!(["2026-01-01", noon])),
            (DOUBLE, json!("19.990"), json!("12345678901234567890.12")),
        ] {
            assert!(!Type::of(id).rounds(&whole), "{whole}");
            assert!(Type::of(id).rounds(&cut), "{cut}");
        }
    }

    #[test]
    fn only_significant_digits_count_as_rounded() {
        let millis = Type { id: TIMESTAMP, modifier: 3 };
        for (of, exact, rounded) in [
            (NUMERIC_10_2, json!("1.2300"), json!("1.2345")),
            (NUMERIC_10_2, json!("NaN"), json!(0.001)),
            (NUMERIC_10_2, json!("1.234e1"), json!("1e-3")),
            (Type { id: VARCHAR, modifier: 6 }, json!("é "), json!("ab ")),
            (Type::of(REAL), json!(0.1), json!(0.123_456_789_012)),
            (millis, json!("2026-01-01 00:00:00.123000"), json!("2026-01-01 00:00:00.123400")),
        ] {
            assert!(!of.rounds(&exact) && of.rounds(&rounded), "{of:?}");
        }
    }

    #[test]
    fn a_wider_type_loses_no_digit_on_either_side() {
        let numeric =
            |precision: i32, scale| Type { id: NUMERIC, modifier: (precision << 16) + scale + 4 };
        assert!(numeric(12, 4).is_wider_than(NUMERIC_10_2));
        assert!(!numeric(10, 4).is_wider_than(NUMERIC_10_2));
        assert!(!NUMERIC_10_2.is_wider_than(Type::of(NUMERIC)));
        assert!(!Type::of(INTEGER).is_wider_than(Type::of(BIGINT)));
    }
}
