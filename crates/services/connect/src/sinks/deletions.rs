//! Names the deleted key in the sinks that write only the values of records.

use keld_pipes::{Item, Payload, lossless_text};
use serde_json::{Value, json};

/// The field or column that marks a deletion.
pub(super) const DELETED: &str = "__deleted";

/// The field or column with the deleted key.
pub(super) const KEY: &str = "__key";

/// The key that `item` deletes, if it is a tombstone that has one.
pub(super) fn deleted_key(item: &Item) -> Option<&[u8]> {
    item.key.as_deref().filter(|_| matches!(item.value, Payload::Nothing))
}

/// The JSON that stands for a tombstone. Its key is a string unless it is a JSON object, because
/// the keys `7` and `"7"` must stay different.
pub(super) fn deletion(item: &Item) -> Option<Value> {
    let key = deleted_key(item)?;
    let object = serde_json::from_slice(key).ok().map(Value::Object);
    let key = object.unwrap_or_else(|| lossless_text(key).into());
    Some(json!({ DELETED: true, KEY: key }))
}
