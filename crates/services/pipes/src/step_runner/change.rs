//! Takes an input record apart, and builds the records that stand for its row's earlier state.

use bytes::Bytes;
use keld_schemas::{Segment, TypeTree};
use serde_json::{Map, Value};

use super::reach::Reach;
use crate::change_event::{payload, payload_mut, unwrap_payload};
use crate::pipe_record::{Item, Payload, RecordKind};
use crate::postgres::{HAS_UNCHANGED, NEW_KEY, OLD_KEY};
use crate::transform::Transform;

/// The header of a delete event whose old row is known to belong in no topic that gets it.
const ELSEWHERE: &str = "__keld.elsewhere";

/// An input record before any step.
pub(super) struct Change {
    pub(super) input: Item,
    /// The parsed change event: `input`, or the delete event that a tombstone follows.
    event: Option<Item>,
    /// The columns of the key, if that is a JSON object.
    key: Option<Map<String, Value>>,
}

/// The columns of a key that is a JSON object.
fn key_columns(key: &[u8]) -> Option<Map<String, Value>> {
    match unwrap_payload(serde_json::from_slice(key).ok()?).1 {
        Value::Object(columns) => Some(columns),
        _ => None,
    }
}

/// Whether `value` may be a placeholder for a column that the database did not send. Debezium gives
/// a `NOT NULL` column the zero of its type.
fn may_be_filler(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_true) => !is_true,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => {
            text.starts_with("1970-01-01")
                || text == "AA=="
                || text.chars().all(|letter| "0.:-{}Z".contains(letter))
        }
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(may_be_filler),
    }
}

impl Change {
    /// `delete` is the event before a tombstone.
    pub(super) fn new(input: Item, delete: Option<&Item>) -> Self {
        let mut event = Some(&input).filter(|it| it.kind.is_change_event()).or(delete).cloned();
        event.take_if(|event| event.json().is_err());
        Self { key: input.key.as_deref().and_then(key_columns), input, event }
    }

    pub(super) fn has_envelope(&self) -> bool {
        self.event.is_some()
    }

    pub(super) fn is_snapshot_row(&self) -> bool {
        self.envelope()["op"] == "r"
    }

    /// Whether it is a snapshot's row, or the delete that an earlier pipe has made of one.
    pub(super) fn is_of_snapshot(&self) -> bool {
        self.is_snapshot_row() || self.envelope()["source"]["snapshot"] == "true"
    }

    /// Whether an earlier pipe has seen that the deleted row was not in this topic.
    pub(super) fn was_elsewhere(&self) -> bool {
        self.event.as_ref().is_some_and(|event| event.header(ELSEWHERE.as_bytes()).is_some())
    }

    /// The record that wrote the old row, if this row of a snapshot has not changed.
    pub(super) fn same_row(&self) -> Option<Item> {
        let row = self.event.clone().filter(|_| self.is_snapshot_row())?;
        Some(Item { kind: RecordKind::Event, literals: None, ..row })
    }

    fn envelope(&self) -> &Value {
        self.event.as_ref().map_or(&Value::Null, |event| payload(event.node().value))
    }

    pub(super) fn reach<'a>(&'a self, steps: &'a [Transform], has_key: bool) -> Reach<'a> {
        let envelope = self.envelope();
        let key_count = self.key.as_ref().map_or(0, Map::len);
        let mut rows = [&envelope["after"], &envelope["before"]].into_iter();
        let columns = rows.find(|row| row.as_object().is_some_and(|it| it.len() > key_count));
        Reach { steps, record: &self.input, envelope, has_key, columns }
    }

    /// Whether `before` has the whole old row, and not only its key.
    pub(super) fn has_old_row(&self) -> bool {
        let Some(before) = self.envelope()["before"].as_object() else { return false };
        let mut sent = before.iter().filter(|(_, value)| !may_be_filler(value));
        match &self.key {
            Some(key) => sent.any(|(name, _)| !key.contains_key(name)),
            None => self.input.key.is_none() || sent.count() > 1,
        }
    }

    /// The record that wrote the old row, if `before` has that row.
    pub(super) fn old_row(&self) -> Option<Item> {
        let mut row = self.event.clone().filter(|_| self.has_old_row())?;
        let root = row.node_mut().ok()?;
        let envelope = payload_mut(root.value);
        envelope["after"] = envelope["before"].clone();
        if envelope["op"] == "d" {
            envelope["op"] = "c".into();
        }

        // In Avro, the null of a delete event's `after` may have hidden its types.
        let types = root.types.field("before").clone();
        if types.has_leaves() {
            root.types.set(&[Segment::Field("after".to_owned())], types);
        }
        Some(Item { kind: RecordKind::Event, literals: None, ..row })
    }

    /// A record whose row has only the columns of `key`.
    pub(super) fn row_of_key(&self, key: Option<Bytes>) -> Item {
        let columns = Value::from(key.as_deref().and_then(key_columns).unwrap_or_default());
        let mut row = self.event.clone().unwrap_or_else(|| self.input.clone());
        if let (true, Ok(value)) = (self.has_envelope(), row.json()) {
            let envelope = payload_mut(value);
            envelope["before"] = columns.clone();
            envelope["after"] = columns;
        } else {
            // A tombstone does not show whether the rows of its topic have an envelope.
            let mut value = columns.clone();
            if value.get("after").is_none() {
                value["after"] = columns;
            }
            row.value = Payload::Json(value);
            row.types = row.key_types.clone();
        }
        Item { key, kind: RecordKind::Event, literals: None, latest: None, ..row }
    }

    /// A delete event for the record's key. Unless it `shows_old_row`, `before` has only that key.
    pub(super) fn delete_event(&self, shows_old_row: bool) -> Option<Item> {
        let mut delete = self.event.clone()?;
        let value = delete.json().ok()?;
        // The wrapper's schema may require the other columns.
        let key = self.key.clone().filter(|_| value.get("schema").is_none());
        let envelope = payload_mut(value);
        envelope["op"] = "d".into();
        envelope["after"] = Value::Null;
        if !shows_old_row {
            envelope["before"] = key.map_or(Value::Null, Value::Object);
            // The insert of a key change has no old row.
            if self.has_old_row() || self.input.header(OLD_KEY.as_bytes()).is_some() {
                delete.headers.push((ELSEWHERE.into(), Some("true".into())));
            }
        }
        Some(self.removal(delete, RecordKind::Delete))
    }

    /// A tombstone for the record's key.
    pub(super) fn tombstone(&self) -> Item {
        let item = Item { value: Payload::Nothing, types: TypeTree::Unknown, ..self.input.clone() };
        self.removal(Item { latest: None, ..item }, RecordKind::Tombstone)
    }

    fn removal(&self, mut item: Item, kind: RecordKind) -> Item {
        // A copy would take it for a part of a key change, and move the row.
        if !self.input.kind.is_removal() {
            item.headers
                .retain(|(name, _)| ![NEW_KEY, OLD_KEY, HAS_UNCHANGED].iter().any(|it| name == it));
        }
        Item { kind, literals: None, ..item }
    }
}
