//! Data as serializers write it behind the id of its schema.
//!
//! ```text
//! Avro, JSON Schema   value
//! Protobuf            places of the message and those around it in the file, value
//! ```
//!
//! Where the id stands in a header, the places follow it there.

use crate::json::Json;
use crate::{Schema, SchemaError};

const NO_INDEXES: &str = "the places of the message in its file are broken";

impl Schema {
    /// Says why data is not as this schema has it, if it is not. `places` is what followed the id in
    /// a header.
    pub fn check_data(&self, places: Option<&[u8]>, data: &[u8]) -> Result<(), SchemaError> {
        match self {
            Self::Avro(schema) => schema.check_data(data),
            Self::Json(schema) => {
                let value = self.read_data(data)?;
                schema.problem(&value).map_or(Ok(()), |problem| Err(SchemaError::new("", problem)))
            }
            Self::Protobuf(schema) => {
                let found = message(places, data);
                let (indexes, message) = found.ok_or_else(|| SchemaError::new("", NO_INDEXES))?;
                schema.check_data(&indexes, message)
            }
        }
    }

    /// Data as JSON, by what this schema calls its parts.
    pub fn read_data(&self, data: &[u8]) -> Result<Json, SchemaError> {
        match self {
            Self::Avro(schema) => schema.read(data),
            Self::Json(_) => {
                let text = std::str::from_utf8(data);
                let text = text.map_err(|_| SchemaError::new("", "the text is not UTF-8"))?;
                Json::parse(text).map_err(|error| SchemaError::at("", error))
            }
            Self::Protobuf(schema) => {
                let found = message_indexes(data);
                let (indexes, message) = found.ok_or_else(|| SchemaError::new("", NO_INDEXES))?;
                schema.read(&indexes, message)
            }
        }
    }

    /// The data of a value that is given as JSON; in Protobuf it is the first message of the file.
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

    /// The full name of what data is, as subjects may be named after it; a Protobuf file has several.
    pub fn name_of_data(&self, places: Option<&[u8]>, data: &[u8]) -> Option<String> {
        match self {
            Self::Protobuf(schema) => schema.name_of(&message(places, data)?.0).ok(),
            Self::Avro(_) | Self::Json(_) => self.name(),
        }
    }
}

fn message<'a>(places: Option<&[u8]>, data: &'a [u8]) -> Option<(Vec<usize>, &'a [u8])> {
    match places {
        Some(places) => Some((message_indexes(places)?.0, data)),
        None => message_indexes(data),
    }
}

/// The places of a message and those around it in a Protobuf file, and what follows them.
///
/// They are zigzag numbers after their count; a count of 0 stands for the first message.
pub fn message_indexes(data: &[u8]) -> Option<(Vec<usize>, &[u8])> {
    let mut rest = data;
    let mut next = || {
        let mut value = 0_usize;
        for shift in (0..28).step_by(7) {
            let (byte, left) = rest.split_first()?;
            rest = left;
            value |= usize::from(byte & 127) << shift;
            if byte & 128 == 0 {
                // Zigzag, and never below 0.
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
    fn indexes_are_zigzag_numbers_and_zero_stands_for_the_first() {
        assert_eq!(message_indexes(&[0, 9]), Some((vec![0], &[9][..])));
        assert_eq!(message_indexes(&[4, 2, 0, 9]), Some((vec![1, 0], &[9][..])));
        assert_eq!(message_indexes(&[2]), None);
        assert_eq!(message_indexes(&[1]), None);
        assert_eq!(message_indexes(&[255; 9]), None);
    }
}
