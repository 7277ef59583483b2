//! Removes the envelopes of Kafka Connect's JSON converter and of Debezium.

use jiter::{Jiter, JiterResult};

use crate::types::{Column, ColumnType};

/// The JSON text of the fields `names` of an object, if `json` is an object.
fn fields<'j, const N: usize>(json: &'j [u8], names: [&str; N]) -> Option<[Option<&'j [u8]>; N]> {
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
