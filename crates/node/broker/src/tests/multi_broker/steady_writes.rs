//! Counts the disk writes for which a steady stream of small `acks=all` requests waits.

use super::replication::{ALL, produce_request};
use super::{Address, Arc, Cluster, Duration, ErrorCode, Node, host, properties};
use crate::tests::simulation::disk_and_clock::Machine;
use crate::tests::support::{Client, formatted};
use futures_util::future::join_all;
use keld_env::{BoxFuture, Env, Listener, Network, Stream};
use keld_replication::Partition;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

const WRITE: Duration = Duration::from_millis(20);
/// The producers take turns, so that one of them sends a request at this interval.
const INTERVAL: Duration = Duration::from_millis(6);
const PRODUCERS: u32 = 10;

/// Fails the next connection to broker 1 once `is_armed` is set.
#[derive(Debug)]
struct FailingNetwork {
    network: Arc<dyn Network>,
    is_armed: Arc<AtomicBool>,
}

impl Network for FailingNetwork {
    fn listen(&self, address: Address, backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        self.network.listen(address, backlog)
    }

    fn connect(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        if address.host == host(1) && self.is_armed.swap(false, Ordering::Relaxed) {
            return Box::pin(async { Err(io::Error::from(io::ErrorKind::ConnectionReset)) });
        }
        self.network.connect(address)
    }
}

/// One partition that broker 1 leads, with a replica on a disk of each of the `latencies`.
fn cluster(latencies: &[Duration]) -> Cluster {
    cluster_in(latencies, |env| env)
}

fn cluster_in(latencies: &[Duration], wrap: impl Fn(Env) -> Env) -> Cluster {
    let mut cluster = Cluster::new(0);
    for (id, latency) in (1..).zip(latencies) {
        let machine = Arc::new(Machine::default());
        let process = cluster.simulation.process_on(&host(id), formatted(id));
        let mut options = properties(id);
        options.set("replica.lag.time.max.ms", "1000");
        let starting = Node::start(options, wrap(machine.env(&process)));
        let node = cluster.simulation.run(&process, starting).unwrap().unwrap();
        cluster.brokers.insert(id, (process, node));
        machine.slow_writes(*latency);
    }

    cluster.wait("all are active", |cluster| cluster.active().len() == latencies.len());
    cluster.create(1, &[cluster.active().as_slice()]);
    cluster.simulation.run_for(Duration::from_millis(200)).unwrap();
    cluster
}

/// Sends `turns` requests from each producer, and returns the median latency of the later half, in
/// writes. Every acknowledged record must be durable on all replicas.
fn median_waits(cluster: &Cluster, turns: u32) -> f64 {
    let replicas: Vec<Arc<Partition>> =
        cluster.brokers.keys().map(|id| cluster.replica(*id).unwrap()).collect();
    let start = cluster.client.env().clock.monotonic() + WRITE;
    let producer = |index: u32| {
        let env = cluster.client.env().clone();
        let replicas = replicas.clone();
        async move {
            let address = Address { host: host(1), port: 9092 };
            let mut client = Client::over(env.network.connect(address).await.unwrap());
            let mut latencies = Vec::new();
            for turn in 0..turns {
                let due = start + INTERVAL * (turn * PRODUCERS + index);
                env.clock.sleep_until(due).await;
                let response = client.call(produce_request("value", ALL), 11).await;
                if turn >= turns / 2 {
                    latencies.push(env.clock.monotonic() - due);
                }

                let result = &response.responses[0].partition_responses[0];
                assert_eq!(result.error_code, ErrorCode::NONE);
                for replica in &replicas {
                    let durable = replica.with_log(|log| log.durable_offset()).unwrap();
                    assert!(durable.get() > result.base_offset, "acknowledged before the sync");
                }
            }
            latencies
        }
    };

    let producers = join_all((0..PRODUCERS).map(producer));
    let latencies: Vec<Vec<Duration>> = cluster.simulation.run(&cluster.client, producers).unwrap();
    let mut latencies = latencies.concat();
    latencies.sort_unstable();
    latencies[latencies.len() / 2].div_duration_f64(WRITE)
}

#[test]
fn steady_writes_to_one_node_wait_for_little_more_than_one_disk_write() {
    let waits = median_waits(&cluster(&[WRITE]), 20);
    assert!((1.0..=1.3).contains(&waits), "{waits}");
}

#[test]
fn steady_writes_to_three_nodes_wait_for_little_more_and_keep_the_isr() {
    let cluster = cluster(&[WRITE; 3]);
    let epoch = cluster.known(1, 0).partition_epoch;

    // Over twice `replica.lag.time.max.ms`.
    let waits = median_waits(&cluster, 40);

    assert!((1.0..=1.4).contains(&waits), "{waits}");
    assert_eq!(cluster.known(1, 0).partition_epoch, epoch);
}

#[test]
fn a_follower_that_fetches_ahead_holds_back_acks_until_its_sync() {
    let waits = median_waits(&cluster(&[Duration::ZERO, WRITE]), 20);
    assert!((1.0..=1.4).contains(&waits), "{waits}");
}

#[test]
fn a_failed_sync_report_suspends_fetching_ahead_and_keeps_the_isr() {
    let is_armed = Arc::new(AtomicBool::new(false));
    let cluster = cluster_in(&[Duration::ZERO, WRITE], |mut env| {
        let is_armed = Arc::clone(&is_armed);
        env.network = Arc::new(FailingNetwork { network: env.network, is_armed });
        env
    });
    let epoch = cluster.known(1, 0).partition_epoch;

    // The fetcher is connected, so the next connection is that of the first report.
    is_armed.store(true, Ordering::Relaxed);
    let suspended = median_waits(&cluster, 20);
    assert!(!is_armed.load(Ordering::Relaxed), "no report was sent");

    cluster.simulation.run_for(Duration::from_secs(30)).unwrap();
    let resumed = median_waits(&cluster, 20);

    assert!(resumed + 0.1 < suspended && suspended < 2.5, "{suspended}, then {resumed}");
    assert_eq!(cluster.known(1, 0).partition_epoch, epoch);
}

#[cfg(debug_assertions)]
#[test]
#[should_panic(expected = "acknowledged before the sync")]
fn fetching_ahead_without_listing_the_unsynced_partitions_is_caught() {
    keld_types::InjectedBug::plant(Some(keld_types::InjectedBug::FollowerTellsUnsynced));
    median_waits(&cluster(&[Duration::ZERO, WRITE]), 20);
}
