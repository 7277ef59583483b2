//! Conversion between Avro's binary encoding and JSON.
//!
//! Union values are not wrapped in the JSON. When encoding, the first branch that accepts a value
//! is used, unless the value names its branch as in Avro's JSON encoding: `{"long": 7}`. Bytes are
//! strings of characters up to U+00FF.
//!
//! A value of the schema `bytes` has no length prefix, as in Confluent's serializers.

use super::{AvroSchema, Field, Kind, TypeId};
use crate::SchemaError;
use crate::json::{DEPTH_MAX, Json, Object, to_float};

/// A decoded Avro value may have one array or map item per input byte, plus this number of items.
/// Items such as `null` take zero bytes, so the input size alone does not bound them.
const EMPTY_ITEMS_MAX: usize = 10_000;

impl AvroSchema {
    /// Decodes Avro binary data to JSON.
    pub fn read(&self, bytes: &[u8]) -> Result<Json, SchemaError> {
        if self.is_raw_bytes() {
            return Ok(characters(bytes));
        }
        let mut reader = Reader::new(self, bytes);
        let value = reader.value(self.root(), "", 0)?;
        reader.end()?;
        Ok(value)
    }

    /// Decodes to Avro's JSON encoding, which names union branches: `{"long": 7}`.
    pub fn read_named(&self, bytes: &[u8]) -> Result<Json, SchemaError> {
        if self.is_raw_bytes() {
            return Ok(characters(bytes));
        }
        let mut reader = Reader { names_branches: true, ..Reader::new(self, bytes) };
        let value = reader.value(self.root(), "", 0)?;
        reader.end()?;
        Ok(value)
    }

    /// Encodes a JSON value as Avro binary data.
    pub fn write(&self, value: &Json) -> Result<Vec<u8>, SchemaError> {
        let mut bytes = Vec::new();
        write(self, self.root(), value, "", &mut bytes)?;
        if self.is_raw_bytes() {
            let mut reader = Reader::new(self, &bytes);
            reader.length("")?;
            return Ok(reader.rest.to_vec());
        }
        Ok(bytes)
    }
}

/// A cursor over Avro binary data.
pub(super) struct Reader<'a> {
    pub(super) schema: &'a AvroSchema,
    rest: &'a [u8],
    items_left: usize,
    names_branches: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(schema: &'a AvroSchema, bytes: &'a [u8]) -> Self {
        Self {
            schema,
            rest: bytes,
            items_left: bytes.len() + EMPTY_ITEMS_MAX,
            names_branches: false,
        }
    }

    /// Fails if input bytes remain after the decoded Avro value.
    pub(super) fn end(&self) -> Result<(), SchemaError> {
        match self.rest.len() {
            0 => Ok(()),
            left => Err(SchemaError::new(
                "",
                format!("unexpected data after the value (length {left})"),
            )),
        }
    }

    pub(super) fn take(&mut self, length: usize, path: &str) -> Result<&'a [u8], SchemaError> {
        let (taken, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or_else(|| SchemaError::new(path, "the data is truncated"))?;
        self.rest = rest;
        Ok(taken)
    }

    pub(super) fn long(&mut self, path: &str) -> Result<i64, SchemaError> {
        let number = |value: u64| (value >> 1).cast_signed() ^ -(value & 1).cast_signed();
        // Fast path for one-byte varints, the common case. It saves nine instructions each.
        if let [byte @ 0..=127, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(number(u64::from(*byte)));
        }
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1, path)?.first().copied().unwrap_or_default();
            value |= u64::from(byte & 127) << shift;
            if byte & 128 == 0 {
                return Ok(number(value));
            }
        }
        Err(SchemaError::new(path, "a number is longer than 64 bits"))
    }

    pub(super) fn length(&mut self, path: &str) -> Result<usize, SchemaError> {
        let length = self.long(path)?;
        usize::try_from(length).map_err(|_| SchemaError::new(path, "negative length"))
    }

    fn value(&mut self, of: TypeId, path: &str, depth: usize) -> Result<Json, SchemaError> {
        if depth > DEPTH_MAX {
            let reason = format!("values are nested more than {DEPTH_MAX} levels deep");
            return Err(SchemaError::new(path, reason));
        }
        let schema = self.schema;
        Ok(match &schema.get(of).kind {
            Kind::Null => Json::Null,
            Kind::Boolean => Json::Bool(self.take(1, path)? != [0]),
            Kind::Int | Kind::Long => Json::from(self.long(path)?),
            Kind::Float => {
                let bytes = self.take(4, path)?.try_into().unwrap_or_default();
                // Round-trip through text to get the shortest decimal form of the `f32`.
                number(f32::from_le_bytes(bytes).to_string().parse().unwrap_or(f64::NAN))
            }
            Kind::Double => {
                number(f64::from_le_bytes(self.take(8, path)?.try_into().unwrap_or_default()))
            }
            Kind::Bytes => {
                let length = self.length(path)?;
                characters(self.take(length, path)?)
            }
            Kind::Fixed(_, size) => characters(self.take(*size, path)?),
            Kind::String => {
                let length = self.length(path)?;
                let text = std::str::from_utf8(self.take(length, path)?);
                Json::from(text.map_err(|_| SchemaError::new(path, "invalid UTF-8"))?)
            }
            Kind::Enum(_, found) => {
                let place = self.length(path)?;
                let symbol = found.symbols.get(place);
                let reason =
                    || SchemaError::new(path, format!("the enum has no symbol with index {place}"));
                Json::String(symbol.ok_or_else(reason)?.clone())
            }
            Kind::Union(branches) => {
                let place = self.length(path)?;
                let reason = || {
                    SchemaError::new(path, format!("the union has no branch with index {place}"))
                };
                let branch = *branches.get(place).ok_or_else(reason)?;
                let value = self.value(branch, path, depth + 1)?;
                let kind = &schema.get(branch).kind;
                if !self.names_branches || matches!(kind, Kind::Null) {
                    return Ok(value);
                }
                let word = || kind.word().to_owned();
                let name = kind.named().map_or_else(word, |named| named.name.full());
                Json::Object(Object::from_iter([(name, value)]))
            }
            Kind::Record(_, record) => {
                let mut members = Object::new();
                for Field { name, of, .. } in &record.fields {
                    let value = self.value(*of, &format!("{path}.{name}"), depth + 1)?;
                    members.insert(name.clone(), value);
                }
                Json::Object(members)
            }
            Kind::Array(of) => {
                let mut values = Vec::new();
                while let Some(count) = self.block(path)? {
                    for _ in 0..count {
                        values.push(self.value(*of, path, depth + 1)?);
                    }
                }
                Json::Array(values)
            }
            Kind::Map(of) => {
                let mut members = Object::new();
                while let Some(count) = self.block(path)? {
                    for _ in 0..count {
                        let length = self.length(path)?;
                        let name = String::from_utf8_lossy(self.take(length, path)?).into_owned();
                        members.insert(name, self.value(*of, path, depth + 1)?);
                    }
                }
                Json::Object(members)
            }
        })
    }

    /// Reads the item count of the next block of an Avro array or map. Returns `None` after the
    /// last block.
    pub(super) fn block(&mut self, path: &str) -> Result<Option<usize>, SchemaError> {
        let mut count = self.long(path)?;
        if count < 0 {
            // A negative count is followed by the block's size in bytes, which is not needed.
            self.long(path)?;
            count = count.checked_neg().unwrap_or(i64::MAX);
        }
        if count == 0 {
            return Ok(None);
        }
        let left = usize::try_from(count).ok().and_then(|count| self.items_left.checked_sub(count));
        self.items_left = left.ok_or_else(|| {
            SchemaError::new(path, format!("{count} items do not fit in the data"))
        })?;
        Ok(usize::try_from(count).ok())
    }
}

fn number(value: f64) -> Json {
    if value.is_finite() { Json::Double(value) } else { Json::String(value.to_string()) }
}

fn characters(bytes: &[u8]) -> Json {
    Json::String(bytes.iter().map(|byte| char::from(*byte)).collect())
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
