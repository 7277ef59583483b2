//! Adds the generated columns that `pgoutput` omits to change events.
//!
//! A generation expression is immutable and reads only its own row, so the server gives the same
//! value when it evaluates the expression for the row in an event.

use serde_json::Value;

use super::typed_rows::{TypedColumn, typed_rows};
use crate::change_event::{LiteralColumns, UNCHANGED};

/// A generated column of a captured table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GeneratedColumn {
    /// The column's name and type.
    pub column: TypedColumn,
    /// The generation expression in SQL.
    pub expression: String,
    /// The columns that the expression reads.
    pub inputs: Vec<TypedColumn>,
    /// Whether `expression` instead reads the stored value from the row whose key is `inputs`.
    pub is_lookup: bool,
}

/// The result of [`GeneratedColumn::prepare`].
#[derive(Debug)]
pub struct GeneratedQuery {
    /// A query for the index of each event that needs a value, and that value.
    pub sql: Option<String>,
    /// Whether an event has an unchanged TOAST value for some inputs but not all, so that it is
    /// unknown whether the column has changed.
    pub has_unknown_values: bool,
}

impl GeneratedColumn {
    /// Finds the `events` that lack the column. One with an unchanged TOAST value among the inputs
    /// gets the same placeholder, and the others are left to the returned query.
    pub fn prepare(&self, events: &mut [Value]) -> GeneratedQuery {
        let name = &self.column.name;
        let mut needed = Vec::new();
        let mut has_unknown_values = false;
        for (index, event) in events.iter_mut().enumerate() {
            let literals = LiteralColumns::of_source(&event["source"]);
            let Some(row) = event.get_mut("after").and_then(Value::as_object_mut) else { continue };
            // An event from before a migration may lack an input, and a snapshot follows it.
            let has_inputs = self.inputs.iter().all(|input| row.contains_key(&input.name));
            if row.contains_key(name) || !has_inputs {
                continue;
            }

            let unchanged = self
                .inputs
                .iter()
                .filter(|it| literals.is_unchanged(&it.name, &row[&it.name]))
                .count();
            if unchanged == 0 {
                needed.push(index);
            } else {
                has_unknown_values |= unchanged < self.inputs.len();
                row.insert(name.clone(), UNCHANGED.into());
            }
        }

        let sql = (!needed.is_empty()).then(|| {
            let rows = needed.iter().map(|index| (*index, &events[*index]["after"]));
            let from = typed_rows(&self.inputs, rows);
            let cast = if self.is_lookup { "" } else { &format!("::{}", self.column.sql_type) };
            format!("SELECT xmin, ({}){cast} FROM {from} AS t", self.expression)
        });
        GeneratedQuery { sql, has_unknown_values }
    }

    /// Adds the rows that the query of [`Self::prepare`] has returned to `events`.
    pub fn fill(&self, events: &mut [Value], rows: Vec<Vec<Option<String>>>) {
        for row in rows {
            let [Some(index), text] = &row[..] else { continue };
            let event = index.parse::<usize>().ok().and_then(|index| events.get_mut(index));
            let encode = |text: &str| self.column.of.value(text).unwrap_or_else(|| text.into());
            if let Some(event) = event {
                event["after"][&self.column.name] = text.as_deref().map_or(Value::Null, encode);
            }
        }
    }
}
