//! What flows through a pipe: a record on its way, and what its sender said of it.

use std::borrow::Cow;

use bytes::Bytes;
use serde_json::Value;

use crate::condition::{Condition, Content, Parts};

/// See the module's documentation.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Item {
    /// Where it comes from; then, if a step says so, where it goes.
    pub topic: String,
    /// Its partition, where it comes from one.
    pub partition: i32,
    /// Its offset there.
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Payload,
    /// The headers.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// Its level as its sender calls it, in small letters; empty where nothing was said.
    pub level: String,
    /// Its class, where a step has decided that.
    pub class: Option<String>,
}

/// The value of an item: bytes are read as JSON when a step has to.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Payload {
    /// A tombstone.
    #[default]
    Nothing,
    /// As they came.
    Bytes(Bytes),
    /// Read, or made here.
    Json(Value),
}

impl Item {
    /// An item of a source, with nothing but a value.
    pub fn new(value: Value, timestamp_ms: i64) -> Self {
        Self { value: Payload::Json(value), timestamp_ms, ..Self::default() }
    }

    /// The value as JSON, to be changed.
    pub fn json(&mut self) -> Result<&mut Value, String> {
        if let Payload::Bytes(bytes) = &self.value {
            let read = serde_json::from_slice(bytes);
            self.value =
                Payload::Json(read.map_err(|error| format!("the value is no JSON: {error}"))?);
        }
        match &mut self.value {
            Payload::Json(value) => Ok(value),
            Payload::Nothing | Payload::Bytes(_) => Err("there is no value".to_owned()),
        }
    }

    /// The value as it is to be written.
    pub fn bytes(&self) -> Option<Bytes> {
        match &self.value {
            Payload::Nothing => None,
            Payload::Bytes(bytes) => Some(bytes.clone()),
            // Writing to memory does not fail.
            Payload::Json(value) => serde_json::to_vec(value).ok().map(Bytes::from),
        }
    }

    /// The value as people read it.
    pub fn text(&self) -> Cow<'_, str> {
        match &self.value {
            Payload::Nothing => Cow::Borrowed("null"),
            Payload::Bytes(bytes) => String::from_utf8_lossy(bytes),
            Payload::Json(value) => Cow::Owned(value.to_string()),
        }
    }

    /// Whether a condition holds for it.
    pub fn is(&self, condition: &Condition) -> bool {
        let header = |name: &[u8]| {
            let mut headers = self.headers.iter().rev();
            headers.find(|(known, _)| **known == *name)?.1.as_deref()
        };
        condition.holds(&Parts {
            topic: &self.topic,
            partition: self.partition,
            offset: self.offset,
            timestamp: self.timestamp_ms,
            key: self.key.as_deref(),
            value: match &self.value {
                Payload::Nothing => Content::Nothing,
                Payload::Bytes(bytes) => Content::Bytes(bytes),
                Payload::Json(value) => Content::Json(value),
            },
            header: &header,
        })
    }
}
