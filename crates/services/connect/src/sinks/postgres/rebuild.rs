//! Gives a table the new key or the new column types of its source, for `sink.auto.alter=true`.
//!
//! The old rows cannot be converted, so this waits until the source has begun a snapshot with that
//! structure. It then empties the table and moves its state to that snapshot, which replaces all
//! earlier records.

use keld_pipes::postgres::{Column, identifier, literal, quoted};
use keld_pipes::postgres_upsert::{TargetColumn, Writable};
use keld_types::TopicName;

use super::copy_state::CopyState;
use super::{PostgresSink, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::source_offsets::to_value;

/// Whether `column` cannot take the type of `source` by being widened, and is not wider itself.
fn needs_type(column: &TargetColumn, source: &Column) -> bool {
    let wanted = source.of.portable();
    let are_custom = !column.of.is_built_in() && !source.of.is_built_in();
    let is_related =
        column.of == wanted || column.of.is_wider_than(wanted) || wanted.is_wider_than(column.of);
    column.writable == Writable::Always && !are_custom && !is_related
}

/// The `ALTER TABLE` actions that give the empty table `name`, with this `oid`, the structure of
/// `source`, whose sorted key is `key`.
async fn actions(
    connection: &mut PgConnection,
    (name, oid): (&str, u32),
    source: &[Column],
    key: &[String],
) -> Result<Vec<String>, PipeError> {
    let columns = tables::columns(connection, name).await?;
    let mut old_key = connection.primary_key(name).await?;
    old_key.sort_unstable();

    let mut actions = Vec::new();
    if old_key != key && !old_key.is_empty() {
        let query =
            format!("SELECT conname FROM pg_constraint WHERE conrelid = {oid} AND contype = 'p'");
        actions.push(format!("DROP CONSTRAINT {}", identifier(&connection.value(&query).await?)));
        for column in old_key.iter().filter(|column| !key.contains(column)) {
            actions.push(format!("ALTER COLUMN {} DROP NOT NULL", identifier(column)));
        }
    }
    for wanted in source {
        let existing = columns.iter().find(|column| column.name == wanted.name);
        if !existing.map_or(wanted.is_key, |column| needs_type(column, wanted)) {
            continue;
        }
        let column = identifier(&wanted.name);
        let of = connection.type_names(&[wanted.of.portable()]).await?.concat();
        actions.push(match existing {
            Some(_) => format!("ALTER COLUMN {column} TYPE {of} USING NULL"),
            None => format!("ADD COLUMN {column} {of}"),
        });
    }
    if old_key != key && !key.is_empty() {
        let names = source.iter().filter(|it| it.is_key).map(|it| identifier(&it.name));
        actions.push(format!("ADD PRIMARY KEY ({})", names.collect::<Vec<_>>().join(", ")));
    }
    Ok(actions)
}

impl PostgresSink {
    /// Rebuilds the table `name` of `topic` if a snapshot that it has not reached needs that.
    pub(super) async fn rebuild(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        (name, oid): (&str, u32),
    ) -> Result<(), PipeError> {
        let source = self.source(topic).await?;
        let Some(source) = source.filter(|it| it.fits_snapshot()) else { return Ok(()) };

        let mut key: Vec<String> =
            source.columns.iter().filter(|it| it.is_key).map(|it| it.name.clone()).collect();
        key.sort_unstable();
        let actions = actions(connection, (name, oid), &source.columns, &key).await?;
        if actions.is_empty() || self.shares_table(topic) {
            return Ok(());
        }

        // The update locks the state, so only one node rebuilds. Unlike `DELETE`, `TRUNCATE` fails
        // instead of cascading to other tables.
        let table = quoted(name);
        let block = format!(
            "BEGIN UPDATE keld_offsets SET refused = {} WHERE pipe = {} AND topic = {} AND part = -1 \
             AND (refused::json ->> 'snapshot')::bigint < {}; IF NOT FOUND THEN RETURN; END IF; \
             TRUNCATE {table}; ALTER TABLE {table} {}; \
             IF to_regclass('keld_stale_rows') IS NOT NULL THEN \
             DELETE FROM keld_stale_rows WHERE owner = {}; END IF; END",
            literal(&to_value(&CopyState::rebuilt(oid, key, source.snapshot)).to_string()),
            literal(&self.pipe),
            literal(topic.as_str()),
            source.snapshot,
            actions.join(&format!("; ALTER TABLE {table} ")),
            literal(&self.owner_of(topic))
        );
        let actions = actions.join(", ");
        tracing::info!(pipe = self.pipe, actions, "table {name} must follow its source");
        connection.attempt(&format!("DO {}", literal(&block))).await?.map_err(|error| {
            error.context(format!("cannot empty and alter table {name}, which needs {actions}"))
        })
    }
}
