//! Classifies a record by its effect on the row of its key (`docs/design/removals.md`).

use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::change_event::{ORDER, SNAPSHOT, SnapshotMark, operation_in, payload};
use crate::pipe_record::{Item, Payload, RecordKind};
use crate::postgres::OLD_KEY;

/// Only a value with this text can be a change event.
static OPERATION: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"op\""));

/// The fields that show an envelope, without parsing their values.
#[derive(Deserialize)]
struct Outline<'a> {
    op: Option<&'a str>,
    #[serde(default, deserialize_with = "is_present")]
    after: bool,
    #[serde(default, deserialize_with = "is_present")]
    before: bool,
    #[serde(borrow)]
    source: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "is_present")]
    schema: bool,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
}

fn is_present<'de, D: serde::Deserializer<'de>>(reader: D) -> Result<bool, D::Error> {
    serde::de::IgnoredAny::deserialize(reader).map(|_| true)
}

impl RecordKind {
    /// Classifies `item`, whose value is not encoded with a schema. In a topic that `is_compacted`,
    /// every record replaces the earlier ones of its key.
    pub fn of(item: &Item, is_compacted: bool) -> Self {
        let has_header = |name: &str| item.header(name.as_bytes()).is_some();
        let operation = match &item.value {
            Payload::Nothing if SnapshotMark::of(&item.headers).is_empty => {
                return Self::SnapshotEnd;
            }
            Payload::Nothing => return Self::Tombstone,
            Payload::Bytes(text) => OPERATION.find(text).and_then(|_| operation_in_text(text)),
            Payload::Json(value) => operation_in(payload(value)),
        };

        let is_keyed = item.key.is_some();
        match operation {
            Some("d") => Self::Delete,
            Some("t") => Self::Truncation,
            Some("u") => Self::Update,
            Some("r") if is_keyed && has_header(SNAPSHOT) => Self::Update,
            // A copy moves the row to this key when it applies the delete event of the old one.
            Some("c") if has_header(OLD_KEY) => Self::Update,
            Some("c" | "r") if is_keyed && is_compacted => Self::Update,
            Some("c" | "r") => Self::Insert,
            Some(_) => Self::Event,
            // An earlier pipe has removed the envelope.
            None if is_keyed && (is_compacted || has_header(ORDER) || has_header(SNAPSHOT)) => {
                Self::Row
            }
            None => Self::Event,
        }
    }
}

fn operation_in_text(text: &[u8]) -> Option<&str> {
    // A struct would also accept the items of an array as its fields.
    let outline = |text| {
        let text: &[u8] = text;
        text.trim_ascii_start().starts_with(b"{").then(|| serde_json::from_slice(text).ok())?
    };
    let mut event: Outline<'_> = outline(text)?;
    if let (None, true, Some(payload)) = (event.op, event.schema, event.payload) {
        event = outline(payload.get().as_bytes())?;
    }

    let has_connector = || {
        let source = event.source.and_then(|it| it.get().parse::<Value>().ok());
        source.is_some_and(|source| source["connector"].is_string())
    };
    event.op.filter(|_| event.after || event.before || has_connector())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_and_parsed_values_have_the_same_kind_with_and_without_the_wrapper() {
        for (value, expected) in [
            (json!({ "op": "c", "after": {} }), RecordKind::Insert),
            (json!({ "op": "u", "after": {} }), RecordKind::Update),
            (json!({ "op": "d", "before": {} }), RecordKind::Delete),
            (json!({ "op": "t", "source": { "connector": "mysql" } }), RecordKind::Truncation),
            (json!({ "op": "m", "after": null }), RecordKind::Event),
            (json!({ "op": "d", "source": "web" }), RecordKind::Event),
            (json!({ "op": 1, "after": 2 }), RecordKind::Event),
            (json!({ "a": { "op": "d", "after": null } }), RecordKind::Event),
            (json!(["d", "op"]), RecordKind::Event),
        ] {
            let wrapped = json!({ "schema": { "type": "struct" }, "payload": value });
            for value in [value, wrapped] {
                let text = Payload::Bytes(value.to_string().into());
                for value in [text, Payload::Json(value)] {
                    let item = Item { value, key: Some("k".into()), ..Item::default() };
                    assert_eq!(RecordKind::of(&item, false), expected, "{item:?}");
                }
            }
        }
    }
}
