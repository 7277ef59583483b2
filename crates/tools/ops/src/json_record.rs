//! The JSON Lines record format that `keld consume -J` writes and `keld produce -J` reads.
//!
//! Keys, values and headers are JSON strings. Bytes that are not valid UTF-8 are also written to
//! `key_base64` and `value_base64`, or `key_hex` and `value_hex`. Those fields take precedence when
//! the line is read.
//!
//! The lines of `kcat -J` are read too. They have `payload`, `ts`, and a flat list of header names
//! and values.

use bytes::Bytes;
use keld_client::{ConsumerRecord, ProducerRecord};
use keld_record::Header;
use keld_types::base64;
use keld_types::{PartitionIndex, TopicName};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value};

/// How a record's JSON form represents a key or value that is not valid UTF-8.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Binary {
    /// Non-UTF-8 bytes are written as base64, in the JSON fields `key_base64` and `value_base64`.
    #[default]
    Base64,
    /// Non-UTF-8 bytes are written as hexadecimal, in the JSON fields `key_hex` and `value_hex`.
    Hex,
}

impl Binary {
    fn name(self) -> &'static str {
        match self {
            Self::Base64 => "base64",
            Self::Hex => "hex",
        }
    }

    fn encode(self, bytes: &[u8]) -> String {
        match self {
            Self::Base64 => base64::encode(bytes),
            Self::Hex => hex::encode(bytes),
        }
    }

    fn decode(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Self::Base64 => base64::decode_lenient(text),
            Self::Hex => hex::decode(text).ok(),
        }
    }
}

/// Serializes a record as its JSON object.
#[derive(Debug)]
pub struct RecordJson<'a>(pub &'a ConsumerRecord, pub Binary);

/// Serializes headers as an array of objects with `key` and `value`.
pub(crate) struct HeadersJson<'a>(pub(crate) &'a [Header], pub(crate) Binary);

/// Serializes named bytes as an object, as [`serialize_field`] does.
pub(crate) struct FieldsJson<'a, const N: usize>(
    pub(crate) [(&'a str, Option<&'a Bytes>); N],
    pub(crate) Binary,
);

impl Serialize for RecordJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(record, binary) = *self;
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("topic", record.partition.topic.as_str())?;
        object.serialize_entry("partition", &record.partition.partition.get())?;
        object.serialize_entry("offset", &record.offset.get())?;
        object.serialize_entry("timestamp", &record.timestamp)?;
        serialize_field(&mut object, "key", record.key.as_ref(), binary)?;
        serialize_field(&mut object, "value", record.value.as_ref(), binary)?;
        object.serialize_entry("headers", &HeadersJson(&record.headers, binary))?;
        object.end()
    }
}

impl Serialize for HeadersJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|header| {
            FieldsJson([("key", Some(&header.key)), ("value", header.value.as_ref())], self.1)
        }))
    }
}

impl<const N: usize> Serialize for FieldsJson<'_, N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        for (name, bytes) in self.0 {
            serialize_field(&mut object, name, bytes, self.1)?;
        }
        object.end()
    }
}

/// Adds `bytes` as a string, plus a lossless encoding if they are not valid UTF-8.
fn serialize_field<M: SerializeMap>(
    object: &mut M,
    name: &str,
    bytes: Option<&Bytes>,
    binary: Binary,
) -> Result<(), M::Error> {
    let Some(bytes) = bytes else { return object.serialize_entry(name, &Value::Null) };
    if let Ok(text) = std::str::from_utf8(bytes) {
        return object.serialize_entry(name, text);
    }
    object.serialize_entry(name, &*String::from_utf8_lossy(bytes))?;
    object.serialize_entry(&format!("{name}_{}", binary.name()), &binary.encode(bytes))
}

/// A record parsed from one line of JSON input.
#[derive(Clone, PartialEq, Debug)]
pub struct Line {
    /// The topic that the JSON line names as the record's origin, if any.
    pub topic: Option<String>,
    /// The partition that the JSON line names as the record's origin, if any.
    pub partition: Option<PartitionIndex>,
    /// The record, addressed to the target topic with no partition set.
    pub record: ProducerRecord,
}

/// The reason why a line of JSON does not describe a record.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// The line is not valid JSON.
    #[error("invalid JSON: {0}")]
    Syntax(serde_json::Error),
    /// The line holds the described JSON value instead of an object.
    #[error("expected a JSON object, found {0}")]
    NotAnObject(String),
    /// A field of the record is missing or invalid, as the text explains.
    #[error("{0}")]
    Field(String),
}

/// Parses one line of JSON into a record addressed to `topic`.
pub fn read(line: &[u8], topic: &TopicName) -> Result<Line, LineError> {
    match serde_json::from_slice(line).map_err(LineError::Syntax)? {
        Value::Object(object) => from_fields(&object, topic).map_err(LineError::Field),
        other => Err(LineError::NotAnObject(shown(&other))),
    }
}

fn from_fields(object: &serde_json::Map<String, Value>, topic: &TopicName) -> Result<Line, String> {
    let mut record = ProducerRecord::new(topic.clone(), Bytes::new());
    record.key = get(object, "key")?.flatten();
    let (value, timestamp) = match get(object, "value")? {
        Some(value) => (Some(value), "timestamp"),
        None => (get(object, "payload")?, "ts"),
    };
    record.value = value.ok_or("`value` is missing; use null for a tombstone")?;
    record.timestamp = number(object, timestamp)?.filter(|timestamp| *timestamp >= 0);
    record.headers = match object.get("headers") {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(flat)) if flat.first().is_some_and(Value::is_string) => {
            flat.chunks(2).map(kcat_header).collect::<Result<_, _>>()?
        }
        Some(Value::Array(headers)) => headers.iter().map(header).collect::<Result<_, _>>()?,
        Some(other) => return Err(format!("`headers` must be a list, found {}", shown(other))),
    };
    let partition = number(object, "partition")?;
    let partition = partition
        .map(|index| i32::try_from(index).map_err(|_| format!("there is no partition {index}")))
        .transpose()?;
    let topic = object.get("topic").and_then(Value::as_str).map(str::to_owned);
    Ok(Line { topic, partition: partition.map(PartitionIndex::new), record })
}

fn header(value: &Value) -> Result<Header, String> {
    let object = value.as_object().ok_or("a header must be an object with `key` and `value`")?;
    let key = get(object, "key")?.flatten().ok_or("a header has no `key`")?;
    Ok(Header { key, value: get(object, "value")?.flatten() })
}

fn kcat_header(pair: &[Value]) -> Result<Header, String> {
    match pair {
        [Value::String(key), value @ (Value::String(_) | Value::Null)] => Ok(Header {
            key: key.clone().into(),
            value: value.as_str().map(|text| text.to_owned().into()),
        }),
        _ => Err("`headers` must alternate between names and values".to_owned()),
    }
}

/// Reads the JSON field `name` as bytes. Returns `None` if the field is missing, and `Some(None)`
/// if it is null.
fn get(object: &Map<String, Value>, name: &str) -> Result<Option<Option<Bytes>>, String> {
    for binary in [Binary::Base64, Binary::Hex] {
        let exact = format!("{name}_{}", binary.name());
        if let Some(value) = object.get(&exact) {
            let bytes = value.as_str().and_then(|text| binary.decode(text));
            let bytes = bytes.ok_or_else(|| format!("`{exact}` is not valid {}", binary.name()))?;
            return Ok(Some(Some(bytes.into())));
        }
    }
    match object.get(name) {
        None => Ok(None),
        Some(Value::Null) => Ok(Some(None)),
        Some(Value::String(text)) => Ok(Some(Some(Bytes::from(text.clone())))),
        Some(other) => Err(format!("`{name}` must be a string, found {}", shown(other))),
    }
}

fn number(object: &Map<String, Value>, name: &str) -> Result<Option<i64>, String> {
    match object.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => value
            .as_i64()
            .map(Some)
            .ok_or_else(|| format!("`{name}` must be an integer, found {}", shown(value))),
    }
}

/// The first 40 characters of a value, for error messages.
fn shown(value: &Value) -> String {
    value.to_string().chars().take(40).collect()
}

#[cfg(test)]
mod tests {
    use keld_record::TimestampType;
    use keld_types::{LeaderEpoch, Offset, TopicPartition};

    use super::*;

    fn consumed(key: Option<&'static [u8]>, value: Option<&'static [u8]>) -> ConsumerRecord {
        let bytes = |bytes: Option<&'static [u8]>| bytes.map(Bytes::from_static);
        ConsumerRecord {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(1)),
            offset: Offset::new(2),
            leader_epoch: LeaderEpoch::new(0),
            timestamp: 3,
            timestamp_type: TimestampType::CreateTime,
            key: bytes(key),
            value: bytes(value),
            headers: vec![
                Header { key: Bytes::from("h"), value: bytes(value) },
                Header { key: Bytes::from_static(b"\xff"), value: None },
            ],
        }
    }

    fn text(record: &ConsumerRecord, binary: Binary) -> String {
        serde_json::to_string(&RecordJson(record, binary)).expect("JSON")
    }

    #[test]
    fn the_lossless_encoding_follows_the_text_of_binary_data() {
        let expected = r#"{"topic":"t","partition":1,"offset":2,"timestamp":3,"key":"?\u001f","key_hex":"fe1f","value":null,"headers":[{"key":"h","value":null},{"key":"?","key_hex":"ff","value":null}]}"#;
        let record = consumed(Some(b"\xfe\x1f"), None);
        assert_eq!(text(&record, Binary::Hex), expected.replace('?', "\u{fffd}"));
    }

    #[test]
    fn utf8_data_is_written_as_text_without_a_base64_field() {
        let mut record = consumed(None, Some("vä".as_bytes()));
        record.headers.pop();
        assert_eq!(
            text(&record, Binary::Base64),
            r#"{"topic":"t","partition":1,"offset":2,"timestamp":3,"key":null,"value":"vä","headers":[{"key":"h","value":"vä"}]}"#
        );
    }

    #[test]
    fn every_record_round_trips() {
        let bytes: [Option<&'static [u8]>; 7] = [
            None,
            Some(b""),
            Some(b"text\n\"\\"),
            Some("\u{fffd}".as_bytes()),
            Some(b"\xfe"),
            Some(b"\xff\0"),
            Some(b"\xff\xfe\0\x80"),
        ];
        for (binary, (key, value)) in [Binary::Base64, Binary::Hex]
            .into_iter()
            .flat_map(|binary| bytes.iter().flat_map(move |key| bytes.map(|v| (binary, (*key, v)))))
        {
            let record = consumed(key, value);
            let line = text(&record, binary);
            let read = read(line.as_bytes(), &TopicName::new("copy")).expect(&line);
            assert_eq!(read.topic.as_deref(), Some("t"));
            assert_eq!(read.partition, Some(PartitionIndex::new(1)));
            assert_eq!(read.record.topic.as_str(), "copy");
            assert_eq!(
                (read.record.key, read.record.value, read.record.headers, read.record.timestamp),
                (record.key, record.value, record.headers, Some(3)),
                "{line}"
            );
        }
    }

    #[test]
    fn malformed_lines_are_rejected_with_a_reason() {
        for (line, reason) in [
            ("x", "invalid JSON: expected value at line 1 column 1"),
            ("[1]", "expected a JSON object, found [1]"),
            (r#"{"Value":"v"}"#, "`value` is missing; use null for a tombstone"),
            (r#"{"value":{"a":1}}"#, r#"`value` must be a string, found {"a":1}"#),
            (r#"{"value":"","value_base64":"/"}"#, "`value_base64` is not valid base64"),
            (r#"{"value":"","key_hex":"f"}"#, "`key_hex` is not valid hex"),
            (r#"{"value":"","timestamp":"now"}"#, "`timestamp` must be an integer, found \"now\""),
            (r#"{"value":"","headers":{"a":"b"}}"#, r#"`headers` must be a list, found {"a":"b"}"#),
        ] {
            let error = read(line.as_bytes(), &TopicName::new("t")).expect_err(line);
            assert_eq!(error.to_string(), reason);
        }
        let null = read(br#"{"value":null}"#, &TopicName::new("t")).expect("a tombstone");
        assert_eq!(null.record.value, None);
    }
}
