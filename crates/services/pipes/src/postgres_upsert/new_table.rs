//! Chooses the columns and the primary key of a missing target table.
//!
//! The columns are the fields of the records. A column's type comes from the source table, or else
//! from the record's Kafka Connect or Avro schema, or else from its JSON values.

use std::collections::BTreeSet;

use keld_schemas::{Detail, Node, TypeTree};
use serde_json::Value;

use super::envelope::{self, Operation};
use crate::change_event::{ORDER, SnapshotMark};
use crate::pipe_record::Item;
use crate::postgres::{Column, Type, identifier, quoted};

/// The name of the primary key column for record keys that are not among the value's fields.
const RECORD_KEY: &str = "record_key";

/// Chooses the columns of a new PostgreSQL table that is to store the records `items`. Returns no
/// columns if no record contains a row. `source` has the columns of the table from which the
/// records were captured, if those are known. An empty snapshot of that table gets all of them.
pub fn columns_for(items: &[Item], source: &[Column]) -> Vec<Column> {
    let mut types: Vec<(String, Option<Type>)> = Vec::new();
    let mut keys: Option<Vec<String>> = None;
    for item in items {
        let Ok(Operation::Upsert(mut row, mut row_types)) = envelope::operation(item) else {
            continue;
        };
        // The type of a map's values does not apply to the columns that the key adds.
        let names = match item.key.as_deref().and_then(envelope::key) {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::Object(fields)) => {
                let names = fields.keys().cloned().collect();
                for name in fields.keys().filter(|it| !row.contains_key(it.as_str())) {
                    row_types.forget(&[name.as_str()]);
                }
                row.extend(fields);
                names
            }
            Some(key) => {
                // A `key` step may have taken the key of a change from another column that is equal now.
                let is_ambiguous = item.header(ORDER.as_bytes()).is_some()
                    && row.iter().any(|(name, it)| name != "id" && is_same_text(it, &key));
                let is_id = !is_ambiguous && row.get("id").is_some_and(|id| is_same_text(id, &key));
                if !is_id {
                    row_types.forget(&[RECORD_KEY]);
                    row.insert(RECORD_KEY.to_owned(), String::new().into());
                }
                vec![if is_id { "id" } else { RECORD_KEY }.to_owned()]
            }
        };
        // Record keys form the primary key. One record without a key does not decide against it.
        if keys.as_ref().is_none_or(Vec::is_empty) {
            keys = Some(names);
        }
        let schema = envelope::event(item).ok().and_then(|it| it.row_schema).unwrap_or_default();
        let schema = TypeTree::of_connect(&schema, Detail::Declarations);
        for (name, value) in row {
            let captured = source.iter().find(|column| column.name == name).map(|it| it.of);
            let declared = || {
                let is_declared = schema.record_fields()?.iter().any(|field| field.name == name);
                is_declared.then(|| Type::of_declared(schema.field(&name)))
            };
            let logical = || {
                let both = [&row_types, &item.key_types]
                    .map(|it| Node { value: &value, types: it.field(&name) });
                both.into_iter().find_map(|node| Type::of_node(node, item.uses_logical_types))
            };
            let of = captured.map(Type::portable).or_else(declared);
            let of = match item.has_replaced(&name) && captured.is_some() {
                true => Type::of_node(Node { value: &value, types: row_types.field(&name) }, true),
                false => of.or_else(logical),
            };
            let of = of.or_else(|| Type::of_json(&value));
            match types.iter_mut().find(|(known, _)| *known == name) {
                None => types.push((name, of)),
                Some((_, known)) if known.is_none() => *known = of,
                Some((_, known)) if of.is_some() && *known != of => *known = Some(Type::TEXT),
                Some(_) => {}
            }
        }
    }
    if types.is_empty() && items.iter().any(|item| SnapshotMark::of(&item.headers).is_empty) {
        return source.iter().map(|it| Column { of: it.of.portable(), ..it.clone() }).collect();
    }
    let keys = keys.unwrap_or_default();
    types.retain(|(name, _)| name != RECORD_KEY || keys.iter().all(|key| key != "id"));
    let column = |(name, of): (String, Option<Type>)| Column {
        is_key: keys.contains(&name),
        of: of.unwrap_or(Type::TEXT),
        name,
    };
    types.into_iter().map(column).collect()
}

/// The names of the fields for which one of `items` has a value other than null.
pub fn fields_with_values(items: &[Item]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for item in items {
        let Ok(Operation::Upsert(row, _)) = envelope::operation(item) else { continue };
        let sent =
            row.into_iter().filter(|it| !it.1.is_null() && !item.absent_fields.contains(&it.0));
        names.extend(sent.map(|(name, _)| name));
    }
    names
}

/// Returns the index and the error of each record in `items` that cannot be parsed as a row or a
/// Debezium change event.
pub fn unreadable(items: &[Item]) -> Vec<(usize, String)> {
    let errors = items.iter().map(|item| envelope::operation(item).err().map(|it| it.to_string()));
    errors.enumerate().filter_map(|(index, error)| Some((index, error?))).collect()
}

/// Returns the `CREATE TABLE` statement for `columns`, whose types have the SQL names `type_names`.
pub fn create_statement(table: &str, columns: &[Column], type_names: &[String]) -> String {
    let definition =
        |(column, of): (&Column, &String)| format!("{} {of}", identifier(&column.name));
    let mut parts: Vec<String> = columns.iter().zip(type_names).map(definition).collect();
    let keys = columns.iter().filter(|column| column.is_key);
    let keys: Vec<String> = keys.map(|column| identifier(&column.name)).collect();
    if !keys.is_empty() {
        parts.push(format!("PRIMARY KEY ({})", keys.join(", ")));
    }
    format!("CREATE TABLE IF NOT EXISTS {} ({})", quoted(table), parts.join(", "))
}

/// Whether two values are equal, apart from one being quoted.
pub(super) fn is_same_text(one: &Value, other: &Value) -> bool {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    text(one) == text(other)
}
