//! Turns the row change in a record into the fields of a table's row.

use std::fmt;

use bytes::Bytes;
use keld_pipes::change_event::{
    ChangeEvent, ChangeKind, LiteralColumns, is_keld_source, is_unchanged, source_lsn,
    unwrap_payload,
};
use keld_pipes::lossless_text;
use keld_schemas::change_event::is_keld_version;
use keld_schemas::{Container, Detail, Leaf, Node, TypeTree};
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};

use crate::decimal;
use crate::error::RecordError;
use crate::recycled_json::{Recycled, parse_recycling};

/// The name and the value of a record's header.
pub(crate) type Header = (Bytes, Option<Bytes>);

/// The top-level fields of a row, with their types.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    pub(crate) values: Map<String, Value>,
    pub(crate) types: TypeTree,
    /// Whether one of Keld's sources has captured the row.
    pub(crate) is_captured: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    /// An `INSERT` or a snapshot row, which needs no key.
    Insert,
    Upsert,
    Delete,
    Truncate,
}

/// A record value parsed as a row change: a plain JSON object or a Debezium change event.
#[derive(Debug)]
pub(crate) struct RowChange {
    pub(crate) operation: Operation,
    /// The new row, without its unchanged fields.
    pub(crate) fields: Fields,
    /// The names of the fields that keep their previous value, because PostgreSQL omitted them as
    /// unchanged TOAST values.
    pub(crate) unchanged: Vec<String>,
    /// The position of the change in PostgreSQL's WAL.
    pub(crate) lsn: Option<i64>,
    /// Whether the value is a change event, instead of a plain row or a tombstone.
    pub(crate) is_envelope: bool,
}

/// The parts of an envelope that a table stores. Building `source` and `before` as JSON values costs
/// more than the row itself. As a visitor, it reads the row with the memory of `after`.
#[derive(Default)]
struct Envelope<'a> {
    op: &'a str,
    after: Value,
    source: Option<SourcePosition<'a>>,
}

#[derive(Deserialize)]
struct SourcePosition<'a> {
    version: Option<&'a str>,
    lsn: Option<i64>,
    literals: Option<IgnoredAny>,
}

impl<'de> Visitor<'de> for Envelope<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a change event")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut event: A) -> Result<Self, A::Error> {
        let mut spare = self.after.take();
        while let Some(name) = event.next_key::<&'de str>()? {
            match name {
                "op" => self.op = event.next_value()?,
                "after" => self.after = event.next_value_seed(Recycled(spare.take()))?,
                "source" => self.source = event.next_value()?,
                _ => {
                    event.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(self)
    }
}

/// Takes a record's value apart, and finds its LSN and whether one of Keld's sources wrote it.
/// Returns `None` if it is not JSON.
fn read_event(value: Option<&[u8]>, mut spare: Value) -> Option<(ChangeEvent, Option<i64>, bool)> {
    // One check of the whole text is faster than the parser's check of each string.
    let text = std::str::from_utf8(value.unwrap_or(b"null")).ok()?;
    let mut reader = serde_json::Deserializer::from_str(text);
    if text.starts_with(r#"{"before":"#)
        && let Ok(Envelope { op: op @ ("c" | "r" | "u"), after, source: Some(source) }) =
            reader.deserialize_map(Envelope { after: spare.take(), ..Envelope::default() })
        && reader.end().is_ok()
        && after.is_object()
        && source.literals.is_none()
    {
        let kind = if op == "u" { ChangeKind::Update } else { ChangeKind::Insert };
        return Some((
            ChangeEvent { kind, row: after, ..ChangeEvent::new(Value::Null) },
            source.lsn,
            source.version.is_some_and(is_keld_version),
        ));
    }

    let event = ChangeEvent::new(parse_recycling(text, spare)?);
    let lsn = source_lsn(&event.source);
    let is_captured = is_keld_source(&event.source);
    Some((event, lsn, is_captured))
}

impl Fields {
    /// The fields of a JSON object with `types`.
    pub(crate) fn new(values: Map<String, Value>, types: TypeTree) -> Self {
        Self { values, types, is_captured: false }
    }

    /// Replaces each binary decimal with a JSON number.
    pub(crate) fn decoded(mut self) -> Self {
        if self.types.has(Leaf::is_binary_decimal) {
            for (name, value) in &mut self.values {
                decode_decimals(value, self.types.field(name));
            }
        }

        // A map declares no fields, so the values of a row that is one decide its columns.
        if matches!(&self.types, TypeTree::Object(it) if it.container == Container::Collection) {
            self.types = TypeTree::Unknown;
        }
        self
    }
}

/// The JSON parser's depth limit bounds the recursion.
fn decode_decimals(value: &mut Value, types: &TypeTree) {
    match (types.encoding(), value) {
        (TypeTree::Leaf(leaf), value) if leaf.is_binary_decimal() => {
            let node = Node { value, types };
            let number = || decimal::text_of_bytes(&node.bytes()?, node.scale()?)?.parse().ok();
            if let Some(number) = number() {
                *value = Value::Number(number);
            }
        }
        (TypeTree::Array(_), Value::Array(items)) => {
            for (index, item) in items.iter_mut().enumerate() {
                decode_decimals(item, types.item(index));
            }
        }
        (TypeTree::Object(_), Value::Object(fields)) => {
            for (name, field) in fields {
                decode_decimals(field, types.field(name));
            }
        }
        _ => {}
    }
}

/// The types of the image `name` of a change event, or of a plain row if there is no name.
fn row_types(types: &TypeTree, row_schema: Option<Value>, name: Option<&str>) -> TypeTree {
    let payload = if row_schema.is_some() { types.field("payload") } else { types };
    let mut types = row_schema
        .map_or(TypeTree::Unknown, |schema| TypeTree::of_connect(&schema, Detail::Declarations));
    types.declare(name.map_or(payload, |name| payload.field(name)));
    types
}

/// The old row in a change event that has `types`.
pub(crate) fn old_fields(value: &[u8], types: &TypeTree) -> Option<Fields> {
    let ChangeEvent { before, row_schema, source, .. } =
        ChangeEvent::new(serde_json::from_slice(value).ok()?);
    let Value::Object(values) = before else { return None };

    // Only the new row has the declarations of a captured table.
    let has_new_types = matches!(types.field("after"), TypeTree::Object(_));
    let types = row_types(types, row_schema, Some(if has_new_types { "after" } else { "before" }));
    Some(Fields { values, types, is_captured: is_keld_source(&source) }.decoded())
}

impl RowChange {
    /// Takes the unchanged fields from the `old` row.
    pub(crate) fn complete(&mut self, mut old: Fields) {
        self.unchanged.retain(|name| {
            let value = old.values.swap_remove(name).filter(|it| !is_unchanged(it));
            value.map(|value| self.fields.values.insert(name.clone(), value)).is_none()
        });
    }

    /// Parses a record's value, which has `types`, with the memory of the earlier row `spare`.
    pub(crate) fn parse(
        value: Option<&[u8]>,
        types: &TypeTree,
        headers: &[Header],
        spare: Value,
    ) -> Result<Self, RecordError> {
        let not_an_object = RecordError::NotAChange("the value is not a JSON object");
        let Some((ChangeEvent { kind, row, row_schema, source, .. }, lsn, is_captured)) =
            read_event(value, spare)
        else {
            return Err(not_an_object);
        };
        let is_envelope = kind != ChangeKind::Plain;
        let operation = match kind {
            ChangeKind::Plain if row.is_null() => Operation::Delete,
            ChangeKind::Plain | ChangeKind::Update => Operation::Upsert,
            ChangeKind::Insert => Operation::Insert,
            ChangeKind::Delete => Operation::Delete,
            ChangeKind::Truncate => Operation::Truncate,
            ChangeKind::Unknown => {
                return Err(RecordError::NotAChange("`op` is not r, c, u, d or t"));
            }
        };
        if matches!(operation, Operation::Delete | Operation::Truncate) {
            let fields = Fields::default();
            return Ok(Self { operation, fields, unchanged: Vec::new(), lsn, is_envelope });
        }

        let types = row_types(types, row_schema, is_envelope.then_some("after"));
        let Value::Object(mut values) = row else {
            let no_row = RecordError::NotAChange("the event has no row in `after`");
            return Err(if is_envelope { no_row } else { not_an_object });
        };
        let literals = LiteralColumns::of_record(&source, headers);
        let mut unchanged = Vec::new();
        values.retain(|name, value| {
            let is_kept = !literals.is_unchanged(name, value);
            unchanged.extend((!is_kept).then(|| name.clone()));
            is_kept
        });
        let fields = Fields { values, types, is_captured }.decoded();
        Ok(Self { operation, fields, unchanged, lsn, is_envelope })
    }
}

/// Converts a record key to a canonical text that identifies its row. For a JSON object, it ignores
/// spacing, field order and Kafka Connect's `schema` and `payload` wrapper.
pub(crate) fn canonical_key(bytes: &[u8]) -> String {
    if is_simple_key(bytes) {
        return lossless_text(bytes).into_owned();
    }
    match serde_json::from_slice(bytes) {
        Ok(key @ Value::Object(_)) => {
            let (_, mut key) = unwrap_payload(key);
            key.sort_all_objects();
            key.as_str().map_or_else(|| key.to_string(), str::to_owned)
        }
        _ => lossless_text(bytes).into_owned(),
    }
}

/// Whether a key is like `{"id":7}` or `{"id":"a-1"}`, which are canonical already.
fn is_simple_key(bytes: &[u8]) -> bool {
    let is_word = |part: &[u8]| {
        let [b'"', letters @ .., b'"'] = part else { return false };
        letters.iter().all(|it| it.is_ascii_alphanumeric() || matches!(it, b'_' | b'-'))
    };
    let [b'{', field @ .., b'}'] = bytes else { return false };
    let mut parts = field.splitn(2, |it| *it == b':');
    parts.next().is_some_and(is_word)
        && parts.next().is_some_and(|it| is_word(it) || it.iter().all(u8::is_ascii_digit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_utf8_is_rejected_also_in_a_field_that_is_not_stored() {
        for start in [&br#"{"before":{"a":""#[..], br#"{ "before":{"a":""#] {
            let parse = |text: &[u8]| {
                let event = [start, text, br#""},"after":{"a":1},"source":{},"op":"u"}"#].concat();
                RowChange::parse(Some(event.as_slice()), &TypeTree::Unknown, &[], Value::Null)
            };
            assert!(parse(b"a").is_ok());
            assert!(parse(b"\xff").is_err());
        }
    }

    #[test]
    fn an_event_has_the_same_row_with_and_without_spaces() {
        for after in [r#"{"b":1.10,"\u0061":{"x":[1]},"b":2}"#, "{}", "null", "[1]", "7"] {
            let event = format!(r#"{{"before":null,"after":{after},"source":{{}},"op":"c"}}"#);
            let parse = |text: &str| {
                let spare = serde_json::json!({ "b": "earlier", "c": 1 });
                let change =
                    RowChange::parse(Some(text.as_bytes()), &TypeTree::Unknown, &[], spare);
                format!("{change:?}")
            };
            assert_eq!(parse(&event), parse(&format!(" {event}")));
        }
    }

    #[test]
    fn an_event_without_a_row_does_not_get_the_earlier_one() {
        let event: &[u8] = br#"{"before":{"a":1},"source":{},"op":"u"}"#;
        let spare = serde_json::json!({ "a": 2 });
        assert!(RowChange::parse(Some(event), &TypeTree::Unknown, &[], spare).is_err());
    }

    #[test]
    fn a_key_has_one_text_with_and_without_spaces() {
        for key in [
            r#"{"id":7}"#,
            r#"{"id":123456789012345678901234567890}"#,
            r#"{"id":1E3}"#,
            r#"{"id":"a-1"}"#,
            r#"{"id":"\u0061"}"#,
            r#"{"payload":"a"}"#,
            r#"{"b":"x","a":"y"}"#,
        ] {
            assert_eq!(canonical_key(key.as_bytes()), canonical_key(format!(" {key}").as_bytes()));
        }
    }
}
