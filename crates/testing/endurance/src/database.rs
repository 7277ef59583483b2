//! A PostgreSQL server. CDC reads the table `items` of the database `shop`, and sinks write to the
//! database `copy`.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Result;
use keld_testkit::{free_port, setup};
use tempfile::TempDir;

use crate::model::PASSWORD;
use crate::process::{Process, output_of};
use crate::rules::eventually;

#[derive(Debug)]
pub(crate) struct Database {
    server: Option<Process>,
    programs: PathBuf,
    port: String,
    /// PostgreSQL refuses to run as root, and then runs as the user `postgres`.
    is_root: bool,
    directory: TempDir,
}

impl Database {
    pub(crate) fn create() -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("keld-endurance-postgres-").tempdir()?;
        let is_root = directory.path().metadata()?.uid() == 0;
        fs::write(directory.path().join("password"), PASSWORD)?;
        if is_root {
            output_of(Command::new("chown").args(["-R", "postgres"]).arg(directory.path()))?;
        }

        let port = free_port()?.to_string();
        let mut database =
            Self { server: None, programs: setup::postgres()?, port, is_root, directory };
        let mut initdb = database.program("initdb");
        initdb.args(["-U", "keld", "-A", "md5", "--pwfile=password", "-E", "UTF8", "--locale=C"]);
        output_of(initdb.arg("--no-sync"))?;
        database.start()?;

        database.sql("postgres", "CREATE DATABASE shop")?;
        database.sql("postgres", "CREATE DATABASE copy")?;
        database.sql("shop", "CREATE TABLE items (id bigint PRIMARY KEY, amount integer)")?;
        Ok(database)
    }

    pub(crate) fn start(&mut self) -> Result<()> {
        let mut command = self.program("postgres");
        command.args(["-p", &self.port, "-h", "127.0.0.1", "-k", ""]);
        // The machine never crashes, so a crash of the server loses nothing without `fsync`.
        command.args(["-c", "wal_level=logical", "-c", "fsync=off"]);
        let log = File::create(self.directory.path().join("output.txt"))?;
        self.server = Some(Process(command.stdin(Stdio::null()).stderr(log).spawn()?));
        eventually(|| self.sql("postgres", "SELECT 1").map(drop))
    }

    /// Stops the server in one of `pg_ctl`'s modes. `immediate` is a crash.
    pub(crate) fn stop(&mut self, mode: &str) -> Result<()> {
        output_of(self.program("pg_ctl").args(["stop", "-m", mode]))?;
        self.server = None;
        Ok(())
    }

    /// Runs statements in one transaction. Returns a line per row, with `|` between the columns.
    pub(crate) fn sql(&self, database: &str, statements: &str) -> Result<String> {
        let mut psql = Command::new(self.programs.join("psql"));
        psql.args(["-h", "127.0.0.1", "-p", &self.port, "-U", "keld", "-d", database, "-XqAt"]);
        output_of(psql.args(["-c", statements]).env("PGPASSWORD", PASSWORD))
    }

    /// Inserts, updates and deletes rows of `items`, and changes a key.
    pub(crate) fn write_rows(&self, step: usize) -> Result<()> {
        let statements = format!(
            "INSERT INTO items (id, amount) SELECT {step} * 10 + n, n FROM generate_series(0, 3) n
                 ON CONFLICT DO NOTHING;
             UPDATE items SET amount = amount + 1 WHERE id % 3 = 0;
             DELETE FROM items WHERE id = (SELECT min(id) FROM items);
             UPDATE items SET id = id + 1000 WHERE id = (SELECT max(id) FROM items)"
        );
        self.sql("shop", &statements).map(drop)
    }

    /// Returns the lines of a pipe's properties for this server. `side` is `source` or `sink`.
    pub(crate) fn pipe_settings(&self, side: &str, database: &str) -> String {
        format!(
            "{side}=postgres\n{side}.host=127.0.0.1\n{side}.port={}\n{side}.database={database}\n\
             {side}.user=keld\n{side}.password={PASSWORD}\n",
            self.port
        )
    }

    fn program(&self, name: &str) -> Command {
        let mut command = Command::new(self.programs.join(name));
        if self.is_root {
            command = Command::new("setpriv");
            command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
            command.arg(self.programs.join(name));
        }
        command.args(["-D", "data"]).current_dir(self.directory.path());
        command
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // Killing only the first process would leave the others and their shared memory.
        if self.server.is_some() {
            let _ = self.stop("immediate");
        }
    }
}
