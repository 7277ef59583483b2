//! A single node with its own object store, for the tiered storage benchmarks.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use tempfile::TempDir;

use super::aiven_plugin::aiven_options;
use super::mock_s3::MockS3;
use crate::external_programs::Tools;
use crate::metric::Metrics;
use crate::raw_driver::Client;
use crate::scenarios::support::{BATCH, segments};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::{Program, Subject};
use crate::testbed::run_client;
use crate::topic_admin::Admin;

/// The topic configs that enable tiered storage and keep only the active segment on the local disk.
pub(super) const TIERED: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.bytes", "1")];

/// The broker options that make Kafka and Keld upload segments to tiered storage, and delete the
/// local copies, without delay.
const PROMPT: [(&str, &str); 7] = [
    ("remote.log.manager.task.interval.ms", "100"),
    ("log.retention.check.interval.ms", "200"),
    ("log.initial.task.delay.ms", "0"),
    ("log.segment.delete.delay.ms", "0"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("rlmm.config.remote.log.metadata.topic.replication.factor", "1"),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
];

const TIMEOUT: Duration = Duration::from_mins(3);

pub(super) struct TieredNode {
    pub(super) server: Server,
    subject: Subject,
    tools: Tools,
    options: Vec<(String, String)>,
    _store: TempDir,
}

impl TieredNode {
    /// Starts a node whose tiered storage is a local directory: Keld, or Kafka with Aiven's tiered
    /// storage plugin. Both have a disk cache of 1 GiB.
    pub(super) fn on_directory(
        tools: &Tools,
        subject: Subject,
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir_in(&tools.scratch)?;
        let [root, cache] = ["objects", "cache"].map(|name| directory.path().join(name));
        let mut store = vec![("keld.remote.location", root.display().to_string())];
        if subject.program() == Program::Kafka {
            let plugin = tools.kafka.with_file_name("aiven-plugin");
            ensure!(plugin.is_dir(), "no {}: `cargo xtask bench` installs it", plugin.display());
            fs::create_dir(&root)?;
            fs::create_dir(&cache)?;
            store = aiven_options(&plugin, &root);
            let class = "io.aiven.kafka.tieredstorage.fetch.cache.DiskChunkCache";
            store.extend([
                ("rsm.config.fetch.chunk.cache.class", class.to_owned()),
                ("rsm.config.fetch.chunk.cache.path", cache.display().to_string()),
                ("rsm.config.fetch.chunk.cache.size", (1 << 30).to_string()),
                ("rsm.config.fetch.chunk.cache.prefetch.max.size", (16 << 20).to_string()),
            ]);
        }
        Self::start(tools, subject, directory, &store, options)
    }

    /// Starts Keld on a mock S3 server, which runs in this process.
    pub(super) fn on_mock(
        tools: &Tools,
        options: &[(&str, &str)],
    ) -> anyhow::Result<(Self, MockS3)> {
        let directory = tempfile::tempdir_in(&tools.scratch)?;
        let store = MockS3::start(directory.path())?;
        Ok((Self::start(tools, super::KELD, directory, &store.options(), options)?, store))
    }

    /// Starts Keld without tiered storage.
    pub(super) fn without_store(tools: &Tools, options: &[(&str, &str)]) -> anyhow::Result<Self> {
        Self::start(tools, super::KELD, tempfile::tempdir_in(&tools.scratch)?, &[], options)
    }

    fn start(
        tools: &Tools,
        subject: Subject,
        directory: TempDir,
        store: &[(&str, String)],
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let prompt = PROMPT.iter().filter(|_| !store.is_empty()).copied();
        let store = store.iter().map(|(name, value)| (*name, value.as_str()));
        let all: Vec<(&str, &str)> = store.chain(prompt).chain(options.iter().copied()).collect();
        Ok(Self {
            server: Server::start(subject.program(), tools, &all)?,
            subject,
            tools: tools.clone(),
            options: all.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            _store: directory,
        })
    }

    /// The broker options of this node, so that a second broker can be started with the same ones.
    pub(super) fn options(&self) -> Vec<(&str, &str)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }

    pub(super) fn client(&self) -> anyhow::Result<Client> {
        Client::connect(self.server.address())
    }

    pub(super) fn raw(&self, kind: &str, topic: &str) -> anyhow::Result<Command> {
        self.tools.raw(kind, self.server.address(), topic)
    }

    /// Runs a command of `keld` against the node, and returns its standard output.
    pub(super) fn keld(&self, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
        let mut command = Command::new(&self.tools.keld);
        let output =
            command.args(arguments).arg("-b").arg(self.server.address().to_string()).output()?;
        ensure!(
            output.status.success(),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(output.stdout)
    }

    /// The number of remote segments of partition 0, or `None` while it is unknown.
    pub(super) fn remote_segments(&self, topic: &str) -> Option<i64> {
        let output = self.keld(&["topic", "describe", topic, "-o", "json"]).ok()?;
        serde_json::from_slice::<Value>(&output).ok()?[0]["tiering"]["remote_segments"].as_i64()
    }

    pub(super) fn create(&self, topic: &str, options: &[(&str, &str)]) -> anyhow::Result<()> {
        let options = [self.subject.topic_options(), options].concat();
        Admin::connect(self.server.address())?.create_topic(topic, 1, 1, &options)?;
        self.client()?.wait_until_served(topic, 1, TIMEOUT)
    }

    pub(super) fn create_tiered(&self, topic: &str, segment_bytes: u64) -> anyhow::Result<()> {
        self.create(topic, &[TIERED[0], TIERED[1], ("segment.bytes", &segment_bytes.to_string())])
    }

    /// Appends `bytes` of 1 KiB records.
    pub(super) fn fill(&self, topic: &str, bytes: u64) -> anyhow::Result<()> {
        let mut producer = self.raw("produce", topic)?;
        producer.args(["--requests", &bytes.div_ceil(BATCH * 1024).to_string()]);
        producer.args(["--records", &BATCH.to_string(), "--depth", "5"]);
        let log =
            || format!("cannot fill {topic}; the broker logged: {}", self.server.output_tail());
        ensure!(run_client(producer).with_context(log)?.get("errors") == Some(&0.0), log());
        Ok(())
    }

    /// Appends records like [`Self::fill`], and waits until all segments but the active one exist
    /// only in the object store. It waits for the uploads after each GiB, which bounds local disk
    /// use.
    pub(super) fn fill_and_tier(&self, topic: &str, mut bytes: u64) -> anyhow::Result<()> {
        while bytes > 0 {
            let step = bytes.min(1 << 30);
            self.fill(topic, step)?;
            bytes -= step;
            let local = || segments(&self.server.data_directory(), topic, 0);
            wait_until("the segments are uploaded", || Ok(local()?.len() == 1))?;
        }
        Ok(())
    }

    /// Reads the whole tiered topic in fetches of 1 MiB, and returns the client's metrics.
    pub(super) fn read_remote(&self, topic: &str) -> anyhow::Result<Metrics> {
        let end = self.client()?.ends(topic, 1)?.and_then(|ends| ends.first().copied());
        let metrics = run_client(self.raw("fetch", topic)?)?;
        let read = metrics.get("records").map(|records| *records as i64);
        ensure!(read == end, "read {read:?} of {end:?} records: {metrics:?}");
        Ok(metrics)
    }
}

pub(super) fn wait_until(
    what: &str,
    mut is_done: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let began = now();
    while !is_done()? {
        ensure!(began.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");
        pause(Duration::from_millis(10));
    }
    Ok(())
}
