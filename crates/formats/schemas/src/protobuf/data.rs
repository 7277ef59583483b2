//! Conversion between Protobuf messages and JSON.
//!
//! Fields use their `.proto` names, and absent fields are omitted. Bytes are base64, enum values
//! are names, and 64-bit integers are JSON numbers.

use super::names::{Names, ResolvedType, within};
use super::wire::{Malformed, Raw, Writer, fields};
use super::{Definition, Field, FieldType, Label, Message, ProtobufSchema, SCALARS};
use crate::SchemaError;
use crate::json::{DEPTH_MAX, Json, Object};
use keld_types::base64;

impl ProtobufSchema {
    /// Decodes the message selected by `indexes` to JSON.
    pub fn read(&self, indexes: &[usize], bytes: &[u8]) -> Result<Json, SchemaError> {
        let (message, scope) = self.message(indexes)?;
        let names = self.names();
        let value = read(&names, message, &scope, bytes, 0);
        value.map_err(|error| SchemaError::at(&scope, error))
    }

    /// Encodes a JSON value as the file's first message.
    pub fn write(&self, value: &Json) -> Result<Vec<u8>, SchemaError> {
        let (message, scope) = self.message(&[0])?;
        let mut out = Writer::default();
        write(&self.names(), message, &scope, value, &mut out)?;
        Ok(out.0)
    }

    /// Returns the full name of the message selected by `indexes`.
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
            let reason = || SchemaError::new(&scope, format!("there is no message {index}"));
            let message = message.ok_or_else(reason)?;
            scope = within(&scope, &message.name);
            types = &message.types;
            found = Some(message);
        }
        let found = found.ok_or_else(|| SchemaError::new("", "no message is named"))?;
        Ok((found, scope))
    }
}

fn read(
    names: &Names<'_>,
    message: &Message,
    scope: &str,
    bytes: &[u8],
    depth: usize,
) -> Result<Json, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let mut members = Object::new();
    for (number, raw) in fields(bytes)? {
        let field = message.all_fields().find(|field| u32::try_from(field.number) == Ok(number));
        let Some(field) = field else { continue };
        let one = |of: &str, raw: Raw<'_>| one(names, of, scope, raw, depth);
        match &field.of {
            FieldType::Map(key, value) => {
                let (mut name, mut inner) = (String::new(), Json::Null);
                for (number, raw) in fields(raw.bytes()?)? {
                    match (number, one(if number == 1 { key } else { value }, raw)?) {
                        (1, Json::String(text)) => name = text,
                        (1, other) => name = other.to_text(),
                        (_, value) => inner = value,
                    }
                }
                let map = members
                    .entry(field.name.clone())
                    .or_insert_with(|| Json::Object(Object::new()));
                if let Json::Object(map) = map {
                    map.insert(name, inner);
                }
            }
            FieldType::Plain(of) if field.label == Some(Label::Repeated) => {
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
            FieldType::Plain(of) => {
                members.insert(field.name.clone(), one(of, raw)?);
            }
            // Groups have an end marker instead of a length, which `fields` does not support.
            FieldType::Group(_) => return Err(Malformed),
        }
    }
    Ok(Json::Object(members))
}

/// Whether a repeated field of this type may use packed encoding.
fn is_packed(names: &Names<'_>, of: &str, scope: &str) -> bool {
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
    names: &Names<'_>,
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
        name => match names.find(name, scope) {
            Some((full, ResolvedType::Message(message))) => {
                read(names, message, &full, raw.bytes()?, depth + 1)?
            }
            Some((full, ResolvedType::Enum)) => {
                let number = raw.int()?;
                match names.constant(&full, number) {
                    Some(name) => Json::from(name),
                    None => Json::from(i64::from(number)),
                }
            }
            None => return Err(Malformed),
        },
    })
}

fn write(
    names: &Names<'_>,
    message: &Message,
    scope: &str,
    value: &Json,
    out: &mut Writer,
) -> Result<(), SchemaError> {
    let members = value.as_object();
    let members = members
        .ok_or_else(|| SchemaError::new(scope, format!("{} is no object", value.to_text())))?;
    for (name, value) in members.iter().filter(|(_, value)| **value != Json::Null) {
        let path = within(scope, name);
        let field = message.all_fields().find(|field| field.name == *name);
        let field = field.ok_or_else(|| SchemaError::new(&path, "there is no such field"))?;
        let refused = || SchemaError::new(&path, format!("{} does not fit", value.to_text()));
        match &field.of {
            FieldType::Map(key, of) => {
                for (name, value) in value.as_object().ok_or_else(refused)? {
                    let mut entry = Writer::default();
                    let key_value = match key.as_str() {
                        "string" => Json::from(name.as_str()),
                        _ => Json::parse(name).map_err(|_| refused())?,
                    };
                    write_one(names, (key, 1), scope, &key_value, &path, &mut entry)?;
                    write_one(names, (of, 2), scope, value, &path, &mut entry)?;
                    out.bytes(field_number(field), &entry.0);
                }
            }
            FieldType::Plain(of) if field.label == Some(Label::Repeated) => {
                for value in value.as_array().ok_or_else(refused)? {
                    write_one(names, (of, field_number(field)), scope, value, &path, out)?;
                }
            }
            FieldType::Plain(of) => {
                write_one(names, (of, field_number(field)), scope, value, &path, out)?;
            }
            FieldType::Group(_) => return Err(SchemaError::new(&path, "groups are not written")),
        }
    }
    Ok(())
}

fn field_number(field: &Field) -> u32 {
    u32::try_from(field.number).unwrap_or_default()
}

fn write_one(
    names: &Names<'_>,
    (of, number): (&str, u32),
    scope: &str,
    value: &Json,
    path: &str,
    out: &mut Writer,
) -> Result<(), SchemaError> {
    let refused = || SchemaError::new(path, format!("{} is no {of}", value.to_text()));
    // Protobuf's JSON mapping writes 64-bit integers as strings.
    let digits = match value {
        Json::Integer(digits) | Json::String(digits) => digits.as_str(),
        _ => "",
    };
    let signed = || digits.parse::<i64>().map_err(|_| refused());
    let unsigned = || digits.parse::<u64>().map_err(|_| refused());
    let short = || digits.parse::<i32>().map_err(|_| refused());
    let real = || value.as_f64().or_else(|| digits.parse().ok()).ok_or_else(refused);
    match of {
        "int32" => out.int(number, short()?),
        "int64" => out.number(number, signed()?.cast_unsigned()),
        "uint32" => out.number(number, digits.parse::<u32>().map_err(|_| refused())?.into()),
        "uint64" => out.number(number, unsigned()?),
        "sint32" | "sint64" => {
            let value = if of == "sint32" { short()?.into() } else { signed()? };
            out.number(number, ((value << 1) ^ (value >> 63)).cast_unsigned());
        }
        "bool" => out.bool(number, value.as_bool().ok_or_else(refused)?),
        "fixed32" => {
            let value: u32 = digits.parse().map_err(|_| refused())?;
            out.fixed(number, &value.to_le_bytes());
        }
        "sfixed32" => out.fixed(number, &short()?.to_le_bytes()),
        "fixed64" => out.fixed(number, &unsigned()?.to_le_bytes()),
        "sfixed64" => out.fixed(number, &signed()?.to_le_bytes()),
        "float" => {
            let value: f32 = real()?.to_string().parse().map_err(|_| refused())?;
            out.fixed(number, &value.to_le_bytes());
        }
        "double" => out.fixed(number, &real()?.to_le_bytes()),
        "string" => out.text(number, value.as_str().ok_or_else(refused)?),
        "bytes" => {
            let bytes = value.as_str().and_then(base64::decode_lenient).ok_or_else(refused)?;
            out.bytes(number, &bytes);
        }
        name => match names.find(name, scope) {
            Some((full, ResolvedType::Message(message))) => {
                let mut inner = Writer::default();
                write(names, message, &full, value, &mut inner)?;
                out.bytes(number, &inner.0);
            }
            Some((full, ResolvedType::Enum)) => {
                let constant = value.as_str().and_then(|name| names.number(&full, name));
                out.int(number, constant.map_or_else(short, Ok)?);
            }
            None => return Err(refused()),
        },
    }
    Ok(())
}
