//! Divides a table by key into the rows that its snapshot has read and those that it has not.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::literal;

/// A value of a key column. Only these types sort in records as they do in PostgreSQL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum KeyValue {
    Integer(i64),
    Uuid(String),
}

/// The first key that a table's snapshot has not read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SnapshotCursor {
    /// The key columns, in the order of their index.
    pub columns: Vec<String>,
    next: Vec<KeyValue>,
}

impl SnapshotCursor {
    /// A cursor at the key whose `columns` have the text values `next`.
    pub fn new(columns: Vec<String>, next: Vec<String>) -> Self {
        let value = |text: String| text.parse().map_or(KeyValue::Uuid(text), KeyValue::Integer);
        Self { columns, next: next.into_iter().map(value).collect() }
    }

    /// The key as an SQL row.
    pub fn sql(&self) -> String {
        let value = |value: &KeyValue| match value {
            KeyValue::Integer(number) => format!("'{number}'"),
            KeyValue::Uuid(text) => literal(text),
        };
        format!("({})", self.next.iter().map(value).collect::<Vec<_>>().join(", "))
    }

    fn values(&self, record_key: &[u8]) -> Option<Vec<KeyValue>> {
        let key: Value = serde_json::from_slice(record_key).ok()?;
        self.columns.iter().map(|name| KeyValue::deserialize(key.get(name)?).ok()).collect()
    }

    /// Whether the snapshot has yet to read the row with this record key.
    pub fn is_unread(&self, record_key: &[u8]) -> bool {
        self.values(record_key).is_some_and(|key| key >= self.next)
    }

    /// Moves the cursor back, so that the snapshot reads the row with this record key.
    pub fn rewind(&mut self, record_key: &[u8]) {
        if let Some(key) = self.values(record_key).filter(|key| *key < self.next) {
            self.next = key;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_compared_by_value_in_index_order() {
        let [columns, next] = [["n", "id"], ["10", "b0-1"]].map(|it| it.map(String::from).to_vec());
        let mut cursor = SnapshotCursor::new(columns, next);
        assert!(cursor.is_unread(br#"{"id":"b0-1","n":10}"#));
        assert!(cursor.is_unread(br#"{"id":"a0-1","n":11}"#));
        assert!(!cursor.is_unread(br#"{"id":"c0-1","n":9}"#));

        cursor.rewind(br#"{"id":"c0-1","n":-9}"#);
        cursor.rewind(br#"{"id":"c0-1","n":5}"#);
        assert_eq!(cursor.sql(), "('-9', 'c0-1')");
    }
}
