//! A decoded key or value with its types. Names, text and bytes are borrowed from the record.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use crate::LogicalType;
use crate::json::{Json, write_string};

/// The seconds since the epoch of the years 1 to 9999.
pub(crate) const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// The bytes that the JSON text of a small record takes.
const TEXT_CAPACITY: usize = 192;

/// Tells a decoder whether a reader needs the top-level field with this name.
pub type FieldFilter<'f> = &'f dyn Fn(&str) -> bool;

/// The fields of a record or the entries of a map, in their order.
pub type Entries<'a> = Vec<(Cow<'a, str>, TypedValue<'a>)>;

/// A value of Avro, Protobuf or a format without a schema.
#[derive(Clone, Debug)]
pub enum TypedValue<'a> {
    /// An explicit null. An absent field has no entry in its record.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// An integer without a logical type.
    Integer(i64),
    /// A signed or unsigned 64-bit integer of Protobuf, whose JSON mapping quotes it.
    WideInteger(i128),
    /// A 64-bit float, or the shortest decimal form of a 32-bit float.
    Double(f64),
    /// A string, a UUID or the symbol of an enum.
    Text(Cow<'a, str>),
    /// Binary data.
    Bytes(Cow<'a, [u8]>),
    /// The unscaled value of a decimal in big-endian two's complement, and its scale.
    Decimal(Cow<'a, [u8]>, i64),
    /// A date, a time or a timestamp, as a count of its type's unit.
    Temporal(LogicalType, i64),
    /// Like `Temporal`, if only Avro's `connect.name` gives the type. It may be read as its count.
    ConnectTemporal(LogicalType, i64),
    /// A timestamp of Protobuf or MessagePack: seconds since the epoch, and nanoseconds.
    EpochTime(i64, i32),
    /// An array or a repeated field.
    Array(Vec<TypedValue<'a>>),
    /// A map. The last of repeated keys wins.
    Map(Entries<'a>),
    /// A record or a message.
    Record(Entries<'a>),
    /// The branch of an Avro union other than `null`, and its value.
    Union(Branch<'a>, Box<TypedValue<'a>>),
    /// The default of a field that is not on the wire, in Protobuf's plain form.
    Unsent(Box<TypedValue<'a>>),
    /// A value that its format defines as JSON, such as Protobuf's `Struct` and `Any`.
    Json(Json),
}

/// A branch of an Avro union.
#[derive(Clone, Copy, Debug)]
pub struct Branch<'a> {
    /// The position in the writer's union.
    pub index: usize,
    /// The name of a named type, or else a keyword such as `long`.
    pub name: &'a str,
    /// The namespace of a named type.
    pub namespace: Option<&'a str>,
}

impl TypedValue<'_> {
    /// The value of a union's branch, or else this value.
    pub fn without_union(&self) -> &Self {
        match self {
            Self::Union(_, value) | Self::Unsent(value) => value.without_union(),
            value => value,
        }
    }

    /// The fields of a record, or the entries of a map.
    pub fn entries(&self) -> Option<&[(Cow<'_, str>, TypedValue<'_>)]> {
        match self.without_union() {
            Self::Record(entries) | Self::Map(entries) => Some(entries.as_slice()),
            _ => None,
        }
    }

    /// Converts the value to JSON. `convert` is asked first for each value, and returns `None` for
    /// the plain form: unions without their branch, counts for times, and a character for each byte.
    pub fn to_json(&self, convert: fn(&TypedValue<'_>) -> Option<Json>) -> Json {
        convert(self).unwrap_or_else(|| match self {
            Self::Null => Json::Null,
            Self::Boolean(value) => Json::Bool(*value),
            Self::Integer(number)
            | Self::Temporal(_, number)
            | Self::ConnectTemporal(_, number) => Json::from(*number),
            Self::WideInteger(number) => Json::String(number.to_string()),
            Self::Double(number) if number.is_finite() => Json::Double(*number),
            Self::Double(number) => Json::String(number.to_string()),
            Self::Text(text) => Json::String(text.to_string()),
            Self::Bytes(bytes) | Self::Decimal(bytes, _) => {
                Json::String(bytes.iter().map(|byte| char::from(*byte)).collect())
            }
            Self::EpochTime(seconds, nanos) => {
                let time =
                    prost_reflect::prost_types::Timestamp { seconds: *seconds, nanos: *nanos };
                Json::String(time.to_string())
            }
            Self::Array(items) => Json::Array(items.iter().map(|it| it.to_json(convert)).collect()),
            Self::Map(entries) | Self::Record(entries) => Json::Object(
                entries.iter().map(|(name, it)| (name.to_string(), it.to_json(convert))).collect(),
            ),
            Self::Union(_, value) | Self::Unsent(value) => value.to_json(convert),
            Self::Json(json) => json.clone(),
        })
    }

    /// The text of [`Self::to_json`], without building records and arrays first.
    pub fn to_json_text(&self, convert: fn(&TypedValue<'_>) -> Option<Json>) -> String {
        let mut text = String::with_capacity(TEXT_CAPACITY);
        self.write_json(convert, &mut text);
        text
    }

    fn write_json(&self, convert: fn(&TypedValue<'_>) -> Option<Json>, out: &mut String) {
        if let Some(json) = convert(self) {
            return json.write(out);
        }

        match self {
            Self::Integer(number) | Self::Temporal(_, number) => {
                out.push_str(itoa::Buffer::new().format(*number));
            }
            Self::Text(text) => write_string(text, out),
            Self::Union(_, value) | Self::Unsent(value) => value.write_json(convert, out),
            Self::Array(items) => {
                out.push('[');
                for (place, item) in items.iter().enumerate() {
                    if place > 0 {
                        out.push(',');
                    }
                    item.write_json(convert, out);
                }
                out.push(']');
            }
            Self::Record(fields) => {
                out.push('{');
                for (place, (name, value)) in fields.iter().enumerate() {
                    if place > 0 {
                        out.push(',');
                    }
                    write_string(name, out);
                    out.push(':');
                    value.write_json(convert, out);
                }
                out.push('}');
            }
            // This includes a map, whose repeated keys are merged.
            other => other.to_json(convert).write(out),
        }
    }
}

/// The double that has the shortest decimal form of `float`, such as 0.1 instead of 0.100000001.
pub(crate) fn widen(float: f32) -> f64 {
    float.to_string().parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_that_of_the_json_value() {
        let text = |text: &'static str| TypedValue::Text(text.into());
        let branch = Branch { index: 1, name: "string", namespace: None };
        let value = TypedValue::Record(vec![
            ("a\"".into(), TypedValue::Union(branch, text("é\n\u{1}\\").into())),
            ("b".into(), TypedValue::Array(vec![TypedValue::Integer(-1), TypedValue::Double(1e7)])),
            ("c".into(), TypedValue::Map(vec![("k".into(), text("1")), ("k".into(), text("2"))])),
            ("d".into(), TypedValue::Record(vec![("e".into(), TypedValue::WideInteger(7))])),
            ("f".into(), TypedValue::Array(Vec::new())),
        ]);
        let expected = r#"{"a\"":"é\n\u0001\\","b":[-1,1.0E7],"c":{"k":"2"},"d":{"e":"7"},"f":[]}"#;
        assert_eq!(value.to_json_text(|_| None), expected);

        let hide = |it: &TypedValue<'_>| matches!(it, TypedValue::Text(_)).then_some(Json::Null);
        assert_eq!(value.to_json_text(hide), value.to_json(hide).to_text());
    }
}
