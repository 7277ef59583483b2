//! Conversion between Avro's binary encoding and JSON.
//!
//! Union values are not wrapped in the JSON. When encoding, the first branch that accepts a value
//! is used, unless the value names its branch as in Avro's JSON encoding: `{"long": 7}`. Bytes are
//! strings of characters up to U+00FF.

use super::decode::Reader;
use super::{AvroSchema, Kind, TypeId};
use crate::json::{Json, Object, to_float};
use crate::{SchemaError, TypedValue};

impl AvroSchema {
    /// Decodes Avro binary data to JSON.
    pub fn read(&self, bytes: &[u8]) -> Result<Json, SchemaError> {
        Ok(self.decode(bytes)?.to_json(|_| None))
    }

    /// Decodes to Avro's JSON encoding, which names union branches: `{"long": 7}`.
    pub fn read_named(&self, bytes: &[u8]) -> Result<Json, SchemaError> {
        Ok(self.decode(bytes)?.to_json(name_branch))
    }

    /// Encodes a JSON value as Avro binary data.
    pub fn write(&self, value: &Json) -> Result<Vec<u8>, SchemaError> {
        let mut bytes = Vec::new();
        write(self, self.root(), value, "", &mut bytes)?;
        if self.is_raw_bytes() {
            let mut reader = Reader::new(self, &bytes);
            reader.length()?;
            return Ok(reader.rest.to_vec());
        }
        Ok(bytes)
    }
}

/// Wraps the value of a union in an object with the name of its branch.
fn name_branch(value: &TypedValue<'_>) -> Option<Json> {
    let TypedValue::Union(branch, value) = value else { return None };
    let name = match branch.namespace {
        Some(namespace) => format!("{namespace}.{}", branch.name),
        None => branch.name.to_owned(),
    };
    Some(Json::Object(Object::from_iter([(name, value.to_json(name_branch))])))
}

fn write_long(value: i64, out: &mut Vec<u8>) {
    let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while rest >= 128 {
        out.push(u8::try_from(rest & 127).unwrap_or_default() | 128);
        rest >>= 7;
    }
    out.push(u8::try_from(rest).unwrap_or_default());
}

fn write_length(length: usize, out: &mut Vec<u8>) {
    write_long(i64::try_from(length).unwrap_or(i64::MAX), out);
}

fn write(
    schema: &AvroSchema,
    of: TypeId,
    value: &Json,
    path: &str,
    out: &mut Vec<u8>,
) -> Result<(), SchemaError> {
    let kind = &schema.get(of).kind;
    let refused = || {
        SchemaError::new(path, format!("expected {}, found {}", kind.word(), value.abbreviated()))
    };
    match kind {
        Kind::Null if *value == Json::Null => {}
        Kind::Boolean => out.push(u8::from(value.as_bool().ok_or_else(refused)?)),
        Kind::Int => {
            let number = value.as_i64().filter(|number| i32::try_from(*number).is_ok());
            write_long(number.ok_or_else(refused)?, out);
        }
        Kind::Long => write_long(value.as_i64().ok_or_else(refused)?, out),
        Kind::Float | Kind::Double => {
            let text = || value.as_str().and_then(|text| text.parse::<f64>().ok());
            let number = value.as_f64().or_else(text).ok_or_else(refused)?;
            if matches!(kind, Kind::Double) {
                out.extend_from_slice(&number.to_le_bytes());
            } else {
                let number = to_float(number).ok_or_else(refused)?;
                out.extend_from_slice(&number.to_le_bytes());
            }
        }
        Kind::String => {
            let text = value.as_str().ok_or_else(refused)?;
            write_length(text.len(), out);
            out.extend_from_slice(text.as_bytes());
        }
        Kind::Bytes | Kind::Fixed(..) => {
            let text = value.as_str().ok_or_else(refused)?;
            let bytes = text.chars().map(|next| u8::try_from(u32::from(next)).ok());
            let bytes: Vec<u8> = bytes.collect::<Option<_>>().ok_or_else(refused)?;
            match kind {
                Kind::Fixed(_, size) if *size != bytes.len() => return Err(refused()),
                Kind::Fixed(..) => {}
                _ => write_length(bytes.len(), out),
            }
            out.extend_from_slice(&bytes);
        }
        Kind::Enum(_, found) => {
            let place =
                found.symbols.iter().position(|symbol| value.as_str() == Some(symbol.as_str()));
            write_length(place.ok_or_else(refused)?, out);
        }
        Kind::Union(branches) => return write_union(schema, branches, value, path, out),
        Kind::Record(_, record) => {
            let members = value.as_object().ok_or_else(refused)?;
            let is_field = |name: &String| record.fields.iter().any(|field| field.name == *name);
            if let Some(unknown) = members.keys().find(|name| !is_field(name)) {
                return Err(SchemaError::new(path, format!("unknown field {unknown}")));
            }
            for field in &record.fields {
                let path = format!("{path}.{}", field.name);
                let value = members.get(&field.name).or(field.default.as_ref());
                let reason = || SchemaError::new(&path, "the field is missing and has no default");
                write(schema, field.of, value.ok_or_else(reason)?, &path, out)?;
            }
        }
        Kind::Array(of) => {
            let values = value.as_array().ok_or_else(refused)?;
            if !values.is_empty() {
                write_length(values.len(), out);
            }
            for value in values {
                write(schema, *of, value, path, out)?;
            }
            out.push(0);
        }
        Kind::Map(of) => {
            let members = value.as_object().ok_or_else(refused)?;
            if !members.is_empty() {
                write_length(members.len(), out);
            }
            for (name, value) in members {
                write_length(name.len(), out);
                out.extend_from_slice(name.as_bytes());
                write(schema, *of, value, path, out)?;
            }
            out.push(0);
        }
        Kind::Null => return Err(refused()),
    }
    Ok(())
}

fn write_union(
    schema: &AvroSchema,
    branches: &[TypeId],
    value: &Json,
    path: &str,
    out: &mut Vec<u8>,
) -> Result<(), SchemaError> {
    // {"long": 7} names its branch.
    let named = value.as_object().filter(|members| members.len() == 1).and_then(|members| {
        let (name, inner) = members.first()?;
        let place = branches.iter().position(|branch| {
            let kind = &schema.get(*branch).kind;
            kind.named().map_or_else(|| kind.word() == name, |named| named.name.full() == *name)
        })?;
        Some((place, inner))
    });
    let candidates = named.into_iter().chain((0..branches.len()).map(|place| (place, value)));
    let mut first = None;
    for (place, value) in candidates {
        let Some(branch) = branches.get(place) else { continue };
        let mut bytes = Vec::new();
        match write(schema, *branch, value, path, &mut bytes) {
            Ok(()) => {
                write_length(place, out);
                out.extend_from_slice(&bytes);
                return Ok(());
            }
            // Prefer an error from inside a record over the mismatch with the null branch.
            Err(error) if first.is_none() || error.path.len() > path.len() => first = Some(error),
            Err(_) => {}
        }
    }
    Err(first.unwrap_or_else(|| SchemaError::new(path, "the union has no branches")))
}
