//! A cold read from the object store: Keld against Kafka with Aiven's tiered storage plug-in.

#[expect(unreachable_pub, reason = "the tests share it")]
#[path = "../../../crates/testing/testkit/src/aiven_plugin.rs"]
mod aiven_plugin;

use std::fs;

use anyhow::ensure;

pub(super) use self::aiven_plugin::aiven_options;
use crate::child_process::run_client;
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::metric::{CPU_PER_GB, MB_S, Metrics};
use crate::scenario::{Case, Scenario};
use crate::server_process::Server;
use crate::setup::{Plan, Setup};
use crate::system_under_test::{Program, Subject};
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "tiering",
    subjects: &[Subject::KeldFsync, Subject::Kafka],
    cases: &[Case {
        name: "cold read",
        extra_subjects: &[],
        metrics: &[MB_S, CPU_PER_GB],
        headlines: 0,
        jit_seconds: 0,
        setup: Some(&Setup { name: "tiered storage", seconds: 60.0, start }),
        seconds: 14.0,
        run,
    }],
    is_soak: false,
};

/// 512 MiB of values. They fill a little more than eight segments, so about 1 % stay local.
const RECORDS: u64 = 512 * 1024;

/// The records that are uploaded and read before the first run, while the JVM compiles.
const WARM_UP_RECORDS: u64 = 1024 * 1024;

/// The topic configs that keep only the active segment on the local disk.
const TIERED: [(&str, &str); 3] = [
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "1"),
    ("segment.bytes", "67108864"),
];

/// The broker options with which one node uploads segments and deletes their local copies at once.
const PROMPT_UPLOADS: [(&str, &str); 5] = [
    ("remote.log.manager.task.interval.ms", "250"),
    ("log.retention.check.interval.ms", "250"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("rlmm.config.remote.log.metadata.topic.replication.factor", "1"),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
];

fn start(program: Program, tools: &Tools, plan: Plan) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(program, tools, 1, |server| configure(server, program, tools))?;

    let topic = "warm-up";
    cluster.create_topic(topic, &cluster.on_all_nodes(1), &TIERED)?;
    fill_and_upload(&cluster, tools, topic, plan.amount(WARM_UP_RECORDS))?;
    run_client(tools.raw("fetch", cluster.address(), topic)?)?;
    cluster.delete_topic(topic)?;
    Ok(cluster)
}

/// Gives a node a directory as its object store. Kafka gets the disk cache that Keld has by default.
fn configure(server: &Server, program: Program, tools: &Tools) -> anyhow::Result<()> {
    let [objects, cache] = ["objects", "cache"].map(|name| server.directory().join(name));
    let mut options = vec![("keld.remote.location", objects.display().to_string())];
    if program == Program::Kafka {
        fs::create_dir(&objects)?;
        fs::create_dir(&cache)?;
        options = aiven_options(&tools.aiven_plugin(), &objects);
        let class = "io.aiven.kafka.tieredstorage.fetch.cache.DiskChunkCache";
        options.extend([
            ("rsm.config.fetch.chunk.cache.class", class.to_owned()),
            ("rsm.config.fetch.chunk.cache.path", cache.display().to_string()),
            ("rsm.config.fetch.chunk.cache.size", (1 << 30).to_string()),
            ("rsm.config.fetch.chunk.cache.prefetch.max.size", (16 << 20).to_string()),
        ]);
    }
    options.iter().try_for_each(|(key, value)| server.configure(key, value))?;
    PROMPT_UPLOADS.iter().try_for_each(|(key, value)| server.configure(key, value))
}

/// Reads a new topic, so that no cache of the broker has any part of it.
fn run(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &TIERED)?;
    let (tools, plan) = (testbed.tools().clone(), testbed.plan());
    let cluster = testbed.cluster(subject)?;
    let records = fill_and_upload(cluster, &tools, &topic, plan.amount(RECORDS))?;
    rustix::fs::sync();
    cluster.settle()?;

    let consumer = testbed.raw(subject, "fetch", &topic)?;
    let metrics = testbed.measure(subject, consumer)?;
    ensure!(
        metrics.get("records") == Some(&(records as f64)),
        "not {records} records: {metrics:?}"
    );
    Ok(metrics)
}

/// Appends at least `records` records, and waits until only the active segment is local. Returns
/// their number.
fn fill_and_upload(
    cluster: &Cluster,
    tools: &Tools,
    topic: &str,
    records: u64,
) -> anyhow::Result<u64> {
    let records = tools.fill(cluster.address(), topic, records)?;
    let partition = cluster.first().data_directory().join(format!("{topic}-0"));
    cluster.wait_until("the segments to be uploaded", || {
        let paths = fs::read_dir(&partition)?.flatten().map(|entry| entry.path());
        let segments = paths.filter(|path| path.extension().is_some_and(|it| it == "log"));
        Ok(segments.count() == 1)
    })?;
    Ok(records)
}
