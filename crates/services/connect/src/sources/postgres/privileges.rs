//! Finds the privileges that the user of a `postgres` source lacks, as statements that grant them.

use keld_pipes::postgres::literal;

use super::slot::default_name;
use crate::connector_traits::SourceContext;
use crate::postgres::{INSUFFICIENT_PRIVILEGE, PgConfig, PgConnection, sqlstate};

/// If `error` is a PostgreSQL permission error, adds the grants that the source's user lacks to its
/// text. Returns other errors unchanged.
pub(super) async fn explain(ctx: &SourceContext, error: String) -> String {
    if sqlstate(&error) != INSUFFICIENT_PRIVILEGE {
        return error;
    }
    match missing_grants(ctx).await {
        Ok(grants) if !grants.is_empty() => {
            format!("{error}: as an administrator, run {};", grants.join("; "))
        }
        Ok(_) if ctx.options.list("tables").next().is_none() => {
            format!(
                "{error}: capturing all tables needs a superuser, so list them in source.tables"
            )
        }
        _ => error,
    }
}

async fn missing_grants(ctx: &SourceContext) -> Result<Vec<String>, String> {
    let config = PgConfig::new(&ctx.place, &ctx.options)?;
    let mut connection = PgConnection::open(&ctx.place.env, &config, false).await?;
    let tables: Vec<String> = ctx.options.list("tables").map(literal).collect();
    // Tables are matched by name, because `to_regclass` fails without `USAGE` on their schema.
    // Membership in a superuser's role would grant far more than the table, so it is never suggested.
    let query = format!(
        "WITH t AS (SELECT c.oid, n.oid AS schema, n.nspname, c.relowner, \
             format('%I.%I', n.nspname, c.relname) AS name \
             FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, \
             unnest(ARRAY[{tables}]::text[]) wanted WHERE n.nspname || '.' || c.relname = wanted \
             OR c.relname = wanted AND pg_table_is_visible(c.oid)), \
         p AS (SELECT NOT EXISTS (SELECT FROM pg_publication WHERE pubname = {publication} \
             AND NOT pg_has_role(pubowner, 'USAGE')) AS is_managed) \
         SELECT format('ALTER ROLE %I REPLICATION', rolname) FROM pg_roles \
             WHERE rolname = current_user AND NOT rolreplication AND NOT rolsuper \
         UNION SELECT format('GRANT CREATE ON DATABASE %I TO %I', current_database(), current_user) \
             FROM p WHERE is_managed AND NOT has_database_privilege(current_database(), 'CREATE') \
         UNION SELECT format('GRANT USAGE ON SCHEMA %I TO %I', nspname, current_user) FROM t \
             WHERE NOT has_schema_privilege(schema, 'USAGE') \
         UNION SELECT format('GRANT SELECT ON %s TO %I', name, current_user) FROM t \
             WHERE NOT has_table_privilege(oid, 'SELECT') \
         UNION SELECT format('ALTER ROLE %I BYPASSRLS', current_user) FROM t \
             WHERE row_security_active(oid) \
         UNION SELECT CASE WHEN r.rolsuper THEN format('ALTER TABLE %s OWNER TO %I', name, current_user) \
             ELSE format('GRANT %I TO %I', r.rolname, current_user) END \
             FROM p, t JOIN pg_roles r ON r.oid = t.relowner \
             WHERE is_managed AND NOT pg_has_role(relowner, 'USAGE') \
         ORDER BY 1",
        tables = tables.join(", "),
        publication = literal(&default_name(&ctx.pipe.name)),
    );
    Ok(connection.texts(&query).await?.into_iter().map(|[statement]| statement).collect())
}
