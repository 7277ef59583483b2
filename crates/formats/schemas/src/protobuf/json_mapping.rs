//! Protobuf's standard JSON mapping, by `prost-reflect`.

use super::wire::Writer;
use crate::SchemaError;
use crate::json::{DEPTH_MAX, Json};
use prost::Message as _;
use prost_reflect::{
    DynamicMessage, MessageDescriptor, ReflectMessage as _, SerializeOptions, Value,
};
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, Error as _, IntoDeserializer, Visitor};
use std::io;

/// Decodes a Protobuf message to JSON with sorted keys. Unset fields that do not track presence,
/// such as plain proto3 scalars, appear with their default values.
pub(super) fn decode(descriptor: MessageDescriptor, bytes: &[u8]) -> Result<Json, SchemaError> {
    let name = descriptor.full_name().to_owned();
    let message = DynamicMessage::decode(descriptor, bytes);
    let message = message.map_err(|error| SchemaError::at(&name, error))?;

    let mut text = Vec::new();
    let mut serializer = serde_json::Serializer::with_formatter(&mut text, DepthLimit(0));
    let options = SerializeOptions::new().skip_default_fields(false);
    message
        .serialize_with_options(&mut serializer, &options)
        .map_err(|error| SchemaError::at(&name, error))?;
    let json = Json::parse(&String::from_utf8_lossy(&text));
    // `prost-reflect` keeps maps in hash order.
    Ok(json.map_err(|error| SchemaError::at(&name, error))?.sorted())
}

/// Encodes a JSON value as a message. `path` locates the value in errors.
pub(super) fn encode(
    descriptor: MessageDescriptor,
    value: &Json,
    path: &str,
) -> Result<Vec<u8>, SchemaError> {
    let message = DynamicMessage::deserialize(descriptor, JsonInput(value));
    Ok(encode_sorted(message.map_err(|error| SchemaError::at(path, error))?))
}

/// Encodes a Protobuf message with its map entries sorted by key, because equal Kafka record keys
/// must serialize to equal bytes.
fn encode_sorted(mut message: DynamicMessage) -> Vec<u8> {
    let mut out = Writer::default();
    let descriptor = message.descriptor();
    for (field, value) in message.take_fields() {
        let nested = match (value, field.kind().as_message().filter(|_| !field.is_group())) {
            (Value::Map(map), Some(kind)) => {
                let mut entries: Vec<_> = map.into_iter().collect();
                entries.sort_by(|(a, _), (b, _)| a.cmp(b));
                let entries = entries.into_iter().map(|(key, value)| {
                    let mut entry = DynamicMessage::new(kind.clone());
                    entry.set_field_by_number(1, key.into());
                    entry.set_field_by_number(2, value);
                    Value::Message(entry)
                });
                entries.collect()
            }
            (Value::List(values), Some(_)) => values,
            (value, Some(_)) => vec![value],
            (value, None) => {
                let mut single = DynamicMessage::new(descriptor.clone());
                single.set_field(&field, value);
                out.0.extend(single.encode_to_vec());
                continue;
            }
        };
        for value in nested {
            if let Value::Message(inner) = value {
                out.bytes(field.number(), &encode_sorted(inner));
            }
        }
    }
    // Only extensions are left.
    out.0.extend(message.encode_to_vec());
    out.0
}

/// A compact JSON formatter that limits the nesting depth of objects. The Protobuf decoder's depth
/// limit is not enough, because it restarts inside each `google.protobuf.Any`.
struct DepthLimit(usize);

impl serde_json::ser::Formatter for DepthLimit {
    fn write_f32<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: f32) -> io::Result<()> {
        // Read as a double, the shortest text of `f32::MAX` is out of range for `prost-reflect`.
        if value.abs() == f32::MAX {
            return self.write_f64(writer, value.into());
        }
        serde_json::ser::CompactFormatter.write_f32(writer, value)
    }

    fn begin_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX / 2 {
            return Err(io::Error::other(format!(
                "messages are nested more than {} levels deep",
                DEPTH_MAX / 2
            )));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 = self.0.saturating_sub(1);
        writer.write_all(b"}")
    }
}

/// A `serde` deserializer over a `Json` value. It is used instead of `serde_json`, which presents
/// numbers differently when its `arbitrary_precision` feature is enabled.
struct JsonInput<'a>(&'a Json);

impl<'de> IntoDeserializer<'de> for JsonInput<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for JsonInput<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Json::Null => visitor.visit_unit(),
            Json::Bool(value) => visitor.visit_bool(*value),
            Json::Integer(digits) => match (digits.parse(), digits.parse()) {
                (Ok(signed), _) => visitor.visit_i64(signed),
                (_, Ok(unsigned)) => visitor.visit_u64(unsigned),
                _ => visitor.visit_f64(digits.parse().map_err(Error::custom)?),
            },
            Json::Double(value) => visitor.visit_f64(*value),
            Json::String(text) => visitor.visit_borrowed_str(text),
            Json::Array(values) => {
                visitor.visit_seq(SeqDeserializer::new(values.iter().map(JsonInput)))
            }
            Json::Object(fields) => {
                let fields = fields.iter().map(|(name, value)| (name.as_str(), JsonInput(value)));
                visitor.visit_map(MapDeserializer::new(fields))
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if *self.0 == Json::Null { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
