//! Reads the envelopes of Kafka Connect and Debezium in JSON text, without parsing it into values.

use std::collections::BTreeMap;

use jiter::{Jiter, JiterResult};
use keld_schemas::change_event::{ChangeEvent, ChangeKind, Document, wrapper_parts};
use keld_schemas::unchanged_toast::{is_unchanged_json, may_have_unchanged};

use crate::types::{Column, ColumnType};

/// The text of a JSON value.
#[derive(Clone, Copy)]
pub(crate) struct JsonText<'j>(pub(crate) &'j [u8]);

impl Document for JsonText<'_> {
    fn fields<const N: usize>(self, names: [&str; N]) -> Option<[Option<Self>; N]> {
        Some(fields(self.0, names)?.map(|field| field.map(JsonText)))
    }

    /// Escapes stay, because the strings of an envelope have none.
    fn text(&self) -> Option<&str> {
        std::str::from_utf8(self.0).ok()?.strip_prefix('"')?.strip_suffix('"')
    }

    fn integer(self) -> Option<i64> {
        std::str::from_utf8(self.0).ok()?.parse().ok()
    }

    fn is_null_value(self) -> bool {
        self.0 == b"null"
    }
}

/// The JSON text of the fields `names` of an object, if `json` is an object.
pub(crate) fn fields<'j, const N: usize>(
    json: &'j [u8],
    names: [&str; N],
) -> Option<[Option<&'j [u8]>; N]> {
    let read = || -> JiterResult<_> {
        let (mut parser, mut found) = (Jiter::new(json).with_allow_inf_nan(), [None; N]);
        let mut key = parser.next_object()?;
        while let Some(name) = key {
            let position = names.iter().position(|wanted| *wanted == name);
            let peek = parser.peek()?;
            let start = parser.current_index();
            parser.known_skip(peek)?;
            if let Some(position) = position {
                found[position] = Some(parser.slice_to_current(start));
            }
            key = parser.next_key()?;
        }
        parser.finish().map(|()| found)
    };
    read().ok()
}

/// The payload of `{"schema": {"type": …}, "payload": …}`, which Connect's JSON converter writes.
pub(crate) fn connect_payload(json: &[u8]) -> Option<&[u8]> {
    connect_parts(json).map(|(_, payload)| payload)
}

/// The schema and the payload of that envelope.
pub(crate) fn connect_parts(json: &[u8]) -> Option<(&[u8], &[u8])> {
    wrapper_parts(JsonText(json)).map(|(schema, payload)| (schema.0, payload.0))
}

/// The columns of the source table, if `columns` are those of a Debezium change event.
pub(crate) fn debezium_columns(columns: &[Column]) -> Option<Vec<Column>> {
    let find = |name: &str| columns.iter().find(|it| it.name == name).map(|it| &it.column_type);
    find("op").and(find("source").or(find("before")))?;
    match find("after")? {
        ColumnType::Struct(row) => Some(row.clone()),
        _ => Some(Vec::new()),
    }
}

/// The row after a Debezium change event, or `None` if the event deletes it.
pub(crate) fn debezium_row<D: Document>(event: D) -> Result<Option<D>, String> {
    match ChangeEvent::of_envelope(event) {
        Some(ChangeEvent { kind: ChangeKind::Delete, .. }) => Ok(None),
        Some(ChangeEvent { row: Some(row), .. }) if !row.is_null_value() => Ok(Some(row)),
        _ => Err("the value is not a Debezium event that inserts, updates or deletes a row".into()),
    }
}

/// Copies the object `json` with the values that `replace` returns for a field's name and JSON text.
/// Returns `None` if nothing was replaced, or if `json` is not an object.
pub(crate) fn replace_fields<'j>(
    json: &'j [u8],
    mut replace: impl FnMut(&str, &'j [u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let mut parser = Jiter::new(json).with_allow_inf_nan();
    let mut replaced = Vec::new();
    let mut copied = 0;

    let mut name = String::new();
    let mut key = parser.next_object().ok()?;
    while let Some(next) = key {
        next.clone_into(&mut name);
        let peek = parser.peek().ok()?;
        let start = parser.current_index();
        parser.known_skip(peek).ok()?;
        if let Some(value) = replace(&name, &json[start..parser.current_index()]) {
            replaced.extend_from_slice(&json[copied..start]);
            replaced.extend(value);
            copied = parser.current_index();
        }
        key = parser.next_key().ok()?;
    }

    (copied > 0).then(|| [&replaced[..], &json[copied..]].concat())
}

/// Like [`replace_fields`], for the items of the array `json` and their indexes.
pub(crate) fn replace_items(
    json: &[u8],
    replace: impl Fn(usize, &[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let mut parser = Jiter::new(json).with_allow_inf_nan();
    let mut items = Vec::new();

    let mut next = parser.next_array().ok()?;
    while let Some(peek) = next {
        let start = parser.current_index();
        parser.known_skip(peek).ok()?;
        let item = &json[start..parser.current_index()];
        items.push(replace(items.len(), item).unwrap_or_else(|| item.to_vec()));
        next = parser.array_step().ok()?;
    }
    Some([&b"["[..], &items.join(&b',')[..], &b"]"[..]].concat())
}

/// Whether a selected field of `row` is Debezium's placeholder for an unchanged value.
pub fn has_unchanged(row: &[u8], is_selected: impl Fn(&str) -> bool) -> bool {
    may_have_unchanged(row)
        && replace_fields(row, |name, value| {
            (is_selected(name) && is_unchanged_json(value)).then(Vec::new)
        })
        .is_some()
}

/// Whether the source of `event` says that a column really holds the placeholder's text.
pub fn has_literal_placeholder(event: &[u8]) -> bool {
    let literals = || fields(fields(event, ["source"])?[0]?, ["literals"])?[0];
    may_have_unchanged(event) && literals().is_some()
}

/// Replaces Debezium's placeholders for unchanged values in `row` with the values of the `previous`
/// row. Returns `None` if there is nothing to replace.
pub fn fill_unchanged(row: &[u8], previous: &[u8]) -> Option<Vec<u8>> {
    if !may_have_unchanged(row) {
        return None;
    }

    let mut known = BTreeMap::new();
    replace_fields(previous, |name, value| {
        known.insert(name.to_owned(), value);
        None
    });
    replace_fields(row, |name, value| {
        known.get(name).filter(|_| is_unchanged_json(value)).map(|it| it.to_vec())
    })
}

/// Like [`fill_unchanged`], for two change events in JSON, with or without Connect's envelope.
pub(crate) fn fill_unchanged_event(event: &[u8], previous: &[u8]) -> Option<Vec<u8>> {
    if !may_have_unchanged(event) || has_literal_placeholder(event) {
        return None;
    }

    let previous = JsonText(connect_payload(previous).unwrap_or(previous));
    let previous = debezium_row(previous).ok()??.0;
    let fill = |event: &[u8]| {
        replace_fields(event, |name, row| {
            (name == "after").then(|| fill_unchanged(row, previous))?
        })
    };
    match connect_payload(event) {
        Some(_) => {
            replace_fields(event, |name, payload| (name == "payload").then(|| fill(payload))?)
        }
        None => fill(event),
    }
}

#[cfg(test)]
mod tests {
    use keld_schemas::unchanged_toast::UNCHANGED;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_placeholder_of_every_column_type_is_filled() {
        let previous = br#"{"big":"kept"}"#;
        for placeholder in [
            json!(UNCHANGED),
            json!([UNCHANGED]),
            json!(keld_types::base64::encode(UNCHANGED.as_bytes())),
            json!(UNCHANGED.as_bytes()),
        ] {
            let row = json!({ "big": placeholder }).to_string();
            assert!(has_unchanged(row.as_bytes(), |_| true), "{row}");
            assert_eq!(fill_unchanged(row.as_bytes(), previous), Some(previous.to_vec()));
        }
        assert!(!has_unchanged(format!(r#"{{"big":"see {UNCHANGED}"}}"#).as_bytes(), |_| true));
    }
}
