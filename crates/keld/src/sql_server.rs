//! Runs `keld-sql` beside `keld dev`, so that views and PostgreSQL clients work without setup.

use std::process::Stdio;

use keld_env::os::free_port;
use keld_ops::sql_process::{self, INSTALL_HINT, SqlProcess};

use crate::command_output::print_status;

/// The port for PostgreSQL clients beside a broker on its default port. 5432 is left to PostgreSQL.
pub(crate) const DEFAULT_PORT: u16 = 5433;

/// Starts the SQL server on `port`, or on a free one if that is 0, and prints how to use it. The
/// broker runs on without it if it is not installed or cannot start.
pub(crate) fn start(bootstrap: &str, port: u16) -> Option<SqlProcess> {
    let Ok(mut command) = sql_process::command() else {
        print_status(format_args!("SQL is not available: {INSTALL_HINT}"));
        return None;
    };
    let started = if port == 0 { free_port() } else { Ok(port) }.and_then(|port| {
        command.args(["--serve", "-b", bootstrap, "--listen", &format!("127.0.0.1:{port}")]);
        // The state of views stays out of the data directory, which Apache Kafka would then refuse.
        command.stdout(Stdio::null());
        Ok((port, SqlProcess::spawn(command)?))
    });
    match started {
        Ok((port, process)) => {
            print_status(format_args!(
                "SQL with `keld sql -b {bootstrap}`, or on postgresql://127.0.0.1:{port}/keld"
            ));
            Some(process)
        }
        Err(error) => {
            print_status(format_args!("Cannot start keld-sql: {error}"));
            None
        }
    }
}
