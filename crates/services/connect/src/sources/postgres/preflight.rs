//! Checks a database before a `postgres` source is created for it.

use keld_env::Env;
use keld_pipes::Options;
use keld_pipes::postgres::literal;

use super::privileges::{self, NEEDS_SUPERUSER};
use super::slot::default_name;
use super::{WAL_LEVEL_ADVICE, failover};
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection};

/// The problems that a pipe would have with its database. Each says how to fix it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DatabaseProblems {
    /// Problems with which the pipe cannot start.
    pub errors: Vec<String>,
    /// Problems that may not affect the pipe.
    pub warnings: Vec<String>,
}

/// Checks `wal_level` and the privileges of the source `pipe`. Leaves the database unchanged.
pub(crate) async fn check(
    env: &Env,
    config: &PgConfig,
    pipe: &str,
    options: &Options,
) -> Result<DatabaseProblems, PipeError> {
    let mut problems = DatabaseProblems::default();
    let mut connection = PgConnection::open(env, config, false).await?;
    let wal_level = connection.value("SHOW wal_level").await?;
    if wal_level != "logical" {
        problems.errors.push(format!("wal_level is {wal_level}: {WAL_LEVEL_ADVICE}"));
    }
    match privileges::missing(env, config, &mut connection, pipe, options).await {
        Ok(missing) => {
            problems.errors.extend(missing.needs_superuser.then(|| NEEDS_SUPERUSER.to_owned()));
            if !missing.grants.is_empty() {
                problems.errors.push(format!(
                    "user {} lacks privileges: as an administrator, run\n  {};",
                    config.user,
                    missing.grants.join(";\n  ")
                ));
            }
            problems.warnings.extend(missing.row_security.map(|grant| {
                format!(
                    "row-level security will fail the snapshot: as an administrator, run {grant};"
                )
            }));
        }
        Err(error) => problems.warnings.push(format!("privileges were not checked: {error}")),
    }
    // A pipe that is past its snapshot needs fewer privileges.
    let slot = format!(
        "SELECT 1 FROM pg_replication_slots WHERE slot_name = {}",
        literal(&default_name(pipe))
    );
    if !connection.rows(&slot).await?.is_empty() {
        problems.warnings.append(&mut problems.errors);
    }
    if options.is("slot.failover") {
        problems.errors.extend(failover::obstacle(&mut connection).await?);
    }
    Ok(problems)
}
