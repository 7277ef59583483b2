//! Removes the envelopes of Kafka Connect's JSON converter and of Debezium.

use std::collections::BTreeMap;

use jiter::{Jiter, JiterResult};

use crate::types::{Column, ColumnType};

/// Debezium's value, as JSON, for a large column that an `UPDATE` did not change and PostgreSQL
/// therefore did not send.
const UNCHANGED: &str = "\"__debezium_unavailable_value\"";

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

/// Whether `json` has Debezium's placeholder for an unchanged value.
pub(crate) fn has_unchanged(json: &[u8]) -> bool {
    std::str::from_utf8(json).is_ok_and(|text| text.contains(UNCHANGED))
}

/// Replaces Debezium's placeholders for unchanged values in `row` with the values of the `previous`
/// row. Returns `None` if there is nothing to replace.
pub fn fill_unchanged(row: &[u8], previous: &[u8]) -> Option<Vec<u8>> {
    if !has_unchanged(row) {
        return None;
    }

    let mut known = BTreeMap::new();
    replace_fields(previous, |name, value| {
        known.insert(name.to_owned(), value);
        None
    });
    replace_fields(row, |name, value| {
        known.get(name).filter(|_| value == UNCHANGED.as_bytes()).map(|it| it.to_vec())
    })
}

/// Like [`fill_unchanged`], for two change events in JSON, with or without Connect's envelope.
pub(crate) fn fill_unchanged_event(event: &[u8], previous: &[u8]) -> Option<Vec<u8>> {
    if !has_unchanged(event) {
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
