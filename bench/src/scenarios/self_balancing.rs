//! Benchmarks the automatic partition balancer. One case grows a cluster from three to five brokers
//! and shrinks it again under load. Another times the planning of reassignments for a very large
//! cluster.

mod paced_producer;

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use keld_balancer::{
    Balancer, BalancerState, BalancerStatus, BrokerDisks, BrokerView, ClusterView, Observation,
    PartitionView,
};
use keld_client::{Admin, Client, ClientConfig, parse_addresses};
use keld_config::{NodeConfig, Properties};
use keld_env::os::OsRuntime;
use keld_ops::cluster::balancer::requests;
use keld_types::{BrokerEpoch, BrokerId, PartitionIndex, TopicName, TopicPartition};

use self::paced_producer::{Load, PacedProducer};
use crate::cluster::Cluster;
use crate::metric::Metrics;
use crate::raw_driver::{NewTopic, Replicas};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{complete, now, pause};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

pub(crate) const SCENARIO: Scenario =
    Scenario { id: "self-balancing", title: "Self-balancing", cases };

const SCALING_METRICS: &[&str] = &[
    "moving_p99_ratio",
    "steady_p99_ms",
    "growing_p99_ms",
    "shrinking_p99_ms",
    "moved_ratio",
    "uneven_percent",
    "lost",
    "moved_mb",
    "seconds",
];

const SUBJECT: Subject = Subject::KeldReplicated;

const TOPIC: &str = "busy";
/// The name of a topic that is filled with data beforehand, so that the balancer's partition
/// reassignments take a while.
const BALLAST: &str = "ballast";
const PARTITIONS: i32 = 30;

/// The producer's rate in records of 1 KiB per second.
const RATE: u32 = 2_000;

/// The broker options that enable the partition balancer for the benchmark. With its defaults, the
/// balancer would wait five minutes and ignore an imbalance as small as the benchmark's.
const OPTIONS: &str = "keld.balancer.mode=on keld.balancer.interval.ms=2000 keld.balancer.settle.ms=4000 keld.balancer.min.bytes=16777216";

const TIMEOUT: Duration = Duration::from_secs(130);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

fn cases(plan: Plan) -> Vec<Case> {
    let pair = [Comparison { ours: SUBJECT, theirs: Subject::Kafka }];
    let scaling =
        case("3 → 5 → 3 brokers", false, &pair, SCALING_METRICS, move |testbed, _| {
            scale(testbed, plan)
        });
    let scaling = (scaling.limit("moving_p99_ratio", 1.5).limit("moved_ratio", 1.2))
        .limit("uneven_percent", 10.0)
        .limit("lost", 0.0);
    let planning =
        case("100,000 partitions", false, &pair, &["plan_ms", "planned_moves"], |_, _| {
            plan_large_cluster()
        });
    vec![
        scaling.only(SUBJECT).rounds_at_most(1).takes(120).with_own_servers().memory(3 << 30),
        planning
            .limit("plan_ms", 1000.0)
            .only(SUBJECT)
            .takes(3)
            .with_own_servers()
            .memory(256 << 20),
    ]
}

/// Reads the status of a cluster's balancer.
struct StatusReader {
    runtime: OsRuntime,
    admin: Admin,
}

impl StatusReader {
    fn connect(cluster: &Cluster) -> anyhow::Result<Self> {
        let runtime = OsRuntime::start(1, 1)?;
        let config = ClientConfig::new(parse_addresses(&cluster.bootstrap())?);
        Ok(Self { admin: Admin::new(Client::lazy(runtime.env(), config)), runtime })
    }

    fn wait_for(&self, wanted: impl Fn(&BalancerStatus) -> bool) -> anyhow::Result<BalancerStatus> {
        let began = now();
        loop {
            let admin = self.admin.clone();
            let status = self.runtime.block_on(async move { requests::status(&admin).await });
            let status = status.context("the request panicked")?;
            let status = status.map_err(|failure| anyhow::anyhow!("{}", failure.message()))?;
            if wanted(&status) {
                return Ok(status);
            }
            ensure!(began.elapsed() < TIMEOUT, "after {TIMEOUT:?}: {}", status.message);
            pause(POLL_INTERVAL);
        }
    }
}

/// The measurements of one phase of the self-balancing benchmark, in which brokers are added or
/// removed and the cluster rebalances.
struct Phase {
    /// The producer's p99 latency in milliseconds while the partition reassignments of the
    /// balancer's first plan were running.
    p99_ms: f64,
    seconds: f64,
    status: BalancerStatus,
}

impl Phase {
    fn measure(reader: &StatusReader, writer: &PacedProducer) -> anyhow::Result<Self> {
        reader.wait_for(|status| status.state == BalancerState::Moving)?;
        writer.take_p99_ms();
        let began = now();
        reader.wait_for(|status| status.state != BalancerState::Moving)?;
        let (p99_ms, seconds) = (
            writer.take_p99_ms().context("no record was acknowledged")?,
            began.elapsed().as_secs_f64(),
        );
        let ended_ms = reader.wait_for(|_| true)?.measured_at_ms;
        let status = reader.wait_for(|status| {
            status.state == BalancerState::Balanced && status.measured_at_ms > ended_ms
        })?;
        Ok(Self { p99_ms, seconds, status })
    }

    /// The total disk use in bytes of the brokers whose ID is `first` or higher.
    fn bytes_from(&self, first: i32) -> f64 {
        let brokers = self.status.brokers.iter().filter(|load| load.broker >= first);
        brokers.map(|load| load.disk_bytes.unwrap_or(0) as f64).sum()
    }

    /// The cluster's imbalance in percent: the largest deviation of any broker from the mean, in
    /// either disk use or leader count.
    fn uneven_percent(&self) -> f64 {
        let brokers = || self.status.brokers.iter().filter(|load| load.state == "up");
        let disks: Vec<f64> = brokers().map(|load| load.disk_bytes.unwrap_or(0) as f64).collect();
        let deviation = |values: Vec<f64>| {
            let mean = values.iter().sum::<f64>() / values.len() as f64;
            values.iter().map(|value| (value / mean - 1.0).abs() * 100.0).fold(0.0, f64::max)
        };
        deviation(disks).max(deviation(brokers().map(|load| load.leaders as f64).collect()))
    }
}

fn scale(testbed: &mut Testbed, plan: Plan) -> anyhow::Result<Metrics> {
    let tools = testbed.tools();
    let mut cluster = Cluster::start(SUBJECT.program(), tools, 3, &[])?;
    let bootstrap = cluster.bootstrap();
    let keld = |words: &str| {
        let mut command = Command::new(&tools.keld);
        command.args(words.split(' ')).args(["-b", &bootstrap]);
        command
    };
    for name in [TOPIC, BALLAST] {
        let configs = SUBJECT.topic_options().iter().chain(cluster.topic_options());
        let striped = |index: i32| (0..3).map(|step| (index + step) % 3 + 1).collect();
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: PARTITIONS,
            replicas: Replicas::On((0..PARTITIONS).map(striped).collect()),
            configs: configs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        };
        cluster.client()?.create_topics(&[topic])?.none()?;
        cluster.wait_until_served(name, PARTITIONS.unsigned_abs(), TIMEOUT)?;
    }
    let records_max = u32::try_from(plan.amount(600_000))?;
    let ballast =
        Load { topic: BALLAST, partitions: PARTITIONS, per_second: u32::MAX, records_max };
    PacedProducer::start(&bootstrap, ballast)?.finish()?;
    complete(keld(&format!("config set brokers {OPTIONS}")))?;

    let reader = StatusReader::connect(&cluster)?;
    let load = Load { topic: TOPIC, per_second: RATE, records_max: u32::MAX, ..ballast };
    let writer = PacedProducer::start(&bootstrap, load)?;
    // The first seconds include connecting, and writing the ballast to the disk.
    pause(Duration::from_secs(plan.seconds(10)));
    writer.take_p99_ms();
    pause(Duration::from_secs(plan.seconds(20)));
    let steady_p99_ms = writer.take_p99_ms().context("no record was acknowledged")?;

    cluster.join(tools, 4)?;
    cluster.join(tools, 5)?;
    let grown = Phase::measure(&reader, &writer)?;
    let drain = keld("cluster drain 4 5");
    let shrunk = std::thread::scope(|scope| {
        let drain = scope.spawn(|| complete(drain));
        let phase = Phase::measure(&reader, &writer);
        drain.join().ok().context("the drain panicked")?.and(phase)
    })?;
    writer.stop();
    let lost = writer.finish()?;

    // The minimum is what two of five brokers must receive, and then what they hold. The data
    // grows meanwhile, so both are shares of its size at the end of the phase.
    let (growing, all) = (grown.status.finished_bytes as f64, shrunk.status.finished_bytes as f64);
    let growing_ratio = growing / (grown.bytes_from(1) * 0.4);
    let share = grown.bytes_from(4) / grown.bytes_from(1);
    let shrinking_ratio = (all - growing) / (shrunk.bytes_from(1) * share);
    let metrics = [
        ("steady_p99_ms", steady_p99_ms),
        ("growing_p99_ms", grown.p99_ms),
        ("shrinking_p99_ms", shrunk.p99_ms),
        ("moving_p99_ratio", grown.p99_ms.max(shrunk.p99_ms) / steady_p99_ms),
        ("moved_ratio", growing_ratio.max(shrinking_ratio)),
        ("uneven_percent", grown.uneven_percent().max(shrunk.uneven_percent())),
        ("lost", lost as f64),
        ("moved_mb", all / 1e6),
        ("seconds", grown.seconds + shrunk.seconds),
    ];
    Ok(metrics.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

/// Times one iteration of the partition balancer, including the planning of all reassignments, for
/// a cluster that has grown from 30 to 51 brokers in three racks. Partition sizes range from 1 MB
/// to 2 GB.
fn plan_large_cluster() -> anyhow::Result<Metrics> {
    let mut cluster = ClusterView::default();
    let mut sizes: BTreeMap<BrokerId, BTreeMap<TopicPartition, u64>> = BTreeMap::new();
    for id in (0..51).map(BrokerId::new) {
        let rack = Some(format!("rack-{}", id.get() % 3));
        cluster.brokers.insert(id, BrokerView { rack, is_up: true, epoch: BrokerEpoch::new(1) });
        sizes.entry(id).or_default();
    }
    for number in 0..100_000_i32 {
        let topic = TopicName::new(format!("topic-{:04}", number / 50));
        let name = TopicPartition::new(topic, PartitionIndex::new(number % 50));
        let random = u64::from(number.unsigned_abs()).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20;
        let broker = |step: i32| {
            let in_rack = i32::try_from((random >> (8 * step)) % 10).unwrap_or(0);
            BrokerId::new(in_rack * 3 + (number + step) % 3)
        };
        let replicas: Vec<BrokerId> = (0..3).map(broker).collect();
        let bytes = 1_000_000 + (random % 1_259).pow(3);
        for id in &replicas {
            sizes.entry(*id).or_default().insert(name.clone(), bytes);
        }
        let (leader, in_sync) = (replicas.first().copied(), replicas.clone());
        cluster
            .partitions
            .insert(name, PartitionView { replicas, in_sync, leader, ..Default::default() });
    }
    let disks = sizes.into_iter().map(|(id, sizes)| (id, Ok(BrokerDisks::holding(sizes))));
    let (disks, latencies) = (Some(disks.collect()), BTreeMap::new());
    let observation = Observation { now: Duration::ZERO, wall_ms: 0, cluster, disks, latencies };
    let options = "process.roles=broker\nnode.id=1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=9@localhost:9093\n";
    let config = NodeConfig::from_properties(&Properties::read(options.as_bytes().to_vec())?)?;

    let (mut balancer, began) = (Balancer::new(BrokerId::new(0)), now());
    balancer.step(&observation, &config.balancer);
    let took = began.elapsed();
    let status = balancer.status();
    ensure!(status.state == BalancerState::Advising, "{}", status.message);
    ensure!(status.obstacles.is_empty(), "the plan is incomplete: {:?}", status.obstacles);
    let metrics =
        [("plan_ms", took.as_secs_f64() * 1e3), ("planned_moves", status.planned_moves as f64)];
    Ok(metrics.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}
