//! The processes under test, and the `keld` command that operates them.

use std::fmt;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use keld_testkit::{Broker, ClusterPlan, NodeOptions, TestCluster, TestNode, setup, try_within};
use serde_json::Value;
use tempfile::TempDir;

use crate::clients::Clients;

/// The time after which a command is killed. Its outcome is then unknown.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

/// A link needs two clusters with different IDs.
const SECOND_CLUSTER_ID: &str = "c2Vjb25kLWNsdXN0ZXItMQ";

/// Parts of error messages which mean that the command may have taken effect.
const UNKNOWN_OUTCOME: [&str; 7] =
    ["timed out", "timed_out", "timeout", "in time", "connect", "again", "not yet"];

const OPTIONS: [(&str, &str); 9] = [
    ("keld.pipes.enable", "true"),
    ("keld.registry.listeners", "http://127.0.0.1:0"),
    ("keld.topic.delete.grace.ms", "86400000"),
    ("log.cleaner.backoff.ms", "500"),
    ("log.initial.task.delay.ms", "0"),
    ("log.retention.check.interval.ms", "500"),
    ("remote.log.manager.task.interval.ms", "500"),
    ("transaction.state.log.num.partitions", "3"),
    // A machine that stalls for a few seconds must not fence brokers.
    ("broker.session.timeout.ms", "6000"),
];

/// The fields are dropped in order, so the processes end before their directory is removed.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) clients: Clients,
    sql_server: Option<Process>,
    second_cluster: Option<TestNode>,
    pub(crate) cluster: TestCluster,
    directory: TempDir,
}

/// A `keld` command that did not exit with status 0.
#[derive(Debug)]
pub(crate) struct CommandFailed {
    message: String,
    /// Whether the command may have taken effect nevertheless.
    pub(crate) is_outcome_unknown: bool,
}

impl fmt::Display for CommandFailed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for CommandFailed {}

/// A child process that is killed when dropped.
#[derive(Debug)]
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl World {
    pub(crate) fn start(nodes: usize, has_acls: bool) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("keld-endurance-").tempdir()?;
        let store = create_store(&directory.path().join("store"))?;
        let replicas = nodes.to_string();
        let min_in_sync = nodes.min(2).to_string();

        let mut plan = ClusterPlan::keld(nodes)
            .with("keld.remote.location", &store)
            .with("default.replication.factor", &replicas)
            .with("offsets.topic.replication.factor", &replicas)
            .with("transaction.state.log.replication.factor", &replicas)
            .with("transaction.state.log.min.isr", &min_in_sync)
            .with("min.insync.replicas", &min_in_sync);
        for (name, value) in OPTIONS {
            plan = plan.with(name, value);
        }
        if has_acls {
            let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            plan = plan.with("authorizer.class.name", authorizer);
            plan = plan.with("super.users", "User:ANONYMOUS");
        }

        let clients = Clients::start()?;
        let cluster = TestCluster::start(plan)?;
        Ok(Self { clients, sql_server: None, second_cluster: None, cluster, directory })
    }

    /// Returns the address of the single node that holds the mirrors, and starts it if necessary.
    pub(crate) fn second_cluster(&mut self) -> Result<String> {
        if let Some(node) = &self.second_cluster {
            return Ok(node.bootstrap());
        }

        let store = create_store(&self.directory.path().join("second-store"))?;
        let options = NodeOptions::default().with("keld.remote.location", &store);
        let mut node = TestNode::prepared(Broker::Keld, options)?;
        let (status, output) = node.format(&["-t", SECOND_CLUSTER_ID])?;
        ensure!(status.success(), "format the second cluster: {output}");
        node.start()?;
        Ok(self.second_cluster.insert(node).bootstrap())
    }

    /// Starts the server that runs views, unless it has been started.
    pub(crate) fn start_sql_server(&mut self) -> Result<()> {
        if self.sql_server.is_none() {
            let mut command = Command::new(setup::keld_binary()?.with_file_name("keld-sql"));
            command.args(["--serve", "--listen", "none", "-b", &self.cluster.bootstrap()]);
            command.arg("--state-dir").arg(self.directory.path().join("views"));
            command.stdin(Stdio::null()).stdout(Stdio::null());
            self.sql_server = Some(Process(command.spawn().context("start keld-sql")?));
        }
        Ok(())
    }

    /// Writes a file for a command to read, and returns its path.
    pub(crate) fn write_file(&self, name: &str, content: &str) -> Result<String> {
        let path = self.directory.path().join(name);
        fs::write(&path, content)?;
        Ok(path.display().to_string())
    }

    /// Runs a `keld` command that changes the main cluster. The error is a [`CommandFailed`].
    pub(crate) fn keld(&self, arguments: &[&str]) -> Result<()> {
        self.keld_at(&self.cluster.bootstrap(), arguments).map(drop)
    }

    /// Runs a `keld` command on the main cluster with `-o json`, and returns the rows of its list.
    pub(crate) fn list(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let arguments = [arguments, &["-o", "json"]].concat();
        let output = self.keld_at(&self.cluster.bootstrap(), &arguments)?;
        serde_json::from_str(&output).with_context(|| format!("{arguments:?} printed {output}"))
    }

    /// Runs `keld cluster health`, and fails unless it is green. Free disk space is ignored.
    pub(crate) fn health(&self) -> Result<()> {
        self.keld(&["cluster", "health", "--free-min", "0"])
    }

    /// Runs a `keld` command on the cluster at `bootstrap`, and returns its standard output.
    pub(crate) fn keld_at(&self, bootstrap: &str, arguments: &[&str]) -> Result<String> {
        let stdout = self.directory.path().join("stdout.txt");
        let stderr = self.directory.path().join("stderr.txt");
        let mut command = Command::new(setup::keld_binary()?);
        command.args(arguments).args(["-b", bootstrap]).env_remove("KELD_PROFILE");
        command.stdin(Stdio::null()).stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);

        let mut process = Process(command.spawn().context("start keld")?);
        let status = try_within(COMMAND_TIMEOUT, || process.0.try_wait().ok().flatten());
        drop(process);

        let output = fs::read_to_string(stdout)?;
        if status.is_some_and(|status| status.success()) {
            return Ok(output);
        }

        let errors = fs::read_to_string(stderr)?;
        let lowercase = errors.to_lowercase();
        let is_outcome_unknown =
            status.is_none() || UNKNOWN_OUTCOME.iter().any(|part| lowercase.contains(part));
        let ending = status.map_or_else(|| "no exit".to_owned(), |status| status.to_string());
        let message = format!("`keld {}` ({ending}): {errors}{output}", arguments.join(" "));
        Err(CommandFailed { message, is_outcome_unknown }.into())
    }
}

fn create_store(path: &Path) -> Result<String> {
    fs::create_dir_all(path)?;
    Ok(path.display().to_string())
}
