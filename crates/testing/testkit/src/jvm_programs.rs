//! Third-party programs that each run in their own JVM: Kafka's copier, Connect, Streams
//! applications and Apache Flink.

use crate::jvm::{java, java_with_kafka};
use crate::setup;
use crate::wait::try_within;
use anyhow::{Context, Result, anyhow};
use std::fs::{self, File};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const WORKER: &str = "org.apache.kafka.connect.cli.ConnectDistributed";

const HEAP_MB: u32 = 384;

/// A Java program that a test runs. Dropping it kills the process and, if the test failed, prints
/// its last output.
#[derive(Debug)]
pub struct Program {
    name: String,
    child: Child,
    directory: TempDir,
}

impl Program {
    /// Runs the `main` method of a class from Kafka, the Streams tests or `tests/java`.
    pub fn start(main: &str, arguments: &[&str]) -> Result<Self> {
        let others = [&*setup::programs()?, &setup::program_jars()?.join("*")];
        Self::run(java_with_kafka(HEAP_MB, &others)?, main, arguments)
    }

    /// Runs a Kafka Connect worker with Kafka's own connectors.
    pub fn connect(settings: &str) -> Result<Self> {
        let class_path = setup::connector_jars()?.join("*").display().to_string();
        Self::run(java(HEAP_MB, class_path), WORKER, &[settings])
    }

    /// Runs a Kafka Connect worker with Debezium's PostgreSQL connector.
    pub fn debezium(settings: &str) -> Result<Self> {
        let jars = [setup::connector_jars()?, setup::debezium_jars()?];
        let class_path = jars.map(|jars| jars.join("*").display().to_string()).join(":");
        Self::run(java(HEAP_MB, class_path), WORKER, &[settings])
    }

    /// Runs a Kafka Connect worker with Debezium's connector for MySQL.
    pub fn debezium_mysql(settings: &str) -> Result<Self> {
        let jars = [setup::connector_jars()?, setup::debezium_mysql_jars()?];
        let class_path = jars.map(|jars| jars.join("*").display().to_string()).join(":");
        Self::run(java(HEAP_MB, class_path), WORKER, &[settings])
    }

    /// Runs SQL statements in Apache Flink, with checkpoints in `folder`.
    pub fn flink(folder: &str, statements: &[String]) -> Result<Self> {
        let (jars, classes) = (setup::flink_jars()?.join("*"), setup::flink_sql()?);
        let class_path = format!("{}:{}", classes.display(), jars.display());
        let statements = statements.iter().map(String::as_str);
        let arguments: Vec<&str> = std::iter::once(folder).chain(statements).collect();
        Self::run(java(HEAP_MB, class_path), "FlinkSql", &arguments)
    }

    /// Runs OpenSearch with its data in `folder`.
    pub fn search(folder: &str, port: &str) -> Result<Self> {
        Self::run(java(HEAP_MB, setup::java_events()?), "Search", &[folder, port])
    }

    fn run(mut command: Command, main: &str, arguments: &[&str]) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("keld-program-").tempdir()?;
        let log = File::create(directory.path().join("output.txt"))?;
        command.arg(main).args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("start {main}"))?;
        Ok(Self { name: main.to_owned(), child, directory })
    }

    /// The exit status, if the program has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits up to `patience` for the program to exit.
    pub fn wait(&mut self, patience: Duration) -> Result<ExitStatus> {
        let child = &mut self.child;
        let ended = try_within(patience, || child.try_wait().ok().flatten());
        ended.ok_or_else(|| {
            anyhow!("{} did not exit within {patience:?}:\n{}", self.name, self.output())
        })
    }

    /// Kills the program.
    pub fn kill(mut self) {
        self.end();
    }

    /// The program's standard output and standard error.
    pub fn output(&self) -> String {
        let text = fs::read(self.directory.path().join("output.txt")).unwrap_or_default();
        String::from_utf8_lossy(&text).into_owned()
    }

    fn end(&mut self) {
        // Errors are expected if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.end();
        if std::thread::panicking() {
            let output = self.output();
            // Skip stack frames, which would crowd out the error messages.
            let words = output.lines().filter(|line| !line.starts_with("\tat "));
            let tail: Vec<&str> = words.rev().take(60).collect();
            let tail: Vec<&str> = tail.into_iter().rev().collect();
            eprintln!("--- last lines of {}:\n{}", self.name, tail.join("\n"));
        }
    }
}
