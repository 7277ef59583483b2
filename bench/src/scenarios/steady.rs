//! Three nodes and three replicas at fixed rates, as a production cluster runs.

use std::time::Duration;

use anyhow::{Context, ensure};

use crate::child_process::{Background, run_client};
use crate::clock::{now, pause};
use crate::cluster::Cluster;
use crate::fixed_rate_producer::FixedRateProducer;
use crate::metric::{
    COPY_RATE, CPU_CORES, LOST, Metric, Metrics, P50, P99, P99_BEFORE, P99_DURING, P99_GROWTH,
    SWITCHES_S,
};
use crate::procfs::ThreadCounters;
use crate::raw_driver::Placement;
use crate::scenario::{Case, Run, Scenario};
use crate::server_process::Server;
use crate::setup::Setup;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;
use crate::warm_up::THREE_NODES;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "steady",
    subjects: &[Subject::BaselineFsync, Subject::KeldFsync, Subject::KeldReplicated],
    cases: &[
        Case {
            extra_subjects: &[Subject::BaselineReplicated],
            ..case("1,000 records/s", FIXED_RATE, 5.8, |testbed, subject| {
                fixed_rate(testbed, subject, 1_000, 4)
            })
        },
        case("20,000 records/s", FIXED_RATE, 7.0, |testbed, subject| {
            fixed_rate(testbed, subject, 20_000, 5)
        }),
        case(
            "replica moves",
            &[P99_BEFORE, P99_DURING, P99_GROWTH, COPY_RATE],
            10.0,
            move_replicas,
        ),
    ],
    is_soak: false,
};

const SETUP: Setup = Setup { name: "three nodes without Kafka", seconds: 15.0, ..THREE_NODES };

const FIXED_RATE: &[Metric] = &[P50, P99, CPU_CORES, SWITCHES_S];

const PARTITIONS: usize = 12;
const PRODUCER: [&str; 6] =
    ["-X", "acks=all", "-X", "enable.idempotence=true", "-X", "linger.ms=5"];

/// The 1 KiB records of the topic that gets two more replicas.
const BACKLOG_RECORDS: u64 = 200_000;

/// How long the producer runs before the moves. It does not record its first second.
const TIME_BEFORE_MOVES: Duration = Duration::from_secs(3);

const fn case(name: &'static str, metrics: &'static [Metric], seconds: f64, run: Run) -> Case {
    let setup = Some(&SETUP);
    Case { name, extra_subjects: &[], metrics, headlines: 0, jit_seconds: 0, setup, seconds, run }
}

/// Measures end-to-end latency, and the brokers' load after the client's warm-up.
fn fixed_rate(
    testbed: &mut Testbed,
    subject: Subject,
    rate: u32,
    seconds: u64,
) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, PARTITIONS, &[])?;
    let mut client = testbed.librdkafka(subject, "latency", &topic)?;
    client.args(["--partitions", &PARTITIONS.to_string(), "--size", "1024"]).args(PRODUCER);
    client.args(["--rate", &rate.to_string()]);
    client.args(["--seconds", &testbed.plan().seconds(seconds).to_string()]);

    let cluster = testbed.cluster(subject)?;
    let mut client = Background::client(client)?;
    client.await_running()?;
    let switches_before = context_switches(cluster)?;
    let cpu_before = cluster.cpu()?;
    let began = now();
    let mut metrics = client.finish().map_err(|error| cluster.with_output(&error))?;
    let elapsed = began.elapsed().as_secs_f64();

    CPU_CORES.set(&mut metrics, (cluster.cpu()? - cpu_before).total() / elapsed);
    let nodes = context_switches(cluster)?.into_iter().zip(&switches_before);
    let switches: u64 = nodes.map(|(after, before)| after.since(before)).sum();
    SWITCHES_S.set(&mut metrics, switches as f64 / elapsed);
    Ok(metrics)
}

fn context_switches(cluster: &Cluster) -> anyhow::Result<Vec<ThreadCounters>> {
    cluster.nodes().iter().map(|node| ThreadCounters::context_switches(node.pid()?)).collect()
}

/// Measures a producer's acks before and while another topic goes from one replica to three,
/// without a throttle.
fn move_replicas(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let partitions = PARTITIONS.to_string();
    let placement = Placement::Automatic { partitions: PARTITIONS, replicas: 1 };
    let backlog = testbed.placed_topic(subject, &placement, &[])?;
    let records = testbed.plan().amount(BACKLOG_RECORDS).to_string();
    let mut filler = testbed.librdkafka(subject, "produce", &backlog)?;
    filler.args(["--partitions", &partitions, "--records", &records, "--size", "1024"]);
    let backlog_bytes = *run_client(filler)?.get("bytes").context("no byte count")?;
    // Writeback of the backlog must not compete with the producer.
    rustix::fs::sync();

    let topic = testbed.fresh_topic(subject, PARTITIONS, &[])?;
    let tools = testbed.tools().clone();
    let cluster = testbed.cluster(subject)?;
    let nodes: Vec<i32> = cluster.nodes().iter().map(Server::id).collect();
    let arguments = [&["--rate", "2000", "--partitions", &partitions], &PRODUCER[..]].concat();
    let mut producer = FixedRateProducer::start(&tools, cluster, &topic, &arguments)?;
    let mut admin = cluster.client()?;
    pause(TIME_BEFORE_MOVES);

    producer.mark()?;
    let began = now();
    admin.add_replicas(&backlog, &nodes)?;
    cluster.wait_until("the new replicas to be in sync", || {
        // Frequent requests would add to the load.
        pause(Duration::from_millis(20));
        Ok(admin.in_sync_replicas(&backlog)? == PARTITIONS * nodes.len())
    })?;
    let seconds = began.elapsed().as_secs_f64();
    let mut metrics = producer.finish()?;

    let get = |key: &str| metrics.get(key).copied().with_context(|| format!("no {key}"));
    ensure!(get(LOST.key)? + get("failed")? == 0.0, "records were lost or failed: {metrics:?}");
    let growth = get(P99_DURING.key)? / get(P99_BEFORE.key)?;
    P99_GROWTH.set(&mut metrics, growth);
    COPY_RATE.set(&mut metrics, backlog_bytes * (nodes.len() - 1) as f64 / 1e6 / seconds);
    Ok(metrics)
}
