//! Builds the command lines of the programs that the benchmarks use.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::node_properties::NodeIdentity;
use crate::system_under_test::{Program, Subject};

/// The paths of the programs that the benchmarks run, such as Keld, Kafka and the load clients.
#[derive(Clone, Debug)]
pub(crate) struct Tools {
    /// The release binary of Keld.
    pub(crate) keld: PathBuf,
    /// The directory of Apache Kafka's jars.
    pub(crate) kafka: PathBuf,
    /// The librdkafka client of `bench/client`.
    pub(crate) librdkafka: PathBuf,
    /// The servers' data directory, which must be on a real disk.
    pub(crate) scratch: PathBuf,
}

/// Parses the Kafka version from a jar directory's name, such as `kafka-4.4.0`.
pub(crate) fn version(jars: &Path) -> String {
    let name = jars.file_name().unwrap_or_default().to_string_lossy();
    name.strip_prefix("kafka-").unwrap_or("of unknown version").to_owned()
}

/// The JVM options of Kafka's own scripts, plus a pre-touched heap.
const JVM: [&str; 7] = [
    "-server",
    "-XX:+UseG1GC",
    "-XX:+AlwaysPreTouch",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

impl Tools {
    /// Returns the directory that holds a TLS certificate for the loopback address. The certificate
    /// is generated on first use.
    pub(crate) fn certificates(&self) -> anyhow::Result<PathBuf> {
        let folder = self.scratch.join("certificates");
        if !folder.join("node.pem").exists() {
            let mut command = Command::new(&self.keld);
            command.args(["cert", "--host", "127.0.0.1", "--dir"]).arg(&folder);
            crate::footprint_broker_process::complete(command)?;
        }
        Ok(folder)
    }

    /// Builds the command that formats the log directories listed in the `properties` file.
    pub(crate) fn format(
        &self,
        program: Program,
        properties: &Path,
        identity: &NodeIdentity,
    ) -> Option<Command> {
        let mut command = match program {
            Program::NullBroker => return None,
            Program::Keld | Program::KeldGuarded => {
                let mut command = Command::new(&self.keld);
                command.args(["storage", "format"]);
                command
            }
            Program::Kafka | Program::KafkaTuned => {
                let mut command = self.java(&["-Xmx256m", "-XX:TieredStopAtLevel=1"]);
                command.args(["kafka.tools.StorageTool", "format"]);
                command
            }
        };
        command.args(["-t", identity.cluster_id(), "-c"]).arg(properties);
        Some(command)
    }

    /// Builds the command that starts a broker process for the benchmarks.
    pub(crate) fn serve(
        &self,
        program: Program,
        properties: &Path,
        identity: &NodeIdentity,
    ) -> anyhow::Result<Command> {
        Ok(match program {
            Program::NullBroker => {
                let mut command = self.own("null-broker")?;
                command.arg(identity.address().to_string());
                command
            }
            Program::Keld | Program::KeldGuarded => {
                let mut command = Command::new(&self.keld);
                command.arg("start").arg(properties);
                command
            }
            Program::Kafka | Program::KafkaTuned => {
                let heap = identity.heap();
                let (least, most) = (format!("-Xms{heap}"), format!("-Xmx{heap}"));
                let options: Vec<&str> = JVM.into_iter().chain([&*least, &*most]).collect();
                let mut command = self.java(&options);
                command.arg("kafka.Kafka").arg(properties);
                command
            }
        })
    }

    /// Builds a `java` command with Kafka's jars on the class path. The caller adds the main class.
    pub(crate) fn java(&self, options: &[&str]) -> Command {
        let mut command = Command::new("java");
        command.args(options).arg("-cp").arg(format!("{}/*", self.kafka.display()));
        command
    }

    /// Builds the command that runs MirrorMaker 2 with the options of Kafka's own script. The
    /// caller adds the config file.
    pub(crate) fn mirror_maker(&self) -> anyhow::Result<Command> {
        let jars = self.kafka.with_file_name("kafka-connectors");
        let is_there = jars.join("connect-mirror-4.3.1.jar").is_file();
        ensure!(is_there, "no MirrorMaker in {}: `cargo xtask bench` installs it", jars.display());
        let mut command = Command::new("java");
        command.args(["-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]);
        command.args(["-XX:InitiatingHeapOccupancyPercent=35", "-Xms256M", "-Xmx2G", "-cp"]);
        command.arg(format!("{}/*", jars.display()));
        command.arg("org.apache.kafka.connect.mirror.MirrorMaker");
        Ok(command)
    }

    /// Builds the command that runs a standalone Kafka Connect worker with the Debezium connector
    /// in the directory `jars`. The caller adds the two config files.
    pub(crate) fn debezium(&self, jars: &str) -> anyhow::Result<Command> {
        let [worker, connector] =
            ["kafka-connectors", jars].map(|name| self.kafka.with_file_name(name));
        let is_there = worker.is_dir() && connector.is_dir();
        ensure!(
            is_there,
            "no Debezium in {}: `cargo xtask bench` installs it",
            connector.display()
        );
        let mut command = Command::new("java");
        command.args(["-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]);
        command.args(["-XX:InitiatingHeapOccupancyPercent=35", "-Xms256M", "-Xmx2G", "-cp"]);
        command.arg(format!("{}/*:{}/*", worker.display(), connector.display()));
        command.arg("org.apache.kafka.connect.cli.ConnectStandalone");
        Ok(command)
    }

    /// Builds a command that runs the subcommand `verb` of this benchmark executable.
    pub(crate) fn own(&self, verb: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(verb);
        Ok(command)
    }

    /// Builds the command that runs the stream processing benchmark with `keld-streams` or Kafka
    /// Streams. The caller adds the arguments defined in the `streams` module. The Kafka Streams
    /// jars and the compiled `StreamsLoad` class are in directories next to Kafka's jars.
    pub(crate) fn streams(&self, subject: Subject) -> anyhow::Result<Command> {
        if subject == Subject::KeldStreams {
            return self.own("streams");
        }
        let place = |name: &str| self.kafka.with_file_name(name).display().to_string();
        let jars = [format!("{}/*", self.kafka.display()), place("kafka-programs") + "/*"];
        let mut command = Command::new("java");
        command.args(["-Xmx512m", "-cp"]).arg(format!("{}:{}", place("programs"), jars.join(":")));
        command.arg("StreamsLoad");
        Ok(command)
    }

    /// Builds the command that runs the raw protocol client. `kind` is one of the workloads that
    /// `keld-bench raw --help` lists.
    pub(crate) fn raw(
        &self,
        kind: &str,
        address: SocketAddr,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let mut command = self.own("raw")?;
        command.args([kind, "--bootstrap", &address.to_string(), "--topic", topic]);
        Ok(command)
    }

    /// Builds the command that runs the librdkafka benchmark client. `mode` selects the workload,
    /// such as `produce`, `consume` or `latency`. The other arguments are defined in
    /// `bench/client/src/main.rs`.
    pub(crate) fn client(&self, mode: &str, address: SocketAddr, topic: &str) -> Command {
        let mut command = Command::new(&self.librdkafka);
        command.arg(mode).args(["--bootstrap", &address.to_string(), "--topic", topic]);
        command
    }
}
