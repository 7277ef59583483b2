//! Turns the rows of change events back into PostgreSQL values, for use in a query.

use serde_json::{Map, Value};

use super::quoting::{identifier, literal};
use super::types::Type;

/// A column of [`typed_rows`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TypedColumn {
    /// The name of the field and of the column.
    pub name: String,
    /// The type, which decides how change events encode the values.
    pub of: Type,
    /// The type in SQL, optionally with a `COLLATE` clause.
    pub sql_type: String,
}

/// Returns a subquery with `columns`, and the given number of each row in the column `xmin`. No
/// table has a column of its own with that name.
pub fn typed_rows<'a>(
    columns: &[TypedColumn],
    rows: impl Iterator<Item = (usize, &'a Value)>,
) -> String {
    let mut selected = vec!["xmin".to_owned()];
    let mut definitions = vec!["xmin bigint".to_owned()];
    for TypedColumn { name, of, sql_type } in columns {
        let name = identifier(name);
        // A JSON document is cast from its text, which keeps `null` and the formatting.
        definitions.push(format!("{name} {}", if of.is_json() { "text" } else { sql_type }));
        selected.push(if of.is_json() { format!("{name}::{sql_type}") } else { name });
    }

    let object = |(number, row): (usize, &Value)| {
        let mut object = Map::new();
        object.insert("xmin".to_owned(), number.into());
        for TypedColumn { name, of, .. } in columns {
            let value = &row[name];
            object.insert(name.clone(), of.cell(value).unwrap_or_else(|| value.clone()));
        }
        Value::Object(object)
    };
    format!(
        "(SELECT {} FROM json_to_recordset({}) AS j ({}))",
        selected.join(", "),
        literal(&rows.map(object).collect::<Value>().to_string()),
        definitions.join(", ")
    )
}

/// The text that PostgreSQL accepts for `value`, a scalar of the type `of` in a change event.
pub fn input_text(of: Type, value: &Value) -> String {
    match of.cell(value).unwrap_or_else(|| value.clone()) {
        Value::String(text) => text,
        other => other.to_string(),
    }
}
