//! Describes, creates, alters and checks the target tables of a `postgres` sink.

use keld_env::Env;
use keld_pipes::Options;
use keld_pipes::postgres::{Column, Type, identifier, literal, quoted, replacements};
use keld_pipes::postgres_upsert::{TargetColumn, Writable, new_table};

use super::bisection::UNIQUE_VIOLATION;
use super::table_names::{source_name, table_name};
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;
use crate::postgres::{PgConfig, PgConnection};

/// The SQLSTATEs of a `CREATE TABLE IF NOT EXISTS` that loses a race with another session. The last
/// two are `duplicate_table` and `duplicate_object`.
const CREATED_CONCURRENTLY: [&str; 3] = [UNIQUE_VIOLATION, "42P07", "42710"];

const HAS_TRIGGERS: &str = "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = attrelid \
    OR tgrelid IN (SELECT relid FROM pg_partition_tree(attrelid)))";

/// The optional parts of a [`TableVersion`].
#[derive(Default)]
pub(super) struct TableChecks {
    /// The SQL condition on `attrelid` for [`TableVersion::is_own`].
    pub(super) creator: Option<String>,
    pub(super) triggers: bool,
    /// The SQL expression for [`TableVersion::entry`].
    pub(super) entry: Option<String>,
}

/// All that the sink checks about a table before each batch.
#[derive(Clone, PartialEq, Eq, Default)]
pub(super) struct TableVersion {
    pub(super) oid: u32,
    /// A text that changes with the columns and the primary key.
    structure: String,
    pub(super) is_own: bool,
    pub(super) has_triggers: bool,
    /// The text of the topic's `TableEntry`.
    pub(super) entry: String,
}

pub(super) async fn exists(connection: &mut PgConnection, table: &str) -> Result<bool, PipeError> {
    Ok(version(connection, table, &TableChecks::default()).await?.is_some())
}

/// Returns the usual name of the table for the records of `topic`, and whether it exists.
pub(super) async fn usual_table(
    connection: &mut PgConnection,
    (setting, topic): (&str, &str),
    source: Option<&CapturedTable>,
) -> Result<(String, bool), PipeError> {
    let mut name = table_name(setting, topic);
    let mut is_found = exists(connection, &name).await?;
    if !is_found
        && setting.is_empty()
        && let Some(source_name) = source.and_then(source_name)
    {
        name = source_name.to_owned();
        is_found = exists(connection, &name).await?;
    }
    Ok((name, is_found))
}

/// Returns the columns of `table`, or none if it does not exist.
pub(super) async fn columns(
    connection: &mut PgConnection,
    table: &str,
) -> Result<Vec<TargetColumn>, PipeError> {
    let query = format!(
        "SELECT attname, atttypid, atttypmod, attidentity, attgenerated FROM pg_attribute \
         WHERE attrelid = to_regclass({}) AND attnum > 0 AND NOT attisdropped",
        literal(&quoted(table))
    );
    let mut columns = Vec::new();
    for [name, id, modifier, identity, generated] in connection.texts(&query).await? {
        let mut of =
            Type { id: id.parse().unwrap_or_default(), modifier: modifier.parse().unwrap_or(-1) };
        connection.resolve_domain(&mut of).await?;
        let writable = match (&*identity, &*generated) {
            ("a", _) => Writable::OnInsert,
            (_, "") => Writable::Always,
            _ => Writable::Never,
        };
        columns.push(TargetColumn::new(name, of, String::new(), writable));
    }
    let types: Vec<Type> = columns.iter().map(|column| column.of).collect();
    for (column, name) in columns.iter_mut().zip(connection.type_names(&types).await?) {
        column.sql_type = name;
    }
    Ok(columns)
}

/// Reads the version of `table` with one query. Returns `None` if it does not exist.
pub(super) async fn version(
    connection: &mut PgConnection,
    table: &str,
    checks: &TableChecks,
) -> Result<Option<TableVersion>, PipeError> {
    let is_own = checks.creator.as_deref().unwrap_or("false");
    let has_triggers = if checks.triggers { HAS_TRIGGERS } else { "false" };
    let entry = checks.entry.as_deref().unwrap_or("''");
    let query = format!(
        "SELECT attrelid, concat(string_agg(concat_ws(' ', attname, atttypid, atttypmod, \
             attidentity, attgenerated), ',' ORDER BY attnum), \
             (SELECT indkey FROM pg_index WHERE indrelid = attrelid AND indisprimary)), \
         {is_own}, {has_triggers}, {entry} \
         FROM pg_attribute WHERE attrelid = to_regclass({}) AND attnum > 0 AND NOT attisdropped \
         GROUP BY attrelid",
        literal(&quoted(table))
    );
    let row = connection.texts(&query).await?.pop();
    Ok(row.map(|[oid, structure, is_own, has_triggers, entry]| TableVersion {
        oid: oid.parse().unwrap_or_default(),
        structure,
        is_own: is_own == "t",
        has_triggers: has_triggers == "t",
        entry,
    }))
}

/// Returns the statement that adds the `wanted` columns to `table`, and widens its `columns` to the
/// types of the `source` table, or else of the records' schema. `None` if there is nothing to do.
pub(super) async fn alter_statement(
    connection: &mut PgConnection,
    table: &str,
    columns: &[TargetColumn],
    source: &[Column],
    wanted: Vec<Column>,
) -> Result<Option<String>, PipeError> {
    let mut actions = Vec::new();
    let mut types = Vec::new();
    for wanted in wanted {
        let captured = source.iter().find(|it| it.name == wanted.name);
        let is_wider = |it: &TargetColumn| match captured {
            Some(from) => from.of.is_wider_than(it.of),
            None => {
                source.is_empty() && wanted.of.is_declared_size() && wanted.of.is_wider_than(it.of)
            }
        };
        let name = identifier(&wanted.name);
        actions.push(match columns.iter().find(|column| column.name == wanted.name) {
            // The source table may have lost the column since these records were written.
            None => {
                check_name(table, &wanted.name)?;
                format!("ADD COLUMN IF NOT EXISTS {name}")
            }
            Some(it) if it.writable == Writable::Always && is_wider(it) => {
                format!("ALTER COLUMN {name} TYPE")
            }
            _ => continue,
        });
        types.push(wanted.of);
    }
    if actions.is_empty() {
        return Ok(None);
    }

    let actions = actions.iter().zip(connection.type_names(&types).await?);
    let actions: Vec<String> = actions.map(|(action, of)| format!("{action} {of}")).collect();
    Ok(Some(format!("ALTER TABLE {} {}", quoted(table), actions.join(", "))))
}

fn check_name(table: &str, column: &str) -> Result<(), PipeError> {
    let Some(replacement) = replacements::column_name(column) else { return Ok(()) };
    Err(PipeError::config(format!(
        "PostgreSQL cannot give table {table} a column {column}: add a `rename` transform, or for \
         a mysql source set sink.unsupported=replace, which names it {replacement}"
    )))
}

/// Returns the statement that creates `table`, or `None` if there are no `columns`.
pub(super) async fn create_statement(
    connection: &mut PgConnection,
    table: &str,
    columns: &[Column],
) -> Result<Option<String>, PipeError> {
    columns.iter().try_for_each(|column| check_name(table, &column.name))?;
    let types: Vec<Type> = columns.iter().map(|column| column.of).collect();
    let type_names = connection.type_names(&types).await?;
    Ok((!columns.is_empty()).then(|| new_table::create_statement(table, columns, &type_names)))
}

/// Runs `statement`, which creates `table`. A permission error names the missing grant.
pub(super) async fn create(
    connection: &mut PgConnection,
    config: &PgConfig,
    table: &str,
    statement: &str,
) -> Result<(), PipeError> {
    // This comes first, because an error ends an open transaction.
    let schema = match table.split_once('.') {
        Some((schema, _)) => identifier(schema),
        None => {
            connection.value("SELECT quote_ident(coalesce(current_schema(), 'public'))").await?
        }
    };

    let mut created = connection.attempt(statement).await?;
    if created.as_ref().is_err_and(|error| CREATED_CONCURRENTLY.contains(&error.sqlstate())) {
        // In a transaction this fails too, and the first error is the one to report.
        created = connection.attempt(statement).await?.or(created);
    }
    created
        .map_err(|error| config.suggest_grant(error, &format!("USAGE, CREATE ON SCHEMA {schema}")))
}

/// Returns a warning for each missing table and each missing privilege of a sink for `topics`.
pub(crate) async fn check(
    env: &Env,
    config: &PgConfig,
    options: &Options,
    topics: &[String],
) -> Result<Vec<String>, PipeError> {
    let mut connection = PgConnection::open(env, config, false).await?;
    let schema = "SELECT format('GRANT USAGE, CREATE ON SCHEMA %I TO %I', \
                  coalesce(current_schema(), 'public'), current_user) \
                  WHERE has_schema_privilege(current_schema(), 'CREATE') IS NOT TRUE";
    let mut grants: Vec<String> =
        connection.texts(schema).await?.into_iter().map(|[it]| it).collect();
    let mut warnings = Vec::new();
    let mut tables: Vec<String> =
        topics.iter().map(|topic| table_name(options.text("table"), topic)).collect();
    tables.dedup();
    for table in tables {
        let query = format!(
            "SELECT t IS NULL, has_table_privilege(t, 'SELECT') AND has_table_privilege(t, 'INSERT') \
             AND has_table_privilege(t, 'UPDATE') AND has_table_privilege(t, 'DELETE'), \
             format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %I', t, current_user) \
             FROM to_regclass({}) t",
            literal(&quoted(&table))
        );
        let Some([is_missing, may_write, grant]) = connection.texts(&query).await?.pop() else {
            continue;
        };
        if is_missing == "t" && !options.is("auto.create") {
            warnings.push(format!(
                "table {table} does not exist: create it, or set sink.auto.create=true"
            ));
        }
        grants.extend((may_write == "f").then_some(grant));
    }
    if !grants.is_empty() {
        let (user, grants) = (&config.user, grants.join(";\n  "));
        warnings
            .push(format!("user {user} lacks privileges: as an administrator, run\n  {grants};"));
    }
    Ok(warnings)
}
