//! One node on an emulated cloud volume, where disk waits, IOPS and bandwidth are the costs.

use std::fs;
use std::process::Command;

use anyhow::Context;

use crate::child_process::{Background, run_client};
use crate::cloud_volume::CloudVolume;
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::metric::{
    MB_S, Metric, Metrics, P99, REQUESTS_S, SCHEDULED_P50, SCHEDULED_P99, WRITES_PER_MB, derive,
};
use crate::page_cache;
use crate::scenario::{Case, Run, Scenario};
use crate::setup::{Plan, Setup};
use crate::system_under_test::{Program, Subject};
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "cloud",
    subjects: &[Subject::Kafka, Subject::KafkaFsync, Subject::KeldFsync, Subject::KeldReplicated],
    cases: &[
        case("1 KiB records, 64 connections", &[REQUESTS_S, P99], 8.0, |testbed, subject| {
            let producer = producer(testbed, subject, 64, 6, "--connections 64")?;
            measure(testbed, subject, producer, Vec::new())
        }),
        case("16 KiB batches, 24 connections", &[MB_S, P99], 25.0, |testbed, subject| {
            // At most 2 GiB, because a broker that does not sync fills the page cache at any rate.
            let requests = testbed.plan().amount(1 << 17);
            let load = format!("--connections 24 --records 16 --requests {requests}");
            let producer = producer(testbed, subject, 12, 20, &load)?;
            measure(testbed, subject, producer, Vec::new())
        }),
        case(
            "2,000 partitions, 5 MB/s",
            &[SCHEDULED_P50, SCHEDULED_P99, WRITES_PER_MB, MB_S],
            80.0,
            |testbed, subject| {
                let partitions = testbed.plan().amount(2_000);
                let load = "--connections 8 --depth 16 --rate 2000 --record-size 2500";
                let producer = producer(testbed, subject, partitions, 60, load)?;
                measure(testbed, subject, producer, Vec::new())
            },
        ),
        case(
            "200 records/s beside four cold readers",
            &[SCHEDULED_P50, SCHEDULED_P99],
            15.0,
            beside_cold_readers,
        ),
    ],
    is_soak: false,
};

const SETUP: Setup = Setup { name: "one node on a cloud volume", seconds: 20.0, start };

/// The 1 KiB records of each cold reader. Together they outlast the producer.
const BACKLOG_RECORDS: u64 = 250_000;

const fn case(name: &'static str, metrics: &'static [Metric], seconds: f64, run: Run) -> Case {
    let setup = Some(&SETUP);
    Case { name, extra_subjects: &[], metrics, headlines: 0, jit_seconds: 45, setup, seconds, run }
}

fn start(program: Program, tools: &Tools, _: Plan) -> anyhow::Result<Cluster> {
    let volume = CloudVolume::mount(&tools.scratch)?;
    let tools = Tools { scratch: volume.path(), ..tools.clone() };
    let mut cluster = Cluster::start(program, &tools, 1, |_| Ok(()))?;
    cluster.volume = Some(volume);
    Ok(cluster)
}

/// The raw driver's command with the flags in `load`, for a new topic whose files all exist.
fn producer(
    testbed: &mut Testbed,
    subject: Subject,
    partitions: u64,
    seconds: u64,
    load: &str,
) -> anyhow::Result<Command> {
    let topic = testbed.fresh_topic(subject, usize::try_from(partitions)?, &[])?;
    let count = partitions.to_string();
    // A partition uses Keld's journal from its third sync on.
    for _ in 0..3 {
        let mut driver = testbed.raw(subject, "produce", &topic)?;
        driver.args(["--partitions", &count, "--requests", &count, "--depth", "64"]);
        run_client(driver)?;
    }

    let mut driver = testbed.raw(subject, "produce", &topic)?;
    driver.args(["--partitions", &count]).args(load.split(' '));
    driver.args(["--seconds", &testbed.plan().seconds(seconds).to_string()]);
    Ok(driver)
}

fn beside_cold_readers(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let mut readers = Vec::new();
    for _ in 0..4 {
        let topic = testbed.fresh_topic(subject, 1, &[])?;
        let address = testbed.cluster(subject)?.address();
        testbed.tools().fill(address, &topic, testbed.plan().amount(BACKLOG_RECORDS))?;
        evict(testbed.cluster(subject)?, &topic)?;
        readers.push(testbed.raw(subject, "fetch", &topic)?);
    }

    let producer = producer(testbed, subject, 1, 6, "--rate 200 --depth 16")?;
    measure(testbed, subject, producer, readers)
}

fn evict(cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
    cluster.volume.as_ref().context("no volume")?.sync()?;
    for entry in fs::read_dir(cluster.first().data_directory().join(format!("{topic}-0")))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            page_cache::evict(&path)?;
        }
    }
    Ok(())
}

fn measure(
    testbed: &mut Testbed,
    subject: Subject,
    producer: Command,
    readers: Vec<Command>,
) -> anyhow::Result<Metrics> {
    let cluster = &*testbed.cluster(subject)?;
    let before = cluster.cpu()?;
    let (mut metrics, writes) = cluster.volume.as_ref().context("no volume")?.limited(|| {
        let mut readers: Vec<_> =
            readers.into_iter().map(Background::client).collect::<anyhow::Result<_>>()?;
        let metrics = run_client(producer).map_err(|error| cluster.with_output(&error))?;
        readers.iter_mut().try_for_each(Background::check)?;
        Ok(metrics)
    })?;

    derive(&mut metrics, (cluster.cpu()? - before).total());
    let megabytes = metrics.get("bytes").context("no byte count")? / 1e6;
    WRITES_PER_MB.set(&mut metrics, f64::from(u32::try_from(writes)?) / megabytes);
    Ok(metrics)
}
