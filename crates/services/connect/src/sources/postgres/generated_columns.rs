//! Completes change events with their generated columns, for `source.generated.columns=true`.

use std::collections::BTreeMap;

use keld_pipes::postgres::{GeneratedColumn, Type, TypedColumn};
use keld_pipes::{Item, Payload};
use serde_json::Value;

use super::Session;
use super::system_catalogs::IS_COMPUTABLE;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// Keeps other users' functions and operators out of an expression's names.
const SEARCH_PATH: &str = "SET LOCAL search_path = pg_catalog, pg_temp";

/// The generated columns that the source computes, by the topic of their table.
pub(super) type GeneratedColumns = BTreeMap<String, Vec<GeneratedColumn>>;

/// Reads the generated columns of the table `oid` that the source can compute.
pub(super) async fn of_table(
    control: &mut PgConnection,
    oid: u32,
) -> Result<Vec<GeneratedColumn>, PipeError> {
    // Each generated column has a row for itself, and then one for each input.
    let query = format!(
        "{SEARCH_PATH}; SELECT i.attnum = a.attnum, pg_get_expr(d.adbin, d.adrelid), i.attname, \
         i.atttypid, i.atttypmod, format_type(i.atttypid, i.atttypmod) || coalesce((\
             SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname) \
             FROM pg_collation WHERE oid = i.attcollation AND i.attnum <> a.attnum), '') \
         FROM pg_attribute a JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
         JOIN pg_attribute i ON i.attrelid = a.attrelid \
             AND (i.attnum = a.attnum OR d.adbin::text LIKE '%:varattno ' || i.attnum || ' %') \
         WHERE a.attrelid = {oid} AND a.attgenerated <> '' AND NOT a.attisdropped \
         AND {IS_COMPUTABLE} ORDER BY a.attnum, 1 DESC"
    );

    let mut columns: Vec<GeneratedColumn> = Vec::new();
    for [is_output, expression, name, id, modifier, sql_type] in control.texts(&query).await? {
        let of =
            Type { id: id.parse().unwrap_or_default(), modifier: modifier.parse().unwrap_or(-1) };
        let column = TypedColumn { name, of, sql_type };
        if is_output == "t" {
            columns.push(GeneratedColumn { column, expression, inputs: Vec::new() });
        } else if let Some(generated) = columns.last_mut() {
            generated.inputs.push(column);
        }
    }
    Ok(columns)
}

impl Session<'_> {
    /// Adds the generated columns that the change events `items` lack.
    pub(super) async fn add_generated_columns(
        &mut self,
        items: &mut [Item],
    ) -> Result<(), PipeError> {
        for (topic, columns) in &self.generated {
            let mut own = Vec::new();
            let mut events: Vec<Value> = Vec::new();
            for (index, item) in items.iter().enumerate().filter(|(_, it)| it.topic == *topic) {
                if let Some(event) = item.bytes().and_then(|it| serde_json::from_slice(&it).ok()) {
                    own.push(index);
                    events.push(event);
                }
            }

            for generated in columns {
                let problem =
                    format!("column {} in {topic} may be outdated", generated.column.name);
                let query = generated.prepare(&mut events);
                if query.has_unknown_values {
                    self.checkpoint.add_defect(
                        topic,
                        format!(
                            "{problem}, because a change lacked a large value that it is generated \
                         from: set REPLICA IDENTITY FULL, and run keld pipe resync"
                        ),
                    );
                }

                let Some(sql) = query.sql else { continue };
                match self.control.rows(&format!("{SEARCH_PATH}; {sql}")).await {
                    Ok(rows) => generated.fill(&mut events, rows),
                    Err(error) if !error.is_rejected_value() => return Err(error),
                    // The server's message could quote a value.
                    Err(error) => self.checkpoint.add_defect(topic, format!(
                        "{problem}, because its expression failed with SQLSTATE {}: run keld pipe \
                         resync",
                        error.sqlstate()
                    )),
                }
            }

            for (index, event) in own.into_iter().zip(events) {
                items[index].value = Payload::Bytes(event.to_string().into());
            }
        }
        Ok(())
    }
}
