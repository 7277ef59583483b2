//! Workloads and metric lists shared by the produce scenarios.

use std::net::SocketAddr;
use std::process::Command;

use crate::metric::Metrics;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The keys of the metrics that the result tables of producer benchmarks show.
pub(crate) const METRICS: &[&str] =
    &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "client_s_gb", "rss_mb"];

/// The keys of the metrics that result tables show for workloads of the raw protocol client.
pub(crate) const RAW_METRICS: &[&str] =
    &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "p50_ms", "p99_ms", "client_s_gb"];

/// The keys of the metrics that result tables show for workloads of small requests.
pub(crate) const REQUEST_METRICS: &[&str] =
    &["requests_s", "cpu_us_request", "p50_ms", "p99_ms", "p999_ms"];

/// A librdkafka produce workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Librdkafka {
    pub(crate) partitions: u32,
    pub(crate) records: u64,
    pub(crate) size: u64,
    pub(crate) properties: &'static [(&'static str, &'static str)],
    /// Additional command-line arguments for the librdkafka benchmark client.
    pub(crate) arguments: &'static [&'static str],
}

impl Librdkafka {
    /// Runs the workload on a fresh topic.
    pub(crate) fn run(self, testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
        let topic = testbed.fresh_topic(subject, self.partitions, &[])?;
        let client = self.command(testbed, subject, &topic)?;
        testbed.measure(subject, client)
    }

    /// Builds the command line that runs this librdkafka workload against an existing topic.
    pub(crate) fn command(
        self,
        testbed: &mut Testbed,
        subject: Subject,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let address = testbed.address(subject)?;
        let mut client = testbed.tools().client("produce", address, topic);
        client.args(["--partitions", &self.partitions.to_string()]);
        client.args(["--records", &self.records.to_string(), "--size", &self.size.to_string()]);
        client.args(self.arguments);
        for (key, value) in self.properties {
            client.args(["-X", &format!("{key}={value}")]);
        }
        Ok(client)
    }

    /// The total size of the record values that this workload produces, in bytes.
    pub(crate) fn bytes(self) -> u64 {
        self.records * self.size
    }
}

/// Kafka's `ProducerPerformance`, writing 1 KiB records to a fresh single-partition topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Java {
    /// The number of records to produce. The first third serves as JIT warm-up and is excluded from
    /// the measured rate.
    pub(crate) records: u64,
}

impl Java {
    /// A shell script that converts the summary line of Kafka's `ProducerPerformance` into JSON
    /// metrics.
    const FIGURES: &str = r#"set -o pipefail; "$@" | awk -v n="$0" '/steady state records sent/ {
        printf "{\"records\":%.0f,\"bytes\":%.0f,\"mb_s\":%f}\n", n, n * 1024, $6 * 1024 / 1e6 }'"#;

    pub(crate) fn run(
        self,
        testbed: &mut Testbed,
        subject: Subject,
        address: SocketAddr,
        properties: &[String],
    ) -> anyhow::Result<Metrics> {
        let topic = testbed.fresh_topic(subject, 1, &[])?;
        // Without a payload file, the tool would generate every byte randomly.
        let payload = testbed.tools().scratch.join("payload");
        std::fs::write(&payload, "x".repeat(1024))?;
        let java = testbed.tools().java(&["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"]);
        let (records, first) = (self.records.to_string(), (self.records / 3).to_string());
        let mut client = Command::new("bash");
        client.args(["-c", Self::FIGURES, &records]).arg(java.get_program()).args(java.get_args());
        client.args(["org.apache.kafka.tools.ProducerPerformance", "--topic", &topic]);
        client.args(["--num-records", &records, "--warmup-records", &first, "--throughput", "-1"]);
        client.arg("--payload-file").arg(payload);
        client.args(["--command-property", &format!("bootstrap.servers={address}")]);
        client.args(properties);
        testbed.measure(subject, client)
    }

    /// The total size of the record values that this workload produces, in bytes.
    pub(crate) fn bytes(self) -> u64 {
        self.records * 1024
    }
}

/// A produce workload for the raw protocol client, which sends pre-encoded batches without a Kafka
/// client library.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw {
    pub(crate) partitions: u32,
    /// The maximum number of Produce requests that the workload sends.
    pub(crate) requests: u64,
    /// Stops sending after this many seconds. 0 means no time limit.
    pub(crate) seconds: u64,
    /// Records per batch. Each request has one batch.
    pub(crate) records: u64,
    pub(crate) size: u64,
    pub(crate) connections: u64,
    pub(crate) depth: u64,
    /// The `acks` value of the Produce requests: 1, or -1 for all.
    pub(crate) acks: i16,
}

impl Raw {
    /// Runs the workload on a fresh topic.
    pub(crate) fn run(self, testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
        let topic = testbed.fresh_topic(subject, self.partitions, &[])?;
        let client = self.command(testbed, subject, &topic)?;
        testbed.measure(subject, client)
    }

    /// Builds the command line that runs this workload with the raw protocol client against an
    /// existing topic.
    pub(crate) fn command(
        self,
        testbed: &mut Testbed,
        subject: Subject,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let address = testbed.address(subject)?;
        let mut client = testbed.tools().own("raw")?;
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

    /// The maximum total size of the record values that this workload produces, in bytes.
    pub(crate) fn bytes(self) -> u64 {
        self.requests * self.records * self.size
    }
}
