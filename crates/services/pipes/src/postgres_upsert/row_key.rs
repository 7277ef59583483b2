//! Finds the primary key of the row that a record writes, so that a replay can delete that row.

use keld_schemas::TypeTree;
use serde_json::Value;

use super::envelope::{self, Fields, Operation};
use super::row_id;
use crate::pipe_record::Item;

/// The record key, with its types, of a tombstone for the row of `item` in a table with the primary
/// key `columns`. `None` if the record lacks one of them.
pub fn row_key(item: &Item, columns: &[String]) -> Option<(String, TypeTree)> {
    let (row, row_types) = match envelope::operation(item).ok()? {
        Operation::Upsert(row, types) | Operation::Delete(row, types) => (row, types),
        Operation::Truncate => return None,
    };
    let key = item.key.as_deref().and_then(envelope::key).unwrap_or_default();

    let mut fields = Fields::new();
    let mut types = Vec::new();
    for name in columns {
        let of_row = row.get(name).map(|it| (it, row_types.field(name)));
        let of_key = key.get(name).map(|it| (it, item.key_types.field(name)));
        let alone = (columns.len() == 1 && !key.is_object()).then_some((&key, &item.key_types));
        let (value, own) = of_row.or(of_key).or(alone).filter(|(it, _)| **it != Value::Null)?;
        fields.insert(name.clone(), value.clone());
        types.push((name.as_str(), own.clone()));
    }
    Some((row_id(&fields), TypeTree::object(types, &TypeTree::Plain)))
}
