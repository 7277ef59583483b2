//! The payload that follows the schema ID in the Confluent wire format.
//!
//! ```text
//! Avro, JSON Schema   value
//! Protobuf            message indexes, value
//! ```
//!
//! If the schema ID is in a record header, the message indexes follow it there.

use crate::json::Json;
use crate::protobuf::wire::varint;
use crate::{Schema, SchemaError};

impl Schema {
    /// Validates a serialized record key or value against this schema. If the schema ID came in a
    /// record header, `header_indexes` holds the header's bytes after the ID (the Protobuf message
    /// indexes).
    pub fn check_data(
        &self,
        header_indexes: Option<&[u8]>,
        data: &[u8],
    ) -> Result<(), SchemaError> {
        match self {
            Self::Avro(schema) => schema.check_data(data),
            Self::Json(schema) => {
                let value = self.read_data(data)?;
                schema.problem(&value).map_or(Ok(()), |problem| Err(SchemaError::new("", problem)))
            }
            Self::Protobuf(schema) => {
                let (indexes, message) = message(header_indexes, data)?;
                schema.check_data(&indexes, message)
            }
        }
    }

    /// Decodes `data`, the bytes that follow the schema ID in the Confluent wire format, to JSON.
    pub fn read_data(&self, data: &[u8]) -> Result<Json, SchemaError> {
        match self {
            Self::Avro(schema) => schema.read(data),
            Self::Json(_) => {
                let text = std::str::from_utf8(data);
                let text = text.map_err(|_| SchemaError::new("", "invalid UTF-8"))?;
                Json::parse(text).map_err(|error| SchemaError::at("", error))
            }
            Self::Protobuf(schema) => {
                let (indexes, message) = message(None, data)?;
                schema.read(&indexes, message)
            }
        }
    }

    /// Encodes a JSON value as the bytes that follow the schema ID in the Confluent wire format.
    /// Protobuf uses the first message type in the `.proto` file.
    pub fn write_data(&self, value: &Json) -> Result<Vec<u8>, SchemaError> {
        match self {
            Self::Avro(schema) => schema.write(value),
            Self::Json(schema) => match schema.problem(value) {
                None => Ok(value.to_text().into_bytes()),
                Some(problem) => Err(SchemaError::new("", problem)),
            },
            Self::Protobuf(schema) => Ok([&[0], &schema.write(value)?[..]].concat()),
        }
    }

    /// Returns the full name of the type that `data` is encoded as, for Schema Registry's subject
    /// name strategies. For Protobuf, the message indexes in `header_indexes` or `data` select the
    /// type.
    pub fn name_of_data(&self, header_indexes: Option<&[u8]>, data: &[u8]) -> Option<String> {
        match self {
            Self::Protobuf(schema) => schema.name_of(&message(header_indexes, data).ok()?.0).ok(),
            Self::Avro(_) | Self::Json(_) => self.name(),
        }
    }
}

pub(crate) fn message<'a>(
    header_indexes: Option<&'a [u8]>,
    data: &'a [u8],
) -> Result<(Vec<usize>, &'a [u8]), SchemaError> {
    let (indexes, rest) = message_indexes(header_indexes.unwrap_or(data))
        .ok_or_else(|| SchemaError::new("", "the Protobuf message indexes are malformed"))?;
    Ok((indexes, if header_indexes.is_some() { data } else { rest }))
}

/// Parses the Protobuf message indexes, which locate a message in its file, and returns the
/// remaining bytes.
///
/// They are zigzag varints after a count. A count of 0 means the first message.
pub fn message_indexes(data: &[u8]) -> Option<(Vec<usize>, &[u8])> {
    let mut rest = data;
    // An odd number is the zigzag encoding of a negative one.
    let mut next = || usize::try_from(varint(&mut rest).ok().filter(|it| it & 1 == 0)? >> 1).ok();
    let count = next()?;
    let mut indexes = Vec::new();
    for _ in 0..count {
        indexes.push(next()?);
    }
    if indexes.is_empty() {
        indexes.push(0);
    }
    Some((indexes, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_indexes_are_zigzag_varints_and_zero_means_the_first_message() {
        assert_eq!(message_indexes(&[0, 9]), Some((vec![0], &[9][..])));
        assert_eq!(message_indexes(&[4, 2, 0, 9]), Some((vec![1, 0], &[9][..])));
        assert_eq!(message_indexes(&[2]), None);
        assert_eq!(message_indexes(&[1]), None);
        assert_eq!(message_indexes(&[255; 9]), None);
    }
}
