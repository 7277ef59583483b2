//! A read that follows an `acks=1` acknowledgement includes the record, although the sync is slow.

use super::replication::produce_request;
use super::{Cluster, ErrorCode, Node, formatted, host, properties};
use crate::tests::simulation::disk_and_clock::delayed_in_flight;
use keld_env::sim::WALL_START_MS;
use keld_env::{BoxFuture, Env, Spawn, Wakeup};
use keld_record::{BatchBuilder, Compression};
use keld_wire::messages as wire;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Produces one record and checks that it gets `offset`. Its timestamp is `offset` milliseconds
/// after the simulation's start time.
pub(super) fn write(cluster: &Cluster, offset: i64, acks: i16) {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(WALL_START_MS + offset, None, Some(b"value"), &[]).unwrap();
    let mut request = wire::ProduceRequest { timeout_ms: 50_000, ..produce_request("", acks) };
    request.topic_data[0].partition_data[0].records = Some(batch.finish().unwrap().into());
    let response = cluster.ask(1, request, 9);
    let written = &response.responses[0].partition_responses[0];
    assert_eq!((written.error_code, written.base_offset), (ErrorCode::NONE, offset));
}

/// A task spawner that delays each batched fsync while other tasks keep running. The simulated
/// disk's own latency cannot be used for this: it stops the whole process, so no request could
/// arrive during the fsync.
#[derive(Debug)]
struct SlowCommits {
    env: Env,
    latency: OnceLock<Duration>,
}

impl SlowCommits {
    fn timer(&self) -> BoxFuture<()> {
        let latency = self.latency.get().copied().unwrap_or_default();
        self.env.clock.sleep_until(self.env.clock.monotonic() + latency)
    }
}

impl Spawn for SlowCommits {
    fn workers(&self) -> usize {
        self.env.spawn.workers()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<()>) {
        let task = if name == "commit" { delayed_in_flight(task, self.timer()) } else { task };
        self.env.spawn.spawn(name, task);
    }

    fn spawn_on(&self, worker: usize, name: &'static str, task: BoxFuture<()>) {
        self.env.spawn.spawn_on(worker, name, task);
    }

    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        self.env.spawn.blocking(name, work)
    }

    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        let timer = self.timer();
        let task = async move {
            timer.await;
            work();
        };
        self.env.spawn.spawn(name, Box::pin(task));
    }

    fn pause(&self, duration: Duration) {
        self.env.spawn.pause(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        self.env.spawn.bell()
    }
}

/// Starts a broker with one committed record, after which every sync takes `latency`.
fn with_sync_latency(latency: Duration) -> Cluster {
    let mut cluster = Cluster::new(0);
    let process = cluster.simulation.process_on(&host(1), formatted(1));
    let slow = Arc::new(SlowCommits { env: process.env().clone(), latency: OnceLock::new() });
    let env = Env { spawn: Arc::clone(&slow) as Arc<dyn Spawn>, ..process.env().clone() };
    let node = cluster.simulation.run(&process, Node::start(properties(1), env)).unwrap().unwrap();
    cluster.brokers.insert(1, (process, node));
    cluster.wait("the broker is active", |cluster| cluster.active() == [1]);
    cluster.create(1, &[&[1]]);
    write(&cluster, 0, -1);
    cluster.run_for(1_000);
    slow.latency.set(latency).unwrap();
    cluster
}

fn list_offset(cluster: &Cluster, timestamp: i64, isolation_level: i8) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
    let request =
        wire::ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
    cluster.ask(1, request, 8).topics[0].partitions[0].offset
}

/// The last offset that a fetch from `fetch_offset` returns.
fn fetch_last(cluster: &Cluster, fetch_offset: i64, max_wait_ms: i32, isolation_level: i8) -> i64 {
    let partition =
        FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t".into(), partitions: vec![partition], ..Default::default() };
    let request = wire::FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        isolation_level,
        topics: vec![topic],
        ..Default::default()
    };
    let response = cluster.ask(1, request, 12);
    let records = response.responses[0].partitions[0].records.as_ref().unwrap().to_bytes().unwrap();
    keld_record::batches(records).last().map_or(-1, |it| it.unwrap().header().last_offset().get())
}

#[test]
fn every_kind_of_read_includes_the_record_just_acknowledged() {
    let cluster = with_sync_latency(Duration::from_millis(100));
    let reads: [fn(&Cluster, i64, i8) -> i64; 6] = [
        |cluster, _, level| list_offset(cluster, -1, level) - 1,
        |cluster, _, level| list_offset(cluster, -3, level),
        |cluster, offset, level| list_offset(cluster, WALL_START_MS + offset, level),
        |cluster, offset, level| fetch_last(cluster, offset, 0, level),
        |cluster, _, level| fetch_last(cluster, 0, 0, level),
        |cluster, _, level| fetch_last(cluster, 0, 500, level),
    ];
    let cases = [0, 1].into_iter().flat_map(|level| reads.map(|read| (read, level)));
    for (offset, (read, isolation_level)) in (1..).zip(cases) {
        write(&cluster, offset, 1);
        let offsets = cluster.replica(1).unwrap().offsets().unwrap();
        assert_eq!(offsets.high_watermark.get(), offset, "the record awaits its sync");
        assert_eq!(read(&cluster, offset, isolation_level), offset);
    }
}

#[test]
fn a_read_never_includes_a_record_that_a_stalled_disk_has_not_synced() {
    let cluster = with_sync_latency(Duration::from_secs(30));
    write(&cluster, 1, 1);
    assert_eq!(list_offset(&cluster, -1, 0), 1);
    assert_eq!(fetch_last(&cluster, 0, 0, 0), 0);
}
