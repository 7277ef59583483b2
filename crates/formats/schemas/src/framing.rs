//! Decides which schema a record's key or value has. Broker-side validation and every reader use it.
//!
//! A serializer names the schema in a prefix of the data or in a record header, which wins:
//!
//! ```text
//! 0  4-byte ID     [Protobuf: message indexes]
//! 1  16-byte GUID  [Protobuf: message indexes]
//! ```

use std::borrow::Cow;
use std::fmt;

use serde::de::IgnoredAny;

use crate::avro::{NewField, Promotion, WantedFields};
use crate::protobuf::AbsentFields;
use crate::{Schema, SchemaError, TypeTree, confluent_payload};

/// The record header in which a serializer may name the key's schema.
pub const KEY_SCHEMA_HEADER: &str = "__key_schema_id";

/// The record header in which a serializer may name the value's schema.
pub const VALUE_SCHEMA_HEADER: &str = "__value_schema_id";

/// How a record names its schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SchemaId {
    /// The number that the registry assigned.
    Id(i32),
    /// The hash of the schema's content.
    Guid([u8; 16]),
}

/// A key or value, split into the name of its schema and its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Framed<'a> {
    /// The schema.
    pub id: SchemaId,
    /// The rest of the header, if a header names the schema. It holds Protobuf's message indexes.
    pub header_indexes: Option<&'a [u8]>,
    /// The data without the prefix. Without a header, it starts with Protobuf's message indexes.
    pub payload: &'a [u8],
}

/// The attempts to decode one key or value: by its header, and then by its prefix if the header is
/// stale. The reader makes each attempt itself, because its schema lookup may be asynchronous.
#[derive(Debug)]
pub struct DecodeAttempts<'a, E> {
    data: &'a [u8],
    header: Option<&'a [u8]>,
    is_mismatch: fn(&E) -> bool,
    header_error: Option<E>,
}

/// How Avro and Protobuf are written as JSON. Each form is a released output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonForm {
    /// Avro's unions have no branch names, and Protobuf has the field names of its file.
    Plain(AbsentFields),
    /// Avro's JSON encoding, which names the branch of a union. Protobuf is plain.
    NamedBranches,
    /// Avro's JSON encoding, and Protobuf's standard JSON mapping.
    Standard,
}

/// A key or a value in the plain JSON form, with its types.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TypedJson {
    /// The JSON text.
    pub text: String,
    /// The types of the JSON.
    pub types: TypeTree,
    /// With [`AbsentFields::DefaultsAndNulls`], the top-level fields that were not on the wire.
    pub absent_fields: Vec<String>,
    /// With [`DecodeOptions::keeps_sent_text`], the text without Protobuf's defaults, if that differs.
    pub sent_text: Option<String>,
    /// The fields that only [`DecodeOptions::reader`] has. They are not in `text`.
    pub new_fields: Vec<NewField>,
}

/// The parts of a [`TypedJson`] that a reader needs.
#[derive(Clone, Copy, Default)]
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct DecodeOptions<'a> {
    /// The form of Protobuf's unsent fields.
    pub absent: AbsentFields,
    /// Whether [`TypedJson::sent_text`] is needed.
    pub keeps_sent_text: bool,
    /// A newer Avro schema.
    pub reader: Option<(&'a Schema, WantedFields<'a>)>,
}

/// Why a key or value names no schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FramingError {
    /// There is neither a header nor a prefix.
    #[error("the value does not start with the magic byte 0 and a schema ID")]
    NoSchemaId,
    /// The header holds neither an ID nor a GUID.
    #[error("the schema ID header is malformed")]
    MalformedHeader,
}

impl<'a> Framed<'a> {
    /// Splits data that must have a schema. `header` is the value of the record's last
    /// [`KEY_SCHEMA_HEADER`] or [`VALUE_SCHEMA_HEADER`].
    #[inline]
    pub fn split(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Self, FramingError> {
        match header {
            Some(header) => {
                let (id, indexes) = split_id(header).ok_or(FramingError::MalformedHeader)?;
                Ok(Self { id, header_indexes: Some(indexes), payload: data })
            }
            None => {
                let (id, payload) = split_id(data).ok_or(FramingError::NoSchemaId)?;
                Ok(Self { id, header_indexes: None, payload })
            }
        }
    }

    /// Like [`Self::split`], for data that may have no schema. Binary data can start like a prefix,
    /// so only the prefix that serializers write counts: an ID from 1.
    #[inline]
    pub fn detect(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Self, FramingError> {
        let framed = Self::split(data, header)?;
        let is_named = header.is_some() || matches!(framed.id, SchemaId::Id(1..));
        is_named.then_some(framed).ok_or(FramingError::NoSchemaId)
    }

    /// Whether `data` has a prefix besides its `header`. If the header's schema is unknown or does
    /// not describe the data, the header is left over from an earlier record and the prefix applies.
    pub fn has_fallback_prefix(data: &[u8], header: Option<&[u8]>) -> bool {
        header.is_some() && Framed::detect(data, None).is_ok()
    }

    /// Starts to decode `data`. `is_mismatch` accepts the errors that mean that a schema is unknown
    /// or does not describe the data, as opposed to a failure of the registry.
    pub fn attempts<E>(
        data: &'a [u8],
        header: Option<&'a [u8]>,
        is_mismatch: fn(&E) -> bool,
    ) -> DecodeAttempts<'a, E> {
        DecodeAttempts { data, header, is_mismatch, header_error: None }
    }

    /// Decodes the payload to JSON text. That of a JSON Schema is returned unchecked, because
    /// parsing and printing would round its numbers.
    pub fn to_json(self, schema: &Schema, form: JsonForm) -> Result<Cow<'a, [u8]>, SchemaError> {
        let text = match (schema, form) {
            // No JSON starts like a prefix.
            (Schema::Json(_), _)
                if Self::has_fallback_prefix(self.payload, self.header_indexes) =>
            {
                return Err(SchemaError::new("", "the data is not JSON"));
            }
            (Schema::Json(_), _) => return Ok(Cow::Borrowed(self.payload)),
            (Schema::Avro(schema), JsonForm::Plain(_)) => {
                schema.decode(self.payload)?.to_json_text(|_| None)
            }
            (Schema::Avro(schema), _) => schema.read_named(self.payload)?.to_text(),
            (Schema::Protobuf(schema), _) => {
                let (indexes, message) = self.protobuf_message()?;
                match form {
                    JsonForm::Plain(absent) => schema.read_text(&indexes, message, absent)?,
                    JsonForm::NamedBranches => {
                        schema.read_text(&indexes, message, AbsentFields::Omitted)?
                    }
                    // The mapping fails for files that `protoc` rejects, and for values such as an
                    // `Any` of an unknown type. One such record must not block its partition.
                    JsonForm::Standard => schema
                        .read_standard(&indexes, message)
                        .or_else(|error| schema.read(&indexes, message).map_err(|_| error))?
                        .to_text(),
                }
            }
        };
        Ok(Cow::Owned(text.into_bytes()))
    }

    /// Decodes the payload to the plain form and its types. Invalid UTF-8 in JSON is replaced.
    pub fn to_typed_json(
        self,
        schema: &Schema,
        options: DecodeOptions<'_>,
    ) -> Result<TypedJson, SchemaError> {
        let mut json = TypedJson::default();
        match schema {
            Schema::Avro(writer) => {
                let mut value = writer.decode(self.payload)?;
                let is_promoted = match options.reader {
                    Some((Schema::Avro(reader), _)) => {
                        reader.promote(writer, &mut value, Promotion::Text)?
                    }
                    _ => false,
                };
                json.text = value.to_json_text(|_| None);
                json.types = match is_promoted {
                    true => writer.value_types(writer.root(), &value),
                    false => writer.types_of(&value),
                };
                if let Some((Schema::Avro(reader), wanted)) = options.reader {
                    json.new_fields = reader.new_fields(writer, value, wanted);
                }
            }
            Schema::Protobuf(schema) => {
                let (indexes, message) = self.protobuf_message()?;
                return schema.read_typed(&indexes, message, options);
            }
            Schema::Json(_) => {
                json.text =
                    String::from_utf8_lossy(&self.to_json(schema, JsonForm::Standard)?).into();
            }
        }
        Ok(json)
    }

    /// Like the plain form, as a Protobuf `reader` sees the value: with the fields that it has under
    /// another name or by default, and with Protobuf's zero values. The writer's own fields stay.
    pub fn to_resolved_json(
        self,
        schema: &Schema,
        reader: Option<&Schema>,
    ) -> Result<Cow<'a, [u8]>, SchemaError> {
        let text = match (schema, reader) {
            (Schema::Protobuf(writer), Some(Schema::Protobuf(reader))) => {
                let (indexes, message) = self.protobuf_message()?;
                writer.read_resolved(reader, &indexes, message)?
            }
            _ => return self.to_json(schema, JsonForm::Plain(AbsentFields::Defaults)),
        };
        Ok(Cow::Owned(text.into_bytes()))
    }

    /// The message indexes and the message, for data whose schema is Protobuf.
    pub fn protobuf_message(&self) -> Result<(Vec<usize>, &'a [u8]), SchemaError> {
        confluent_payload::message(self.header_indexes, self.payload)
    }
}

impl<'a, E> DecodeAttempts<'a, E> {
    /// The header with which the next attempt splits the data.
    pub fn header(&self) -> Option<&'a [u8]> {
        self.header
    }

    /// Takes the result of an attempt. Returns the final result, or `None` for a second attempt.
    pub fn finish<T>(&mut self, result: Result<T, E>) -> Option<Result<T, E>> {
        let error = match result {
            Err(error) if (self.is_mismatch)(&error) => error,
            result => return Some(result),
        };
        if Framed::has_fallback_prefix(self.data, self.header) {
            self.header = None;
            self.header_error = Some(error);
            return None;
        }

        // If both fail, the data only looks like a prefix, so the header's error is reported.
        Some(Err(self.header_error.take().unwrap_or(error)))
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Guid(guid) => guid.iter().enumerate().try_for_each(|(position, byte)| {
                let dash = if matches!(position, 4 | 6 | 8 | 10) { "-" } else { "" };
                write!(f, "{dash}{byte:02x}")
            }),
        }
    }
}

/// Whether `data` is a JSON object. If a header names its schema, it can be read without it.
pub fn is_json_object(data: &[u8]) -> bool {
    data.trim_ascii_start().starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(data).is_ok()
}

#[inline]
fn split_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Id(i32::from_be_bytes(*id)), rest))
        }
        (1, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(*guid), rest))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_wins_over_data_that_looks_like_a_prefix() {
        let data = [0, 0, 0, 0, 7, 0, 9];
        let prefixed = Framed::split(&data, None).unwrap();
        assert_eq!(prefixed.id, SchemaId::Id(7));
        assert_eq!(prefixed.protobuf_message(), Ok((vec![0], &data[6..])));

        let header = [0, 0, 0, 0, 8, 2, 2];
        let named = Framed::split(&data, Some(&header)).unwrap();
        assert_eq!(named.id, SchemaId::Id(8));
        assert_eq!(named.protobuf_message(), Ok((vec![1], &data[..])));
        assert_eq!(Framed::split(&data, Some(&[1, 2])), Err(FramingError::MalformedHeader));
    }

    #[test]
    fn a_prefix_is_tried_only_after_a_header_that_does_not_match() {
        // Errors below 10 are mismatches.
        let decode = |data: &[u8], by_header: Result<(), u8>, by_prefix: Result<(), u8>| {
            let mut attempts = Framed::attempts(data, Some(&b"header"[..]), |code: &u8| *code < 10);
            loop {
                let result = if attempts.header().is_some() { by_header } else { by_prefix };
                if let Some(result) = attempts.finish(result) {
                    return result;
                }
            }
        };

        let prefixed: &[u8] = &[0, 0, 0, 0, 7];
        assert_eq!(decode(prefixed, Ok(()), Err(2)), Ok(()));
        assert_eq!(decode(prefixed, Err(1), Ok(())), Ok(()));
        assert_eq!(decode(prefixed, Err(1), Err(2)), Err(1));
        assert_eq!(decode(prefixed, Err(1), Err(20)), Err(20));
        assert_eq!(decode(prefixed, Err(10), Ok(())), Err(10));
        assert_eq!(decode(&b"text"[..], Err(1), Ok(())), Err(1));
    }

    #[test]
    fn only_a_positive_id_is_detected_as_a_prefix() {
        let guid = [1; 17];
        let id = Framed::split(&guid, None).unwrap().id;
        assert_eq!(id.to_string(), "01010101-0101-0101-0101-010101010101");
        assert_eq!(Framed::detect(b"", Some(&guid)).unwrap().id, id);
        for data in [&guid[..], &42_i64.to_be_bytes(), b"text", b""] {
            assert_eq!(Framed::detect(data, None), Err(FramingError::NoSchemaId));
        }
    }
}
