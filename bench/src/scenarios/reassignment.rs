//! Throttled partition reassignment to a new broker.

use std::time::Duration;

use anyhow::ensure;

use super::replication::NODES;
use super::startup::rest;
use super::support::{bytes_of, segments};
use crate::cluster::Cluster;
use crate::metric::Metrics;
use crate::raw_driver::{NewTopic, Replicas};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{now, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, derive, describe, run_client};

/// The throttled reassignment scenario.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "reassignment", title: "Throttled partition reassignment", cases };

const METRICS: &[&str] = &["off_throttle_percent", "mb_s", "seconds", "cpu_s_gb", "moved_mb"];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

const TOPIC: &str = "moved";
const PARTITIONS: u8 = 9;

/// The ID of the broker that joins the cluster and receives the reassigned partitions.
const NEW_BROKER_ID: i32 = 4;

/// The replication throttle for the reassignment, in bytes per second.
const THROTTLE: u32 = 125_000_000;

/// Timeout for the reassignment, which takes 80 s at the throttled rate.
const TIMEOUT: Duration = Duration::from_mins(5);

const STEP: Duration = Duration::from_millis(20);

fn cases(plan: Plan) -> Vec<Case> {
    // 10 GB of values.
    let records = plan.amount(9_765_625);
    let run = move |testbed: &mut Testbed, subject| add_and_move(testbed, subject, records);
    vec![
        case("10 GB at 125 MB/s", false, &SAME_DURABILITY, METRICS, run)
            .limit("off_throttle_percent", 10.0)
            .rounds_at_most(1)
            .takes(if plan.quick { 40 } else { 120 })
            .with_own_servers()
            // The run writes more than the machine's memory, so only this much is recycled.
            .memory(4 << 30),
    ]
}

fn add_and_move(testbed: &mut Testbed, subject: Subject, records: u64) -> anyhow::Result<Metrics> {
    let mut cluster = Cluster::start(subject.program(), testbed.tools(), NODES, &[])?;
    let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let ids: Vec<i32> = cluster.places().iter().map(|(id, _)| *id).collect();
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: i32::from(PARTITIONS),
        replicas: Replicas::On(
            ids.iter().cycle().take(usize::from(PARTITIONS)).map(|id| vec![*id]).collect(),
        ),
        configs: subject.topic_options().iter().map(own).collect(),
    };
    cluster.client()?.create_topics(&[topic])?.none()?;
    cluster.wait_until_served(TOPIC, u32::from(PARTITIONS), TIMEOUT)?;
    let mut fill = testbed.tools().client("produce", cluster.address(), TOPIC);
    fill.args(["--partitions", &PARTITIONS.to_string(), "--records", &records.to_string()]);
    fill.args(["--size", "1024", "-X", "acks=1", "-X", "linger.ms=5"]);
    run_client(fill)?;
    cluster.join(testbed.tools(), NEW_BROKER_ID)?;
    rest(&|| cluster.cpu())?;
    throttle(&cluster)?;

    let (before, began) = (cluster.cpu()?, now());
    let mut client = cluster.client()?;
    client.move_topic(TOPIC, i32::from(PARTITIONS), NEW_BROKER_ID)?;
    while client.moving()? > 0 {
        ensure!(began.elapsed() < TIMEOUT, "the reassignment did not finish within {TIMEOUT:?}");
        pause(STEP);
    }
    let (seconds, used) = (began.elapsed().as_secs_f64(), cluster.cpu()? - before);
    let bytes = moved(&cluster)?;
    ensure!(bytes > records * 1024, "only {bytes} bytes were copied for {records} records");
    let mut figures = Metrics::new();
    let mut put = |key: &str, value: f64| figures.insert(key.to_owned(), value);
    put("seconds", seconds);
    put("bytes", bytes as f64);
    put("moved_mb", bytes as f64 / 1e6);
    put("off_throttle_percent", off_percent(bytes as f64 / seconds, f64::from(THROTTLE)));
    describe(cluster.footprint()?, used, &mut figures);
    derive(&mut figures);
    Ok(figures)
}

/// Sets the leader and follower replication throttles for the reassignment, as
/// `kafka-reassign-partitions` does.
fn throttle(cluster: &Cluster) -> anyhow::Result<()> {
    let rate = THROTTLE.to_string();
    let rates = [
        ("leader.replication.throttled.rate", &*rate),
        ("follower.replication.throttled.rate", &*rate),
    ];
    for node in cluster.nodes() {
        crate::raw_driver::Client::connect(node.address())?
            .alter_broker(node.identity().id(), &rates)?;
    }
    let all = [
        ("leader.replication.throttled.replicas", "*"),
        ("follower.replication.throttled.replicas", "*"),
    ];
    cluster.client()?.alter_topic(TOPIC, &all)
}

/// The bytes reassigned so far: the total size of the log segments on the newly added broker.
fn moved(cluster: &Cluster) -> anyhow::Result<u64> {
    let data = cluster.node(NEW_BROKER_ID)?.data_directory();
    (0..PARTITIONS)
        .map(|partition| Ok(bytes_of(&segments(&data, TOPIC, u32::from(partition))?)))
        .sum()
}

/// The absolute deviation of `rate` from `wanted`, in percent.
fn off_percent(rate: f64, wanted: f64) -> f64 {
    (rate / wanted - 1.0).abs() * 100.0
}

#[cfg(test)]
mod tests {
    use super::off_percent;

    #[test]
    fn rate_deviation_is_symmetric() {
        assert!((off_percent(112.5, 125.0) - 10.0).abs() < 1e-9);
        assert!((off_percent(137.5, 125.0) - 10.0).abs() < 1e-9);
    }
}
