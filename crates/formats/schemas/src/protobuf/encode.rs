//! Encodes JSON as a Protobuf message. The input may follow the standard JSON mapping, the plain
//! form of `decode.rs`, or a mix of both.
//!
//! The bytes of a record key choose its partition, so they must not change between releases: fields
//! are written in input order, default values are written, and repeated numbers are not packed.
//! `prost-reflect` cannot write that, and encodes only the JSON forms that are specific to the
//! standard mapping: well-known types and extensions.

use super::name_resolution::{ResolvedType, within};
use super::wire::Writer;
use super::{Field, FieldType, Label, Message, ProtobufSchema, json_mapping};
use crate::SchemaError;
use crate::json::{Json, to_float};
use keld_types::base64;

/// The well-known types in `google.protobuf` that Protobuf's standard JSON mapping writes as a
/// string, number or boolean.
const SCALAR_TYPES: [&str; 12] = [
    "Timestamp",
    "Duration",
    "FieldMask",
    "DoubleValue",
    "FloatValue",
    "Int64Value",
    "UInt64Value",
    "Int32Value",
    "UInt32Value",
    "BoolValue",
    "StringValue",
    "BytesValue",
];

/// 2^53: from this magnitude on, a double cannot represent every integer.
const EXACT_INTEGER_LIMIT: f64 = 9_007_199_254_740_992.0;

/// The bytes that are reserved for each field, so that a typical message is allocated once.
const FIELD_CAPACITY: usize = 16;

/// Builds the path of the field being encoded, which only error messages need.
type LazyPath<'a> = &'a dyn Fn() -> String;

/// The Protobuf field into which a JSON value is being encoded.
#[derive(Clone, Copy)]
struct Target<'a> {
    type_name: &'a str,
    /// The full name of the Protobuf scope in which the field's `type_name` is resolved.
    scope: &'a str,
    number: u32,
    is_group: bool,
    path: LazyPath<'a>,
}

impl ProtobufSchema {
    /// Encodes a JSON value as Protobuf bytes, using the first message type in the `.proto` file.
    pub fn write(&self, value: &Json) -> Result<Vec<u8>, SchemaError> {
        let (message, name) = self.message(&[0])?;
        self.encode_message(message, &name, value, &|| name.clone())
    }

    fn encode_message(
        &self,
        message: &Message,
        name: &str,
        value: &Json,
        path: LazyPath<'_>,
    ) -> Result<Vec<u8>, SchemaError> {
        let is_standard = match (name.strip_prefix("google.protobuf."), value.as_object()) {
            (Some("Struct" | "Value" | "ListValue"), _) => !is_plain_form(name, value, 0),
            (Some("Any"), Some(fields)) => fields.contains_key("@type"),
            (Some(simple), None) => SCALAR_TYPES.contains(&simple),
            (_, fields) => {
                fields.is_some_and(|fields| fields.keys().any(|key| key.starts_with('[')))
            }
        };
        if is_standard {
            return json_mapping::encode(self.message_descriptor(name)?, value, &path());
        }
        let fields = value.as_object().ok_or_else(|| mismatch(path, "an object", value))?;
        let mut out = Writer(Vec::with_capacity(fields.len() * FIELD_CAPACITY));
        let mut next = 0;
        for (key, value) in fields {
            // The input usually has the order of the schema.
            let found = match message.fields.get(next) {
                Some(field) if field.name == *key => Some((next, field)),
                _ => self.names.field(name, key),
            };
            next = found.map_or(next, |(position, _)| position + 1);
            let field = found.map(|(_, field)| field);
            if matches!(value, Json::Null)
                && !field.is_some_and(|field| self.holds_null(field, name))
            {
                continue;
            }
            let path = || within(name, key);
            let field =
                field.ok_or_else(|| SchemaError::new(&path(), "the message has no such field"))?;
            self.encode_field(field, name, value, &path, &mut out)?;
        }
        Ok(out.0)
    }

    /// Whether JSON `null` is a real value of the Protobuf field's type, instead of meaning that
    /// the field is unset.
    fn holds_null(&self, field: &Field, scope: &str) -> bool {
        let FieldType::Plain(name) = &field.of else { return false };
        field.label != Some(Label::Repeated)
            && self.names.find(name, scope).is_some_and(|(name, _)| {
                matches!(name.as_str(), "google.protobuf.Value" | "google.protobuf.NullValue")
            })
    }

    fn encode_field(
        &self,
        field: &Field,
        scope: &str,
        value: &Json,
        path: LazyPath<'_>,
        out: &mut Writer,
    ) -> Result<(), SchemaError> {
        let type_name = field.type_name();
        let number = u32::try_from(field.number).unwrap_or_default();
        let is_group = matches!(field.of, FieldType::Group(_));
        let target = Target { type_name, scope, number, is_group, path };
        if let (Some(map), Some(entries)) = (self.names.map_type(field, scope), value.as_object()) {
            let part =
                |type_name, number| Target { type_name, number, scope: &map.scope, ..target };
            for (key, value) in entries {
                let key = match map.key {
                    "string" => Json::from(key.as_str()),
                    _ => Json::parse(key).unwrap_or_else(|_| Json::from(key.as_str())),
                };
                let mut entry = Writer::default();
                self.encode_value(part(map.key, 1), &key, &mut entry)?;
                self.encode_value(part(map.value, 2), value, &mut entry)?;
                out.bytes(number, &entry.0);
            }
            Ok(())
        } else if matches!(field.of, FieldType::Map(..)) {
            Err(mismatch(path, "an object", value))
        } else if field.label == Some(Label::Repeated) {
            let values = value.as_array().ok_or_else(|| mismatch(path, "an array", value))?;
            values.iter().try_for_each(|value| self.encode_value(target, value, out))
        } else {
            self.encode_value(target, value, out)
        }
    }

    fn encode_value(
        &self,
        target: Target<'_>,
        value: &Json,
        out: &mut Writer,
    ) -> Result<(), SchemaError> {
        let Target { type_name, scope, number, is_group, path } = target;
        let invalid = || mismatch(path, type_name, value);
        if super::is_scalar(type_name) {
            return encode_scalar(type_name, number, value, out).ok_or_else(invalid);
        }
        match self.names.find(type_name, scope).ok_or_else(invalid)? {
            (name, ResolvedType::Message(message)) => {
                let bytes = self.encode_message(message, &name, value, path)?;
                if is_group { out.group(number, &bytes) } else { out.bytes(number, &bytes) }
            }
            (name, ResolvedType::Enum) => {
                let constant = match value {
                    Json::Null if name == "google.protobuf.NullValue" => Some(0),
                    _ => value.as_str().and_then(|constant| self.names.number(&name, constant)),
                };
                out.int(number, constant.or_else(|| integer(value)).ok_or_else(invalid)?);
            }
        }
        Ok(())
    }
}

/// Whether the JSON `value` lists the Protobuf fields of a `google.protobuf` `Struct`, `Value` or
/// `ListValue` explicitly, as in `{"string_value": "a"}`. `decode.rs` produces this form. Any other
/// JSON is taken as the content itself, as in Protobuf's standard JSON mapping.
fn is_plain_form(name: &str, value: &Json, depth: usize) -> bool {
    let Some(fields) = value.as_object().filter(|fields| fields.len() <= 1) else { return false };
    let simple = name.rsplit('.').next().unwrap_or_default();
    // An empty `Value` is not valid, so `{}` is an empty `Struct` unless a parent was spelled out.
    let Some((key, inner)) = fields.first() else { return simple != "Value" || depth > 0 };
    let is_value = |value| is_plain_form("Value", value, depth + 1);
    match (simple, key.as_str(), inner) {
        ("Struct", "fields", Json::Object(all)) => all.values().all(is_value),
        ("ListValue", "values", Json::Array(all)) => all.iter().all(is_value),
        ("Value", "struct_value", _) => is_plain_form("Struct", inner, depth + 1),
        ("Value", "list_value", _) => is_plain_form("ListValue", inner, depth + 1),
        ("Value", "null_value", _) => {
            inner.as_str() == Some("NULL_VALUE") || inner.as_i64() == Some(0)
        }
        ("Value", "number_value", _) => real(inner).is_some(),
        ("Value", "string_value", Json::String(_)) | ("Value", "bool_value", Json::Bool(_)) => true,
        _ => false,
    }
}

fn mismatch(path: LazyPath<'_>, expected: &str, value: &Json) -> SchemaError {
    SchemaError::new(&path(), format!("expected {expected}, found {}", value.abbreviated()))
}

/// Reads an integer from a number or a string. `1.0` and `1e3` are integers too.
fn integer<T: std::str::FromStr>(value: &Json) -> Option<T> {
    if let Json::Integer(digits) | Json::String(digits) = value
        && let Ok(number) = digits.parse()
    {
        return Some(number);
    }
    let whole = real(value).filter(|real| real.fract() == 0.0 && real.abs() < EXACT_INTEGER_LIMIT);
    whole?.to_string().parse().ok()
}

fn real(value: &Json) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// Writes `value` as field `number` of the Protobuf scalar type `type_name`. Returns `None` if
/// `value` does not fit the type.
fn encode_scalar(type_name: &str, number: u32, value: &Json, out: &mut Writer) -> Option<()> {
    let zigzag = |value: i64| ((value << 1) ^ (value >> 63)).cast_unsigned();
    match type_name {
        "int32" => out.int(number, integer(value)?),
        "int64" => out.number(number, integer::<i64>(value)?.cast_unsigned()),
        "uint32" => out.number(number, integer::<u32>(value)?.into()),
        "uint64" => out.number(number, integer(value)?),
        "sint32" => out.number(number, zigzag(integer::<i32>(value)?.into())),
        "sint64" => out.number(number, zigzag(integer(value)?)),
        "bool" => out.number(number, value.as_bool()?.into()),
        "fixed32" => out.fixed(number, &integer::<u32>(value)?.to_le_bytes()),
        "sfixed32" => out.fixed(number, &integer::<i32>(value)?.to_le_bytes()),
        "fixed64" => out.fixed(number, &integer::<u64>(value)?.to_le_bytes()),
        "sfixed64" => out.fixed(number, &integer::<i64>(value)?.to_le_bytes()),
        "float" => out.fixed(number, &to_float(real(value)?)?.to_le_bytes()),
        "double" => out.fixed(number, &real(value)?.to_le_bytes()),
        "string" => out.bytes(number, value.as_str()?.as_bytes()),
        _ => {
            let text = value.as_str()?;
            out.bytes(
                number,
                &base64::decode_lenient(text).or_else(|| base64::decode_url_lenient(text))?,
            );
        }
    }
    Some(())
}
