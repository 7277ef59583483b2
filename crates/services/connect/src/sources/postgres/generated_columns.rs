//! Completes change events with their generated columns, for `source.generated.columns=true`.
//!
//! The server evaluates an expression that has only built-in functions for the row in the event. Any
//! other would run a table owner's code, so the source reads the value that the row has by then. If
//! that is newer than the event, the event of the later change follows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_env::Env;
use keld_pipes::postgres::{GeneratedColumn, Type, TypedColumn, identifier};
use keld_pipes::{Item, Payload};
use keld_transport::timer;
use serde_json::Value;

use super::Session;
use super::key_ranges::{SortableKey, sortable_key};
use super::system_catalogs::IS_COMPUTABLE;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// Keeps other users' functions and operators out of an expression's names.
const SEARCH_PATH: &str = "SET LOCAL search_path = pg_catalog, pg_temp";

/// Makes a policy that would hide a row cause an error.
const ALL_ROWS: &str = "SET LOCAL row_security = off";

/// How long a commit may take to become visible, for example while it awaits a synchronous standby.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);
const VISIBILITY_POLL: Duration = Duration::from_millis(20);

/// The generated columns that the source adds, by the topic of their table.
pub(super) type GeneratedColumns = BTreeMap<String, Vec<GeneratedColumn>>;

/// Reads the generated columns of the table `oid`.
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
            columns.push(GeneratedColumn {
                column,
                expression,
                inputs: Vec::new(),
                is_lookup: false,
            });
        } else if let Some(generated) = columns.last_mut() {
            generated.inputs.push(column);
        }
    }
    columns.extend(lookups(control, oid).await?);
    Ok(columns)
}

/// The generated columns of the table `oid` whose values must be read from the table. They have no
/// inputs if it lacks a key to find a row by.
async fn lookups(control: &mut PgConnection, oid: u32) -> Result<Vec<GeneratedColumn>, PipeError> {
    let query = format!(
        "SELECT a.attname, a.atttypid, a.atttypmod, \
         format('%s %s.%I', CASE c.relkind WHEN 'r' THEN 'ONLY' END, c.relnamespace::regnamespace, c.relname) \
         FROM pg_attribute a JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
         JOIN pg_class c ON c.oid = a.attrelid WHERE c.oid = {oid} AND a.attgenerated <> '' \
         AND NOT a.attisdropped AND NOT {IS_COMPUTABLE} ORDER BY a.attnum"
    );

    let mut columns = Vec::new();
    for [name, id, modifier, table] in control.texts(&query).await? {
        let mut of =
            Type { id: id.parse().unwrap_or_default(), modifier: modifier.parse().unwrap_or(-1) };
        control.resolve_domain(&mut of).await?;
        let SortableKey { columns: inputs, expressions } = sortable_key(control, oid).await?;
        let wanted: Vec<_> =
            inputs.iter().map(|it| format!("t.{}", identifier(&it.name))).collect();
        let expression = format!(
            "SELECT {} FROM {table} r WHERE ({}) = ({})",
            identifier(&name),
            expressions.join(", "),
            wanted.join(", ")
        );
        let column = TypedColumn { name, of, sql_type: String::new() };
        columns.push(GeneratedColumn { column, expression, inputs, is_lookup: true });
    }
    Ok(columns)
}

/// Waits until queries see the transactions of `events`. The WAL has a commit before that.
async fn await_visibility(
    env: &Env,
    control: &mut PgConnection,
    events: &[Value],
) -> Result<(), PipeError> {
    let ids: BTreeSet<u64> = events.iter().filter_map(|it| it["source"]["txId"].as_u64()).collect();
    let query = format!(
        "SELECT 1 FROM pg_locks WHERE granted AND mode = 'ExclusiveLock' \
         AND transactionid::text = ANY ('{{{}}}')",
        ids.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
    );
    let deadline = env.clock.monotonic() + VISIBILITY_TIMEOUT;
    while !control.rows(&query).await?.is_empty() {
        if env.clock.monotonic() >= deadline {
            return Err(PipeError::unavailable(
                "cannot read a generated column, because a commit still awaits a synchronous standby",
            ));
        }
        timer::sleep(&*env.clock, VISIBILITY_POLL).await;
    }
    Ok(())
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
                if generated.is_lookup && generated.inputs.is_empty() {
                    let reason = format!(
                        "{problem}, because its value can only be read by a key: add a primary key, \
                         or exclude the column"
                    );
                    self.checkpoint.add_defect(topic, reason);
                    continue;
                }
                if generated.is_lookup {
                    let env = &self.checkpoint.ctx.worker.env;
                    await_visibility(env, &mut self.control, &events).await?;
                }

                let setting = if generated.is_lookup { ALL_ROWS } else { SEARCH_PATH };
                match self.control.rows(&format!("{setting}; {sql}")).await {
                    Ok(rows) => generated.fill(&mut events, rows),
                    // Class 42 has missing privileges, and the tables and columns that are gone.
                    Err(error) if !error.is_rejected_value() && !error.sqlstate().starts_with("42") => {
                        return Err(error);
                    }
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
