//! Tiered storage and undelete: cold reads, their effect on producers, store requests, new replicas,
//! restores and memory.

#[expect(unreachable_pub, reason = "the tests share it")]
#[path = "../../../crates/testing/testkit/src/aiven_plugin.rs"]
mod aiven_plugin;
#[expect(dead_code, unreachable_pub, clippy::disallowed_methods, reason = "the tests share it")]
#[path = "../../../crates/testing/testkit/src/mock_s3.rs"]
mod mock_s3;
mod producer_latency;
mod restore;
mod tiered_node;

use std::time::Duration;

use anyhow::ensure;
use keld_tiering::{METADATA_TOPIC, MetadataRecord, RemotePartition, RemoteSegment, SegmentState};
use keld_types::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, TopicName, Uuid,
};

use self::mock_s3::MockS3;
use self::tiered_node::{TIERED, TieredNode, wait_until};
use super::startup::rest;
use super::support::{BackgroundClient, bytes_of, put, segments};
use crate::metric::Metrics;
use crate::raw_driver::Client;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::{Program, Subject};
use crate::testbed::{Testbed, derive, describe};

/// The tiered storage scenario.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "tiering", title: "Tiered storage and undelete", cases };

const KELD: Subject = Subject::KeldReplicated;
const COMPARISON: [Comparison; 1] = [Comparison { ours: KELD, theirs: Subject::Kafka }];

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TEN_GB: u64 = 10_000_000_000;
const TOPIC: &str = "history";

/// The time to first byte that the mock object store adds in the benchmark case that simulates a
/// distant store.
const LATENCY: Duration = Duration::from_millis(50);

/// The rate in MiB/s of the tiered storage traffic that runs in the background while a producer is
/// measured. That traffic is segment uploads at first, and later a read from the object store.
const BACKGROUND_RATE: u64 = 100;

/// The default of `keld.scrub.bytes.per.second`.
const SCRUB_RATE: u64 = 4 * MIB;

type Run = fn(&Testbed, Subject) -> anyhow::Result<Metrics>;

fn cases(plan: Plan) -> Vec<Case> {
    let own = |name, metrics, seconds, run: Run| {
        let run = move |testbed: &mut Testbed, subject| run(testbed, subject);
        let case = case(name, false, &COMPARISON, metrics, run).with_own_servers();
        case.takes(plan.seconds(seconds)).rounds_at_most(1).memory(plan.amount(4 * GIB))
    };
    let producer = &["tiering_p99_ratio", "idle_p99_ms", "tiering_p99_ms"];
    let uploads = &["tiering_p99_ratio", "copy_p99_ratio", "idle_p99_ms", "tiering_p99_ms"];
    let restored = &["seconds", "peak_rss_mb", "rss_mb", "restarted_rss_mb"];
    let distant = &["mb_s", "first_record_ms", "put_gib", "get_gib"];
    vec![
        own("cold read from a directory", &["mb_s", "cpu_s_gb"], 35, cold_read)
            .goal("mb_s", 2.0)
            .goal("cpu_s_gb", 0.33),
        own("producer beside uploads and a cold read", producer, 25, busy_producer)
            .only(KELD)
            .limit("tiering_p99_ratio", 1.2),
        own("producer during uploads", uploads, 55, |it, _| producer_latency::during_uploads(it))
            .only(KELD)
            .limit("tiering_p99_ratio", 1.3),
        own("producer during a scrub", producer, 25, |it, _| {
            producer_latency::during_scrub(it, SCRUB_RATE)
        })
        .only(KELD)
        .memory(GIB)
        .limit("tiering_p99_ratio", 1.2),
        own("one cold partition, 50 ms to the first byte", distant, 20, distant_store)
            .only(KELD)
            .limit("mb_s", 100.0)
            .limit("first_record_ms", 250.0)
            .limit("put_gib", 70.0)
            .limit("get_gib", 270.0),
        own("idle", &["idle_requests"], 10, idle).only(KELD).limit("idle_requests", 0.0),
        own("new replica of 10 GB", &["seconds", "moved_mb"], 50, new_replica)
            .only(KELD)
            .limit("seconds", 5.0),
        own("undelete of 10 GB", &["seconds"], 30, undelete).only(KELD).limit("seconds", 2.0),
        own("100,000 remote segments", &["more_rss_mb", "loaded_segments_s"], 10, many_segments)
            .only(KELD)
            .limit("more_rss_mb", 30.0),
        own("restore of 10,000 segments", restored, 10, |it, _| restore::measure(it, 10_000))
            .only(KELD)
            .memory(GIB),
        own("restore of 100,000 segments", restored, 60, |it, _| restore::measure(it, 100_000))
            .only(KELD)
            .memory(2 * GIB),
    ]
}

fn cold_read(testbed: &Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let node = TieredNode::on_directory(testbed.tools(), subject, &[])?;
    // The first topic warms up the JVM.
    let mut metrics = Metrics::new();
    for (topic, bytes) in [("warm-up", GIB), (TOPIC, 2 * GIB)] {
        node.create_tiered(topic, 64 * MIB)?;
        node.fill_and_tier(topic, testbed.plan().amount(bytes))?;
        rustix::fs::sync();
        rest(&|| node.server.cpu())?;
        let before = node.server.cpu()?;
        metrics = node.read_remote(topic)?;
        describe(node.server.footprint()?, node.server.cpu()? - before, &mut metrics);
    }
    derive(&mut metrics);
    Ok(metrics)
}

fn busy_producer(testbed: &Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let quota = (BACKGROUND_RATE * MIB).to_string();
    let options = [
        ("remote.log.manager.copy.max.bytes.per.second", &*quota),
        ("remote.log.manager.copy.quota.window.num", "1"),
    ];
    let node = TieredNode::on_directory(testbed.tools(), subject, &options)?;
    let seconds = testbed.plan().seconds(6);
    let bytes = (seconds + 2) * BACKGROUND_RATE * MIB;
    node.create_tiered(TOPIC, 64 * MIB)?;
    node.create("backlog", &[("segment.bytes", "67108864")])?;
    node.create("live", &[])?;
    node.fill("backlog", bytes)?;
    node.fill_and_tier(TOPIC, bytes)?;
    rustix::fs::sync();
    let p99 = || producer_latency::p99(&node, seconds);
    let idle = p99()?;
    node.client()?.alter_topic("backlog", &TIERED)?;
    let mut reader = node.raw("fetch", TOPIC)?;
    reader.args(["--rate", &BACKGROUND_RATE.to_string(), "--seconds", &seconds.to_string()]);
    let reader = BackgroundClient::start(reader)?;
    let busy = p99()?;
    ensure!(reader.finish()?.get("errors") == Some(&0.0), "the cold read failed");
    ensure!(node.client()?.local_start("backlog")? > 0, "nothing was uploaded meanwhile");
    let metrics =
        [("idle_p99_ms", idle), ("tiering_p99_ms", busy), ("tiering_p99_ratio", busy / idle)];
    Ok(metrics.map(|(key, value)| (key.to_owned(), value)).into())
}

fn distant_store(testbed: &Testbed, _: Subject) -> anyhow::Result<Metrics> {
    // The catalog's requests are a cost per minute, not per GiB.
    let options = [("keld.remote.catalog.interval.ms", "0")];
    let (node, store) = TieredNode::on_mock(testbed.tools(), &options)?;
    let segment_bytes = testbed.plan().amount(GIB);
    node.create_tiered(TOPIC, segment_bytes)?;
    node.fill_and_tier(TOPIC, segment_bytes + MIB)?;
    store.set_latency(LATENCY);
    let began = now();
    node.client()?.wait_for_first_record(TOPIC)?;
    let first_record = began.elapsed();
    let mut metrics = node.read_remote(TOPIC)?;
    // The read-ahead of the first fetch has worked for the long read.
    put(&mut metrics, "seconds", began.elapsed());
    derive(&mut metrics);
    let (requests, gibibytes) = (store.requests(), segment_bytes as f64 / GIB as f64);
    metrics.insert("first_record_ms".to_owned(), first_record.as_secs_f64() * 1e3);
    metrics.insert("put_gib".to_owned(), requests.put as f64 / gibibytes);
    metrics.insert("get_gib".to_owned(), requests.get as f64 / gibibytes);
    Ok(metrics)
}

fn idle(testbed: &Testbed, _: Subject) -> anyhow::Result<Metrics> {
    let options = [("keld.remote.catalog.interval.ms", "300")];
    let (node, store) = TieredNode::on_mock(testbed.tools(), &options)?;
    node.create_tiered(TOPIC, MIB)?;
    node.fill_and_tier(TOPIC, 4 * MIB)?;
    node.read_remote(TOPIC)?;
    let total = |store: &MockS3| {
        let requests = store.requests();
        requests.get + requests.put + requests.list + requests.delete
    };
    pause(Duration::from_secs(2));
    let before = total(&store);
    pause(Duration::from_secs(5));
    Ok([("idle_requests".to_owned(), (total(&store) - before) as f64)].into())
}

fn new_replica(testbed: &Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let node = TieredNode::on_directory(testbed.tools(), subject, &[])?;
    node.create_tiered(TOPIC, GIB)?;
    node.fill_and_tier(TOPIC, testbed.plan().amount(TEN_GB))?;
    let identity = node.server.identity().new_broker(2)?;
    let mut new = Server::prepare_in(identity, Program::Keld, testbed.tools(), &node.options())?;
    new.start_again()?;
    let mut client = node.client()?;
    wait_until("the broker has joined", || Ok(client.metadata(&[], false)?.brokers.len() == 2))?;
    rustix::fs::sync();
    let began = now();
    client.move_topic(TOPIC, 1, 2)?;
    wait_until("the replica is in sync", || Ok(client.moving()? == 0))?;
    let mut metrics = Metrics::new();
    put(&mut metrics, "seconds", began.elapsed());
    let copied = bytes_of(&segments(&new.data_directory(), TOPIC, 0)?);
    metrics.insert("moved_mb".to_owned(), copied as f64 / 1e6);
    Client::connect(new.address())?.wait_for_first_record(TOPIC)?;
    Ok(metrics)
}

fn undelete(testbed: &Testbed, _: Subject) -> anyhow::Result<Metrics> {
    let node =
        TieredNode::without_store(testbed.tools(), &[("keld.topic.delete.grace.ms", "3600000")])?;
    node.create(TOPIC, &[])?;
    node.fill(TOPIC, testbed.plan().amount(TEN_GB))?;
    rustix::fs::sync();
    let ends = node.client()?.ends(TOPIC, 1)?;
    node.keld(&["topic", "delete", TOPIC])?;
    let began = now();
    node.keld(&["topic", "undelete", TOPIC])?;
    node.client()?.wait_for_first_record(TOPIC)?;
    let mut metrics = Metrics::new();
    put(&mut metrics, "seconds", began.elapsed());
    ensure!(node.client()?.ends(TOPIC, 1)? == ends, "the topic came back with another end");
    Ok(metrics)
}

/// Benchmarks a tiered topic with 100,000 remote segments of one offset each. Uploading them would
/// take minutes, so only their metadata records are written.
fn many_segments(testbed: &Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    const SEGMENTS: i64 = 100_000;
    const BATCH: usize = 1000;
    // Each round visits every segment, so the other cases' interval would keep the broker busy.
    let options = [("remote.log.manager.task.interval.ms", "5000")];
    let mut node = TieredNode::on_directory(testbed.tools(), subject, &options)?;
    // The first upload creates the metadata topic.
    node.create_tiered("first", MIB)?;
    node.fill_and_tier("first", 2 * MIB)?;
    node.create(TOPIC, &[("remote.storage.enable", "true"), ("retention.ms", "-1")])?;
    let mut client = node.client()?;
    for _ in 0..SEGMENTS as usize / BATCH {
        client.produce_values(TOPIC, &vec![Vec::new(); BATCH])?;
    }
    let id = TopicIdPartition {
        topic_id: TopicId::new(client.topic_id(TOPIC)?),
        partition: PartitionIndex::new(0),
    };
    let partition = RemotePartition { topic: TopicName::new(TOPIC), id };
    let restart = |node: &mut TieredNode, segments: i64| {
        node.server.stop()?;
        node.server.start_again()?;
        wait_until(
            "the segments are loaded",
            || Ok(node.remote_segments(TOPIC) == Some(segments)),
        )?;
        let elapsed = node.server.started().elapsed();
        rest(&|| node.server.cpu())?;
        anyhow::Ok((node.server.footprint()?.memory.resident, elapsed))
    };
    let (before, _) = restart(&mut node, 0)?;
    let records: Vec<_> = (0..SEGMENTS).flat_map(|it| upload_records(&partition, it)).collect();
    let mut client = node.client()?;
    for batch in records.chunks(BATCH) {
        client.produce_values(METADATA_TOPIC, batch)?;
    }
    wait_until("the segments are known", || Ok(node.remote_segments(TOPIC) == Some(SEGMENTS)))?;
    rest(&|| node.server.cpu())?;
    let running = node.server.footprint()?.memory.resident;
    let (restarted, elapsed) = restart(&mut node, SEGMENTS)?;
    let mut metrics = Metrics::new();
    put(&mut metrics, "loaded_segments_s", elapsed);
    metrics.insert("more_rss_mb".to_owned(), (running.max(restarted) as f64 - before as f64) / 1e6);
    Ok(metrics)
}

/// Encodes the two remote log metadata records that describe the upload of a segment that holds
/// only the record at `offset`.
fn upload_records(partition: &RemotePartition, offset: i64) -> [Vec<u8>; 2] {
    let (broker, at) = (BrokerId::new(1), Offset::new(offset));
    let segment = RemoteSegment {
        id: Uuid::from_parts(7, offset.unsigned_abs()),
        start_offset: at,
        end_offset: at,
        max_timestamp_ms: 0,
        event_timestamp_ms: 0,
        broker,
        size_bytes: 1 << 30,
        epochs: [(LeaderEpoch::new(0), at)].into(),
        custom_metadata: None,
        state: SegmentState::CopyStarted,
        txn_index_empty: true,
    };
    let finished =
        MetadataRecord::update(partition, &segment, SegmentState::CopyFinished, broker, 0);
    [MetadataRecord::Segment { partition: partition.clone(), segment }.encode(), finished.encode()]
}
