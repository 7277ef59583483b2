//! Replaces the values and names that PostgreSQL cannot hold, for `sink.unsupported=replace`.

use bytes::Bytes;
use serde_json::Value;

use super::{NEW_KEY, OLD_KEY, Type};
use crate::pipe_record::{Item, Payload};

const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;

/// The start of `name` that PostgreSQL keeps.
pub fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// The name that replaces `name`, if no column can have that.
pub fn column_name(name: &str) -> Option<String> {
    if name.len() <= NAME_BYTES_MAX {
        return SYSTEM_COLUMNS.contains(&name).then(|| format!("{name}_"));
    }

    Some(with_hash(name, name))
}

/// The start of `name`, `_` and a hash of `unique`, in as many bytes as PostgreSQL keeps.
pub fn with_hash(name: &str, unique: &str) -> String {
    let mut crc = flate2::Crc::new();
    crc.update(unique.as_bytes());
    let suffix = format!("_{:08x}", crc.sum());
    format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())])
}

/// Applies [`column_name`] to the fields of `row`.
pub fn rename_fields(row: &mut Value) {
    map_fields(row, |name| Some(column_name(&name).unwrap_or(name)));
}

fn map_fields(row: &mut Value, rename: impl Fn(String) -> Option<String>) {
    if let Value::Object(fields) = row {
        let renamed = |(name, value): (String, Value)| Some((rename(name)?, value));
        *fields = std::mem::take(fields).into_iter().filter_map(renamed).collect();
    }
}

/// Gives the fields of a change event's rows and keys the names that `rename` returns. A field without
/// one is removed from the rows, and stays in the keys.
pub fn rename_columns(mut item: Item, rename: impl Fn(&str) -> Option<String>) -> Item {
    let parse = |bytes: &Bytes| serde_json::from_slice::<Value>(bytes).ok();
    let headers = item.headers.iter_mut().filter(|(name, _)| *name == NEW_KEY || *name == OLD_KEY);
    for bytes in headers.filter_map(|(_, value)| value.as_mut()).chain(item.key.as_mut()) {
        if let Some(mut key) = parse(bytes) {
            map_fields(&mut key, |name| rename(&name).or(Some(name)));
            *bytes = key.to_string().into();
        }
    }

    if let Some(mut event) = item.bytes().as_ref().and_then(parse) {
        for part in ["before", "after"] {
            if let Some(row) = event.get_mut(part) {
                map_fields(row, |name| rename(&name));
            }
        }
        item.value = Payload::Json(event);
    }
    item
}

/// Replaces each NUL character by U+FFFD in `cell`, a value for a column of the type `of`.
pub fn replace_nul(of: Type, cell: &mut Value) {
    match cell {
        // A document is JSON text, in which the `u0000` after an escaped backslash is no escape.
        Value::String(text) if of.is_json() && text.contains(r"\u0000") => {
            let parts = text.split(r"\\").map(|part| part.replace(r"\u0000", r"\ufffd"));
            *text = parts.collect::<Vec<_>>().join(r"\\");
        }
        Value::String(text) if text.contains('\0') => *text = text.replace('\0', "\u{fffd}"),
        Value::Array(items) => items.iter_mut().for_each(|item| replace_nul(Type::TEXT, item)),
        Value::Object(fields) => fields.values_mut().for_each(|it| replace_nul(Type::TEXT, it)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_stay_distinct_and_only_real_nul_characters_are_replaced() {
        let [one, other] = ["a", "b"].map(|end| column_name(&("é".repeat(40) + end)));
        assert!(one != other && one.is_some_and(|name| name.len() <= NAME_BYTES_MAX));
        assert_eq!(["xmin", "XMIN"].map(column_name), [Some("xmin_".to_owned()), None]);

        for (of, text, expected) in [
            (Type::TEXT, "a\0\\u0000", "a\u{fffd}\\u0000"),
            (Type::of(3802), r#""\\u0000\\\u0000""#, r#""\\u0000\\\ufffd""#),
        ] {
            let mut cell = Value::from(text);
            replace_nul(of, &mut cell);
            assert_eq!(cell, expected);
        }
    }
}
