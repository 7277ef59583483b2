//! The record type that flows through a pipe.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

use keld_filter::{Condition, Content, RecordView, read_json};
use keld_schemas::avro::NewField;
use keld_schemas::change_event::is_keld_source;
use keld_schemas::{Node, NodeMut, Schema, Segment, TypeTree};

use crate::error::RecordError;
use crate::hiding_state::{HiddenKey, Provenance};
use crate::json_text::write_value;
use crate::literal_placeholders::LiteralColumns;

/// The bytes that the JSON text of a small record takes.
const TEXT_CAPACITY: usize = 256;

/// A record in a pipe, with its log level and event class.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Item {
    /// The record's topic. It is the topic that the record was consumed from, until a source or a
    /// `route` transform sets the topic to write to.
    pub topic: String,
    /// The input partition, if the record was consumed from a topic.
    pub partition: i32,
    /// The offset in the input partition.
    pub offset: i64,
    /// The record timestamp in milliseconds since the epoch.
    pub timestamp_ms: i64,
    /// The record key.
    pub key: Option<Bytes>,
    /// The record value.
    pub value: Payload,
    /// The record headers.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// Its effect on the row of its key. Only a pipe with transforms sets it, before the first one.
    pub kind: RecordKind,
    /// Whether it is a removal that the pipe writes beside the record at the same offset.
    pub is_derived: bool,
    /// `Some` if its row may have placeholders for unchanged values, with the columns that only
    /// look like one.
    pub literals: Option<LiteralColumns>,
    /// The log level that the client gave the event, in lower case, or empty if it gave none.
    pub level: String,
    /// The event class, if a `class` transform has set one.
    pub class: Option<String>,
    /// Set by a transform whose field, pattern, key or condition matches nothing, until it is counted.
    pub has_missed: bool,
    /// `Some` with the input's decimal mark if the record is a CSV row. Its cells are then strings
    /// until a schema gives them types.
    pub untyped: Option<DecimalMark>,
    /// Why the source could not parse the record. It then goes to the dead-letter topic.
    pub parse_error: Option<String>,
    /// The types of the value. [`Item::node_mut`] changes both together.
    pub types: TypeTree,
    /// The types of the key.
    pub key_types: TypeTree,
    /// Whether its output creates no columns, so that `types` need not show which values a transform
    /// has [replaced](TypeTree::replace).
    pub has_no_columns: bool,
    /// The top-level fields that the writer did not send, and that a target table may lack.
    pub absent_fields: Vec<String>,
    /// Whether [`Item::json`] has looked for the types that the value itself declares. It does so
    /// once, because a transform may then remove the wrapper or the envelope.
    pub is_inspected: bool,
    /// Whether its pipe has `logical.types=true`, so that a sink creates a column for each type.
    pub uses_logical_types: bool,
    /// Whether this is a change event whose column types are unknown.
    pub has_lost_types: bool,
    /// Whether `typed` has written a timestamp without a zone as text.
    pub has_local_times: bool,
    /// The latest schema of the topic, if the value is older Avro.
    pub latest: Option<LatestSchema>,
    /// A warning for the pipe's status, until it is reported.
    pub warning: Option<&'static str>,
    /// The texts from which fields were parsed, if the pipe hides fields.
    pub provenance: Option<Box<Provenance>>,
    /// Set if a `mask` or `remove` has changed the key.
    pub hidden_key: Option<HiddenKey>,
    /// Whether it is a dead letter's record, which a sink must write although it has passed its offset.
    pub is_redriven: bool,
    /// Whether its database source captures other tables too.
    pub has_other_tables: bool,
}

/// The effect of a record on the row of its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RecordKind {
    /// A record that is not known to belong to a table. It replaces no earlier one.
    #[default]
    Event,
    /// A value without an envelope that replaces the row of its key.
    Row,
    /// A change event for a key that had no row.
    Insert,
    /// A change event for a key that may have had a row.
    Update,
    /// A change event with `"op":"d"`.
    Delete,
    /// A record without a value.
    Tombstone,
    /// A change event with `"op":"t"`, also that of a repeated snapshot without rows.
    Truncation,
    /// A tombstone that only marks the end of a repeated snapshot.
    SnapshotEnd,
}

impl RecordKind {
    /// Whether the record removes rows.
    pub fn is_removal(self) -> bool {
        matches!(self, Self::Delete | Self::Tombstone | Self::Truncation | Self::SnapshotEnd)
    }

    /// Whether the record has an envelope.
    pub fn is_change_event(self) -> bool {
        matches!(self, Self::Insert | Self::Update | Self::Delete | Self::Truncation)
    }
}

/// The latest Avro schema of an older value's topic.
#[derive(Clone, Debug)]
pub struct LatestSchema {
    /// The schema.
    pub schema: Arc<Schema>,
    /// Its fields that the value lacks, and that the pipe may need.
    pub fields: Arc<[NewField]>,
    /// Whether the sink needs all of them, and not only those that transforms name.
    pub needs_all_fields: bool,
}

impl PartialEq for LatestSchema {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.schema, &other.schema) && self.fields == other.fields
    }
}

/// The character between the whole and the fractional part of the numbers in CSV cells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DecimalMark {
    /// A decimal point, as in `1234.5`.
    Point,
    /// A decimal comma, as in `1234,5`.
    Comma,
}

/// The value of an [`Item`]. Bytes are parsed as JSON only when a transform needs it.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Payload {
    /// The record has no value: it is a tombstone.
    #[default]
    Nothing,
    /// A record value that has not been parsed as JSON.
    Bytes(Bytes),
    /// A record value held as JSON, either parsed from bytes or built by the pipe.
    Json(Value),
}

/// Converts bytes to text without loss. Bytes that are not valid UTF-8 become `base64:` followed by
/// their Base64 encoding, so that different keys and values stay different.
pub fn lossless_text(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => Cow::Owned(format!("base64:{}", keld_types::base64::encode(bytes))),
    }
}

/// `path` without the fields of an envelope that lead to the row.
pub(crate) fn within_row(path: &[Segment]) -> &[Segment] {
    match path {
        [Segment::Field(name), rest @ ..] if name == "payload" || name == "after" => {
            within_row(rest)
        }
        _ => path,
    }
}

impl Item {
    /// An item with only a value and a timestamp.
    pub fn new(value: Value, timestamp_ms: i64) -> Self {
        Self { value: Payload::Json(value), timestamp_ms, ..Self::default() }
    }

    /// The value as mutable JSON, parsed on first use.
    pub fn json(&mut self) -> Result<&mut Value, RecordError> {
        self.node_mut().map(|node| node.value)
    }

    /// The value with its types, parsed on first use.
    pub fn node_mut(&mut self) -> Result<NodeMut<'_>, RecordError> {
        if let Payload::Bytes(bytes) = &self.value {
            let read = read_json(bytes);
            self.value =
                Payload::Json(read.map_err(|error| RecordError::NotJson(error.to_string()))?);
        }
        let Payload::Json(value) = &mut self.value else { return Err(RecordError::Tombstone) };

        if !std::mem::replace(&mut self.is_inspected, true) && self.types == TypeTree::Unknown {
            // Keld's sources write decimals as digits, even if their columns are unknown here.
            let of_event =
                || value.get("source").is_some_and(is_keld_source).then_some(TypeTree::Plain);
            self.types = TypeTree::of_wrapper(value).or_else(of_event).unwrap_or_default();
        }
        Ok(NodeMut { value, types: &mut self.types })
    }

    /// The value with its types, once [`Self::node_mut`] has parsed it.
    pub(crate) fn node(&self) -> Node<'_> {
        let value = if let Payload::Json(value) = &self.value { value } else { &Value::Null };
        Node { value, types: &self.types }
    }

    /// Notes that `path` is about to get the value of another field, which has `types`.
    pub(crate) fn note_replaced(&mut self, path: &[Segment], types: &TypeTree) {
        let is_same = types.leaf().is_some() && self.types.at(path).leaf() == types.leaf();
        if !self.has_no_columns && self.types != TypeTree::Unknown && !is_same {
            self.types.replace(path);
        }
    }

    /// Whether a transform has given the column `name` of the row the value of another field.
    pub fn has_replaced(&self, name: &str) -> bool {
        let payload = self.types.field("payload");
        let rows = [&self.types, self.types.field("after"), payload, payload.field("after")];
        rows.iter().any(|row| row.field(name).is_replaced())
    }

    /// Whether `path` leads into the `after` of a delete or truncate event. A field there would make
    /// sinks write a row.
    pub(crate) fn lacks_row_for(&self, path: &[Segment]) -> bool {
        let value = self.node().value;
        let (event, path) = match path {
            [Segment::Field(name), rest @ ..] if name == "payload" => (&value["payload"], rest),
            _ => (value, path),
        };
        matches!(path, [Segment::Field(name), _, ..] if name == "after")
            && event.get("after").is_none_or(Value::is_null)
            && (event["op"] == "d" || event["op"] == "t")
    }

    /// The serialized value, or `None` for a tombstone.
    pub fn bytes(&self) -> Option<Bytes> {
        match &self.value {
            Payload::Nothing => None,
            Payload::Bytes(bytes) => Some(bytes.clone()),
            Payload::Json(value) => {
                let mut text = Vec::with_capacity(TEXT_CAPACITY);
                write_value(&mut text, value);
                Some(text.into())
            }
        }
    }

    /// The value as text, as [`lossless_text`] encodes it.
    pub fn text(&self) -> Cow<'_, str> {
        match &self.value {
            Payload::Nothing => Cow::Borrowed("null"),
            Payload::Bytes(bytes) => lossless_text(bytes),
            Payload::Json(value) => Cow::Owned(value.to_string()),
        }
    }

    /// The value of the last header with this name.
    pub fn header(&self, name: &[u8]) -> Option<&[u8]> {
        self.headers.iter().rev().find(|(known, _)| **known == *name)?.1.as_deref()
    }

    /// Whether the item satisfies `condition`.
    pub fn is(&self, condition: &Condition) -> Result<bool, RecordError> {
        self.with_view(|view| condition.holds(view)).map_err(RecordError::Undecided)
    }

    /// Calls `read` with the item as a condition sees it.
    pub(crate) fn with_view<T>(&self, read: impl FnOnce(&RecordView<'_>) -> T) -> T {
        let header = |name: &[u8]| self.header(name);
        let view = RecordView {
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
            types: [&self.key_types, &self.types],
            header: &header,
        };
        read(&view)
    }
}
