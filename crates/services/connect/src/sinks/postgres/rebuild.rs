//! Gives a table the new key or the new column types of its source, for `sink.auto.alter=true`.
//!
//! This waits for the first record of a snapshot with that structure. The rows stay, with their values
//! cast or else null, until the snapshot overwrites or removes them. Only a key that they cannot have
//! empties the table, and never one that has values of its own.

use keld_pipes::postgres::{Column, identifier, literal, quoted};
use keld_pipes::postgres_upsert::{TargetColumn, Writable};
use keld_types::TopicName;

use super::copy_state::CopyState;
use super::table_entries::TableEntry;
use super::{PostgresSink, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::CapturedTable;
use crate::source_offsets::to_value;

/// An action of `ALTER TABLE`, with what happens if the table's rows do not admit it.
enum Alteration {
    /// Any rows admit it.
    Plain(String),
    /// The second action applies instead.
    OrElse(String, String),
    /// The table is emptied first.
    OrEmpty(String),
}

impl Alteration {
    fn action(&self) -> &str {
        let (Self::Plain(action) | Self::OrElse(action, _) | Self::OrEmpty(action)) = self;
        action
    }

    /// The PL/pgSQL that alters `table`. `guard` fails if that must not be emptied.
    fn statement(&self, table: &str, guard: &str) -> String {
        let alter = format!("ALTER TABLE {table} {};", self.action());
        let otherwise = match self {
            Self::Plain(_) => return alter,
            Self::OrElse(_, other) => format!("ALTER TABLE {table} {other};"),
            // Unlike `DELETE`, `TRUNCATE` fails instead of cascading to other tables.
            Self::OrEmpty(_) => format!("{guard} TRUNCATE {table}; {alter}"),
        };
        format!(
            "BEGIN {alter} EXCEPTION WHEN data_exception OR integrity_constraint_violation \
             OR syntax_error THEN {otherwise} END;"
        )
    }
}

/// Whether `column` cannot take the type of `source` by being widened, and is not wider itself.
fn needs_type(column: &TargetColumn, source: &Column) -> bool {
    let wanted = source.of.portable();
    let are_custom = !column.of.is_built_in() && !source.of.is_built_in();
    let is_related =
        column.of == wanted || column.of.is_wider_than(wanted) || wanted.is_wider_than(column.of);
    column.writable == Writable::Always && !are_custom && !is_related
}

/// The alterations that give the table `name`, with this `oid` and `columns`, the structure of
/// `source`, whose sorted key is `key`.
async fn alterations(
    connection: &mut PgConnection,
    (name, oid): (&str, u32),
    columns: &[TargetColumn],
    (source, key): (&[Column], &[String]),
) -> Result<Vec<Alteration>, PipeError> {
    let mut old_key = connection.primary_key(name).await?;
    old_key.sort_unstable();

    let mut found = Vec::new();
    if old_key != key && !old_key.is_empty() {
        let query =
            format!("SELECT conname FROM pg_constraint WHERE conrelid = {oid} AND contype = 'p'");
        let constraint = identifier(&connection.value(&query).await?);
        found.push(Alteration::Plain(format!("DROP CONSTRAINT {constraint}")));
        for column in old_key.iter().filter(|column| !key.contains(column)) {
            found.push(Alteration::Plain(format!(
                "ALTER COLUMN {} DROP NOT NULL",
                identifier(column)
            )));
        }
    }
    for wanted in source {
        let existing = columns.iter().find(|column| column.name == wanted.name);
        if !existing.map_or(wanted.is_key, |column| needs_type(column, wanted)) {
            continue;
        }
        let column = identifier(&wanted.name);
        let of = connection.type_names(&[wanted.of.portable()]).await?.concat();
        let retype = format!("ALTER COLUMN {column} TYPE {of} USING");
        let cast = format!("{retype} {column}::text::{of}");
        found.push(match existing {
            None => Alteration::Plain(format!("ADD COLUMN {column} {of}")),
            Some(_) if wanted.is_key => Alteration::OrEmpty(cast),
            Some(_) => Alteration::OrElse(cast, format!("{retype} NULL")),
        });
    }
    if old_key != key && !key.is_empty() {
        let names: Vec<String> =
            source.iter().filter(|it| it.is_key).map(|it| identifier(&it.name)).collect();
        found.push(Alteration::OrEmpty(format!("ADD PRIMARY KEY ({})", names.join(", "))));
    }
    Ok(found)
}

/// The PL/pgSQL that fails if one of the `own` columns of `table` has a value.
fn guard(table: &str, own: &[&str]) -> String {
    if own.is_empty() {
        return String::new();
    }
    let message = format!(
        "its rows cannot get the source's key, and its own columns ({}) would lose their values: \
         alter the table yourself, or drop those columns",
        own.join(", ")
    );
    let columns: Vec<String> = own.iter().map(|name| identifier(name)).collect();
    format!(
        "IF EXISTS (SELECT FROM {table} WHERE num_nonnulls({}) > 0) THEN RAISE USING MESSAGE = {}; \
         END IF;",
        columns.join(", "),
        literal(&message)
    )
}

impl PostgresSink {
    /// Alters the table `name` of `topic` if it may, and the newest snapshot of `source` needs that.
    /// Returns whether it did.
    pub(super) async fn rebuild(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        (name, oid): (&str, u32),
        source: &CapturedTable,
    ) -> Result<bool, PipeError> {
        let may_alter = self.covers(self.rules.alter, topic) && self.deletes_stale_rows(topic);
        if !may_alter || source.snapshot == 0 || !source.fits_snapshot() {
            return Ok(false);
        }

        let mut key: Vec<String> =
            source.columns.iter().filter(|it| it.is_key).map(|it| it.name.clone()).collect();
        key.sort_unstable();
        let columns = tables::columns(connection, name).await?;
        let found = alterations(connection, (name, oid), &columns, (&source.columns, &key)).await?;
        if found.is_empty() {
            return Ok(false);
        }

        let entry = TableEntry::parse(&self.inspect(connection, topic, name).await?.entry);
        let is_own = |column: &&TargetColumn| {
            column.writable != Writable::Never
                && !entry.fields.contains(&column.name)
                && !source.former_columns.contains(&column.name)
                && source.columns.iter().all(|it| it.name != column.name)
        };
        let own: Vec<&str> = columns.iter().filter(is_own).map(|it| it.name.as_str()).collect();
        let table = quoted(name);
        let guard = guard(&table, &own);
        let mut statements: Vec<String> =
            found.iter().map(|it| it.statement(&table, &guard)).collect();
        // Without a key, the snapshot starts by deleting all rows.
        statements.extend(key.is_empty().then_some(guard));

        // The update locks the state, so only one node alters the table. The new state replaces all
        // earlier records, and the snapshot's first record still starts it.
        let before = source.snapshot - 1;
        let block = format!(
            "#variable_conflict use_column\nBEGIN \
             UPDATE keld_offsets SET refused = {} WHERE pipe = {} AND topic = {} AND part = -1 \
             AND (refused::json ->> 'snapshot')::bigint < {before}; IF NOT FOUND THEN RETURN; END IF; \
             {} IF to_regclass('keld_stale_rows') IS NOT NULL THEN \
             DELETE FROM keld_stale_rows WHERE owner = {}; END IF; END",
            literal(&to_value(&CopyState::rebuilt(oid, key, before)).to_string()),
            literal(&self.pipe),
            literal(topic.as_str()),
            statements.join(" "),
            literal(&self.owner_of(topic))
        );
        let actions = found.iter().map(Alteration::action).collect::<Vec<_>>().join(", ");
        tracing::info!(pipe = self.pipe, actions, "table {name} must follow its source");
        let altered = connection.attempt(&format!("DO {}", literal(&block))).await?;
        let context = format!("cannot alter table {name}, which needs {actions}");
        altered.map(|()| true).map_err(|error| error.context(context))
    }
}
