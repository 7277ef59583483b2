//! A temporary PostgreSQL server with logical replication enabled.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail};
use keld_env::os::free_port;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::sources::{SourceDatabase, TRANSACTION_ROWS};
use crate::footprint_broker_process::complete;
use crate::scenarios::pipes::ChildProcess;
use crate::server_process::{now, pause};

const PASSWORD: &str = "measured";

/// The timeout for PostgreSQL to start.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A running PostgreSQL server and its data directory.
pub(super) struct Postgres {
    /// The PostgreSQL process. This field is declared first, so that the server stops before its
    /// directory is deleted.
    server: Option<ChildProcess>,
    programs: PathBuf,
    folder: TempDir,
    port: u16,
}

impl Drop for Postgres {
    /// Stops PostgreSQL with SIGQUIT. It then reaps its children, so their CPU time is not counted
    /// as noise from other processes.
    fn drop(&mut self) {
        if let Some(ChildProcess(server)) = &mut self.server
            && kill_process(Pid::from_child(server), Signal::QUIT).is_ok()
        {
            let _reaped = server.wait();
        }
    }
}

impl Postgres {
    pub(super) fn start(scratch: &Path) -> anyhow::Result<Self> {
        let releases = fs::read_dir("/usr/lib/postgresql").context("apt install postgresql")?;
        let folders = releases.flatten().map(|release| release.path().join("bin"));
        let programs = folders.max().context("apt install postgresql")?;
        // The `postgres` user must be able to reach the directory, wherever `scratch` is.
        let is_root = rustix::process::getuid().is_root();
        let folder = if is_root { tempfile::tempdir()? } else { tempfile::tempdir_in(scratch)? };
        fs::write(folder.path().join("password"), PASSWORD)?;
        if is_root {
            let mut own = Command::new("chown");
            own.args(["-R", "postgres"]).arg(folder.path());
            complete(own)?;
        }
        let mut database = Self { server: None, programs, folder, port: free_port()? };
        let mut initdb = database.program("initdb");
        initdb.args(["-U", "keld", "-A", "scram-sha-256", "-E", "UTF8", "--locale=C", "--pwfile"]);
        initdb.arg(database.folder().join("password"));
        complete(initdb)?;
        let mut server = database.program("postgres");
        server.args(["-p", &database.port.to_string(), "-c", "listen_addresses=127.0.0.1"]);
        server.args(["-c", "wal_level=logical", "-c", "max_wal_size=4GB", "-c"]);
        server.arg(format!("unix_socket_directories={}", database.folder().display()));
        database.server = Some(ChildProcess::start(server)?);
        let began = now();
        while let Err(error) = database.ask("SELECT 1") {
            if began.elapsed() > TIMEOUT {
                return Err(error.context("PostgreSQL does not respond"));
            }
            pause(Duration::from_millis(20));
        }
        Ok(database)
    }

    fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A command for one of PostgreSQL's programs, which refuse to run as root.
    fn program(&self, name: &str) -> Command {
        let path = self.programs.join(name);
        let mut command = if rustix::process::getuid().is_root() {
            let mut command = Command::new("setpriv");
            command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]).arg(path);
            command
        } else {
            Command::new(path)
        };
        command.arg("-D").arg(self.folder().join("data")).current_dir(self.folder());
        command
    }

    /// Runs one of PostgreSQL's clients, and returns its output.
    fn client(&self, name: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let output = Command::new(self.programs.join(name))
            .args(["-h", "127.0.0.1", "-p", &self.port.to_string(), "-U", "keld"])
            .args(arguments)
            .env("PGDATABASE", "postgres")
            .env("PGPASSWORD", PASSWORD)
            .output()?;
        if !output.status.success() {
            bail!("{name} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(super) fn ask(&self, sql: &str) -> anyhow::Result<String> {
        self.client("psql", &["-qAt", "-v", "ON_ERROR_STOP=1", "-c", sql])
    }

    pub(super) fn pgbench(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.client("pgbench", arguments)
    }

    /// Formats the properties that a connector needs to connect to this database. `names` holds the
    /// property names for host, port, user, password and database, and `prefix` is put before each.
    pub(super) fn settings(&self, prefix: &str, names: [&str; 5]) -> Vec<String> {
        let port = self.port.to_string();
        let values = ["127.0.0.1", &port, "keld", PASSWORD, "postgres"];
        let line = |(name, value): (&str, &str)| format!("{prefix}{name}={value}");
        names.into_iter().zip(values).map(line).collect()
    }
}

impl SourceDatabase for Postgres {
    fn create_table(&self) -> anyhow::Result<()> {
        let columns =
            "id int PRIMARY KEY, name text, price numeric(9,2), stock int, seen timestamp";
        self.ask(&format!("CREATE TABLE items ({columns})")).map(drop)
    }

    fn insert(&self, keys: Range<u64>) -> anyhow::Result<()> {
        let Range { start, end } = keys;
        let statement = format!(
            "DO $$ BEGIN FOR at IN {start}..{end} - 1 BY {TRANSACTION_ROWS} LOOP \
             INSERT INTO items SELECT n, 'item number ' || n, n / 4.0, n % 100, now() \
             FROM generate_series(at, at + {TRANSACTION_ROWS} - 1) n; COMMIT; END LOOP; END $$"
        );
        self.ask(&statement).map(drop)
    }

    fn schema(&self) -> &'static str {
        "public"
    }

    fn pipe_settings(&self) -> Vec<String> {
        let mut settings =
            self.settings("source.", ["host", "port", "user", "password", "database"]);
        settings.push("source=postgres".to_owned());
        settings
    }

    fn debezium(&self, _directory: &Path) -> (&'static str, String) {
        let class = "io.debezium.connector.postgresql.PostgresConnector";
        let settings =
            self.settings("database.", ["hostname", "port", "user", "password", "dbname"]);
        let settings = settings.join("\n");
        ("debezium", format!("connector.class={class}\nplugin.name=pgoutput\n{settings}\n"))
    }
}
