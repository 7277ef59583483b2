//! Generates the SQL that upserts records into a PostgreSQL table.
//!
//! A value is a JSON object whose fields are columns, or a Debezium envelope around one. A
//! tombstone deletes the row. All changes of a key within a batch are folded into one, because a
//! statement may affect a row only once. PostgreSQL converts the JSON values to the column types.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::{Map, Value};

use crate::item::{Item, Payload};
use crate::postgres::{Type, UNCHANGED, identifier, literal, quoted};

/// The target table of a `postgres` sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TargetTable {
    /// The table name, optionally with its schema.
    pub name: String,
    /// The column names and types.
    pub columns: Vec<(String, Type)>,
    /// The primary key columns.
    pub keys: Vec<String>,
}

/// The reason why a batch cannot be converted to SQL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UpsertError {
    /// The item at this index in the batch is permanently invalid.
    Item(usize, String),
    /// The table must be altered first.
    Table(String),
}

/// The net change of one key within a batch.
#[derive(Default)]
struct NetChange {
    is_deleted: bool,
    row: Option<Map<String, Value>>,
}

impl TargetTable {
    /// The SQL statements that apply `items` to the table.
    pub fn sql(&self, items: &[Item]) -> Result<Vec<String>, UpsertError> {
        let mut changes: BTreeMap<String, NetChange> = BTreeMap::new();
        for (place, item) in items.iter().enumerate() {
            let wrong = |reason: String| UpsertError::Item(place, reason);
            let (key, row) = self.read(item).map_err(wrong)?;
            if let Some(name) =
                row.iter().flat_map(Map::keys).find(|name| self.kind(name).is_none())
            {
                return Err(UpsertError::Table(format!(
                    "table {} has no column {name}: add it, or drop the field with the transform `remove .{name}`",
                    self.name
                )));
            }
            // Without a primary key, every row is inserted.
            let id = match self.keys.is_empty() {
                true => format!("{place:010}"),
                false => Value::from(key.clone()).to_string(),
            };
            let change = changes.entry(id).or_default();
            match row {
                Some(row) => change.row.get_or_insert(key).extend(row),
                None => *change = NetChange { is_deleted: true, row: None },
            }
        }
        Ok(self.statements(changes))
    }

    fn kind(&self, name: &str) -> Option<Type> {
        self.columns.iter().find(|(known, _)| known == name).map(|(_, kind)| *kind)
    }

    /// Extracts the key columns, and the row unless the item is a delete.
    #[allow(clippy::type_complexity, reason = "both are objects")]
    fn read(
        &self,
        item: &Item,
    ) -> Result<(Map<String, Value>, Option<Map<String, Value>>), String> {
        let value = match &item.value {
            Payload::Nothing => Value::Null,
            Payload::Json(value) => value.clone(),
            Payload::Bytes(bytes) => serde_json::from_slice(bytes)
                .map_err(|error| format!("the value is not valid JSON: {error}"))?,
        };
        let (row, before) = match value {
            Value::Null => (None, Map::new()),
            Value::Object(mut members)
                if members.contains_key("op") && members.contains_key("after") =>
            {
                let object = |value: Option<Value>| match value {
                    Some(Value::Object(members)) => Some(members),
                    _ => None,
                };
                if members["op"] == "t" {
                    return Err(
                        "the source table was truncated, which is not applied to the target"
                            .to_owned(),
                    );
                }
                let before = object(members.shift_remove("before")).unwrap_or_default();
                (object(members.shift_remove("after")), before)
            }
            Value::Object(members) => (Some(members), Map::new()),
            _ => return Err("the value is not a JSON object".to_owned()),
        };
        let told = item.key.as_deref().map(|key| {
            let text = || String::from_utf8_lossy(key).into_owned().into();
            serde_json::from_slice::<Value>(key).unwrap_or_else(|_| text())
        });
        let mut key = Map::new();
        for name in &self.keys {
            let alone = told.as_ref().filter(|told| self.keys.len() == 1 && !told.is_object());
            let of_row = row.as_ref().and_then(|row| row.get(name));
            let of_key = told.as_ref().and_then(|told| told.get(name)).or(alone);
            let found = of_row.or(of_key).or_else(|| before.get(name)).filter(|it| !it.is_null());
            let reason = || {
                format!(
                    "the record has no field {name}, which is in the primary key of {}",
                    self.name
                )
            };
            key.insert(name.clone(), self.cell(name, found.ok_or_else(reason)?.clone()));
        }
        if row.is_none() && self.keys.is_empty() {
            return Err(format!("{} has no primary key, so a row cannot be deleted", self.name));
        }
        let row = row.map(|row| {
            let there = row.into_iter().filter(|(_, value)| *value != UNCHANGED);
            there.map(|(name, value)| (name.clone(), self.cell(&name, value))).collect()
        });
        Ok((key, row))
    }

    /// Converts a value from Debezium's encoding, which has numbers for dates and strings for JSON
    /// and bytes.
    fn cell(&self, name: &str, value: Value) -> Value {
        self.kind(name).and_then(|kind| kind.cell(&value)).unwrap_or(value)
    }

    fn statements(&self, changes: BTreeMap<String, NetChange>) -> Vec<String> {
        let table = quoted(&self.name);
        let names = |names: &[String]| {
            names.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ")
        };
        let rows = |rows: Vec<Value>| {
            format!(
                "json_populate_recordset(NULL::{table}, {})",
                literal(&Value::from(rows).to_string())
            )
        };
        let mut statements = Vec::new();
        let gone = changes.iter().filter(|(_, change)| change.is_deleted);
        let gone: Vec<Value> = gone.filter_map(|(key, _)| serde_json::from_str(key).ok()).collect();
        if !gone.is_empty() {
            let is_same = self.keys.iter().map(|key| format!("t.{0} = gone.{0}", identifier(key)));
            let is_same = is_same.collect::<Vec<_>>().join(" AND ");
            let gone = rows(gone);
            statements
                .push(format!("DELETE FROM {table} AS t USING {gone} AS gone WHERE {is_same}"));
        }
        // Group rows by their set of columns, so that absent columns are left unchanged.
        let mut alike: BTreeMap<Vec<String>, Vec<Value>> = BTreeMap::new();
        for row in changes.into_values().filter_map(|change| change.row) {
            let mut names: Vec<String> = row.keys().cloned().collect();
            names.sort_unstable();
            alike.entry(names).or_default().push(row.into());
        }
        for (columns, found) in alike {
            let list = names(&columns);
            let mut sql = match columns.is_empty() {
                true => format!("INSERT INTO {table} SELECT r.* FROM {} AS r", rows(found)),
                false => format!("INSERT INTO {table} ({list}) SELECT {list} FROM {}", rows(found)),
            };
            if !self.keys.is_empty() {
                let others = columns.iter().filter(|name| !self.keys.contains(name));
                let sets = others.map(|name| format!("{0} = excluded.{0}", identifier(name)));
                let sets = sets.collect::<Vec<_>>().join(", ");
                let keys = names(&self.keys);
                // Writing to a `String` cannot fail.
                let _ = match &*sets {
                    "" => write!(sql, " ON CONFLICT ({keys}) DO NOTHING"),
                    sets => write!(sql, " ON CONFLICT ({keys}) DO UPDATE SET {sets}"),
                };
            }
            statements.push(sql);
        }
        statements
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn item(key: Value, value: Value) -> Item {
        let key = (!key.is_null()).then(|| key.to_string().into());
        let value = if value.is_null() { Payload::Nothing } else { Payload::Json(value) };
        Item { key, value, ..Item::default() }
    }

    fn target() -> TargetTable {
        let columns = [("id", 23), ("note", 25), ("day", 1082)];
        let columns = columns.map(|(name, kind)| (name.to_owned(), Type::of(kind)));
        TargetTable {
            name: "shop.orders".to_owned(),
            columns: columns.into(),
            keys: vec!["id".to_owned()],
        }
    }

    #[test]
    fn a_key_is_touched_once_whatever_happens_to_it() {
        let sql = target().sql(&[
            item(json!({ "id": 1 }), json!({ "note": "it's", "day": 1 })),
            item(json!(1), json!({ "note": "new" })),
            item(json!({ "id": 2 }), json!({ "op": "c", "after": { "id": 2, "note": "x" } })),
            item(json!({ "id": 2 }), json!({ "op": "d", "before": { "id": 2 }, "after": null })),
            item(json!({ "id": 2 }), Value::Null),
            item(json!({ "id": 3 }), Value::Null),
            item(json!({ "id": 3 }), json!({ "note": UNCHANGED })),
        ]);
        let sql = sql.expect("rows");
        assert_eq!(
            sql,
            [
                "DELETE FROM \"shop\".\"orders\" AS t USING json_populate_recordset(NULL::\"shop\".\"orders\", \
             '[{\"id\":2},{\"id\":3}]') AS gone WHERE t.\"id\" = gone.\"id\"",
                "INSERT INTO \"shop\".\"orders\" (\"day\", \"id\", \"note\") SELECT \"day\", \"id\", \"note\" FROM \
             json_populate_recordset(NULL::\"shop\".\"orders\", \
             '[{\"id\":1,\"note\":\"new\",\"day\":\"1970-01-02\"}]') \
             ON CONFLICT (\"id\") DO UPDATE SET \"day\" = excluded.\"day\", \"note\" = excluded.\"note\"",
                "INSERT INTO \"shop\".\"orders\" (\"id\") SELECT \"id\" FROM \
             json_populate_recordset(NULL::\"shop\".\"orders\", '[{\"id\":3}]') \
             ON CONFLICT (\"id\") DO NOTHING",
            ]
        );
    }

    #[test]
    fn what_has_no_place_is_told_with_what_would_give_it_one() {
        let told =
            |key: Value, value: Value| target().sql(&[item(key, value)]).expect_err("no row");
        let UpsertError::Table(reason) = told(json!(1), json!({ "colour": 1 })) else {
            panic!("a column")
        };
        assert!(reason.contains("has no column colour: add it"), "{reason}");
        for (key, value, expected) in [
            (Value::Null, json!({ "note": "x" }), "the record has no field id"),
            (json!(1), json!([1]), "the value is not a JSON object"),
            (json!(1), json!({ "op": "t", "after": null }), "was truncated"),
        ] {
            let UpsertError::Item(0, reason) = told(key, value) else { panic!("{expected}") };
            assert!(reason.contains(expected), "{reason}");
        }
    }
}
