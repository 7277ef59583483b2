//! Finds the privileges that the user of a `postgres` source lacks, as statements that grant them.

use keld_env::Env;
use keld_pipes::Options;
use keld_pipes::postgres::{identifier, literal, quoted};

use super::slot::default_name;
use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::postgres::{INSUFFICIENT_PRIVILEGE, PgConfig, PgConnection};

pub(crate) const NEEDS_SUPERUSER: &str =
    "capturing all tables needs a superuser, so list them in source.tables";

/// The privileges that the user of a `postgres` source lacks.
#[derive(Default)]
pub(crate) struct MissingPrivileges {
    /// The SQL statements that grant the missing privileges, without which the source cannot start.
    pub(crate) grants: Vec<String>,
    /// The SQL statement that an administrator must run if row-level security would make the
    /// snapshot of a table fail.
    pub(crate) row_security: Option<String>,
    /// Whether the source must create a publication for all tables, which only a superuser may do,
    /// and its database user is not a superuser.
    pub(crate) needs_superuser: bool,
}

/// If `error` is a PostgreSQL permission error, adds the grants that the source's user lacks to its
/// text. Returns other errors unchanged.
pub(super) async fn explain(ctx: &SourceContext, error: PipeError) -> PipeError {
    if error.sqlstate() != INSUFFICIENT_PRIVILEGE {
        return error;
    }
    let missing = async {
        let (env, config) = (&ctx.worker.env, PgConfig::new(&ctx.worker.folders, &ctx.options)?);
        let mut connection = PgConnection::open(env, &config, false).await?;
        missing(env, &config, &mut connection, &ctx.pipe.name, &ctx.options).await
    };
    let MissingPrivileges { mut grants, row_security, needs_superuser } =
        missing.await.unwrap_or_default();
    grants.extend(row_security);
    match (needs_superuser, grants.is_empty()) {
        (true, _) => error.with_advice(NEEDS_SUPERUSER),
        (false, false) => {
            error.with_advice(format!("as an administrator, run {};", grants.join("; ")))
        }
        (false, true) => error,
    }
}

/// Compares the privileges of the connected user with those that the source `pipe` needs.
pub(crate) async fn missing(
    env: &Env,
    config: &PgConfig,
    connection: &mut PgConnection,
    pipe: &str,
    options: &Options,
) -> Result<MissingPrivileges, PipeError> {
    let mut missing = MissingPrivileges::default();
    let user = connection.value("SELECT quote_ident(current_user)").await?;
    // Hosted databases grant replication and publishing through roles of their own, so both are
    // tried instead of looked up.
    if let Err(error) = PgConnection::open(env, config, true).await {
        if error.sqlstate() != INSUFFICIENT_PRIVILEGE {
            return Err(error);
        }
        missing.grants.push(format!("ALTER ROLE {user} REPLICATION"));
    }
    let publication = literal(&default_name(pipe));
    let is_managed = format!(
        "SELECT NOT EXISTS (SELECT FROM pg_publication WHERE pubname = {publication} \
         AND coalesce(obj_description(oid, 'pg_publication'), '') NOT LIKE '%\"keld.pipe\"%')"
    );
    let is_managed = connection.value(&is_managed).await? == "t";
    let tables: Vec<String> = options.list("tables").map(|it| literal(&quoted(it))).collect();
    let may_create = "SELECT has_database_privilege(current_database(), 'CREATE')";
    if is_managed && tables.is_empty() {
        let name = identifier(&format!("keld_check_{:016x}", env.random.next_u64()));
        let tried =
            connection.attempt(&format!("BEGIN; CREATE PUBLICATION {name} FOR ALL TABLES")).await?;
        missing.needs_superuser =
            tried.is_err_and(|error| error.sqlstate() == INSUFFICIENT_PRIVILEGE);
        connection.rows("ROLLBACK").await?;
    } else if is_managed && connection.value(may_create).await? != "t" {
        let database = connection.value("SELECT quote_ident(current_database())").await?;
        missing.grants.push(format!("GRANT CREATE ON DATABASE {database} TO {user}"));
    }
    // Tables are matched by name, because `to_regclass` fails without `USAGE` on their schema.
    let listed = match is_managed {
        true => format!(
            "SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, \
             unnest(ARRAY[{}]::text[]) given, parse_ident(given) wanted \
             WHERE ARRAY[n.nspname, c.relname]::text[] = wanted \
             OR ARRAY[c.relname]::text[] = wanted AND pg_table_is_visible(c.oid)",
            tables.join(", ")
        ),
        false => format!("SELECT relid FROM pg_get_publication_tables({publication})"),
    };
    // An administrator's publication may list only the columns that the user may read. Membership in
    // a superuser's role would grant far more than the table, so it is never suggested.
    let query = format!(
        "WITH listed (oid) AS ({listed}), \
         t AS (SELECT c.oid, n.oid AS schema, n.nspname, c.relowner, \
             format('%I.%I', n.nspname, c.relname) AS name, \
             {is_managed} AND c.oid IN (TABLE listed) AS is_added, \
             c.relkind = 'r' OR NOT {is_managed} AS is_read \
             FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
             WHERE c.oid IN (TABLE listed UNION SELECT relid FROM listed, pg_partition_tree(oid) \
                 WHERE {is_managed})) \
         SELECT format('GRANT USAGE ON SCHEMA %I TO %I', nspname, current_user) FROM t \
             WHERE NOT has_schema_privilege(schema, 'USAGE') \
         UNION SELECT format('GRANT SELECT ON %s TO %I', name, current_user) FROM t \
             WHERE is_read AND NOT has_any_column_privilege(oid, 'SELECT') \
             OR is_read AND {is_managed} AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = t.oid \
                 AND attnum > 0 AND NOT has_column_privilege(t.oid, attnum, 'SELECT')) \
         UNION SELECT '' FROM t WHERE is_read AND row_security_active(oid) \
         UNION SELECT CASE WHEN r.rolsuper THEN format('ALTER TABLE %s OWNER TO %I', name, current_user) \
             ELSE format('GRANT %I TO %I', r.rolname, current_user) END \
             FROM t JOIN pg_roles r ON r.oid = t.relowner \
             WHERE is_added AND NOT pg_has_role(relowner, 'USAGE') \
         ORDER BY 1"
    );
    for [statement] in connection.texts(&query).await? {
        match statement.is_empty() {
            true => missing.row_security = Some(format!("ALTER ROLE {user} BYPASSRLS")),
            false => missing.grants.push(statement),
        }
    }
    Ok(missing)
}
