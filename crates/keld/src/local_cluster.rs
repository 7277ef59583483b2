//! A local cluster with one process per node, for `keld dev --nodes`.
//!
//! Each node has a directory with its `server.properties`, data and log, and runs under
//! `keld start`, so it can be killed, inspected and restarted by hand. A node stops when its
//! standard input closes, and so ends with this process however that ends.

mod admin_commands;
mod client_security;
mod error_responses;
mod fault_commands;
mod fault_proxy;
pub(crate) mod fixture;
mod request_faults;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use keld_cli::StopSignals;
use keld_client::{Admin, Client, ClientConfig};
use keld_config::{NodeConfig, Properties, SslOptions};
use keld_env::os::free_port;
use keld_env::{Address, Env, Monotonic};
use keld_transport::https::Document;

use crate::command_output::print_status;
use crate::embedded_node::{NodePorts, properties, warn_of_ignored_options};
use crate::sql_server;
use crate::storage::{format_for, passwords};

/// The maximum size of a local cluster. More nodes on one machine would not demonstrate anything
/// new.
pub(crate) const NODES_MAX: i64 = 9;

/// How long the nodes may take to form a cluster.
const START_TIMEOUT: Duration = Duration::from_secs(90);

/// How long a node may take to stop. It is longer than a clean shutdown takes when the node has
/// lost its quorum.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval between status checks of a local cluster or of its node processes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The backoff between attempts to reach a node that is starting, which takes about as long. It does
/// not grow, because a test would wait for most of the last one.
const START_BACKOFF: Duration = Duration::from_millis(10);

/// The limit on the response of an HTTP endpoint that is asked whether it is ready.
const PROBE_BYTES_MAX: usize = 1 << 20;

/// Number of log lines shown of a node that has exited.
const LAST_LINES: usize = 5;

const OPTION_HTTP: &str = "keld.http.listeners";
const OPTION_REGISTRY: &str = "keld.registry.listeners";

/// A cluster of node processes on this machine that has not been started yet.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    directory: PathBuf,
    all_ports: Vec<NodePorts>,
    options: Vec<(String, String)>,
    /// Further options of single nodes, by node ID.
    node_options: BTreeMap<u16, Vec<(String, String)>>,
    /// The name and password of a SCRAM user that a new cluster starts with.
    user: Option<(String, String)>,
}

/// A node's child process.
#[derive(Debug)]
struct NodeProcess {
    ports: NodePorts,
    http: String,
    registry: String,
    home: NodeDirectory,
    child: Child,
    ended: Option<ExitStatus>,
}

/// The directory that holds the files of one node of a local cluster.
#[derive(Debug)]
struct NodeDirectory(PathBuf);

impl NodeDirectory {
    fn properties(&self) -> PathBuf {
        self.0.join("server.properties")
    }

    fn data(&self) -> PathBuf {
        self.0.join("data")
    }

    fn output(&self) -> PathBuf {
        self.0.join("output.log")
    }

    /// The last lines of the node's log.
    fn last_lines(&self) -> String {
        let text = fs::read(self.output()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        let from = lines.len().saturating_sub(LAST_LINES);
        lines.get(from..).unwrap_or_default().join("\n")
    }
}

impl LocalCluster {
    /// Describes a local cluster of `nodes` nodes with their data below `directory`, listening on
    /// consecutive ports from `port`.
    pub(crate) fn new(
        directory: PathBuf,
        port: u16,
        nodes: u16,
        options: Vec<(String, String)>,
    ) -> anyhow::Result<Self> {
        ensure!(
            !directory.join("meta.properties").exists(),
            "{} contains the data of a single node: choose another directory with --data",
            directory.display()
        );
        let beyond = NodeDirectory(directory.join(format!("node-{}", nodes + 1)));
        let last = NodeDirectory(directory.join(format!("node-{nodes}")));
        let is_new = !holds_cluster(&directory);
        ensure!(
            is_new || last.data().exists() && !beyond.data().exists(),
            "{} was created for another number of nodes: pass that number to --nodes, or choose \
             another directory with --data",
            directory.display()
        );
        let mut all_ports = Vec::new();
        for id in 1..=nodes {
            let port = match port {
                0 => free_port()?,
                first => first
                    .checked_add(id - 1)
                    .context("--port is too high: the last node's port would exceed 65535")?,
            };
            all_ports.push(NodePorts { id, port, controller_port: free_port()? });
        }
        Ok(Self { directory, all_ports, options, node_options: BTreeMap::new(), user: None })
    }

    /// Runs the nodes until a stop signal arrives.
    pub(crate) async fn serve(
        self,
        env: &Env,
        mut stop: StopSignals,
        sql_port: Option<u16>,
    ) -> anyhow::Result<()> {
        let began = env.clock.monotonic();
        let mut processes = self.start(env)?;
        let outcome = tokio::select! {
            outcome = self.await_cluster(env, &mut processes, began) => outcome,
            () = stop.received() => Ok(false),
        };
        match outcome {
            Ok(true) => {
                self.print_ready(&processes, env.clock.monotonic() - began);
                let bootstrap = self.bootstrap();
                let _sql = sql_port.and_then(|it| sql_server::start(&bootstrap, it));
                tokio::select! {
                    () = stop.received() => {}
                    () = watch(env, &mut processes) => {}
                }
            }
            Ok(false) => {}
            Err(error) => {
                stop_all(env, &mut processes).await;
                return Err(error);
            }
        }
        let is_any_left = processes.iter().any(|process| process.ended.is_none());
        tokio::select! {
            () = stop_all(env, &mut processes) => {}
            () = stop.insisted(&*env.clock) => {
                processes.iter_mut().for_each(NodeProcess::kill);
                bail!("stopped without a clean shutdown");
            }
        }
        ensure!(is_any_left, "all nodes have exited; see their logs in {}", self.output());
        print_status(format_args!("Stopped; data is kept in {}", self.directory.display()));
        Ok(())
    }

    fn bootstrap(&self) -> String {
        let all = self.all_ports.iter().map(|ports| address(ports).to_string());
        all.collect::<Vec<_>>().join(",")
    }

    fn output(&self) -> String {
        self.directory.join("node-*/output.log").display().to_string()
    }

    /// Formats new directories, writes each node's configuration, and starts the processes.
    fn start(&self, env: &Env) -> anyhow::Result<Vec<NodeProcess>> {
        let cluster_id = self.cluster_id()?.unwrap_or_else(|| env.random.uuid().to_string());
        let mut processes = Vec::new();
        for ports in &self.all_ports {
            let home = NodeDirectory(self.directory.join(format!("node-{}", ports.id)));
            fs::create_dir_all(home.data())
                .with_context(|| format!("cannot create {}", home.data().display()))?;
            let mut properties = properties(ports, &self.all_ports, &home.data(), &self.options);
            for (name, value) in self.node_options.get(&ports.id).into_iter().flatten() {
                properties.set(name.as_str(), value.as_str());
            }
            if !properties.contains(OPTION_HTTP) {
                properties.set(OPTION_HTTP, format!("127.0.0.1:{}", free_port()?));
            }
            if !properties.contains(OPTION_REGISTRY) {
                properties.set(OPTION_REGISTRY, format!("127.0.0.1:{}", free_port()?));
            }
            let config = NodeConfig::from_properties(&properties).context("invalid --override")?;
            if processes.is_empty() {
                // Each node logs them too, but to a file that a fixture removes.
                warn_of_ignored_options(&config, &self.options);
            }
            fs::write(home.properties(), file(&properties))
                .with_context(|| format!("cannot write {}", home.properties().display()))?;
            let users = self.user.iter().map(|(name, password)| (&**name, &**password));
            format_for(env, &config, cluster_id.clone(), passwords(env, users, &properties))?;
            let http = properties.get(OPTION_HTTP).unwrap_or_default().to_owned();
            let registry = properties.get(OPTION_REGISTRY).unwrap_or_default().to_owned();
            let child = spawn(&home)?;
            let ports = ports.clone();
            processes.push(NodeProcess { ports, http, registry, home, child, ended: None });
        }
        Ok(processes)
    }

    /// Returns the cluster ID stored in the nodes' existing data directories, or `None` if there is
    /// no such data.
    fn cluster_id(&self) -> anyhow::Result<Option<String>> {
        let path = NodeDirectory(self.directory.join("node-1")).data().join("meta.properties");
        if !path.exists() {
            return Ok(None);
        }
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let properties = Properties::read(bytes).with_context(|| path.display().to_string())?;
        let id = properties.get("cluster.id");
        Ok(Some(id.with_context(|| format!("no cluster.id in {}", path.display()))?.to_owned()))
    }

    /// An admin client for nodes that are starting, whose calls give up after `timeout`.
    fn admin(&self, env: &Env, timeout: Duration) -> Admin {
        let mut config = ClientConfig::new(self.all_ports.iter().map(address).collect());
        config.api_timeout = timeout;
        config.request_timeout = timeout / 2;
        config.retry_backoff = START_BACKOFF;
        config.retry_backoff_max = START_BACKOFF;
        Admin::new(Client::lazy(env.clone(), config))
    }

    /// Waits until all brokers have joined the cluster.
    async fn await_cluster(
        &self,
        env: &Env,
        processes: &mut [NodeProcess],
        began: Monotonic,
    ) -> anyhow::Result<bool> {
        let admin = self.admin(env, Duration::from_secs(2));
        loop {
            if let Ok(cluster) = admin.describe_cluster(false).await
                && cluster.brokers.len() == self.all_ports.len()
            {
                return Ok(true);
            }
            for process in &mut *processes {
                if let Some(status) = process.poll_exit()? {
                    bail!(
                        "node {} exited ({status}) before the cluster formed:\n{}",
                        process.ports.id,
                        process.home.last_lines()
                    );
                }
            }
            let waited = env.clock.monotonic() - began;
            ensure!(
                waited < START_TIMEOUT,
                "the nodes did not form a cluster within {} s; see their logs in {}",
                START_TIMEOUT.as_secs(),
                self.output()
            );
            env.clock.sleep_until(env.clock.monotonic() + START_BACKOFF).await;
        }
    }

    fn print_ready(&self, processes: &[NodeProcess], took: Duration) {
        print_status(format_args!(
            "Keld is ready: {} nodes after {} ms; data in {}",
            processes.len(),
            took.as_millis(),
            self.directory.display()
        ));
        for NodeProcess { ports, http, child, .. } in processes {
            print_status(format_args!(
                "  node {}  {}  process {}  http://{http}/console/",
                ports.id,
                address(ports),
                child.id()
            ));
        }
        let all = self.bootstrap();
        if let Some(first) = processes.first().filter(|process| !process.registry.is_empty()) {
            print_status(format_args!(
                "  every node serves the Schema Registry, node 1 on http://{}",
                first.registry
            ));
        }
        print_status(format_args!("\nProduce:  echo hello | keld produce -b {all} greetings"));
        print_status(format_args!("Check:    keld cluster health -b {all}"));
        print_status(format_args!("Failover: kill -9 a node's process, and check again"));
        print_status(format_args!("Or point any Kafka client at {all}. Ctrl-C stops."));
    }
}

impl NodeProcess {
    /// Checks whether the node's process has exited. Only the first call that sees the exit returns
    /// the exit status; all other calls return `None`.
    fn poll_exit(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        if self.ended.is_some() {
            return Ok(None);
        }
        self.ended = self.child.try_wait().context("cannot get the status of a node's process")?;
        Ok(self.ended)
    }

    fn kill(&mut self) {
        // Fails only if the process has already exited.
        self.child.kill().ok();
        self.ended = self.child.wait().ok();
    }

    /// Waits until a GET request for `url`, one of this node's, succeeds.
    async fn await_url(&mut self, env: &Env, url: &str) -> anyhow::Result<()> {
        let id = self.ports.id;
        let document = Document::new(env, url, &SslOptions::default(), PROBE_BYTES_MAX)?;
        let deadline = env.clock.monotonic() + START_TIMEOUT;
        loop {
            let Err(error) = document.get(START_TIMEOUT).await else { return Ok(()) };
            if let Some(status) = self.poll_exit()? {
                bail!("node {id} exited ({status}):\n{}", self.home.last_lines());
            }
            ensure!(env.clock.monotonic() < deadline, "node {id} is not ready: {url}: {error}");
            env.clock.sleep_until(env.clock.monotonic() + START_BACKOFF).await;
        }
    }
}

/// Prints a message for each node process that exits, and completes when all have exited.
async fn watch(env: &Env, processes: &mut [NodeProcess]) {
    loop {
        for process in &mut *processes {
            if let Ok(Some(status)) = process.poll_exit() {
                print_status(format_args!(
                    "Node {} exited ({status}); restart it with: keld start {}",
                    process.ports.id,
                    process.home.properties().display()
                ));
            }
        }
        if processes.iter().all(|process| process.ended.is_some()) {
            return;
        }
        env.clock.sleep_until(env.clock.monotonic() + POLL_INTERVAL).await;
    }
}

/// Stops the node processes by closing their standard input, and waits for them to exit. Processes
/// that take too long are killed.
async fn stop_all(env: &Env, processes: &mut [NodeProcess]) {
    for process in &mut *processes {
        process.child.stdin = None;
    }
    let deadline = env.clock.monotonic() + STOP_TIMEOUT;
    while processes.iter_mut().any(|process| process.poll_exit().is_ok() && process.ended.is_none())
    {
        if env.clock.monotonic() >= deadline {
            for process in processes.iter_mut().filter(|process| process.ended.is_none()) {
                tracing::warn!("node {} did not stop in time and is killed", process.ports.id);
                process.kill();
            }
            return;
        }
        env.clock.sleep_until(env.clock.monotonic() + POLL_INTERVAL).await;
    }
}

fn spawn(home: &NodeDirectory) -> anyhow::Result<Child> {
    let output = File::create(home.output())
        .with_context(|| format!("cannot write {}", home.output().display()))?;
    Command::new(std::env::current_exe().context("cannot locate the keld executable")?)
        .args(["start", "--stop-with-input"])
        .arg(home.properties())
        .stdin(Stdio::piped())
        .stdout(output.try_clone()?)
        .stderr(output)
        // Ctrl-C goes only to this process, which then stops the nodes.
        .process_group(0)
        .spawn()
        .context("cannot start a node")
}

fn address(ports: &NodePorts) -> Address {
    Address { host: "127.0.0.1".to_owned(), port: ports.port }
}

/// Formats `properties` as a properties file.
fn file(properties: &Properties) -> String {
    let line = |(name, value): (&str, &str)| format!("{name}={}\n", value.replace('\\', "\\\\"));
    let mut text =
        "# Generated by `keld dev --nodes`, which overwrites it at each start.\n".to_owned();
    text.extend(properties.iter().map(line));
    text
}

/// Whether the directory holds the data of a multi-node cluster.
pub(crate) fn holds_cluster(directory: &Path) -> bool {
    directory.join("node-1").exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_file_round_trips() {
        let properties: Properties =
            [("log.dirs", "/a b/c\\d"), ("x", "1=2:3"), ("empty", "")].into_iter().collect();
        assert_eq!(Properties::parse(&file(&properties)), Ok(properties));
    }

    #[test]
    fn data_of_a_different_cluster_size_is_refused() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let new = |nodes| LocalCluster::new(dir.path().to_owned(), 0, nodes, Vec::new());
        assert!(new(3).is_ok());
        for id in 1..=3 {
            fs::create_dir_all(dir.path().join(format!("node-{id}/data"))).expect("created");
        }
        assert!(new(3).is_ok());
        for nodes in [2, 4] {
            let error = new(nodes).expect_err("refused").to_string();
            assert!(error.contains("another number of nodes"), "{error}");
        }
        assert!(holds_cluster(dir.path()));
        fs::write(dir.path().join("meta.properties"), "").expect("written");
        let error = new(3).expect_err("refused").to_string();
        assert!(error.contains("a single node"), "{error}");
    }

    #[test]
    fn ports_are_consecutive() {
        let cluster = LocalCluster::new("/nowhere".into(), 9092, 3, Vec::new()).expect("valid");
        let ports: Vec<u16> = cluster.all_ports.iter().map(|ports| ports.port).collect();
        assert_eq!(ports, [9092, 9093, 9094]);
        assert!(LocalCluster::new("/nowhere".into(), 65534, 3, Vec::new()).is_err());
    }
}
