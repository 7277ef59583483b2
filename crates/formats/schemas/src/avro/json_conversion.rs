//! Conversion between Avro's binary encoding and JSON.
//!
//! Union values are not wrapped in the JSON. When encoding, the first branch that accepts a value
//! is used, unless the value names its branch as in Avro's JSON encoding: `{"long": 7}`. Bytes are
//! strings of characters up to U+00FF. A decimal may also be written as a number.

use super::decode::{Reader, invalid, within};
use super::{AvroSchema, Kind, TypeId};
use crate::decimal::DecimalType;
use crate::json::{Json, Object, to_float};
use crate::protobuf::wire::put_varint;
use crate::{SchemaError, TypedValue};

/// A JSON number with more digits may have been rounded when it was parsed.
const DOUBLE_DIGITS_MAX: usize = 15;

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
        self.write_with(value, false)
    }

    /// Like [`Self::write`]. With `has_numerals`, a string for a decimal is a numeral. Without, it is
    /// bytes, unless it is a numeral whose characters are no value of its decimal.
    pub fn write_with(&self, value: &Json, has_numerals: bool) -> Result<Vec<u8>, SchemaError> {
        let mut bytes = Vec::with_capacity(128);
        write(self, has_numerals, self.root(), value, &mut bytes)?;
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
    put_varint(out, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

fn write_length(length: usize, out: &mut Vec<u8>) {
    write_long(i64::try_from(length).unwrap_or(i64::MAX), out);
}

/// The path of an error is relative to `value`.
fn write(
    schema: &AvroSchema,
    has_numerals: bool,
    of: TypeId,
    value: &Json,
    out: &mut Vec<u8>,
) -> Result<(), SchemaError> {
    let kind = &schema.get(of).kind;
    let refused =
        || SchemaError::new("", format!("expected {}, found {}", kind.word(), value.abbreviated()));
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
            let characters = || value.as_str()?.chars().map(|it| u8::try_from(it).ok()).collect();
            let number = decimal_bytes(schema.get(of).decimal(), value, has_numerals);
            let bytes = number.map_err(invalid)?.or_else(characters).ok_or_else(refused)?;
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
        Kind::Union(branches) => return write_union(schema, has_numerals, branches, value, out),
        Kind::Record(_, record) => {
            let members = value.as_object().ok_or_else(refused)?;
            if let Some(unknown) = record.first_unknown(members.keys()) {
                return Err(SchemaError::new("", format!("unknown field {unknown}")));
            }
            for (position, field) in record.fields.iter().enumerate() {
                // Input in the order of the schema needs no hash.
                let given = match members.get_index(position) {
                    Some((name, value)) if *name == field.name => Some(value),
                    _ => members.get(&field.name),
                };
                let written = match given.or(field.default.as_ref()) {
                    Some(value) => write(schema, has_numerals, field.of, value, out),
                    None => Err(SchemaError::new("", "the field is missing and has no default")),
                };
                written.map_err(|error| within(field, error))?;
            }
        }
        Kind::Array(of) => {
            let values = value.as_array().ok_or_else(refused)?;
            if !values.is_empty() {
                write_length(values.len(), out);
            }
            for value in values {
                write(schema, has_numerals, *of, value, out)?;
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
                write(schema, has_numerals, *of, value, out)?;
            }
            out.push(0);
        }
        Kind::Null => return Err(refused()),
    }
    Ok(())
}

/// The bytes of `value`, if it is a number for a decimal.
fn decimal_bytes(
    of: Option<DecimalType>,
    value: &Json,
    has_numerals: bool,
) -> Result<Option<Vec<u8>>, String> {
    let Some(of) = of else { return Ok(None) };
    let is_only_numeral = |text: &str| text.parse::<f64>().is_ok() && of.value_of(text).is_none();
    let text = match value {
        Json::Integer(digits) => digits.clone(),
        Json::Double(number) => number.to_string(),
        Json::String(text) if has_numerals || is_only_numeral(text) => text.clone(),
        _ => return Ok(None),
    };

    let digits = text.trim_matches(['-', '0', '.']).replace('.', "").len();
    if matches!(value, Json::Double(_)) && digits > DOUBLE_DIGITS_MAX {
        return Err(format!("{text} has more than {DOUBLE_DIGITS_MAX} digits: write its bytes"));
    }
    of.encode(&text).map(Some)
}

fn write_union(
    schema: &AvroSchema,
    has_numerals: bool,
    branches: &[TypeId],
    value: &Json,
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

    // A number is a decimal only if no other branch takes it.
    let is_decimal = |place: &usize| {
        decimal_bytes(schema.get(branches[*place]).decimal(), value, false) != Ok(None)
    };
    // Another branch than `null` has the more useful error.
    let may_match = |place: &usize| {
        let is_null = matches!(schema.get(branches[*place]).kind, Kind::Null);
        !is_null || *value == Json::Null || branches.len() == 1
    };
    let places = || (0..branches.len()).filter(may_match);
    let places = places().filter(|it| !is_decimal(it)).chain(places().filter(is_decimal));

    let (start, mut first) = (out.len(), None);
    for (place, value) in named.into_iter().chain(places.map(|place| (place, value))) {
        write_length(place, out);
        match write(schema, has_numerals, branches[place], value, out) {
            Ok(()) => return Ok(()),
            // Prefer an error from inside a record over a mismatch of the whole value.
            Err(error) if first.is_none() || !error.path.is_empty() => first = Some(error),
            Err(_) => {}
        }
        out.truncate(start);
    }
    Err(first.unwrap_or_else(|| SchemaError::new("", "the union has no branches")))
}
