//! Table-driven decoding of any record type to JSON.
//!
//! The JSON matches Kafka's converters: fields appear by name in schema order, bytes as Base64 and
//! IDs in Kafka's format. Tagged fields at their default, unknown tagged fields and fields absent
//! from the version are omitted.

use bytes::Bytes;
use keld_types::Uuid;
use keld_types::base64;
use serde_json::{Map, Number, Value};

use crate::{DecodeError, Decoder, VersionRange};

/// The schema of a Kafka message type that is stored as a record in a topic, available at run time:
/// its fields, versions and type ID.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The record's name in Kafka.
    pub name: &'static str,
    /// The type ID with which the record is stored in a topic.
    pub key: Option<i16>,
    /// The supported versions.
    pub versions: VersionRange,
    /// The versions with compact lengths and tagged fields.
    pub flexible: VersionRange,
    /// The fields in order.
    pub fields: &'static [FieldShape],
}

/// The runtime schema of one field.
#[derive(Clone, Copy, Debug)]
pub struct FieldShape {
    name: &'static str,
    kind: Kind,
    versions: VersionRange,
    nullable: VersionRange,
    flexible: Option<VersionRange>,
    tag: Option<u32>,
    default: Option<i64>,
    null_by_default: bool,
}

/// The type of a field.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// The protocol type `bool`: one byte.
    Bool,
    /// The protocol type `int8`: a signed 8-bit integer.
    Int8,
    /// The protocol type `int16`: a signed 16-bit integer.
    Int16,
    /// The protocol type `uint16`: an unsigned 16-bit integer.
    Uint16,
    /// The protocol type `int32`: a signed 32-bit integer.
    Int32,
    /// The protocol type `uint32`: an unsigned 32-bit integer.
    Uint32,
    /// The protocol type `int64`: a signed 64-bit integer.
    Int64,
    /// The protocol type `float64`: a double-precision number.
    Float64,
    /// The protocol type `uuid`: 16 bytes.
    Uuid,
    /// The protocol type `string`: UTF-8 text with a length prefix.
    String,
    /// The protocol types `bytes` and `records`: raw bytes with a length prefix.
    Bytes,
    /// An array whose elements have the given type.
    Array(&'static Kind),
    /// A nested struct with the given fields.
    Struct(&'static [FieldShape]),
}

impl FieldShape {
    /// Creates a non-nullable, untagged field with its type's default.
    pub const fn new(name: &'static str, kind: Kind, versions: VersionRange) -> Self {
        Self {
            name,
            kind,
            versions,
            nullable: VersionRange::NONE,
            flexible: None,
            tag: None,
            default: None,
            null_by_default: false,
        }
    }

    /// Makes the field nullable in `versions`.
    #[must_use]
    pub const fn nullable(mut self, versions: VersionRange) -> Self {
        self.nullable = versions;
        self
    }

    /// Makes the field a tagged field.
    #[must_use]
    pub const fn tag(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }

    /// Sets the field's default. For a `bool`, 1 is true.
    #[must_use]
    pub const fn default(mut self, default: i64) -> Self {
        self.default = Some(default);
        self
    }

    /// Makes null the field's default.
    #[must_use]
    pub const fn null_by_default(mut self) -> Self {
        self.null_by_default = true;
        self
    }

    /// Sets the versions in which this field uses the compact (flexible) encoding, overriding the
    /// flexible versions of its message.
    #[must_use]
    pub const fn flexible(mut self, versions: VersionRange) -> Self {
        self.flexible = Some(versions);
        self
    }

    fn default_json(&self, version: i16) -> Value {
        if self.null_by_default {
            return Value::Null;
        }
        match (self.kind, self.default) {
            (Kind::Bool, default) => Value::Bool(default == Some(1)),
            (Kind::Float64, _) => Value::from(0.0),
            (Kind::Uuid, _) => Value::String(Uuid::ZERO.to_string()),
            (Kind::String | Kind::Bytes, _) => Value::String(String::new()),
            (Kind::Array(_), _) => Value::Array(Vec::new()),
            (Kind::Struct(fields), _) => {
                let present = fields.iter().filter(|field| field.versions.contains(version));
                let written = present.filter(|field| field.tag.is_none());
                Value::Object(
                    written
                        .map(|field| (field.name.to_owned(), field.default_json(version)))
                        .collect(),
                )
            }
            (_, default) => Value::from(default.unwrap_or(0)),
        }
    }
}

impl Shape {
    /// Decodes a record of this schema, in the given `version`, from `input` and returns it as
    /// JSON.
    pub fn read_json(&self, input: &mut Decoder, version: i16) -> Result<Value, DecodeError> {
        if !self.versions.contains(version) {
            return Err(DecodeError::UnsupportedVersion { message: self.name, version });
        }
        Reader { shape: self, version }.fields(input, self.fields)
    }
}

struct Reader<'a> {
    shape: &'a Shape,
    version: i16,
}

impl Reader<'_> {
    fn fields(
        &self,
        input: &mut Decoder,
        fields: &'static [FieldShape],
    ) -> Result<Value, DecodeError> {
        let present = || fields.iter().filter(|field| field.versions.contains(self.version));
        let mut values = Vec::with_capacity(fields.len());
        for field in present() {
            values.push(match field.tag {
                None => Some(self.field(input, field)?),
                Some(_) => None,
            });
        }
        let mut tags = input.tags(self.shape.flexible.contains(self.version))?;
        while let Some((tag, mut inside)) = input.next_tag(&mut tags)? {
            let known = present().position(|field| field.tag == Some(tag));
            if let Some(at) = known
                && let Some((field, value)) = present().nth(at).zip(values.get_mut(at))
            {
                let read = self.field(&mut inside, field)?;
                input.finish_tag(tag, &inside)?;
                *value = (read != field.default_json(self.version)).then_some(read);
            }
        }
        let mut object = Map::new();
        for (field, value) in present().zip(values) {
            if let Some(value) = value {
                object.insert(field.name.to_owned(), value);
            }
        }
        Ok(Value::Object(object))
    }

    fn field(&self, input: &mut Decoder, field: &FieldShape) -> Result<Value, DecodeError> {
        let flexible = field.flexible.unwrap_or(self.shape.flexible).contains(self.version);
        let nullable = field.nullable.contains(self.version);
        if let (Kind::Struct(fields), true) = (field.kind, nullable) {
            let is_null = match field.tag {
                None => input.i8()? < 0,
                Some(_) => input.unsigned_varint()? == 0,
            };
            return if is_null { Ok(Value::Null) } else { self.fields(input, fields) };
        }
        self.value(input, field.kind, flexible, nullable, field.name)
    }

    fn value(
        &self,
        input: &mut Decoder,
        kind: Kind,
        flexible: bool,
        nullable: bool,
        name: &'static str,
    ) -> Result<Value, DecodeError> {
        Ok(match kind {
            Kind::Bool => Value::Bool(input.bool()?),
            Kind::Int8 => Value::from(input.i8()?),
            Kind::Int16 => Value::from(input.i16()?),
            Kind::Uint16 => Value::from(input.u16()?),
            Kind::Int32 => Value::from(input.i32()?),
            Kind::Uint32 => Value::from(input.u32()?),
            Kind::Int64 => Value::from(input.i64()?),
            Kind::Float64 => {
                let number = input.f64()?;
                // Jackson writes NaN and infinities as strings.
                Number::from_f64(number)
                    .map_or_else(|| Value::String(not_finite(number).to_owned()), Value::Number)
            }
            Kind::Uuid => Value::String(input.uuid()?.to_string()),
            Kind::String => input
                .string_or_null(flexible, nullable, name)?
                .map_or(Value::Null, |text| Value::String(text.to_string())),
            Kind::Bytes => input
                .bytes_or_null(flexible, nullable, name)?
                .map_or(Value::Null, |bytes| Value::String(base64::encode(&bytes))),
            Kind::Array(element) => {
                let Some(count) = input.length(flexible)? else {
                    if nullable {
                        return Ok(Value::Null);
                    }
                    return Err(DecodeError::UnexpectedNull { field: name });
                };
                // Every element takes a byte at least.
                input
                    .elements(count, 1, name, |input| {
                        self.value(input, *element, flexible, false, name)
                    })?
                    .into()
            }
            Kind::Struct(fields) => self.fields(input, fields)?,
        })
    }
}

fn not_finite(number: f64) -> &'static str {
    if number.is_nan() {
        "NaN"
    } else if number > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    }
}

/// Decodes padded Base64. Returns `None` if the text is invalid.
pub fn bytes_of_base64(text: &str) -> Option<Bytes> {
    base64::decode(text).map(Bytes::from)
}
