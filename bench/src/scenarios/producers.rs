//! Workloads and metric lists shared by the produce scenarios.

use std::net::SocketAddr;
use std::process::Command;

use crate::arena::Arena;
use crate::metric::Figures;
use crate::subject::Subject;

/// The metrics in produce tables.
pub(crate) const METRICS: &[&str] =
    &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "client_s_gb", "rss_mb"];

/// The metrics in raw driver tables.
pub(crate) const RAW_METRICS: &[&str] =
    &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "p50_ms", "p99_ms", "client_s_gb"];

/// The metrics in small request tables.
pub(crate) const REQUEST_METRICS: &[&str] =
    &["requests_s", "cpu_us_request", "p50_ms", "p99_ms", "p999_ms"];

/// A librdkafka produce workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Librdkafka {
    pub(crate) partitions: u32,
    pub(crate) records: u64,
    pub(crate) size: u64,
    pub(crate) properties: &'static [(&'static str, &'static str)],
    /// Extra client arguments.
    pub(crate) arguments: &'static [&'static str],
}

impl Librdkafka {
    /// Runs the workload on a fresh topic.
    pub(crate) fn run(self, arena: &mut Arena, subject: Subject) -> anyhow::Result<Figures> {
        let topic = arena.fresh_topic(subject, self.partitions, &[])?;
        let client = self.command(arena, subject, &topic)?;
        arena.measure(subject, client)
    }

    /// The client command for an existing topic.
    pub(crate) fn command(
        self,
        arena: &mut Arena,
        subject: Subject,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let address = arena.address(subject)?;
        let mut client = arena.tools().client("produce", address, topic);
        client.args(["--partitions", &self.partitions.to_string()]);
        client.args(["--records", &self.records.to_string(), "--size", &self.size.to_string()]);
        client.args(self.arguments);
        for (key, value) in self.properties {
            client.args(["-X", &format!("{key}={value}")]);
        }
        Ok(client)
    }

    /// The total size of the record values.
    pub(crate) fn bytes(self) -> u64 {
        self.records * self.size
    }
}

/// Kafka's `ProducerPerformance`, writing 1 KiB records to a fresh single-partition topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Java {
    /// The first third is JIT warm-up and is excluded from the rate.
    pub(crate) records: u64,
}

impl Java {
    /// A script that converts the tool's summary line into JSON metrics.
    const FIGURES: &str = r#"set -o pipefail; "$@" | awk -v n="$0" '/steady state records sent/ {
        printf "{\"records\":%.0f,\"bytes\":%.0f,\"mb_s\":%f}\n", n, n * 1024, $6 * 1024 / 1e6 }'"#;

    pub(crate) fn run(
        self,
        arena: &mut Arena,
        subject: Subject,
        address: SocketAddr,
        properties: &[String],
    ) -> anyhow::Result<Figures> {
        let topic = arena.fresh_topic(subject, 1, &[])?;
        // Without a payload file, the tool would generate every byte randomly.
        let payload = arena.tools().scratch.join("payload");
        std::fs::write(&payload, "x".repeat(1024))?;
        let java = arena.tools().java(&["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"]);
        let (records, first) = (self.records.to_string(), (self.records / 3).to_string());
        let mut client = Command::new("bash");
        client.args(["-c", Self::FIGURES, &records]).arg(java.get_program()).args(java.get_args());
        client.args(["org.apache.kafka.tools.ProducerPerformance", "--topic", &topic]);
        client.args(["--num-records", &records, "--warmup-records", &first, "--throughput", "-1"]);
        client.arg("--payload-file").arg(payload);
        client.args(["--command-property", &format!("bootstrap.servers={address}")]);
        client.args(properties);
        arena.measure(subject, client)
    }

    /// The total size of the record values.
    pub(crate) fn bytes(self) -> u64 {
        self.records * 1024
    }
}

/// A raw driver workload of pre-encoded batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw {
    pub(crate) partitions: u32,
    /// The maximum number of requests.
    pub(crate) requests: u64,
    /// Stops sending after this many seconds. 0 means no time limit.
    pub(crate) seconds: u64,
    /// Records per batch. Each request has one batch.
    pub(crate) records: u64,
    pub(crate) size: u64,
    pub(crate) connections: u64,
    pub(crate) depth: u64,
    /// 1, or -1 for all.
    pub(crate) acks: i16,
}

impl Raw {
    /// Runs the workload on a fresh topic.
    pub(crate) fn run(self, arena: &mut Arena, subject: Subject) -> anyhow::Result<Figures> {
        let topic = arena.fresh_topic(subject, self.partitions, &[])?;
        let client = self.command(arena, subject, &topic)?;
        arena.measure(subject, client)
    }

    /// The driver command for an existing topic.
    pub(crate) fn command(
        self,
        arena: &mut Arena,
        subject: Subject,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let address = arena.address(subject)?;
        let mut client = arena.tools().own("raw")?;
        client.args(["produce", "--bootstrap", &address.to_string(), "--topic", topic]);
        for (flag, number) in [
            ("--partitions", u64::from(self.partitions)),
            ("--requests", self.requests),
            ("--records", self.records),
            ("--record-size", self.size),
            ("--connections", self.connections),
            ("--depth", self.depth),
        ] {
            client.args([flag, &number.to_string()]);
        }
        client.args(["--acks", &self.acks.to_string()]);
        if self.seconds > 0 {
            client.args(["--seconds", &self.seconds.to_string()]);
        }
        Ok(client)
    }

    /// The maximum total size of the record values.
    pub(crate) fn bytes(self) -> u64 {
        self.requests * self.records * self.size
    }
}
