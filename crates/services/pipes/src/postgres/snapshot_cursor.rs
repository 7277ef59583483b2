//! Divides a table by key into the rows that its snapshot has read and those that it has not.
//!
//! Only the server knows the order of keys, which depends on their types and collations. So the
//! source asks it where the keys of a batch are, before it omits the changes of unread rows.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{HAS_UNCHANGED, OLD_KEY, WalBatch, literal};

/// The first key that a table's snapshot has not read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SnapshotCursor {
    /// The key columns, in the order of their index.
    pub columns: Vec<String>,
    /// Their values as text. Integers are numbers, which an earlier release compares itself.
    next: Vec<Value>,
}

/// Where a record key is among the keys of its table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPosition {
    /// Its rank among the keys of one batch.
    pub rank: u64,
    /// Whether it is at or after the table's cursor.
    pub is_unread: bool,
    /// The text of its columns, as for [`SnapshotCursor::new`].
    pub values: Vec<String>,
}

/// The positions of record keys, by the OID of their table.
pub type KeyPositions = BTreeMap<u32, BTreeMap<Bytes, KeyPosition>>;

impl SnapshotCursor {
    /// A cursor at the key whose `columns` have the text values `next`.
    pub fn new(columns: Vec<String>, next: Vec<String>) -> Self {
        let value = |text: String| match text.parse::<i64>() {
            Ok(number) if number.to_string() == text => Value::from(number),
            _ => Value::from(text),
        };
        Self { columns, next: next.into_iter().map(value).collect() }
    }

    /// The key as an SQL row.
    pub fn sql(&self) -> String {
        let value = |value: &Value| value.as_str().map_or_else(|| format!("'{value}'"), literal);
        format!("({})", self.next.iter().map(value).collect::<Vec<_>>().join(", "))
    }
}

impl WalBatch {
    /// The record keys whose positions [`Self::omit_unread`] needs, by the OID of their table.
    pub fn undecided_keys(&self) -> BTreeMap<u32, BTreeSet<Bytes>> {
        let mut keys: BTreeMap<u32, BTreeSet<Bytes>> = BTreeMap::new();
        for (oid, change) in &self.undecided {
            let items = self.items.get(change.clone()).unwrap_or_default();
            keys.entry(*oid).or_default().extend(items.iter().filter_map(|item| item.key.clone()));
        }
        keys
    }

    /// Removes the upserts of the rows that a snapshot will read, which includes those without a
    /// position. Of a key change, only the plain deletion of the old key remains.
    ///
    /// Returns the keys to which cursors must go back: a row has moved there from an unread key,
    /// and the change lacks its TOAST values.
    pub fn omit_unread(&mut self, positions: &KeyPositions) -> BTreeMap<u32, KeyPosition> {
        let mut rewinds: BTreeMap<u32, KeyPosition> = BTreeMap::new();
        let mut omitted = BTreeSet::new();
        for (oid, change) in std::mem::take(&mut self.undecided) {
            let items = self.items.get_mut(change.clone()).unwrap_or_default();
            let Some((upsert, deletion)) = items.split_last_mut() else { continue };
            let Some(key) = upsert.key.as_deref() else { continue };

            let position = |key: &[u8]| positions.get(&oid).and_then(|keys| keys.get(key));
            let first_rank = rewinds.get(&oid).map_or(u64::MAX, |first| first.rank);
            let is_unread =
                |key: &[u8]| position(key).is_none_or(|it| it.is_unread || it.rank >= first_rank);
            if !is_unread(key) {
                let lacks_values = upsert.header(HAS_UNCHANGED.as_bytes()).is_some()
                    && upsert.header(OLD_KEY.as_bytes()).is_some_and(is_unread);
                if !lacks_values {
                    continue;
                }
                rewinds.extend(position(key).map(|it| (oid, it.clone())));
            }
            deletion.iter_mut().for_each(|item| item.headers.clear());
            omitted.insert(change.end - 1);
        }

        self.boundary = self.boundary.map(|count| count - omitted.range(..count).count());
        let mut indexes = 0_usize..;
        self.items.retain(|_| indexes.next().is_none_or(|index| !omitted.contains(&index)));
        rewinds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_keeps_its_text_and_the_stored_form_of_integers() {
        let columns = ["n", "code", "name"].map(String::from).to_vec();
        let cursor = SnapshotCursor::new(columns, ["-9", "007", "it's"].map(String::from).to_vec());
        assert_eq!(cursor.sql(), "('-9', '007', 'it''s')");
        let stored = serde_json::to_string(&cursor).expect("JSON");
        assert_eq!(stored, r#"{"columns":["n","code","name"],"next":[-9,"007","it's"]}"#);
    }
}
