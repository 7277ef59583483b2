//! Validates Protobuf data without building a value, since brokers do this for every record.
//!
//! | wire type | encoding | field types |
//! |---|---|---|
//! | 0 | varint | integers, `bool`, enums |
//! | 1, 5 | 8 bytes, 4 bytes | `double`, `fixed64`, …, `float`, `fixed32`, … |
//! | 2 | length-delimited | strings, bytes, messages, maps, packed numbers |
//! | 3, 4 | fields between start and end markers | groups |
//!
//! Unknown fields are skipped.

use super::name_resolution::{Names, ResolvedType};
use super::wire::{Malformed, take, varint};
use super::{Field, FieldType, Label, Message, ProtobufSchema, is_scalar};
use crate::SchemaError;
use crate::json::DEPTH_MAX;

/// The Protobuf wire type of varints.
const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const GROUP: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED32: u64 = 5;

/// A message definition and its full name, which is the scope for resolving its field types.
#[derive(Clone, Copy)]
struct ScopedMessage<'a> {
    message: &'a Message,
    scope: &'a str,
}

impl ProtobufSchema {
    /// Checks that `bytes` is a valid encoding of a Protobuf message. `indexes` are the Confluent
    /// message indexes that select the message type in the `.proto` file.
    pub fn check_data(&self, indexes: &[usize], bytes: &[u8]) -> Result<(), SchemaError> {
        let (message, scope) = self.message(indexes)?;
        let mut rest = bytes;
        let of = ScopedMessage { message, scope: &scope };
        let checked = fields(&self.names, Some(of), &mut rest, None, 0);
        checked.map_err(|error| SchemaError::at(&scope, error))
    }
}

/// Validates encoded fields up to the end of the input or of the proto2 group `group`. If the
/// message definition `of` is `None`, all fields are treated as unknown.
fn fields(
    names: &Names,
    of: Option<ScopedMessage<'_>>,
    rest: &mut &[u8],
    group: Option<u64>,
    depth: usize,
) -> Result<(), Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let mut required = Vec::new();
    let mut cursor = 0;
    loop {
        if rest.is_empty() && group.is_none() {
            break;
        }
        let key = varint(rest)?;
        let (number, wire_type) = (key >> 3, key & 7);
        if wire_type == GROUP_END && group == Some(number) {
            break;
        }
        let known = of.and_then(|of| {
            let has_number = |field: &Field| u64::try_from(field.number) == Ok(number);
            Some((of, of.message.find_field(&mut cursor, has_number)?))
        });
        if let Some((of, field)) = known {
            if field.label == Some(Label::Required) {
                required.push(field.number);
            }
            known_field(names, of, field, (number, wire_type), rest, depth)?;
        } else {
            skip(names, (number, wire_type), rest, depth)?;
        }
    }
    required.sort_unstable();
    let mut needed = of.into_iter().flat_map(|of| of.message.all_fields());
    let is_missing = |field: &Field| {
        field.label == Some(Label::Required) && required.binary_search(&field.number).is_err()
    };
    if needed.any(is_missing) { Err(Malformed) } else { Ok(()) }
}

fn skip(
    names: &Names,
    (number, wire_type): (u64, u64),
    rest: &mut &[u8],
    depth: usize,
) -> Result<(), Malformed> {
    match wire_type {
        VARINT => varint(rest).map(drop),
        FIXED64 => take(rest, 8).map(drop),
        FIXED32 => take(rest, 4).map(drop),
        LENGTH_DELIMITED => sized(rest).map(drop),
        GROUP => fields(names, None, rest, Some(number), depth + 1),
        _ => Err(Malformed),
    }
}

/// Reads a length-delimited value.
fn sized<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(varint(rest)?).map_err(|_| Malformed)?;
    take(rest, length)
}

fn known_field(
    names: &Names,
    of: ScopedMessage<'_>,
    field: &Field,
    (number, wire_type): (u64, u64),
    rest: &mut &[u8],
    depth: usize,
) -> Result<(), Malformed> {
    match &field.of {
        FieldType::Plain(name) => {
            let is_list = field.label == Some(Label::Repeated);
            value(names, (name, of.scope), wire_type, is_list, rest, depth)
        }
        FieldType::Group(name) => match names.find(name, of.scope) {
            Some((scope, ResolvedType::Message(message))) if wire_type == GROUP => {
                let of = ScopedMessage { message, scope: &scope };
                fields(names, Some(of), rest, Some(number), depth + 1)
            }
            _ => Err(Malformed),
        },
        FieldType::Map(key, of_value) => {
            if wire_type != LENGTH_DELIMITED {
                return Err(Malformed);
            }
            let mut entry = sized(rest)?;
            while !entry.is_empty() {
                let tag = varint(&mut entry)?;
                let name = match tag >> 3 {
                    1 => key,
                    2 => of_value,
                    number => {
                        skip(names, (number, tag & 7), &mut entry, depth)?;
                        continue;
                    }
                };
                value(names, (name, of.scope), tag & 7, false, &mut entry, depth)?;
            }
            Ok(())
        }
    }
}

/// Validates one encoded value of a Protobuf field against the field's type. For a repeated numeric
/// field, the value may be a packed list of numbers.
fn value(
    names: &Names,
    (name, scope): (&str, &str),
    wire_type: u64,
    is_list: bool,
    rest: &mut &[u8],
    depth: usize,
) -> Result<(), Malformed> {
    let expected = match name {
        "string" if wire_type == LENGTH_DELIMITED => {
            return std::str::from_utf8(sized(rest)?).map(drop).map_err(|_| Malformed);
        }
        "string" | "bytes" => LENGTH_DELIMITED,
        "double" | "fixed64" | "sfixed64" => FIXED64,
        "float" | "fixed32" | "sfixed32" => FIXED32,
        scalar if is_scalar(scalar) => VARINT,
        name => match names.find(name, scope) {
            Some((scope, ResolvedType::Message(message))) if wire_type == LENGTH_DELIMITED => {
                let mut inner = sized(rest)?;
                let of = ScopedMessage { message, scope: &scope };
                return fields(names, Some(of), &mut inner, None, depth + 1);
            }
            Some((_, ResolvedType::Enum)) => VARINT,
            _ => return Err(Malformed),
        },
    };
    if wire_type == expected {
        return skip(names, (0, wire_type), rest, depth);
    }
    if !is_list || wire_type != LENGTH_DELIMITED || expected == LENGTH_DELIMITED {
        return Err(Malformed);
    }
    let mut packed = sized(rest)?;
    while !packed.is_empty() {
        skip(names, (0, expected), &mut packed, depth)?;
    }
    Ok(())
}
