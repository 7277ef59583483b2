//! Typed values, and their exact conversion from JSON.

use bytes::Bytes;
use jiff::SignedDuration;
use jiff::civil::DateTime;
use keld_pipes::timestamps;
use keld_schemas::{
    BinaryForm, DataType, Leaf, LogicalType, Node, Origin, TimeUnit, TimeValue, TypeTree,
    UnlikelyTime,
};
use keld_types::base64;
use serde_json::{Map, Number, Value};

use crate::column_types::TypeRules;
use crate::decimal;
use crate::iceberg_schema::{ColumnType, Field};

pub(crate) const DAY_US: i64 = 86_400_000_000;
const DAY_NS: i128 = 86_400_000_000_000;
const SECOND_NS: i64 = 1_000_000_000;

/// The timestamp that DuckDB reads as `infinity`. Its negation is `-infinity`.
const INFINITE_US: i64 = i64::MAX;

/// The counts of milliseconds that change events have for PostgreSQL's infinite timestamps.
const INFINITE_MS: [i64; 2] = [9_223_372_036_825_200_000, -9_223_372_036_832_400_000];

/// A value of a column. Types that Iceberg can promote to each other share a variant.
#[derive(Clone, PartialEq, PartialOrd, Debug, Default)]
pub(crate) enum Datum {
    #[default]
    Null,
    Boolean(bool),
    /// An `int`, a `long`, a date in days, or a time in microseconds.
    Long(i64),
    Double(f64),
    /// The unscaled value of a decimal.
    Decimal(i128),
    /// A string, a UUID or binary data.
    Bytes(Bytes),
    Struct(Vec<Datum>),
    /// A list, or a map as structs of key and value.
    List(Vec<Datum>),
}

impl Datum {
    pub(crate) fn text(text: &str) -> Self {
        Self::Bytes(Bytes::copy_from_slice(text.as_bytes()))
    }

    pub(crate) fn as_long(&self) -> Option<i64> {
        if let Self::Long(value) = self { Some(*value) } else { None }
    }

    pub(crate) fn as_bytes(&self) -> Option<&[u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }

    /// Converts a JSON value to a value of the column type `kind`. Returns `None` if that type
    /// cannot store it exactly. Sets `is_partial` if a JSON object has fields that the
    /// corresponding struct type lacks.
    pub(crate) fn of_node(
        node: Node<'_>,
        kind: &ColumnType,
        rules: TypeRules,
        is_partial: &mut bool,
    ) -> Option<Self> {
        let Node { value, types } = node;
        let mut child = |node: Node<'_>, field: &Field| {
            let datum = Self::of_node(node, &field.kind, rules, is_partial)?;
            (!field.is_required || datum != Self::Null).then_some(datum)
        };
        match (kind, value) {
            (_, Value::Null) => Some(Self::Null),
            (ColumnType::List(element), Value::Array(_)) => {
                node.items().map(|item| child(item, element)).collect::<Option<_>>().map(Self::List)
            }
            (ColumnType::Map(pair), Value::Object(entries)) => {
                let entry = |(key, value): (&String, &Value)| {
                    let value = child(Node { value, types: types.field(key) }, &pair[1])?;
                    let key = match pair[0].kind {
                        ColumnType::String => Self::text(key),
                        ref kind => primitive(Node::untyped(&key.parse().ok()?), kind, rules)?,
                    };
                    Some(Self::Struct(vec![key, value]))
                };
                entries.iter().map(entry).collect::<Option<_>>().map(Self::List)
            }
            (ColumnType::Struct(fields), Value::Object(values)) => {
                let field = |field: &Field| {
                    child(node.field(&field.name).unwrap_or(Node::untyped(&Value::Null)), field)
                };
                let stored: Vec<Self> = fields.iter().map(field).collect::<Option<_>>()?;
                let count = stored.iter().filter(|datum| **datum != Self::Null).count();
                *is_partial |= count < values.values().filter(|value| !value.is_null()).count();
                Some(Self::Struct(stored))
            }
            _ => primitive(node, kind, rules),
        }
    }

    /// Converts a stored value from its column's `old` type to the `new` type. Returns `None` if
    /// `new` cannot represent the value exactly.
    pub(crate) fn cast(self, old: &ColumnType, new: &ColumnType) -> Option<Self> {
        let cast_all = |values: Vec<Self>| {
            let pairs = old.children().iter().zip(new.children());
            let values = values.into_iter().zip(pairs);
            let values = values.map(|(value, (old, new))| value.cast(&old.kind, &new.kind));
            let mut values: Vec<Self> = values.collect::<Option<_>>()?;
            values.resize(new.children().len(), Self::Null);
            Some(Self::Struct(values))
        };
        match (self, old, new) {
            (value, ..) if old == new => Some(value),
            (Self::Struct(values), _, ColumnType::Struct(_)) => cast_all(values),
            (Self::List(items), ColumnType::List(old), ColumnType::List(new)) => {
                let items = items.into_iter().map(|item| item.cast(&old.kind, &new.kind));
                items.collect::<Option<_>>().map(Self::List)
            }
            (Self::List(entries), _, ColumnType::Map(_)) => {
                let entry =
                    |entry| if let Self::Struct(pair) = entry { cast_all(pair) } else { None };
                entries.into_iter().map(entry).collect::<Option<_>>().map(Self::List)
            }
            // PostgreSQL's infinite dates saturate to its infinite timestamps.
            (
                Self::Long(days),
                ColumnType::Date,
                ColumnType::Timestamp | ColumnType::Timestamptz,
            ) => Some(Self::Long(days.saturating_mul(DAY_US).max(-INFINITE_US))),
            (value, ..) => {
                let json = value.to_json(old)?;
                Self::of_node(Node::untyped(&json), new, TypeRules::default(), &mut false)
            }
        }
    }

    /// The value as JSON, for the types that [`has_json_form`] accepts.
    fn to_json(&self, kind: &ColumnType) -> Option<Value> {
        Some(match (self, kind) {
            (Self::Null, _) => Value::Null,
            (Self::Boolean(value), _) => (*value).into(),
            (Self::Long(value), ColumnType::Int | ColumnType::Long) => (*value).into(),
            (Self::Long(count), _) => time_text(*count, kind).into(),
            (Self::Double(value), _) if !value.is_finite() => {
                value.to_string().replace("inf", "Infinity").into()
            }
            (Self::Double(value), ColumnType::Float) => (*value as f32).into(),
            (Self::Double(value), _) => (*value).into(),
            (Self::Decimal(value), ColumnType::Decimal(_, scale)) => {
                Value::Number(decimal::text(*value, *scale).parse().ok()?)
            }
            (Self::Bytes(bytes), ColumnType::String) => std::str::from_utf8(bytes).ok()?.into(),
            (Self::List(items), ColumnType::List(element)) => {
                items.iter().map(|item| item.to_json(&element.kind)).collect::<Option<_>>()?
            }
            (Self::List(entries), ColumnType::Map(pair)) => {
                let entry = |entry: &Self| {
                    let Self::Struct(entry) = entry else { return None };
                    let key = std::str::from_utf8(entry.first()?.as_bytes()?).ok()?;
                    Some((key.to_owned(), entry.get(1)?.to_json(&pair[1].kind)?))
                };
                entries.iter().map(entry).collect::<Option<Map<_, _>>>()?.into()
            }
            (Self::Struct(values), ColumnType::Struct(fields)) => {
                let field = |(value, field): (&Self, &Field)| {
                    Some((field.name.clone(), value.to_json(&field.kind)?))
                };
                values.iter().zip(fields).map(field).collect::<Option<Map<_, _>>>()?.into()
            }
            _ => return None,
        })
    }
}

/// The ISO 8601 text of a value of the time column `kind`. Beyond the year 9999 it is the count.
fn time_text(count: i64, kind: &ColumnType) -> String {
    const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
    let us = if *kind == ColumnType::Date { count.saturating_mul(DAY_US) } else { count };
    match (EPOCH.checked_add(SignedDuration::from_micros(us)), kind) {
        (Ok(time), ColumnType::Date) => time.date().to_string(),
        (Ok(time), ColumnType::Time) => time.time().to_string(),
        (Ok(time), ColumnType::Timestamptz) => format!("{time}Z"),
        (Ok(time), _) => time.to_string(),
        _ if us == INFINITE_US => "infinity".to_owned(),
        _ if us <= -INFINITE_US => "-infinity".to_owned(),
        _ => count.to_string(),
    }
}

/// Whether stored values of this type can be turned into JSON. Binary data has several encodings.
pub(crate) fn has_json_form(kind: &ColumnType) -> bool {
    match kind {
        ColumnType::Map(pair) => pair[0].kind == ColumnType::String && has_json_form(&pair[1].kind),
        ColumnType::Uuid | ColumnType::Fixed(_) | ColumnType::Binary => false,
        other => other.children().iter().all(|child| has_json_form(&child.kind)),
    }
}

fn primitive(node: Node<'_>, kind: &ColumnType, rules: TypeRules) -> Option<Datum> {
    let Node { value, types } = node;
    let is_time_of_day = || match types.leaf()? {
        Leaf::DurationCount(_) => Some(true),
        leaf => Some(leaf.unit()?.0.is_time_of_day()),
    };
    let captured = || types.declaration().filter(|it| it.origin == Origin::Captured);
    let captured_time = || match captured()?.of {
        DataType::Date => Some(ColumnType::Date),
        DataType::Timestamp(_) => Some(ColumnType::Timestamp),
        _ => None,
    };

    // The branches of a union share a column, in which a time must not pass for an amount.
    Some(match (kind, value) {
        (ColumnType::Decimal(_, 1..), _) if rules.keeps_time(types) => return None,
        (ColumnType::Date | ColumnType::Timestamp | ColumnType::Timestamptz, Value::Number(_))
            if matches!(rules.column_type(types), ColumnType::Decimal(..)) =>
        {
            return None;
        }
        (
            ColumnType::Date | ColumnType::Time | ColumnType::Timestamp | ColumnType::Timestamptz,
            Value::Number(_),
        ) if is_time_of_day().is_some_and(|it| it != (*kind == ColumnType::Time)) => return None,
        (ColumnType::Date, Value::Number(_)) if is_time_of_day().is_some() => {
            let ns = nanoseconds(node).filter(|ns| ns % DAY_NS == 0)?;
            Datum::Long(i32::try_from(ns / DAY_NS).ok()?.into())
        }
        // The source has declared that the number is no count of days.
        (ColumnType::Date, Value::Number(_))
            if captured().is_some() && captured_time().is_none() =>
        {
            return None;
        }
        (ColumnType::String, Value::Number(number)) if let Some(time) = captured_time() => {
            let count = match types.leaf().and_then(Leaf::unit) {
                Some(_) if time == ColumnType::Timestamp => microseconds(node),
                Some((LogicalType::Date, _)) => number.as_i64(),
                _ => None,
            };
            Datum::text(&count.map_or_else(|| number.to_string(), |it| time_text(it, &time)))
        }
        (ColumnType::Boolean, Value::Bool(value)) => Datum::Boolean(*value),
        (ColumnType::Int | ColumnType::Date, Value::Number(number)) => {
            Datum::Long(i32::try_from(number.as_i64()?).ok()?.into())
        }
        (ColumnType::Long, Value::Number(number)) => Datum::Long(number.as_i64()?),
        (ColumnType::Double, Value::Number(number)) => {
            Datum::Double(decimal::exact_double(number)?)
        }
        (ColumnType::Float, Value::Number(number)) => {
            let double = decimal::exact_double(number)?;
            let float = double as f32;
            // `0.1` is the usual text of a float, unless its schema says that it is a double.
            let is_shortest = || float.to_string().parse() == Ok(double);
            let fits = f64::from(float) == double
                || rules.column_type(types) != ColumnType::Double && is_shortest();
            Datum::Double(fits.then_some(float)?.into())
        }
        (ColumnType::Float | ColumnType::Double, Value::String(text)) => {
            Datum::Double(match &**text {
                "NaN" => f64::NAN,
                "Infinity" | "inf" => f64::INFINITY,
                "-Infinity" | "-inf" => f64::NEG_INFINITY,
                _ => return None,
            })
        }
        (ColumnType::Decimal(precision, scale), _) => {
            let text = value.as_str().or_else(|| value.as_number().map(Number::as_str))?;
            Datum::Decimal(decimal::parse(text, *precision, *scale)?)
        }
        (ColumnType::Date, Value::String(text)) if text.len() == 10 => {
            Datum::Long(timestamps::us_of_text(&format!("{text}T00:00:00"))?.div_euclid(DAY_US))
        }
        (ColumnType::Time, _) => {
            let us = match value {
                Value::String(text) => timestamps::us_of_text(&format!("1970-01-01T{text}Z"))?,
                _ if !is_encoded(types) => value.as_i64()?,
                _ => microseconds(node)?,
            };
            Datum::Long(Some(us).filter(|us| (0..DAY_US).contains(us))?)
        }
        (ColumnType::Timestamp | ColumnType::Timestamptz, _) => Datum::Long(microseconds(node)?),
        (ColumnType::String, Value::String(text)) => Datum::text(text),
        (ColumnType::String, _) if types.is_uniform() => Datum::Bytes(value.to_string().into()),
        (ColumnType::String, _) => match with_iso_times(node, rules) {
            Value::String(text) => Datum::text(&text),
            other => Datum::Bytes(other.to_string().into()),
        },
        (ColumnType::Uuid, Value::String(text)) => {
            let digits = text.replace('-', "");
            let is_uuid = digits.len() == 32 && digits.bytes().all(|it| it.is_ascii_hexdigit());
            let number = u128::from_str_radix(&digits, 16).ok().filter(|_| is_uuid)?;
            Datum::Bytes(number.to_be_bytes().to_vec().into())
        }
        (ColumnType::Binary | ColumnType::Fixed(_), Value::String(text)) => {
            let bytes = match types.leaf() {
                Some(Leaf::Bytes(BinaryForm::Latin1)) => node.bytes()?,
                _ => base64::decode(text.strip_prefix("base64:").unwrap_or(text))?,
            };
            let fits = !matches!(kind, ColumnType::Fixed(length) if *length != bytes.len());
            Datum::Bytes(fits.then_some(bytes)?.into())
        }
        _ => return None,
    })
}

/// Whether `types` give a value a unit or another form than its JSON shows.
pub(crate) fn is_encoded(types: &TypeTree) -> bool {
    !matches!(
        types.leaf(),
        None | Some(Leaf::Digits(_) | Leaf::Duration | Leaf::Bytes(BinaryForm::Base64))
    )
}

/// `node` for a text column, in which a count would have no unit. The JSON parser's depth limit
/// bounds the recursion.
fn with_iso_times(node: Node<'_>, rules: TypeRules) -> Value {
    // The stored JSON text of Kafka Connect's arrays and structs has their counts.
    let child = |node: Node<'_>| match node.types.declaration() {
        Some(declaration) if declaration.origin == Origin::Connect => node.value.clone(),
        _ => with_iso_times(node, rules),
    };
    match node.value {
        Value::Array(_) => node.items().map(child).collect(),
        Value::Object(fields) => {
            let field = |(name, value): (&String, &Value)| {
                (name.clone(), child(Node { value, types: node.types.field(name) }))
            };
            fields.iter().map(field).collect()
        }
        value if rules.writes_iso_time(node.types) => {
            node.time().and_then(TimeValue::text).map_or_else(|| value.clone(), Value::String)
        }
        value => value.clone(),
    }
}

/// A question about a primitive value and its column type.
type PrimitiveTest = fn(Node<'_>, &ColumnType) -> bool;

/// Whether `test` holds for `node` or for a part of it.
pub(crate) fn any_primitive(node: Node<'_>, kind: &ColumnType, test: PrimitiveTest) -> bool {
    match (kind, node.value) {
        (ColumnType::List(element), Value::Array(_)) => {
            node.items().any(|item| any_primitive(item, &element.kind, test))
        }
        (ColumnType::Map(pair), Value::Object(entries)) => entries.iter().any(|(key, value)| {
            any_primitive(Node { value, types: node.types.field(key) }, &pair[1].kind, test)
        }),
        (ColumnType::Struct(fields), Value::Object(_)) => fields.iter().any(|field| {
            node.field(&field.name).is_some_and(|it| any_primitive(it, &field.kind, test))
        }),
        _ => test(node, kind),
    }
}

/// The nanoseconds in the unit of a number, if it is a likely time before the year 2286 in only one.
pub(crate) fn implied_unit(value: &Value) -> Option<i64> {
    let count = value.as_i64().or_else(|| Some(value.as_f64()? as i64))?;
    if let Some(us) = sentinel_us(count) {
        return Some(us / count * 1000);
    }

    let unit_ns = match count.unsigned_abs() {
        ..10_000_000_000 => SECOND_NS,
        10_000_000_000..10_000_000_000_000 => 1_000_000,
        10_000_000_000_000..10_000_000_000_000_000 => 1000,
        _ => return Some(1),
    };
    let of = LogicalType::Timestamp(TimeUnit::Micros);
    UnlikelyTime::check_in_unit(of, unit_ns / 1000, count).is_err().then_some(unit_ns)
}

/// Whether `node` is a time with a fraction of a microsecond, which a column of this type drops.
pub(crate) fn has_nanoseconds(node: Node<'_>, kind: &ColumnType) -> bool {
    match (kind, node.value) {
        (
            ColumnType::Time | ColumnType::Timestamp | ColumnType::Timestamptz,
            Value::String(text),
        ) => {
            let fraction = text.split_once(['.', ',']).map_or("", |(_, fraction)| fraction);
            fraction.bytes().take_while(u8::is_ascii_digit).skip(6).any(|digit| digit != b'0')
        }
        (ColumnType::Timestamp | ColumnType::Timestamptz, _) => {
            let ns = if is_encoded(node.types) {
                nanoseconds(node)
            } else {
                let count = node.value.as_i64().filter(|it| sentinel_us(*it).is_none());
                count.map(|it| i128::from(timestamps::of_whole(it)))
            };
            ns.is_some_and(|ns| ns % 1000 != 0)
        }
        _ => false,
    }
}

/// Recognizes the sentinel timestamps that applications use for "always" and "never", and converts
/// them to microseconds. Returns `None` for other numbers.
///
/// A sentinel is within a day of the start of the year 1 or the end of the year 9999, in seconds,
/// milliseconds or microseconds. Inferring its unit from its magnitude would misread it as a time
/// in 1968 or 1978.
fn sentinel_us(number: i64) -> Option<i64> {
    const SENTINELS_US: [i64; 2] = [-62_135_596_800_000_000, 253_402_214_400_000_000];
    let is_sentinel =
        |us: &i64| SENTINELS_US.iter().any(|day| (day - DAY_US..day + 2 * DAY_US).contains(us));
    [1_000_000, 1000, 1].into_iter().filter_map(|unit| number.checked_mul(unit)).find(is_sentinel)
}

/// The exact value of an encoded time or duration. Only a count of seconds may have a fraction.
fn nanoseconds(node: Node<'_>) -> Option<i128> {
    let fractional = || {
        let (of, unit_ns) = node.types.leaf()?.unit()?;
        let is_seconds = unit_ns == SECOND_NS && !of.is_time_of_day();
        decimal::parse(node.value.as_number()?.as_str(), 38, 9).filter(|_| is_seconds)
    };
    node.time().or_else(|| node.duration()).map(|time| time.nanos).or_else(fractional)
}

/// Parses a timestamp string or number into microseconds, which is Iceberg's precision.
pub(crate) fn microseconds(node: Node<'_>) -> Option<i64> {
    let ns = match node.value {
        Value::String(text) => {
            return match (text.trim(), node.types.declaration().map(|it| &it.of)) {
                ("infinity", Some(DataType::Timestamp(_))) => Some(INFINITE_US),
                ("-infinity", Some(DataType::Timestamp(_))) => Some(-INFINITE_US),
                (text, _) => timestamps::us_of_text(text),
            };
        }
        value if is_encoded(node.types) => {
            let us = i64::try_from(nanoseconds(node)?.div_euclid(1000)).ok();
            let infinite = || value.as_i64().filter(|it| INFINITE_MS.contains(it));
            return us
                .or_else(|| Some(infinite()?.signum() * INFINITE_US))
                .map(|it| it.max(-INFINITE_US));
        }
        value if implied_unit(value).is_none() => return (value.as_f64()? == 0.0).then_some(0),
        value => match value.as_i64() {
            Some(number) if sentinel_us(number).is_some() => return sentinel_us(number),
            // A saturated value is beyond the year 2262, so its unit was guessed wrongly.
            Some(number) => Some(timestamps::of_whole(number))
                .filter(|ns| ns.unsigned_abs() < i64::MAX.unsigned_abs())?,
            None => timestamps::of_real(value.as_f64()?)?,
        },
    };
    Some(ns.div_euclid(1000))
}
