//! Decodes Protobuf messages to JSON.
//!
//! | | plain form | standard mapping |
//! |---|---|---|
//! | field names | as in the `.proto` file | `json_name`, or lower camel case |
//! | fields that are not on the wire | see [`AbsentFields`] | default values |
//! | 64-bit integers | numbers | strings |
//! | well-known types | ordinary messages | their own forms |
//!
//! The plain form is a released output format, and works for files that `protoc` rejects.

use super::name_resolution::{Names, ResolvedType, within};
use super::wire::{Malformed, Raw, fields};
use super::{Definition, Field, FieldType, Label, Message, ProtobufSchema, SCALARS, json_mapping};
use crate::SchemaError;
use crate::json::{DEPTH_MAX, Json, Object};
use keld_types::base64;
use prost_reflect::MessageDescriptor;

/// How the plain form shows the fields of a message that are not on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AbsentFields {
    /// They are left out.
    #[default]
    Omitted,
    /// A field without presence has the value that every reader sees: zero, false or empty. An
    /// unset message, `optional` field or member of a `oneof` is left out.
    Defaults,
    /// Like `Defaults`, but an unset field is null, so that it replaces an earlier value.
    DefaultsAndNulls,
}

/// The definitions and the option with which a message is decoded.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    names: &'a Names,
    absent: AbsentFields,
}

impl ProtobufSchema {
    /// Decodes Protobuf `bytes` to JSON, using the field names of the `.proto` file. `indexes` are
    /// the Confluent message indexes that select the message type. Absent fields are omitted, and
    /// 64-bit integers become JSON numbers.
    pub fn read(&self, indexes: &[usize], bytes: &[u8]) -> Result<Json, SchemaError> {
        self.read_with(indexes, bytes, AbsentFields::Omitted)
    }

    /// Like [`Self::read`], but shows the fields that are not on the wire as `absent` says.
    pub fn read_with(
        &self,
        indexes: &[usize],
        bytes: &[u8],
        absent: AbsentFields,
    ) -> Result<Json, SchemaError> {
        let (message, scope) = self.message(indexes)?;
        let value = read(Decoder { names: &self.names, absent }, message, &scope, bytes, 0);
        value.map_err(|error| SchemaError::at(&scope, error))
    }

    /// Decodes Protobuf `bytes` with the standard JSON mapping, including default values, as
    /// Confluent's REST Proxy does. `indexes` are the Confluent message indexes that select the
    /// message type.
    pub fn read_standard(&self, indexes: &[usize], bytes: &[u8]) -> Result<Json, SchemaError> {
        json_mapping::decode(self.descriptor_of(indexes)?, bytes)
    }

    /// Returns the descriptor of the message type that the Confluent message indexes `indexes`
    /// select.
    pub fn descriptor_of(&self, indexes: &[usize]) -> Result<MessageDescriptor, SchemaError> {
        self.message_descriptor(&self.name_of(indexes)?)
    }

    /// Returns the full name of the Protobuf message type that the Confluent message indexes
    /// `indexes` select in the `.proto` file.
    pub fn name_of(&self, indexes: &[usize]) -> Result<String, SchemaError> {
        self.message(indexes).map(|(_, name)| name)
    }

    pub(super) fn message(&self, indexes: &[usize]) -> Result<(&Message, String), SchemaError> {
        let mut types = &self.file.types;
        let mut scope = self.file.package.clone().unwrap_or_default();
        let mut found = None;
        for index in indexes {
            let mut messages = types.iter().filter_map(|definition| match definition {
                Definition::Message(message) => Some(message),
                Definition::Enum(_) => None,
            });
            let message = messages.nth(*index);
            let reason = || SchemaError::new(&scope, format!("no message has index {index}"));
            let message = message.ok_or_else(reason)?;
            scope = within(&scope, &message.name);
            types = &message.types;
            found = Some(message);
        }
        let found = found.ok_or_else(|| SchemaError::new("", "the message indexes are empty"))?;
        Ok((found, scope))
    }
}

fn read(
    decoder: Decoder<'_>,
    message: &Message,
    scope: &str,
    bytes: &[u8],
    depth: usize,
) -> Result<Json, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let names = decoder.names;
    let mut members = Object::new();
    for (number, raw) in fields(bytes)? {
        let field = message.all_fields().find(|field| u32::try_from(field.number) == Ok(number));
        let Some(field) = field else { continue };
        let one = |of: &str, raw: Raw<'_>| one(decoder, of, scope, raw, depth);
        match &field.of {
            FieldType::Map(key, value) => {
                let entry = fields(raw.bytes()?)?;
                // Encoders may omit a key or value that has its default.
                let part = |number: u32, of: &str| {
                    let given = entry.iter().rfind(|(given, _)| *given == number);
                    one(of, given.map_or_else(|| default_of(names, of, scope), |(_, raw)| *raw))
                };
                let name = match part(1, key)? {
                    Json::String(text) => text,
                    other => other.to_text(),
                };
                let inner = part(2, value)?;
                let map = members
                    .entry(field.name.clone())
                    .or_insert_with(|| Json::Object(Object::new()));
                if let Json::Object(map) = map {
                    map.insert(name, inner);
                }
            }
            FieldType::Plain(of) | FieldType::Group(of) if field.label == Some(Label::Repeated) => {
                let list =
                    members.entry(field.name.clone()).or_insert_with(|| Json::Array(Vec::new()));
                let Json::Array(list) = list else { continue };
                match raw {
                    Raw::Bytes(packed) if is_packed(names, of, scope) => {
                        for raw in unpacked(of, packed)? {
                            list.push(one(of, raw)?);
                        }
                    }
                    raw => list.push(one(of, raw)?),
                }
            }
            FieldType::Plain(of) | FieldType::Group(of) => {
                members.insert(field.name.clone(), one(of, raw)?);
            }
        }
    }
    if decoder.absent != AbsentFields::Omitted {
        add_absent_fields(decoder, message, scope, &mut members)?;
    }
    Ok(Json::Object(members))
}

fn add_absent_fields(
    decoder: Decoder<'_>,
    message: &Message,
    scope: &str,
    members: &mut Object,
) -> Result<(), Malformed> {
    for field in &message.fields {
        if !members.contains_key(&field.name)
            && let Some(value) = implicit_value(decoder, field, scope)?
        {
            members.insert(field.name.clone(), value);
        }
    }

    if decoder.absent == AbsentFields::DefaultsAndNulls {
        for field in message.all_fields() {
            members.entry(field.name.clone()).or_insert(Json::Null);
        }
    }
    Ok(())
}

/// The value of a field outside a `oneof` that is not on the wire, or `None` if it is unset.
fn implicit_value(
    decoder: Decoder<'_>,
    field: &Field,
    scope: &str,
) -> Result<Option<Json>, Malformed> {
    let is_scalar = |of: &str| SCALARS.contains(&of) || is_packed(decoder.names, of, scope);
    Ok(match (&field.of, field.label) {
        (FieldType::Map(..), _) => Some(Json::Object(Object::new())),
        (_, Some(Label::Repeated)) => Some(Json::Array(Vec::new())),
        // Only proto3 has such fields without a label.
        (FieldType::Plain(of), None) if is_scalar(of) => {
            Some(one(decoder, of, scope, default_of(decoder.names, of, scope), 0)?)
        }
        _ => None,
    })
}

/// Returns the default value of the Protobuf type `of` in its wire form: zero, or empty bytes.
fn default_of(names: &Names, of: &str, scope: &str) -> Raw<'static> {
    match of {
        "double" | "fixed64" | "sfixed64" => Raw::Bytes(&[0; 8]),
        "float" | "fixed32" | "sfixed32" => Raw::Bytes(&[0; 4]),
        _ if is_packed(names, of, scope) => Raw::Number(0),
        _ => Raw::Bytes(&[]),
    }
}

/// Whether a repeated field of this type may use packed encoding.
fn is_packed(names: &Names, of: &str, scope: &str) -> bool {
    match of {
        "string" | "bytes" => false,
        scalar if SCALARS.contains(&scalar) => true,
        name => matches!(names.find(name, scope), Some((_, ResolvedType::Enum))),
    }
}

fn unpacked<'a>(of: &str, packed: &'a [u8]) -> Result<Vec<Raw<'a>>, Malformed> {
    let size = match of {
        "double" | "fixed64" | "sfixed64" => 8,
        "float" | "fixed32" | "sfixed32" => 4,
        _ => return super::wire::varints(packed),
    };
    if !packed.len().is_multiple_of(size) {
        return Err(Malformed);
    }
    Ok(packed.chunks(size).map(Raw::Bytes).collect())
}

fn one(
    decoder: Decoder<'_>,
    of: &str,
    scope: &str,
    raw: Raw<'_>,
    depth: usize,
) -> Result<Json, Malformed> {
    let long = |raw: Raw<'_>| match raw {
        Raw::Number(value) => Ok(value),
        Raw::Bytes(_) => Err(Malformed),
    };
    let four = |raw: Raw<'_>| raw.bytes()?.try_into().map_err(|_| Malformed);
    let eight = |raw: Raw<'_>| raw.bytes()?.try_into().map_err(|_| Malformed);
    let double = |value: f64| {
        if value.is_finite() { Json::Double(value) } else { Json::String(value.to_string()) }
    };
    Ok(match of {
        "int32" => Json::from(i64::from(raw.int()?)),
        "int64" => Json::from(long(raw)?.cast_signed()),
        "uint32" | "uint64" => Json::Integer(long(raw)?.to_string()),
        "sint32" | "sint64" => {
            let value = long(raw)?;
            Json::from((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
        }
        "bool" => Json::Bool(raw.bool()?),
        "fixed32" => Json::from(i64::from(u32::from_le_bytes(four(raw)?))),
        "sfixed32" => Json::from(i64::from(i32::from_le_bytes(four(raw)?))),
        "fixed64" => Json::Integer(u64::from_le_bytes(eight(raw)?).to_string()),
        "sfixed64" => Json::from(i64::from_le_bytes(eight(raw)?)),
        "float" => {
            let value = f32::from_le_bytes(four(raw)?).to_string();
            double(value.parse().unwrap_or(f64::NAN))
        }
        "double" => double(f64::from_le_bytes(eight(raw)?)),
        "string" => Json::String(raw.text()?),
        "bytes" => Json::String(base64::encode(raw.bytes()?)),
        name => match decoder.names.find(name, scope) {
            Some((full, ResolvedType::Message(message))) => {
                read(decoder, message, &full, raw.bytes()?, depth + 1)?
            }
            Some((full, ResolvedType::Enum)) => {
                let number = raw.int()?;
                match decoder.names.constant(&full, number) {
                    Some(name) => Json::from(name),
                    None => Json::from(i64::from(number)),
                }
            }
            None => return Err(Malformed),
        },
    })
}
