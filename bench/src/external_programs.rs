//! Builds the command lines of the programs that the benchmarks use.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::child_process::{output_of, run_client};
use crate::node_properties::NodeIdentity;
use crate::system_under_test::Program;

/// An arbitrary valid cluster ID.
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// Debian's rsyslog. Its Kafka output is in the package `rsyslog-kafka`.
pub(crate) const RSYSLOG: &str = "/usr/sbin/rsyslogd";

/// The JVM options of Kafka's own scripts.
const JVM: [&str; 6] = [
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

/// The number of 1 KiB records in a batch just below 64 KiB.
const FILL_BATCH: u64 = 63;

/// The paths of the programs that the benchmarks run.
#[derive(Clone, Debug)]
pub(crate) struct Tools {
    /// The release binary of Keld.
    pub(crate) keld: PathBuf,
    /// An earlier binary of Keld.
    pub(crate) baseline: Option<PathBuf>,
    /// The directory of Apache Kafka's jars.
    pub(crate) kafka: PathBuf,
    /// The librdkafka client of `bench/client`.
    pub(crate) librdkafka: PathBuf,
    /// The servers' data directory, which must be on a real disk.
    pub(crate) scratch: PathBuf,
}

/// A command for a `keld` binary, to which the caller's profile and broker address do not apply.
pub(crate) fn keld_command(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("KELD_") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs `command` with a soft and a hard limit of `descriptors` open files, in the same process.
pub(crate) fn with_descriptor_limit(command: &Command, descriptors: u32) -> Command {
    let mut shell = keld_command(Path::new("sh"));
    shell.args(["-c", r#"ulimit -n "$0" && exec "$@""#, &descriptors.to_string()]);
    shell.arg(command.get_program()).args(command.get_args());
    shell
}

/// The version of rsyslog, if it is installed.
pub(crate) fn rsyslog_version() -> Option<String> {
    let output = Command::new(RSYSLOG).arg("-v").output().ok()?;
    String::from_utf8_lossy(&output.stdout).split_whitespace().nth(1).map(str::to_owned)
}

/// Fails with installation advice unless rsyslog can load its Kafka output.
pub(crate) fn check_rsyslog(scratch: &Path) -> anyhow::Result<()> {
    // A configuration without an action is invalid.
    let config = scratch.join("rsyslog-check.conf");
    std::fs::write(&config, r#"module(load="omkafka") action(type="omfile" file="/dev/null")"#)?;

    let mut command = Command::new(RSYSLOG);
    command.args(["-N1", "-f"]).arg(config);
    output_of(command).map(drop).context(
        "the scenario `logs` needs rsyslog with its Kafka output: \
         run `apt install rsyslog-kafka`, or name only other scenarios",
    )
}

/// A program of the newest PostgreSQL that Debian's packages have installed.
pub(crate) fn postgres_program(name: &str) -> anyhow::Result<PathBuf> {
    let releases = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let paths = releases.map(|release| release.path().join("bin").join(name));
    paths.filter(|path| path.is_file()).max().context(
        "the scenario `cdc` needs PostgreSQL's server: \
         run `apt install postgresql`, or name only other scenarios",
    )
}

impl Tools {
    /// Fails if a program is missing.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        for path in [&self.keld, &self.kafka, &self.aiven_plugin(), &self.librdkafka] {
            ensure!(path.exists(), "{} is missing: `cargo xtask bench` builds it", path.display());
        }
        ensure!(self.baseline.as_deref().is_none_or(Path::is_file), "--baseline is not a file");
        Ok(())
    }

    /// The directory of Aiven's tiered storage plug-in for Kafka.
    pub(crate) fn aiven_plugin(&self) -> PathBuf {
        self.kafka.with_file_name("aiven-plugin")
    }

    /// Kafka's version, from the name of the jar directory, such as `kafka-4.4.0`.
    pub(crate) fn kafka_version(&self) -> String {
        let name = self.kafka.file_name().unwrap_or_default().to_string_lossy();
        name.strip_prefix("kafka-").unwrap_or("of unknown version").to_owned()
    }

    /// Debezium's version, from the name of a jar.
    pub(crate) fn debezium_version(&self) -> Option<String> {
        std::fs::read_dir(self.kafka.with_file_name("debezium")).ok()?.find_map(|jar| {
            let name = jar.ok()?.file_name().into_string().ok()?;
            Some(name.strip_prefix("debezium-api-")?.strip_suffix(".jar")?.to_owned())
        })
    }

    /// The command of `connect-standalone.sh`, with Debezium on the class path.
    pub(crate) fn debezium(&self) -> anyhow::Result<Command> {
        let directories = ["kafka-connectors", "debezium"].map(|it| self.kafka.with_file_name(it));
        for path in &directories {
            ensure!(path.exists(), "{} is missing: run `cargo xtask bench cdc`", path.display());
        }

        let class_path = std::env::join_paths(directories.map(|path| path.join("*")))?;
        let mut command = Command::new("java");
        command.args(JVM).args(["-Xms256m", "-Xmx2g", "-cp"]).arg(class_path);
        command.arg("org.apache.kafka.connect.cli.ConnectStandalone");
        Ok(command)
    }

    pub(crate) fn baseline(&self) -> anyhow::Result<&Path> {
        self.baseline.as_deref().context("no --baseline")
    }

    /// Formats the log directory named in the `properties` file.
    pub(crate) fn format(&self, program: Program, properties: &Path) -> anyhow::Result<()> {
        let (mut command, tool) = match program {
            Program::Floor => return Ok(()),
            Program::Keld => (keld_command(&self.keld), "storage"),
            Program::Baseline => (keld_command(self.baseline()?), "storage"),
            Program::Kafka => {
                (self.java(&["-Xmx256m", "-XX:TieredStopAtLevel=1"]), "kafka.tools.StorageTool")
            }
        };
        command.args([tool, "format", "-t", CLUSTER_ID, "-c"]).arg(properties);
        output_of(command).map(drop)
    }

    /// The command that runs a broker. The floor reads no `properties`, and so needs `data`.
    pub(crate) fn serve(
        &self,
        program: Program,
        properties: &Path,
        data: &Path,
        identity: &NodeIdentity,
    ) -> anyhow::Result<Command> {
        let (mut command, verb) = match program {
            Program::Floor => {
                let mut command = Command::new(std::env::current_exe()?);
                command.args(["floor", "--port", &identity.address().port().to_string()]);
                command.arg("--directory").arg(data);
                return Ok(command);
            }
            Program::Keld => (keld_command(&self.keld), "start"),
            Program::Baseline => (keld_command(self.baseline()?), "start"),
            Program::Kafka => (self.java(&[&JVM[..], &identity.heap()].concat()), "kafka.Kafka"),
        };
        command.arg(verb).arg(properties);
        Ok(command)
    }

    /// A `java` command with Kafka's jars on the class path. The caller adds the main class.
    pub(crate) fn java(&self, options: &[&str]) -> Command {
        let mut command = Command::new("java");
        command.args(options).arg("-cp").arg(format!("{}/*", self.kafka.display()));
        command
    }

    /// The command of the raw driver. `keld-bench raw --help` lists the values of `kind`.
    pub(crate) fn raw(
        &self,
        kind: &str,
        address: SocketAddr,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["raw", kind, "--bootstrap", &address.to_string(), "--topic", topic]);
        Ok(command)
    }

    /// The command of the librdkafka client. `bench/client/src/main.rs` lists the values of `mode`.
    pub(crate) fn client(&self, mode: &str, address: SocketAddr, topic: &str) -> Command {
        let mut command = Command::new(&self.librdkafka);
        command.arg(mode).args(["--bootstrap", &address.to_string(), "--topic", topic]);
        command
    }

    /// Appends at least `records` records of 1 KiB to partition 0, and returns their number.
    pub(crate) fn fill(
        &self,
        address: SocketAddr,
        topic: &str,
        records: u64,
    ) -> anyhow::Result<u64> {
        let requests = records.div_ceil(FILL_BATCH);
        let mut producer = self.raw("produce", address, topic)?;
        producer.args(["--requests", &requests.to_string(), "--depth", "16"]);
        producer.args(["--records", &FILL_BATCH.to_string()]);
        run_client(producer)?;
        Ok(requests * FILL_BATCH)
    }
}
