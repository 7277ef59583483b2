//! Turns the row change in a record into the fields of a table's row.

use std::fmt;
use std::sync::Arc;

use keld_pipes::change_event::{
    ChangeEvent, ChangeKind, LiteralColumns, source_lsn, unwrap_payload,
};
use keld_pipes::lossless_text;
use keld_schemas::json::ROOT_CAPACITY;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};

use crate::error::RecordError;
use crate::type_hints::TypeHint;

/// The top-level fields of a row, with their declared types.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    pub(crate) values: Map<String, Value>,
    pub(crate) hint: Option<Arc<TypeHint>>,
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
}

/// The parts of an envelope that a table stores. Building `source` and `before` as JSON values costs
/// more than the row itself.
#[derive(Deserialize)]
struct Envelope<'a> {
    op: &'a str,
    after: RowObject,
    source: SourcePosition,
}

#[derive(Deserialize)]
struct SourcePosition {
    lsn: Option<i64>,
    literals: Option<IgnoredAny>,
}

/// The fields of a row. A `Value` starts without capacity, and so rehashes them as it grows.
struct RowObject(Map<String, Value>);

impl<'de> Deserialize<'de> for RowObject {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_map(Self(Map::with_capacity(ROOT_CAPACITY)))
    }
}

impl<'de> Visitor<'de> for RowObject {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut row: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = row.next_entry::<String, Value>()? {
            self.0.insert(name, value);
        }
        Ok(self)
    }
}

/// Takes a record's value apart, and finds its LSN. Returns `None` if it is not JSON.
fn read_event(value: Option<&[u8]>) -> Option<(ChangeEvent, Option<i64>)> {
    // One check of the whole text is faster than the parser's check of each string.
    let text = std::str::from_utf8(value.unwrap_or(b"null")).ok()?;
    if text.starts_with(r#"{"before":"#)
        && let Ok(Envelope { op: op @ ("c" | "r" | "u"), after, source }) =
            serde_json::from_str(text)
        && source.literals.is_none()
    {
        let kind = if op == "u" { ChangeKind::Update } else { ChangeKind::Insert };
        return Some((
            ChangeEvent { kind, row: Value::Object(after.0), ..ChangeEvent::new(Value::Null) },
            source.lsn,
        ));
    }

    let event = ChangeEvent::new(serde_json::from_str(text).ok()?);
    let lsn = source_lsn(&event.source);
    Some((event, lsn))
}

impl Fields {
    /// Wraps the fields of a JSON object, and decodes those that `hint` declares as binary
    /// decimals.
    pub(crate) fn decoded(mut values: Map<String, Value>, hint: Option<Arc<TypeHint>>) -> Self {
        for (name, value) in &mut values {
            if let Some(hint) = hint.as_ref().and_then(|hint| hint.field(name)) {
                hint.decode_decimals(value);
            }
        }
        Self { values, hint }
    }

    pub(crate) fn hint(&self, name: &str) -> Option<&TypeHint> {
        self.hint.as_ref()?.field(name).map(Arc::as_ref)
    }
}

impl RowChange {
    /// Parses a record's value. `hint` comes from the value's registered schema.
    pub(crate) fn parse(
        value: Option<&[u8]>,
        mut hint: Option<Arc<TypeHint>>,
    ) -> Result<Self, RecordError> {
        let not_an_object = RecordError::NotAChange("the value is not a JSON object");
        let Some((ChangeEvent { kind, row, row_schema, source, .. }, lsn)) = read_event(value)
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
            return Ok(Self { operation, fields: Fields::default(), unchanged: Vec::new(), lsn });
        }

        if let Some(schema) = row_schema {
            let mut declared = TypeHint::of_connect(&schema);
            let payload = hint.as_ref().and_then(|hint| hint.child("payload"));
            if let Some(actual) =
                if is_envelope { payload.and_then(|it| it.child("after")) } else { payload }
            {
                declared.take_units(actual);
            }
            hint = Some(Arc::new(declared));
        } else if is_envelope {
            hint = hint.and_then(|hint| hint.field("after").cloned());
        }
        let Value::Object(mut values) = row else {
            let no_row = RecordError::NotAChange("the event has no row in `after`");
            return Err(if is_envelope { no_row } else { not_an_object });
        };
        let literals = LiteralColumns::of_source(&source);
        let mut unchanged = Vec::new();
        values.retain(|name, value| {
            let is_kept = !literals.is_unchanged(name, value);
            unchanged.extend((!is_kept).then(|| name.clone()));
            is_kept
        });
        Ok(Self { operation, fields: Fields::decoded(values, hint), unchanged, lsn })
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
                RowChange::parse(Some(event.as_slice()), None)
            };
            assert!(parse(b"a").is_ok());
            assert!(parse(b"\xff").is_err());
        }
    }

    #[test]
    fn an_event_has_the_same_row_with_and_without_spaces() {
        for after in [r#"{"b":1.10,"\u0061":{"x":[1]},"b":2}"#, "{}", "null", "[1]", "7"] {
            let event = format!(r#"{{"before":null,"after":{after},"source":{{}},"op":"c"}}"#);
            let parse = |text: &str| format!("{:?}", RowChange::parse(Some(text.as_bytes()), None));
            assert_eq!(parse(&event), parse(&format!(" {event}")));
        }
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
