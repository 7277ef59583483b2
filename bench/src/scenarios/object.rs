//! Topics with `keld.durability=object`, on three nodes in three racks and a store that is as slow
//! as S3.

mod broker_traffic;
mod delayed_floor;

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use keld_client::{
    Client, ClientConfig, ProducerRecord, TopicName, TransactionalProducer, parse_addresses,
};
use keld_env::os::OsRuntime;

use self::broker_traffic::BrokerTraffic;
use super::tiering::aiven_options;
use crate::child_process::{Background, run_client};
use crate::clock::{now, pause};
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::metric::{
    BROKER_TRAFFIC, IDLE_REQUESTS, IDLE_ROUNDS, MB_S, Metric, Metrics, P50, P99, P99_BEFORE,
    P99_GROWTH, P99_OUTAGE, REQUEST_COST, TRANSACTION_TIME, derive,
};
use crate::raw_driver::Placement;
use crate::scenario::{Case, Run, Scenario};
use crate::server_process::Server;
use crate::setup::{Plan, Setup};
use crate::system_under_test::{Program, Subject};
use crate::test_store::TestStore;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "object",
    subjects: &[Subject::KeldObject],
    cases: &[
        // First, because the sweep of the other cases' rounds takes requests.
        case("idle", &[IDLE_ROUNDS, IDLE_REQUESTS], 6.0, idle),
        Case {
            extra_subjects: &[Subject::Kafka],
            ..case("32 MiB/s per broker", &[BROKER_TRAFFIC, REQUEST_COST, MB_S], 22.0, traffic)
        },
        beside_floor(case("200 requests/s", &[P50, P99], 5.5, latency)),
        beside_floor(case("consecutive transactions", &[TRANSACTION_TIME], 5.0, transactions)),
        beside_floor(case("one connection, five 1 MB requests", &[MB_S], 4.5, one_connection)),
        case("`fsync` topic, store outage", &[P99_BEFORE, P99_OUTAGE, P99_GROWTH], 9.0, outage),
    ],
    is_soak: false,
};

const SETUP: Setup = Setup { name: "three racks and a slow store", seconds: 35.0, start };

const NODES: [i32; 3] = [1, 2, 3];

/// Internal topics get few partitions, so that their idle replicas cost neither time nor traffic.
const BROKER_OPTIONS: [(&str, &str); 3] = [
    ("remote.log.manager.task.interval.ms", "250"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// 200 requests per second with one record each, and never more than five on a connection.
const LIGHT_LOAD: &str = "--rate 200 --connections 32 --depth 5";

const TRANSACTIONAL_ID: &str = "bench";

/// The number of transactions that are timed, after one that is not.
const TRANSACTIONS: u32 = 4;

/// A transaction waits for a round three times: for its records, its commit note and its markers.
const ROUNDS_PER_TRANSACTION: f64 = 3.0;

const fn case(name: &'static str, metrics: &'static [Metric], seconds: f64, run: Run) -> Case {
    let setup = Some(&SETUP);
    Case { name, extra_subjects: &[], metrics, headlines: 0, jit_seconds: 0, setup, seconds, run }
}

const fn beside_floor(case: Case) -> Case {
    Case { extra_subjects: &[Subject::FloorDelayed], ..case }
}

/// Kafka is not warmed up, because only its bytes are compared.
fn start(program: Program, tools: &Tools, _: Plan) -> anyhow::Result<Cluster> {
    if program == Program::Floor {
        return Cluster::start(program, tools, 1, |_| Ok(()));
    }

    let store = program.is_keld().then(|| TestStore::start(&tools.scratch)).transpose()?;
    let configure = |node: &Server| {
        let mut options = match &store {
            Some(store) => store.options(),
            None => {
                let objects = node.directory().join("objects");
                fs::create_dir(&objects)?;
                aiven_options(&tools.aiven_plugin(), &objects)
            }
        };
        options.push(("broker.rack", format!("rack-{}", node.id())));
        options.iter().try_for_each(|(key, value)| node.configure(key, value))?;
        BROKER_OPTIONS.iter().try_for_each(|(key, value)| node.configure(key, value))
    };
    let mut cluster = Cluster::start(program, tools, NODES.len(), configure)?;
    cluster.store = store;
    Ok(cluster)
}

/// Creates a topic with one partition that `leader` leads, and waits for its first write. A new
/// object topic commits nothing until the catalog names it.
fn writable_topic(testbed: &mut Testbed, subject: Subject, leader: i32) -> anyhow::Result<String> {
    if subject == Subject::FloorDelayed {
        return testbed.fresh_topic(subject, 1, &[]);
    }

    let mut replicas = NODES.to_vec();
    replicas.sort_by_key(|id| *id != leader);
    let tiered = [("remote.storage.enable", "true")];
    let options: &[_] = if subject == Subject::KeldFsync { &[] } else { &tiered };
    let topic = testbed.placed_topic(subject, &Placement::OnePartition { replicas }, options)?;

    let tools = testbed.tools().clone();
    let cluster = testbed.cluster(subject)?;
    let address = cluster.node_mut(leader)?.address();
    cluster.wait_until("the first write", || {
        Ok(run_client(producer(&tools, address, &topic, "--requests 1")?).is_ok())
    })?;
    Ok(topic)
}

fn producer(
    tools: &Tools,
    address: SocketAddr,
    topic: &str,
    flags: &str,
) -> anyhow::Result<Command> {
    let mut command = tools.raw("produce", address, topic)?;
    command.args(flags.split(' '));
    Ok(command)
}

/// Runs the raw driver on a new topic of node 1. The floor's responses are delayed.
fn produce(testbed: &mut Testbed, subject: Subject, flags: &str) -> anyhow::Result<Metrics> {
    let topic = writable_topic(testbed, subject, 1)?;
    let tools = testbed.tools().clone();
    let cluster = testbed.cluster(subject)?;
    let load = |address| run_client(producer(&tools, address, &topic, flags)?);

    let result = match subject {
        Subject::FloorDelayed => delayed_floor::with_proxy(cluster.address(), load),
        _ => load(cluster.address()),
    };
    let mut metrics = result.map_err(|error| cluster.with_output(&error))?;
    derive(&mut metrics, 0.0);
    Ok(metrics)
}

fn value(metrics: &Metrics, key: &str) -> anyhow::Result<f64> {
    metrics.get(key).copied().with_context(|| format!("a client printed no {key}"))
}

fn store_of(cluster: &Cluster) -> anyhow::Result<&TestStore> {
    cluster.store.as_ref().context("the cluster has no test store")
}

/// Writes to one topic on each node. The request cost includes the upload of their segments.
fn traffic(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let topics = NODES.iter().map(|leader| writable_topic(testbed, subject, *leader));
    let topics = topics.collect::<anyhow::Result<Vec<_>>>()?;
    let plan = testbed.plan();
    let tools = testbed.tools().clone();
    // Four batches just fit a follower's fetch, so that Kafka sends no large partial batch twice.
    // The smoke test writes 2 MiB/s, which an unoptimized build can take.
    let rate = if plan.quick { 8 } else { 131 };
    // Kafka's share does not depend on the duration, and a cold JVM may fall far behind.
    // Keld's run must fill much of a segment, whose upload has requests that do not depend on its size.
    let seconds = plan.seconds(if subject == Subject::Kafka { 2 } else { 16 });
    let flags =
        format!("--rate {rate} --seconds {seconds} --records 250 --connections 24 --depth 5");

    let cluster = &*testbed.cluster(subject)?;
    cluster.store.iter().for_each(TestStore::restart_count);
    let before = BrokerTraffic::of(cluster)?;
    let start = |(node, topic): (&Server, &String)| {
        Background::client(producer(&tools, node.address(), topic, &flags)?)
    };
    let clients = cluster.nodes().iter().zip(&topics).map(start);
    let mut bytes = 0.0;
    let mut longest_seconds = 0.0_f64;
    for client in clients.collect::<anyhow::Result<Vec<_>>>()? {
        let result = client.finish().map_err(|error| cluster.with_output(&error))?;
        bytes += value(&result, "bytes")?;
        longest_seconds = longest_seconds.max(value(&result, "seconds")?);
    }
    let between_brokers = BrokerTraffic::of(cluster)?.since(&before);

    let mut metrics = Metrics::new();
    MB_S.set(&mut metrics, bytes / 1e6 / longest_seconds);
    BROKER_TRAFFIC.set(&mut metrics, 100.0 * between_brokers as f64 / bytes);
    if let Some(store) = &cluster.store {
        upload_segments(cluster, store, &topics)?;
        let gibibytes = bytes / f64::from(1 << 30);
        REQUEST_COST.set(&mut metrics, 1000.0 * store.requests().dollars() / gibibytes);
    }
    Ok(metrics)
}

/// Rolls the active segments, and waits until the store has been sent their manifests.
fn upload_segments(cluster: &Cluster, store: &TestStore, topics: &[String]) -> anyhow::Result<()> {
    for topic in topics {
        cluster.client()?.alter_topic(topic, &[("keld.remote.roll.ms", "1")])?;
    }
    cluster.wait_until("the segments to be uploaded", || {
        let requests = store.requests();
        Ok(topics.iter().all(|topic| {
            let directory = format!("{topic}-");
            requests.writes(|key| key.starts_with(&directory) && key.ends_with(".rsm-manifest")) > 0
        }))
    })
}

fn latency(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let seconds = testbed.plan().seconds(4);
    produce(testbed, subject, &format!("{LIGHT_LOAD} --seconds {seconds}"))
}

fn one_connection(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let requests = testbed.plan().amount(60);
    produce(testbed, subject, &format!("--records 1000 --depth 5 --requests {requests}"))
}

/// The floor has no transactions, so it answers three consecutive requests in place of each.
fn transactions(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let time_ms = if subject == Subject::FloorDelayed {
        let requests = produce(testbed, subject, "--requests 12")?;
        ROUNDS_PER_TRANSACTION * value(&requests, P50.key)?
    } else {
        // On another broker, the commit note would not wait for the leader's next round.
        let leader =
            testbed.cluster(subject)?.client()?.transaction_coordinator(TRANSACTIONAL_ID)?;
        let topic = writable_topic(testbed, subject, leader)?;
        let cluster = testbed.cluster(subject)?;
        let time = commit_transactions(cluster.address(), TopicName::new(topic));
        time.map_err(|error| cluster.with_output(&error))?.as_secs_f64() * 1e3
    };

    let mut metrics = Metrics::new();
    TRANSACTION_TIME.set(&mut metrics, time_ms);
    Ok(metrics)
}

/// Returns the mean time from one commit to the next. Each transaction has one record.
fn commit_transactions(address: SocketAddr, topic: TopicName) -> anyhow::Result<Duration> {
    let runtime = OsRuntime::start(1, 1)?;
    let env = runtime.env();
    let config = ClientConfig::new(parse_addresses(&address.to_string())?);
    let task = async move {
        let client = Client::connect(env, config).await?;
        let mut producer = TransactionalProducer::builder(&client, TRANSACTIONAL_ID).init().await?;
        let mut first_commit = None;
        for _ in 0..=TRANSACTIONS {
            producer.begin()?;
            producer.send(ProducerRecord::new(topic.clone(), vec![b'x'; 1024])).await?;
            producer.commit().await?;
            first_commit.get_or_insert_with(now);
        }
        Ok(first_commit.context("no commit")?.elapsed() / TRANSACTIONS)
    };
    runtime.block_on(task).context("the client panicked")?
}

/// Counts the requests for a while after a topic's only write.
fn idle(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    writable_topic(testbed, subject, 1)?;
    let seconds = testbed.plan().seconds(4);
    let store = store_of(testbed.cluster(subject)?)?;
    store.restart_count();
    pause(Duration::from_secs(seconds));

    let requests = store.requests();
    let per_second = |count: usize| count as f64 / seconds as f64;
    let mut metrics = Metrics::new();
    IDLE_REQUESTS.set(&mut metrics, per_second(requests.count()));
    let of_rounds = requests.writes(|key| key.starts_with("keld/rounds/"));
    IDLE_ROUNDS.set(&mut metrics, per_second(of_rounds));
    Ok(metrics)
}

/// Measures an `fsync` topic while a producer keeps writing to an object topic of the same leader.
fn outage(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let object_topic = writable_topic(testbed, subject, 1)?;
    let topic = writable_topic(testbed, Subject::KeldFsync, 1)?;
    let seconds = testbed.plan().seconds(3);
    let tools = testbed.tools().clone();
    let cluster = &*testbed.cluster(subject)?;
    let store = store_of(cluster)?;

    // Its requests wait or fail during the outage, and it is killed before it reports that.
    let flags = "--rate 200 --connections 32 --depth 40 --seconds 60";
    let _neighbour =
        Background::client(producer(&tools, cluster.address(), &object_topic, flags)?)?;
    let flags = format!("{LIGHT_LOAD} --seconds {seconds}");
    let p99 = || value(&run_client(producer(&tools, cluster.address(), &topic, &flags)?)?, P99.key);
    let before = p99()?;
    store.set_down(true);
    let during = p99();
    store.set_down(false);
    let during = during.map_err(|error| cluster.with_output(&error))?;

    let mut metrics = Metrics::new();
    P99_BEFORE.set(&mut metrics, before);
    P99_OUTAGE.set(&mut metrics, during);
    P99_GROWTH.set(&mut metrics, during / before);
    Ok(metrics)
}
