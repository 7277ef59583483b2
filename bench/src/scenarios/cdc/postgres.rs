//! A temporary PostgreSQL server with logical replication and the table `items`.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use keld_env::os::free_port;
use rustix::process::{Pid, Signal, getuid, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::child_process::{Background, output_of};
use crate::clock::wait_until;
use crate::external_programs::postgres_program;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// 2026-01-01, in seconds since the epoch.
const FIRST_SECOND: u64 = 1_767_225_600;

pub(super) struct Postgres {
    server: Background,
    port: u16,
    _directory: TempDir,
}

/// The row with the key `id`, as a change event has it.
pub(super) fn expected_row(id: u64) -> Value {
    json!({
        "id": id,
        "name": format!("item number {id}"),
        "price": format!("{}.{:02}", id / 100, id % 100),
        "stock": id % 100,
        "seen": (FIRST_SECOND + id) * 1_000_000,
    })
}

impl Postgres {
    pub(super) fn start() -> anyhow::Result<Self> {
        // The user `postgres` may be unable to reach the directory of the other servers.
        let directory = tempfile::tempdir()?;
        if getuid().is_root() {
            let mut chown = Command::new("chown");
            chown.arg("postgres").arg(directory.path());
            output_of(chown)?;
        }
        let mut initdb = server_command("initdb", directory.path())?;
        initdb.args(["-U", "keld", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]);
        output_of(initdb)?;

        let port = free_port()?;
        let log = directory.path().join("server.log");
        let mut command = server_command("postgres", directory.path())?;
        command.args(["-h", "127.0.0.1", "-k", "", "-p", &port.to_string()]);
        command.args(["--wal_level=logical", "--max_wal_size=4GB", "--autovacuum=off"]);
        let server = Background::start(command.stderr(File::create(&log)?))?;

        let database = Self { server, port, _directory: directory };
        wait_until("PostgreSQL to start", START_TIMEOUT, || Ok(database.sql("SELECT 1").is_ok()))
            .with_context(|| fs::read_to_string(log).unwrap_or_default())?;
        database.sql(
            "CREATE TABLE items \
             (id int PRIMARY KEY, name text, price numeric(9,2), stock int, seen timestamp)",
        )?;
        Ok(database)
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    /// Inserts the rows `ids`, whose number is a multiple of `transaction_rows`.
    pub(super) fn insert(&self, ids: Range<u64>, transaction_rows: u64) -> anyhow::Result<()> {
        let Range { start, end } = ids;
        self.sql(&format!(
            "DO $$ BEGIN FOR low IN {start}..{end} - 1 BY {transaction_rows} LOOP \
             INSERT INTO items SELECT n, 'item number ' || n, n * 0.01, n % 100, \
             timestamp 'epoch' + ({FIRST_SECOND} + n) * interval '1 second' \
             FROM generate_series(low, low + {transaction_rows} - 1) n; COMMIT; END LOOP; END $$"
        ))
    }

    fn sql(&self, statement: &str) -> anyhow::Result<()> {
        let mut psql = Command::new(postgres_program("psql")?);
        psql.args(["-h", "127.0.0.1", "-p", &self.port.to_string(), "-U", "keld"]);
        psql.args(["-X", "-d", "postgres", "-c", statement]);
        output_of(psql).map(drop)
    }
}

impl Drop for Postgres {
    /// After SIGQUIT the server reaps its children, so their CPU time does not count as noise.
    fn drop(&mut self) {
        if kill_process(Pid::from_child(&self.server.0), Signal::QUIT).is_ok() {
            let _reaped = self.server.0.wait();
        }
    }
}

/// A command for one of the server's programs, which refuse to run as root.
fn server_command(name: &str, directory: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new("setpriv");
    if getuid().is_root() {
        command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
    }
    command.arg(postgres_program(name)?).args(["-D", "data"]).current_dir(directory);
    Ok(command)
}
