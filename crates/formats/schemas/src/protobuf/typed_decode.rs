//! Decodes Protobuf messages to typed values, with the field names of the `.proto` file.
//!
//! A field without presence has its default. An unset message or `optional` field is absent.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage as _, Value};

use super::{ProtobufSchema, json_mapping};
use crate::json::Json;
use crate::typed_value::widen;
use crate::{SchemaError, TypedValue};

/// The seconds of a valid `Timestamp`: the years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

type Decoded = Result<TypedValue<'static>, SchemaError>;

impl ProtobufSchema {
    /// Decodes `bytes` as the message type that the Confluent message indexes `indexes` select.
    pub fn decode(
        &self,
        indexes: &[usize],
        bytes: &[u8],
    ) -> Result<TypedValue<'static>, SchemaError> {
        typed_message(json_mapping::parse(self.descriptor_of(indexes)?, bytes)?)
    }
}

/// The recursion follows the message, whose depth `prost` has bounded.
fn typed_message(mut message: DynamicMessage) -> Decoded {
    let descriptor = message.descriptor();
    if let Some(name) = descriptor.full_name().strip_prefix("google.protobuf.") {
        return well_known(name, &message);
    }

    let mut fields = Vec::new();
    for field in descriptor.fields() {
        let value = match message.has_field(&field) {
            true => message.take_field(&field),
            false if field.supports_presence() => None,
            // A negative zero counts as not set, but keeps its sign.
            false => Some(message.get_field(&field).into_owned()),
        };
        let Some(value) = value else { continue };
        fields.push((Cow::Owned(field.name().to_owned()), typed(value, &field.kind())?));
    }
    Ok(TypedValue::Record(fields))
}

fn well_known(name: &str, message: &DynamicMessage) -> Decoded {
    let field = |number: u32| message.get_field_by_number(number).map(Cow::into_owned);
    if name == "Timestamp"
        && let (Some(Value::I64(seconds)), Some(Value::I32(nanos))) = (field(1), field(2))
        && TIMESTAMP_SECONDS.contains(&seconds)
        && (0..1_000_000_000).contains(&nanos)
    {
        return Ok(TypedValue::EpochTime(seconds, nanos));
    }

    // A wrapper such as `Int64Value` stands for its only field.
    let descriptor = message.descriptor();
    if name.ends_with("Value")
        && descriptor.fields().len() == 1
        && let Some(only) = descriptor.get_field_by_name("value")
    {
        return typed(message.get_field(&only).into_owned(), &only.kind());
    }
    json_mapping::to_json(message).map(TypedValue::Json)
}

fn typed(value: Value, kind: &Kind) -> Decoded {
    Ok(match value {
        Value::Bool(value) => TypedValue::Boolean(value),
        Value::I32(number) => TypedValue::Integer(number.into()),
        Value::U32(number) => TypedValue::Integer(number.into()),
        Value::I64(number) => TypedValue::WideInteger(number.into()),
        Value::U64(number) => TypedValue::WideInteger(number.into()),
        // The shortest form of the largest float would be out of range if it were encoded again.
        Value::F32(number) if number.abs() == f32::MAX => double(number.into()),
        Value::F32(number) => double(widen(number)),
        Value::F64(number) => double(number),
        Value::String(text) => TypedValue::Text(Cow::Owned(text)),
        Value::Bytes(bytes) => TypedValue::Bytes(Cow::Owned(bytes.to_vec())),
        Value::EnumNumber(number) => match kind.as_enum() {
            Some(of) if of.full_name() == "google.protobuf.NullValue" => TypedValue::Null,
            of => match of.and_then(|of| of.get_value(number)) {
                Some(symbol) => TypedValue::Text(Cow::Owned(symbol.name().to_owned())),
                None => TypedValue::Integer(number.into()),
            },
        },
        Value::Message(message) => typed_message(message)?,
        Value::List(items) => {
            let items = items.into_iter().map(|item| typed(item, kind));
            TypedValue::Array(items.collect::<Result<_, _>>()?)
        }
        Value::Map(map) => {
            let of = kind.as_message().map(|entry| entry.map_entry_value_field().kind());
            let mut entries = Vec::new();
            for (key, value) in map {
                let key: Cow<'static, str> = Cow::Owned(key_text(key));
                entries.push((key, typed(value, of.as_ref().unwrap_or(kind))?));
            }
            // `prost-reflect` keeps maps in hash order.
            entries.sort_by(|one, other| one.0.cmp(&other.0));
            TypedValue::Map(entries)
        }
    })
}

/// The JSON mapping has its own spelling of infinity.
fn double(number: f64) -> TypedValue<'static> {
    match number.is_infinite() {
        true => TypedValue::Json(Json::from(if number > 0.0 { "Infinity" } else { "-Infinity" })),
        false => TypedValue::Double(number),
    }
}

fn key_text(key: MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key,
    }
}
