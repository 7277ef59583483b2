//! The payload that follows the schema ID in the Confluent wire format.
//!
//! ```text
//! Avro, JSON Schema   value
//! Protobuf            message indexes, value
//! ```
//!
//! If the schema ID is in a record header, the message indexes follow it there.

use crate::json::Json;
use crate::{Schema, SchemaError};

const NO_INDEXES: &str = "the Protobuf message indexes are malformed";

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
                let found = message(header_indexes, data);
                let (indexes, message) = found.ok_or_else(|| SchemaError::new("", NO_INDEXES))?;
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
                let found = message_indexes(data);
                let (indexes, message) = found.ok_or_else(|| SchemaError::new("", NO_INDEXES))?;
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
            Self::Protobuf(schema) => schema.name_of(&message(header_indexes, data)?.0).ok(),
            Self::Avro(_) | Self::Json(_) => self.name(),
        }
    }
}

fn message<'a>(header_indexes: Option<&[u8]>, data: &'a [u8]) -> Option<(Vec<usize>, &'a [u8])> {
    match header_indexes {
        Some(header_indexes) => Some((message_indexes(header_indexes)?.0, data)),
        None => message_indexes(data),
    }
}

/// Parses the Protobuf message indexes, which locate a message in its file, and returns the
/// remaining bytes.
///
/// They are zigzag varints after a count. A count of 0 means the first message.
pub fn message_indexes(data: &[u8]) -> Option<(Vec<usize>, &[u8])> {
    let mut rest = data;
    let mut next = || {
        let mut value = 0_usize;
        for shift in (0..28).step_by(7) {
            let (byte, left) = rest.split_first()?;
            rest = left;
            value |= usize::from(byte & 127) << shift;
            if byte & 128 == 0 {
                // Zigzag-encoded, and must not be negative.
                return (value & 1 == 0).then_some(value >> 1);
            }
        }
        None
    };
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
