//! Checks a server's settings and the user's privileges, for `keld pipe create` and while the
//! `mysql` source runs. Changes nothing.

use std::collections::BTreeMap;

use keld_env::Env;
use keld_pipes::Options;
use keld_pipes::mysql::{MySqlFlavor, quoted_name};

use super::catalog::{Catalog, TableScope};
use super::connection::MySqlConnection;
use super::packets::{DENIED, MySqlError};
use crate::postgres::PgConfig;
use crate::sources::postgres::preflight::DatabaseProblems;

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', \
    'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'binlog_row_value_options', \
    'gtid_mode', 'binlog_storage_engine', 'server_id')";

const REPLICA_VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('gtid_slave_pos', \
    'log_slave_updates', 'log_replica_updates', 'read_only', 'wsrep_on')";

const MANAGED_ADVICE: &str = "on RDS, Cloud SQL or Azure, change these in the parameter group, the \
    database flags or the server parameters";

/// The changes that a server replicates without writing them to its binlog.
#[derive(Default)]
pub(super) struct UnloggedReplication {
    /// The error if the server is a replica now.
    pub(super) problem: Option<String>,
    /// The transactions that a MariaDB server has replicated, perhaps long ago.
    pub(super) applied: Option<String>,
}

/// Checks the server of a source that is about to be created.
pub(crate) async fn check(
    env: &Env,
    config: &PgConfig,
    options: &Options,
) -> Result<DatabaseProblems, MySqlError> {
    let mut connection = MySqlConnection::open(env, config).await?;
    let scope = TableScope::read(&mut connection, options).await?;
    let catalog = scope.catalog(&mut connection, None).await?;
    let mut problems = settings(&mut connection, &scope).await?;
    problems.errors.extend(unlogged_replication(&mut connection).await?.problem);
    problems.warnings.extend(scope.warnings(&catalog));
    problems.errors.extend(missing_grants(connection, &scope, &catalog).await?);
    Ok(problems)
}

/// Finds out whether the server is a replica with `log_replica_updates=OFF`.
pub(super) async fn unlogged_replication(
    connection: &mut MySqlConnection,
) -> Result<UnloggedReplication, MySqlError> {
    let variables = connection.rows::<2>(REPLICA_VARIABLES).await?;
    let value = |name: &str| variables.iter().find(|it| it[0] == name).map(|it| it[1].as_str());
    if ["log_slave_updates", "log_replica_updates"].iter().all(|it| value(it) != Some("OFF")) {
        return Ok(UnloggedReplication::default());
    }

    let applied = value("gtid_slave_pos").map(str::to_owned);
    let (name, is_replica) = match connection.flavor {
        MySqlFlavor::MySql => {
            let mut channels = connection.rows_unless_rejected::<0>("SHOW REPLICA STATUS").await?;
            channels.extend(connection.rows_unless_rejected::<0>("SHOW SLAVE STATUS").await?);
            ("log_replica_updates", !channels.is_empty())
        }
        // `SHOW SLAVE STATUS` needs another privilege there.
        MySqlFlavor::MariaDb => {
            let running = connection.rows::<2>("SHOW GLOBAL STATUS LIKE 'Slaves_running'").await?;
            let is_stopped_replica = value("read_only") == Some("ON")
                && applied.as_ref().is_some_and(|it| !it.is_empty());
            (
                "log_slave_updates",
                running.iter().any(|[_, count]| count != "0") || is_stopped_replica,
            )
        }
    };
    let problem = (is_replica || value("wsrep_on") == Some("ON")).then(|| {
        format!(
            "{name} is OFF, so the changes that this server replicates are not captured: turn it on"
        )
    });
    Ok(UnloggedReplication { problem, applied })
}

/// Finds the server settings with which the binlog lacks changes.
pub(super) async fn settings(
    connection: &mut MySqlConnection,
    scope: &TableScope,
) -> Result<DatabaseProblems, MySqlError> {
    let rows = connection.rows::<2>(VARIABLES).await?;
    let variables: BTreeMap<String, String> =
        rows.into_iter().map(|[name, value]| (name, value)).collect();
    let is_mysql = connection.flavor == MySqlFlavor::MySql;
    let mut problems = DatabaseProblems::default();
    for (name, wanted, applies) in [
        ("log_bin", "ON", true),
        ("binlog_format", "ROW", true),
        ("binlog_row_image", "FULL", true),
        ("binlog_row_metadata", "FULL", true),
        ("binlog_row_value_options", "", is_mysql),
        ("gtid_mode", "ON", is_mysql),
    ] {
        let advice = match name {
            "log_bin" => "restart the server with log_bin".to_owned(),
            "gtid_mode" => {
                "restart the server with gtid_mode=ON and enforce_gtid_consistency=ON".to_owned()
            }
            _ if is_mysql => format!("run SET PERSIST {name} = '{wanted}';"),
            _ => format!(
                "run SET GLOBAL {name} = '{wanted}'; and add it to the server's option file"
            ),
        };
        match variables.get(name) {
            _ if !applies => {}
            Some(value) if value == wanted => {}
            Some(value) => problems.errors.push(format!("{name} is {value}: {advice}")),
            None => problems
                .errors
                .push(format!("the server has no {name}: upgrade to MySQL 8.0 or MariaDB 10.5")),
        }
    }

    if !problems.errors.is_empty() {
        problems.errors.push(MANAGED_ADVICE.to_owned());
    }

    if variables.get("server_id").is_some_and(|id| id == "0") {
        problems.errors.push("server_id is 0, so the server sends no binlog: set it".to_owned());
    }
    if variables.get("binlog_storage_engine").is_some_and(|engine| !engine.is_empty()) {
        problems.errors.push("binlog_storage_engine is not supported: remove it".to_owned());
    }
    problems.warnings.extend(scope.unused_exclusions(connection).await?);

    let filters = match binlog_filters(connection).await {
        Err(error) if DENIED.contains(&error.code()) => {
            problems.warnings.push(format!("the binlog's filters were not checked: {error}"));
            Vec::new()
        }
        filters => filters?,
    };
    for [_file, _position, only, except] in filters {
        let has_database =
            |list: &str| list.split(',').any(|name| scope.is_same_name(name, &scope.database));
        let is_omitted = if only.is_empty() { has_database(&except) } else { !has_database(&only) };
        if is_omitted {
            problems.errors.push(format!(
                "the binlog omits database {}: correct binlog_do_db or binlog_ignore_db",
                scope.database
            ));
        }
    }
    Ok(problems)
}

async fn binlog_filters(connection: &mut MySqlConnection) -> Result<Vec<[String; 4]>, MySqlError> {
    const SYNTAX_ERROR: u64 = 1064;
    match connection.rows::<4>("SHOW BINARY LOG STATUS").await {
        Err(error) if error.code() == SYNTAX_ERROR => {
            connection.rows::<4>("SHOW MASTER STATUS").await
        }
        status => status,
    }
}

/// Tries each privilege, because roles and wildcards make `SHOW GRANTS` hard to interpret. Returns
/// the statements that grant the missing ones.
async fn missing_grants(
    mut connection: MySqlConnection,
    scope: &TableScope,
    catalog: &Catalog,
) -> Result<Option<String>, MySqlError> {
    let current = connection.value("SELECT CURRENT_USER()").await?;
    let (user, host) = current.rsplit_once('@').unwrap_or((current.as_str(), "%"));
    let account = format!("{}@{}", quoted_name(user), quoted_name(host));
    let database = quoted_name(&scope.database);

    // Without `LOCK TABLES` this gives error 1044, before the server looks for the table.
    let lock = format!("LOCK TABLES {database}.`keld privilege check` READ");
    let mut may_read = !connection.execute(&lock).await.is_err_and(|error| error.code() == 1044);
    for table in catalog.keys() {
        let select = format!("SELECT * FROM {database}.{} LIMIT 0", quoted_name(table));
        may_read &= !is_denied(connection.execute(&select).await)?;
    }
    let mut may_replicate = !is_denied(binlog_filters(&mut connection).await)?;
    let executed = connection.executed().await?;
    connection.request_binlog(&executed, 0).await?;
    may_replicate &= !is_denied(connection.packets.receive().await)?;

    let mut grants = String::new();
    if !may_read {
        grants.push_str(&format!("\n  GRANT SELECT, LOCK TABLES ON {database}.* TO {account};"));
    }
    if !may_replicate {
        grants.push_str(&format!(
            "\n  GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account};"
        ));
    }
    let advice = format!("user {user} lacks privileges: as an administrator, run{grants}");
    Ok((!grants.is_empty()).then_some(advice))
}

fn is_denied<T>(result: Result<T, MySqlError>) -> Result<bool, MySqlError> {
    match result {
        Ok(_) => Ok(false),
        Err(MySqlError::Server { code, .. }) => Ok(DENIED.contains(&code)),
        Err(error) => Err(error),
    }
}
