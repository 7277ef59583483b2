//! A temporary MySQL server with the binlog settings that CDC needs.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use keld_env::os::free_port;
use tempfile::TempDir;

use super::sources::{SourceDatabase, TRANSACTION_ROWS};
use crate::external_programs::Tools;
use crate::footprint_broker_process::complete;
use crate::scenarios::pipes::ChildProcess;
use crate::server_process::{now, pause};

const PASSWORD: &str = "measured";

/// The timeout for MySQL to start.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct MySql {
    /// Declared first, so that the server stops before its directory is deleted.
    server: Option<ChildProcess>,
    programs: PathBuf,
    directory: TempDir,
    port: u16,
}

impl MySql {
    pub(super) fn start(tools: &Tools) -> anyhow::Result<Self> {
        let programs = tools.kafka.with_file_name("mysql").join("bin");
        ensure!(
            programs.is_dir(),
            "no MySQL in {}: `cargo xtask bench` installs it with micromamba",
            programs.display()
        );
        let directory = tempfile::tempdir_in(&tools.scratch)?;
        let mut database = Self { server: None, programs, directory, port: free_port()? };
        let mut initialize = database.daemon()?;
        initialize.arg("--initialize-insecure");
        complete(initialize)?;

        let mut server = database.daemon()?;
        server.args(["--bind-address=127.0.0.1", "--mysqlx=OFF", "--skip-name-resolve"]);
        server.args(["--gtid-mode=ON", "--enforce-gtid-consistency", "--binlog-row-metadata=FULL"]);
        server.args(["--socket=socket", &format!("--port={}", database.port)]);
        database.server = Some(ChildProcess::start(server)?);
        let began = now();
        while let Err(error) = database.execute("SELECT 1") {
            if began.elapsed() > TIMEOUT {
                return Err(error.context("MySQL does not respond"));
            }
            pause(Duration::from_millis(100));
        }
        Ok(database)
    }

    fn daemon(&self) -> anyhow::Result<Command> {
        let data = std::path::absolute(self.directory.path().join("data"))?;
        let mut command = Command::new(self.programs.join("mysqld"));
        command.args(["--no-defaults", "--user=root", &format!("--datadir={}", data.display())]);
        Ok(command)
    }

    fn execute(&self, sql: &str) -> anyhow::Result<()> {
        let mut command = Command::new(self.programs.join("mysql"));
        command.args(["--no-defaults", "--user=root", "--execute", sql, "--socket"]);
        command.arg(self.directory.path().join("data/socket"));
        complete(command)
    }
}

impl SourceDatabase for MySql {
    fn create_table(&self) -> anyhow::Result<()> {
        self.execute(&format!(
            "CREATE USER keld IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO keld; \
             CREATE DATABASE shop; CREATE TABLE shop.items \
             (id int PRIMARY KEY, name text, price numeric(9,2), stock int, seen datetime(6)); \
             CREATE DATABASE input; CREATE TABLE input.numbers (n int PRIMARY KEY); \
             INSERT INTO input.numbers WITH RECURSIVE r (n) AS \
             (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE n + 1 < {TRANSACTION_ROWS}) SELECT n FROM r"
        ))
    }

    fn insert(&self, keys: Range<u64>) -> anyhow::Result<()> {
        let prepare = "PREPARE fill FROM \"INSERT INTO shop.items \
                       SELECT @at + n, concat('item number ', @at + n), (@at + n) / 4, n % 100, \
                       now(6) FROM input.numbers\"; ";
        let firsts = keys.step_by(usize::try_from(TRANSACTION_ROWS)?);
        let calls: Vec<String> = firsts.map(|at| format!("SET @at = {at}; EXECUTE fill")).collect();
        self.execute(&format!("{prepare}{}", calls.join("; ")))
    }

    fn schema(&self) -> &'static str {
        "shop"
    }

    fn pipe_settings(&self) -> Vec<String> {
        let mut settings = ["source=mysql", "source.database=shop", "source.user=keld"]
            .map(str::to_owned)
            .to_vec();
        settings.push(format!("source.port={}", self.port));
        settings.push(format!("source.password={PASSWORD}"));
        settings
    }

    fn debezium(&self, directory: &Path) -> (&'static str, String) {
        let properties = format!(
            "connector.class=io.debezium.connector.mysql.MySqlConnector\n\
             database.hostname=127.0.0.1\ndatabase.port={}\n\
             database.user=keld\ndatabase.password={PASSWORD}\n\
             database.server.id=77\ndatabase.include.list=shop\n\
             database.connectionTimeZone=UTC\ninclude.schema.changes=false\n\
             schema.history.internal=io.debezium.storage.file.history.FileSchemaHistory\n\
             schema.history.internal.file.filename={}\n",
            self.port,
            directory.join("history").display()
        );
        ("debezium-mysql", properties)
    }
}
