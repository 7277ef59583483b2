//! Whether bytes are a message of a schema, without making its value: brokers ask it of every record.
//!
//! | wire type | bytes | types |
//! |---|---|---|
//! | 0 | varint | numbers, `bool`, enums |
//! | 1, 5 | eight, four | `double`, `fixed64`, …, `float`, `fixed32`, … |
//! | 2 | varint, so many bytes | text, messages, maps, several numbers |
//! | 3, 4 | fields between two marks | groups |
//!
//! Fields that the schema does not have may be anything.

use super::names::{Known, Names};
use super::wire::{Malformed, take, varint};
use super::{Field, FieldType, Label, Message, ProtobufSchema, SCALARS};
use crate::SchemaError;
use crate::json::DEPTH_MAX;

/// Wire types.
const VARINT: u64 = 0;
const EIGHT: u64 = 1;
const BYTES: u64 = 2;
const GROUP: u64 = 3;
const GROUP_END: u64 = 4;
const FOUR: u64 = 5;

/// A message's definition, and its full name, in which the names of its fields' types are looked up.
#[derive(Clone, Copy)]
struct Of<'a> {
    message: &'a Message,
    scope: &'a str,
}

impl ProtobufSchema {
    /// Says why bytes are not the message that is found by the places of it and those around it in
    /// the file, if they are not.
    pub fn check_data(&self, indexes: &[usize], bytes: &[u8]) -> Result<(), SchemaError> {
        let (message, scope) = self.message(indexes)?;
        let mut rest = bytes;
        let of = Of { message, scope: &scope };
        let checked = fields(&self.names(), Some(of), &mut rest, None, 0);
        checked.map_err(|error| SchemaError::at(&scope, error))
    }
}

/// Reads over fields up to the end, or that of the group of a number. `None`: nobody knows them.
fn fields(
    names: &Names<'_>,
    of: Option<Of<'_>>,
    rest: &mut &[u8],
    group: Option<u64>,
    depth: usize,
) -> Result<(), Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let mut required = Vec::new();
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
            let mut fields = of.message.all_fields();
            Some((of, fields.find(|field| u64::try_from(field.number) == Ok(number))?))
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
    names: &Names<'_>,
    (number, wire_type): (u64, u64),
    rest: &mut &[u8],
    depth: usize,
) -> Result<(), Malformed> {
    match wire_type {
        VARINT => varint(rest).map(drop),
        EIGHT => take(rest, 8).map(drop),
        FOUR => take(rest, 4).map(drop),
        BYTES => sized(rest).map(drop),
        GROUP => fields(names, None, rest, Some(number), depth + 1),
        _ => Err(Malformed),
    }
}

/// Bytes behind their length.
fn sized<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(varint(rest)?).map_err(|_| Malformed)?;
    take(rest, length)
}

fn known_field(
    names: &Names<'_>,
    of: Of<'_>,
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
            Some((scope, Known::Message(message))) if wire_type == GROUP => {
                let of = Of { message, scope: &scope };
                fields(names, Some(of), rest, Some(number), depth + 1)
            }
            _ => Err(Malformed),
        },
        FieldType::Map(key, of_value) => {
            if wire_type != BYTES {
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

/// Reads over one value of a type, or over several numbers where a list may have them together.
fn value(
    names: &Names<'_>,
    (name, scope): (&str, &str),
    wire_type: u64,
    is_list: bool,
    rest: &mut &[u8],
    depth: usize,
) -> Result<(), Malformed> {
    let expected = match name {
        "string" if wire_type == BYTES => {
            return std::str::from_utf8(sized(rest)?).map(drop).map_err(|_| Malformed);
        }
        "string" | "bytes" => BYTES,
        "double" | "fixed64" | "sfixed64" => EIGHT,
        "float" | "fixed32" | "sfixed32" => FOUR,
        scalar if SCALARS.contains(&scalar) => VARINT,
        name => match names.find(name, scope) {
            Some((scope, Known::Message(message))) if wire_type == BYTES => {
                let mut inner = sized(rest)?;
                let of = Of { message, scope: &scope };
                return fields(names, Some(of), &mut inner, None, depth + 1);
            }
            Some((_, Known::Enum)) => VARINT,
            _ => return Err(Malformed),
        },
    };
    if wire_type == expected {
        return skip(names, (0, wire_type), rest, depth);
    }
    if !is_list || wire_type != BYTES || expected == BYTES {
        return Err(Malformed);
    }
    let mut packed = sized(rest)?;
    while !packed.is_empty() {
        skip(names, (0, expected), &mut packed, depth)?;
    }
    Ok(())
}
