//! Removes the envelopes of Kafka Connect's JSON converter and of Debezium.

use std::collections::BTreeMap;

use jiter::{Jiter, JiterResult};
use keld_schemas::unchanged_toast::{is_unchanged_json, may_have_unchanged};

use crate::types::{Column, ColumnType};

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
    let [Some(schema), payload] = fields(json, ["schema", "payload"])? else { return None };
    let is_connect = schema == b"null" || matches!(fields(schema, ["type"]), Some([Some(_)]));
    payload.filter(|_| is_connect)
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
pub(crate) fn debezium_row(json: &[u8]) -> Result<Option<&[u8]>, String> {
    match fields(json, ["op", "after"]) {
        Some([Some(br#""d""#), _]) => Ok(None),
        Some([Some(_), Some(after)]) if after != b"null" => Ok(Some(after)),
        _ => Err("the value is not a Debezium event that inserts, updates or deletes a row".into()),
    }
}

/// Copies the object `json` with the values that `replace` returns for a field's name and JSON text.
/// Returns `None` if nothing was replaced, or if `json` is not an object.
pub(super) fn replace_fields<'j>(
    json: &'j [u8],
    mut replace: impl FnMut(&str, &'j [u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let mut parser = Jiter::new(json).with_allow_inf_nan();
    let mut replaced = Vec::new();
    let mut copied = 0;

    let mut key = parser.next_object().ok()?.map(str::to_owned);
    while let Some(name) = key {
        let peek = parser.peek().ok()?;
        let start = parser.current_index();
        parser.known_skip(peek).ok()?;
        if let Some(value) = replace(&name, &json[start..parser.current_index()]) {
            replaced.extend_from_slice(&json[copied..start]);
            replaced.extend(value);
            copied = parser.current_index();
        }
        key = parser.next_key().ok()?.map(str::to_owned);
    }

    (copied > 0).then(|| [&replaced[..], &json[copied..]].concat())
}

/// Whether a field of `row` is Debezium's placeholder for an unchanged value.
pub(crate) fn has_unchanged(row: &[u8]) -> bool {
    may_have_unchanged(row)
        && replace_fields(row, |_, value| is_unchanged_json(value).then(Vec::new)).is_some()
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
    if !may_have_unchanged(event) {
        return None;
    }

    let previous = debezium_row(connect_payload(previous).unwrap_or(previous)).ok()??;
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
            assert!(has_unchanged(row.as_bytes()), "{row}");
            assert_eq!(fill_unchanged(row.as_bytes(), previous), Some(previous.to_vec()));
        }
        assert!(!has_unchanged(format!(r#"{{"big":"see {UNCHANGED}"}}"#).as_bytes()));
    }
}
