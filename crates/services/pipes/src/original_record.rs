//! The record behind a dead letter, as a pipe needs it to process it again.
//!
//! | bytes | content |
//! |---|---|
//! | up to the first line feed | an [`Outline`] as JSON |
//! | the rest | the value, if the outline says that it is attached |

use bytes::Bytes;
use keld_types::base64;
use serde::{Deserialize, Serialize};

use crate::hiding_state::Provenance;
use crate::pipe::{Pipe, PipeDirection};
use crate::pipe_record::{DecimalMark, Item, Payload};
use crate::transform::Transform;
use crate::type_headers::TypeHeaders;

/// A rejected record.
#[derive(Clone, PartialEq, Debug)]
pub struct OriginalRecord {
    /// The record, whose value is not parsed.
    pub item: Item,
    /// The point of the pipe at which it must enter again.
    pub form: OriginalForm,
}

/// The point of a pipe at which a record was copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OriginalForm {
    /// The text that a source could not parse.
    Unparsed,
    /// Before the transforms.
    Input,
    /// After the transforms, with its topic.
    Output,
}

/// Keys and headers are in Base64.
#[derive(Serialize, Deserialize)]
struct Outline {
    form: OriginalForm,
    topic: String,
    timestamp_ms: i64,
    key: Option<String>,
    headers: Vec<(String, Option<String>)>,
    level: String,
    has_decimal_comma: Option<bool>,
    repeats: Vec<String>,
    value: ValuePlace,
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ValuePlace {
    Null,
    DeadLetter,
    Attached,
}

impl Pipe {
    /// Whether the pipe is a database source, whose tables keep what it rejects.
    pub fn captures_tables(&self) -> bool {
        matches!(self.way, PipeDirection::In { kind, .. } if matches!(kind.name, "postgres" | "mysql"))
    }

    /// Whether a source must copy each event before the transforms, to have its original if it fails.
    /// Without that, a second pass over their result must give the same.
    pub fn must_copy_input(&self) -> bool {
        let changes = |step: &Transform| step.changes_value() || step.changes_key();
        !self.captures_tables()
            && self.steps.iter().any(changes)
            && !self.steps.iter().all(Transform::is_protective)
    }
}

impl OriginalRecord {
    /// A copy of `item`, which no transform has changed yet.
    pub fn of(item: &Item) -> Self {
        let copy = Item {
            topic: item.topic.clone(),
            timestamp_ms: item.timestamp_ms,
            key: item.key.clone(),
            value: item.bytes().map_or(Payload::Nothing, Payload::Bytes),
            headers: item.headers.clone(),
            level: item.level.clone(),
            untyped: item.untyped,
            types: item.types.clone(),
            provenance: item.provenance.clone(),
            ..Item::default()
        };
        let is_parsed = item.parse_error.is_none();
        Self {
            item: copy,
            form: if is_parsed { OriginalForm::Input } else { OriginalForm::Unparsed },
        }
    }

    /// Encodes the record for a dead letter whose own value is `shown`.
    pub fn encode(&self, shown: Option<&Bytes>) -> Vec<u8> {
        let mut item = self.item.clone();
        if item.types.has_leaves() {
            TypeHeaders::default().write(&mut item);
        }

        let value = item.bytes();
        let text = |bytes: &Bytes| base64::encode(bytes);
        let outline = Outline {
            form: self.form,
            topic: item.topic,
            timestamp_ms: item.timestamp_ms,
            key: item.key.as_ref().map(text),
            headers: item.headers.iter().map(|it| (text(&it.0), it.1.as_ref().map(text))).collect(),
            level: item.level,
            has_decimal_comma: item.untyped.map(|it| it == DecimalMark::Comma),
            repeats: item.provenance.map(|it| it.repeats).unwrap_or_default(),
            value: match &value {
                None => ValuePlace::Null,
                value if value.as_ref() == shown => ValuePlace::DeadLetter,
                Some(_) => ValuePlace::Attached,
            },
        };

        let mut bytes = serde_json::to_vec(&outline).expect("it has no map");
        bytes.push(b'\n');
        if let Some(value) = value.filter(|_| outline.value == ValuePlace::Attached) {
            bytes.extend_from_slice(&value);
        }
        bytes
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    pub fn decode(bytes: &Bytes, shown: Option<&Bytes>) -> Option<Self> {
        let end = memchr::memchr(b'\n', bytes)?;
        let outline: Outline = serde_json::from_slice(&bytes[..end]).ok()?;
        let binary = |text: &String| base64::decode(text).map(Bytes::from);
        let optional =
            |text: &Option<String>| text.as_ref().map_or(Some(None), |it| binary(it).map(Some));
        let header =
            |(name, value): &(String, Option<String>)| Some((binary(name)?, optional(value)?));
        let mark = |is_comma| if is_comma { DecimalMark::Comma } else { DecimalMark::Point };

        let item = Item {
            key: optional(&outline.key)?,
            value: match outline.value {
                ValuePlace::Null => Payload::Nothing,
                ValuePlace::DeadLetter => Payload::Bytes(shown?.clone()),
                ValuePlace::Attached => Payload::Bytes(bytes.slice(end + 1..)),
            },
            headers: outline.headers.iter().map(header).collect::<Option<_>>()?,
            topic: outline.topic,
            timestamp_ms: outline.timestamp_ms,
            level: outline.level,
            untyped: outline.has_decimal_comma.map(mark),
            provenance: (!outline.repeats.is_empty()).then(|| {
                Box::new(Provenance { repeats: outline.repeats, ..Provenance::default() })
            }),
            ..Item::default()
        };
        Some(Self { item, form: outline.form })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_restored_whole_and_its_value_is_stored_once() {
        let value = Bytes::from_static(b"\xff\nvalue");
        let item = Item {
            key: Some(Bytes::from_static(b"\0")),
            value: Payload::Bytes(value.clone()),
            headers: vec![("a".into(), None), ("a".into(), Some(Bytes::new()))],
            untyped: Some(DecimalMark::Comma),
            timestamp_ms: 7,
            ..Item::default()
        };
        let masked = Bytes::from_static(b"***");
        let original = OriginalRecord::of(&item);
        for shown in [None, Some(&masked), Some(&value)] {
            let encoded = Bytes::from(original.encode(shown));
            assert_eq!(encoded.ends_with(&value), shown != Some(&value));
            assert_eq!(
                OriginalRecord::decode(&encoded, shown).map(|it| it.item),
                Some(item.clone())
            );
        }

        let tombstone = OriginalRecord::of(&Item::default());
        assert_eq!(OriginalRecord::decode(&tombstone.encode(None).into(), None), Some(tombstone));
    }
}
