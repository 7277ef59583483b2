//! Runs a Keld or Apache Kafka process on free ports, configured by one `server.properties`.
//!
//! The data directory outlives the process, so each implementation can take over the other's data.
//! With [`Layout::Dedicated`], a second process runs the controller. That process starts, stops and
//! is killed with the broker.

use crate::admin::{ask_at, describe_metadata_quorum};
use crate::connection::Connection;
use crate::controller_layout::{self, Layout, Options};
use crate::node_id_and_roles::{Member, Roles};
use crate::setup;
use crate::small_disk::SmallDisk;
use crate::virtual_switch::Namespace;
use crate::wait::{eventually, eventually_within};
use anyhow::{Context, Result, bail, ensure};
use keld_env::os::free_port;
use keld_wire::messages::ApiVersionsRequest;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The cluster ID of every test node.
pub const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// The number of attempts to start a node, in case another process takes a chosen port first.
const PORT_ATTEMPTS: u32 = 5;

/// Timeout for a starting node's first response.
const START_DEADLINE: Duration = Duration::from_secs(90);

/// Timeout for a clean shutdown.
const STOP_DEADLINE: Duration = Duration::from_secs(60);

/// The broker implementation that a node runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Broker {
    /// Keld, run from a binary that was built with Cargo's `dev` profile.
    Keld,
    /// Apache Kafka 4.4.0 from its jars.
    Kafka,
    /// Apache Kafka 4.3.1 from its jars.
    OlderKafka,
}

impl Broker {
    /// The broker implementation that the tests run: Keld, or Apache Kafka if
    /// `KELD_TEST_BROKER=kafka`. Running against Kafka checks that the tests themselves are
    /// correct.
    pub fn under_test() -> Self {
        match std::env::var("KELD_TEST_BROKER").as_deref() {
            Ok("kafka") => Self::Kafka,
            _ => Self::Keld,
        }
    }
}

/// Overrides of the default test node configuration.
#[derive(Clone, Default, Debug)]
pub struct NodeOptions {
    /// Lines appended to `server.properties`. A later line overrides an earlier one.
    pub properties: Vec<(String, String)>,
    /// Number of data directories; 0 means 1.
    pub log_dirs: usize,
    /// If set, the node's last data directory is on its own size-limited volume, so that a test can
    /// fill the disk.
    pub small_disk: Option<SmallDisk>,
    /// A further client listener of a broker, such as `SASL_PLAINTEXT://127.0.0.1:9095`.
    pub extra_listener: Option<String>,
    /// The node's ID, roles and addresses within a cluster. `None` means a single-node cluster
    /// whose node 1 is both broker and controller.
    pub member: Option<Member>,
    /// The network namespace to run the node in, if any. The node listens there on the address in
    /// `member`.
    pub space: Option<Namespace>,
    /// A program with arguments that executes the node's command without forking, such as `env`.
    pub launcher: Vec<String>,
    /// Whether the controller runs in the broker's process or in its own. `KELD_TEST_LAYOUT`
    /// overrides this field. The layout has no effect if the field `member` is set, or if the
    /// node's properties set `node.id` or `process.roles`.
    pub layout: Layout,
    /// Lines of a dedicated controller's `server.properties` that differ from the broker's.
    pub controller_properties: Vec<(String, String)>,
}

impl NodeOptions {
    /// Appends a line to `server.properties`.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.properties.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Makes the node run its controller in a separate process from the broker.
    #[must_use]
    pub fn dedicated(self) -> Self {
        Self { layout: Layout::Dedicated, ..self }
    }
}

/// A Keld or Kafka node. Dropping it kills the process.
#[derive(Debug)]
pub struct TestNode {
    broker: Broker,
    options: NodeOptions,
    directory: Arc<TempDir>,
    port: u16,
    controller_port: u16,
    child: Option<Child>,
    /// The process of the dedicated controller, if the node has one.
    controller: Option<Child>,
}

impl TestNode {
    /// Formats and starts a Keld node.
    pub fn keld() -> Result<Self> {
        Self::started(Broker::Keld, NodeOptions::default())
    }

    /// Formats and starts an Apache Kafka node.
    pub fn kafka() -> Result<Self> {
        Self::started(Broker::Kafka, NodeOptions::default())
    }

    /// Formats and starts a node of the implementation that the tests run against,
    /// [`Broker::under_test`].
    pub fn under_test() -> Result<Self> {
        Self::started(Broker::under_test(), NodeOptions::default())
    }

    /// Formats and starts a node, and waits until it responds.
    pub fn started(broker: Broker, options: NodeOptions) -> Result<Self> {
        let mut node = Self::formatted(broker, options)?;
        node.start()?;
        Ok(node)
    }

    /// Creates a test node and formats its storage, without starting it.
    pub fn formatted(broker: Broker, options: NodeOptions) -> Result<Self> {
        let mut node = Self::prepared(broker, options)?;
        node.pick_ports()?;
        let output = node.format(&["-t", CLUSTER_ID])?;
        ensure!(output.0.success(), "format: {}\n{}", output.0, output.1);
        Ok(node)
    }

    /// Creates a test node and writes its `server.properties`, without formatting its storage or
    /// starting it.
    pub fn prepared(broker: Broker, options: NodeOptions) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("keld-test-").tempdir()?;
        let mut node = Self {
            broker,
            options,
            directory: Arc::new(directory),
            port: 0,
            controller_port: 0,
            child: None,
            controller: None,
        };
        node.pick_ports()?;
        Ok(node)
    }

    /// Formats the node's storage with Keld's or Kafka's storage tool, passing it `arguments`.
    /// Returns the tool's exit status and output.
    pub fn format(&self, arguments: &[&str]) -> Result<(ExitStatus, String)> {
        let formatted = self.format_by(&self.properties_file(), arguments)?;
        if formatted.0.success() && self.is_dedicated() {
            let (status, output) =
                self.format_by(&self.controller_file("properties"), arguments)?;
            ensure!(status.success(), "format the controller: {status}\n{output}");
        }
        Ok(formatted)
    }

    fn format_by(&self, properties: &Path, arguments: &[&str]) -> Result<(ExitStatus, String)> {
        let mut command = match self.broker {
            Broker::Keld => {
                let mut command = Command::new(setup::keld_binary()?);
                command.args(["storage", "format"]);
                command
            }
            Broker::Kafka | Broker::OlderKafka => {
                let mut command = java(self.broker)?;
                command.args(["kafka.tools.StorageTool", "format"]);
                command
            }
        };
        let output = command.args(arguments).arg("-c").arg(properties).output()?;
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.push_str(&String::from_utf8_lossy(&output.stderr));
        Ok((output.status, text))
    }

    /// Starts the process and waits until it responds to ApiVersions. The node keeps its ports
    /// unless another process has taken one.
    pub fn start(&mut self) -> Result<()> {
        for _ in 0..PORT_ATTEMPTS {
            self.spawn()?;
            if self.has_started()? {
                return Ok(());
            }
        }
        bail!("{:?}: no free port in {PORT_ATTEMPTS} attempts", self.broker)
    }

    /// Waits until the spawned node responds, and returns `true`. If the node failed because
    /// another process took one of its ports, picks new ports and returns `false`, so that the
    /// caller can spawn it again.
    pub fn has_started(&mut self) -> Result<bool> {
        let Err(error) = self.wait_until_ready() else { return Ok(true) };
        self.kill();
        let output = self.output() + &self.controller_output();
        if !output.to_lowercase().contains("address already in use") {
            return Err(error.context(format!("{:?} said:\n{output}", self.broker)));
        }
        self.pick_ports()?;
        Ok(false)
    }

    /// Spawns the node's process without waiting until it is ready. Tests also use this when they
    /// expect the startup to fail.
    pub fn spawn(&mut self) -> Result<()> {
        if self.is_dedicated() && self.controller.is_none() {
            let command = self.start_command(&self.controller_file("properties"))?;
            self.controller = Some(spawn_logged(command, &self.controller_file("txt"))?);
        }
        let mut command = self.start_command(&self.properties_file())?;
        if let Some((program, arguments)) = self.options.launcher.split_first() {
            let mut launcher = Command::new(program);
            launcher.args(arguments).arg(command.get_program()).args(command.get_args());
            command = launcher;
        }
        if let Some(disk) = self.options.small_disk {
            command = disk.around(&command, &self.small_directory(), &self.volume())?;
        }
        if let Some(space) = &self.options.space {
            command = space.around(&command);
        }
        self.child = Some(spawn_logged(command, &self.output_file())?);
        Ok(())
    }

    fn start_command(&self, properties: &Path) -> Result<Command> {
        let (mut command, verb) = match self.broker {
            Broker::Keld => (Command::new(setup::keld_binary()?), "start"),
            Broker::Kafka | Broker::OlderKafka => (java(self.broker)?, "kafka.Kafka"),
        };
        command.arg(verb).arg(properties);
        Ok(command)
    }

    /// Whether the node's controller runs in a second process.
    pub fn is_dedicated(&self) -> bool {
        let sets_identity =
            |(name, _): &(String, String)| ["node.id", "process.roles"].contains(&name.as_str());
        self.options.layout.or_from_env() == Layout::Dedicated
            && self.options.member.is_none()
            && !self.options.properties.iter().any(sets_identity)
    }

    /// Waits until the broker has applied every change that its controller has made. A combined
    /// Keld node does so before it responds, so this returns at once for it.
    pub fn await_metadata(&self) {
        let applied_at = |address: String| {
            let request = ApiVersionsRequest {
                client_software_name: "testkit".into(),
                client_software_version: "1".into(),
                ..ApiVersionsRequest::default()
            };
            ask_at(&address, request, 3).map(|response| response.finalized_features_epoch)
        };
        // Kafka's controller reports only the offset of its last change of features there.
        let committed = || {
            let response = ask_at(&self.controller(), describe_metadata_quorum(), 0)?;
            let log = response.topics.first().and_then(|topic| topic.partitions.first());
            log.map(|it| it.high_watermark - 1).with_context(|| format!("{response:?}"))
        };
        let wanted = match self.broker() {
            Broker::Keld if self.controller.is_none() => return,
            Broker::Keld => eventually("the controller responds", || applied_at(self.controller())),
            Broker::Kafka | Broker::OlderKafka => eventually("the controller responds", committed),
        };
        eventually("the broker has the controller's metadata", || {
            let applied = applied_at(self.bootstrap())?;
            ensure!(applied >= wanted, "offset {applied} of {wanted}");
            Ok(())
        });
    }

    /// Waits for the process to exit on its own.
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        let child = self.child.as_mut().context("the node is not running")?;
        let status = eventually_within("the node exits", STOP_DEADLINE, || {
            child.try_wait().ok().flatten().ok_or("still running")
        });
        self.child = None;
        Ok(status)
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        let bootstrap = match self.options.member.as_ref().map(|member| member.roles) {
            Some(Roles::Controller) => self.controller(),
            _ => self.bootstrap(),
        };
        let child = self.child.as_mut().context("the node is not running")?;
        let controller = &mut self.controller;
        let ended = eventually_within("the node responds", START_DEADLINE, || {
            let mut processes = controller.iter_mut().chain([&mut *child]);
            if let Some(status) = processes.find_map(|process| process.try_wait().ok()?) {
                return Ok(Some(status));
            }
            Connection::open(&bootstrap).and_then(|mut open| open.answers()).map(|()| None)
        });
        match ended {
            Some(status) => bail!("the node exited during startup: {status}"),
            None => Ok(()),
        }
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self) -> Result<()> {
        self.signal(Signal::TERM)?;
        let status = self.wait_for_exit()?;
        // A JVM exits with status 143 on SIGTERM.
        ensure!(
            status.success() || status.code() == Some(143),
            "{:?} stopped with {status}:\n{}",
            self.broker,
            self.output()
        );
        match self.controller.take() {
            Some(controller) => {
                self.child = Some(controller);
                self.stop().with_context(|| self.controller_output())
            }
            None => Ok(()),
        }
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let child = self.child.as_ref().context("the node is not running")?;
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).context("no such pid")?;
        kill_process(pid, signal).context("signal the node")
    }

    /// Kills the process at once (`kill -9`); nothing is flushed.
    pub fn kill(&mut self) {
        for mut child in [self.child.take(), self.controller.take()].into_iter().flatten() {
            // Errors are expected if the process has already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Starts the implementation `broker` (Keld or Kafka) with this node's data directory, ports
    /// and properties. The current process must be stopped or killed first.
    pub fn taken_over_by(mut self, broker: Broker) -> Result<Self> {
        self.hand_over(broker)?;
        self.start()?;
        Ok(self)
    }

    /// Switches the node to the implementation `broker` (Keld or Kafka) from its next start,
    /// keeping its data, ports and properties.
    pub fn hand_over(&mut self, broker: Broker) -> Result<()> {
        ensure!(self.child.is_none(), "the node is still running");
        self.broker = broker;
        self.write_properties()
    }

    /// Removes every data directory. The process must be stopped.
    pub fn wipe(&self) -> Result<()> {
        ensure!(self.child.is_none(), "the node is still running");
        let of_controller = self.is_dedicated().then(|| self.controller_file("data"));
        for directory in self.log_dirs().into_iter().chain(of_controller) {
            fs::remove_dir_all(&directory)
                .with_context(|| format!("remove {}", directory.display()))?;
        }
        Ok(())
    }

    /// Sets [`NodeOptions::launcher`] for the next start.
    pub fn set_launcher(&mut self, launcher: Vec<String>) {
        self.options.launcher = launcher;
    }

    /// Adds a line to `server.properties` for the next start.
    pub fn set_property(&mut self, key: &str, value: &str) -> Result<()> {
        self.options.properties.push((key.to_owned(), value.to_owned()));
        self.write_properties()
    }

    /// `host:port` of the client listener.
    pub fn bootstrap(&self) -> String {
        format!("{}:{}", self.address(), self.port)
    }

    /// Port of the client listener.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Port of the controller's listener.
    pub fn controller_port(&self) -> u16 {
        self.controller_port
    }

    /// `host:port` of the controller's listener.
    pub fn controller(&self) -> String {
        format!("{}:{}", self.address(), self.controller_port)
    }

    fn address(&self) -> Ipv4Addr {
        self.options.member.as_ref().map_or(Ipv4Addr::LOCALHOST, |member| member.address)
    }

    /// Returns the implementation that the node runs: Keld or Apache Kafka.
    pub fn broker(&self) -> Broker {
        self.broker
    }

    /// The PID, if the node is running.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The node's temporary directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn log_dirs(&self) -> Vec<PathBuf> {
        let count = self.options.log_dirs.max(1);
        (0..count).map(|index| self.directory.path().join(format!("log{index}"))).collect()
    }

    /// The first data directory.
    pub fn log_dir(&self) -> PathBuf {
        self.directory.path().join("log0")
    }

    /// Returns the node's last data directory, which is the one on the size-limited volume if the
    /// node has such a volume.
    pub fn small_directory(&self) -> PathBuf {
        let last = self.options.log_dirs.max(1) - 1;
        self.directory.path().join(format!("log{last}"))
    }

    /// Whether the node has a [`SmallDisk`].
    pub fn has_small_disk(&self) -> bool {
        self.options.small_disk.is_some()
    }

    /// Puts the node's data on a [`SmallDisk`] from its next start, or back on the normal disk.
    pub fn set_small_disk(&mut self, disk: Option<SmallDisk>) {
        self.options.small_disk = disk;
    }

    fn volume(&self) -> PathBuf {
        self.directory.path().join("volume")
    }

    /// Translates a path in the node's mount namespace into one that other processes can open.
    pub fn seen_by_node(&self, path: &Path) -> Result<PathBuf> {
        let pid = self.pid().context("the node is not running")?;
        let within = path.strip_prefix("/").context("an absolute path")?;
        Ok(Path::new("/proc").join(pid.to_string()).join("root").join(within))
    }

    /// Frees space on the node's size-limited volume by deleting the file that was put there to
    /// fill it.
    pub fn free_space(&self) -> Result<()> {
        let filler = self.seen_by_node(&self.volume().join("filler"))?;
        fs::remove_file(&filler).with_context(|| format!("remove {}", filler.display()))
    }

    /// Path of `server.properties`.
    pub fn properties_file(&self) -> PathBuf {
        self.directory.path().join("server.properties")
    }

    fn output_file(&self) -> PathBuf {
        self.directory.path().join("output.txt")
    }

    /// The process's standard output and standard error.
    pub fn output(&self) -> String {
        fs::read_to_string(self.output_file()).unwrap_or_default()
    }

    /// Returns the path `controller.<extension>` in the node's directory. The dedicated controller
    /// uses `properties` for its configuration, `data` for its data directory and `txt` for its
    /// output.
    fn controller_file(&self, extension: &str) -> PathBuf {
        self.directory.path().join(format!("controller.{extension}"))
    }

    fn controller_output(&self) -> String {
        fs::read_to_string(self.controller_file("txt")).unwrap_or_default()
    }

    fn pick_ports(&mut self) -> Result<()> {
        [self.port, self.controller_port] = match &self.options.space {
            Some(_) => Namespace::PORTS,
            None => [free_port()?, free_port()?],
        };
        self.write_properties()
    }

    fn write_properties(&self) -> Result<()> {
        let directories: Vec<String> =
            self.log_dirs().iter().map(|path| path.display().to_string()).collect();
        let alone = Member::alone(self.port, self.controller_port);
        let member = self.options.member.as_ref().unwrap_or(&alone);
        let mut text = member.properties(self.port, self.controller_port);
        if let Some(listener) = &self.options.extra_listener {
            let extend = |line: &str| {
                let lists_listeners = line.contains("listeners=");
                if lists_listeners { format!("{line},{listener}\n") } else { format!("{line}\n") }
            };
            text = text.lines().map(extend).collect();
        }
        text += &format!(
            "inter.broker.listener.name=PLAINTEXT\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             offsets.topic.replication.factor=1\n\
             offsets.topic.num.partitions=10\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n\
             transaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\n\
             group.initial.rebalance.delay.ms=0\n\
             log.retention.ms=-1\n\
             log.dirs={}\n",
            directories.join(",")
        );
        if self.broker == Broker::Keld {
            text += "keld.http.listeners=127.0.0.1:0\n";
        }
        if self.is_dedicated() {
            let defaults = text.lines().filter_map(|line| line.split_once('='));
            let defaults = defaults.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let combined: Options = defaults.chain(self.options.properties.clone()).collect();
            let [broker, mut controller] =
                controller_layout::split(&combined, &self.controller_file("data"));
            controller.extend(self.options.controller_properties.clone());
            fs::write(self.controller_file("properties"), lines(controller))?;
            text = lines(broker);
        } else {
            text += &lines(self.options.properties.clone());
        }
        Ok(fs::write(self.properties_file(), text)?)
    }
}

fn lines(options: impl IntoIterator<Item = (String, String)>) -> String {
    options.into_iter().map(|(name, value)| name + "=" + &value + "\n").collect()
}

/// Spawns `command` with its standard output and standard error in the file `output`.
fn spawn_logged(mut command: Command, output: &Path) -> Result<Child> {
    let log = File::create(output)?;
    let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
    child.with_context(|| format!("start {}", command.get_program().display()))
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let output = self.output();
            let tail: Vec<&str> = output.lines().rev().take(40).collect();
            let tail: Vec<&str> = tail.into_iter().rev().collect();
            eprintln!("--- last lines of {:?}:\n{}", self.broker, tail.join("\n"));
        }
    }
}

/// A `java` command with the jars of the Kafka version that `broker` needs.
fn java(broker: Broker) -> Result<Command> {
    match broker {
        Broker::OlderKafka => Ok(crate::jvm::java(512, setup::older_server_jars()?.join("*"))),
        Broker::Keld | Broker::Kafka => crate::jvm::java_with_kafka(512, &[]),
    }
}
