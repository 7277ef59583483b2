//! Startup, failover and shutdown times of a cluster with many partitions.

use std::time::Duration;

use super::replication::NODES;
use super::startup::rest;
use super::support::put;
use crate::cluster::Cluster;
use crate::metric::Metrics;
use crate::raw_driver::{NewTopic, Replicas, WriteProbe, names};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{now, pause};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The cluster startup, failover and shutdown scenario.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "cluster-restart", title: "Restart of a cluster with many partitions", cases };

const METRICS: &[&str] = &[
    "cluster_start_s",
    "failover_s",
    "stop_s",
    "isr_s",
    "crash_isr_s",
    "create_s",
    "metadata_s",
    "cpu_s",
    "cpu_percent",
    "rss_mb",
];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

/// The longest time that this scenario waits for the cluster to reach an expected state.
const TIMEOUT: Duration = Duration::from_mins(3);

/// How long a large cluster is left to settle between node failures and restarts, and how long its
/// idle CPU use is sampled.
const SETTLE: Duration = Duration::from_secs(5);

/// Shutdown timeout when all nodes stop at once and so lose their quorum.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

fn cases(plan: Plan) -> Vec<Case> {
    let run = |testbed: &mut Testbed, subject| cluster(testbed, subject, 1, 1_000);
    let many = plan.amount(20);
    let large = move |testbed: &mut Testbed, subject| cluster(testbed, subject, many, 5_000);
    vec![
        case("1,000 partitions, three replicas", false, &SAME_DURABILITY, METRICS, run)
            .goal("cluster_start_s", 0.25)
            .goal("failover_s", 0.25)
            .goal("stop_s", 0.25)
            .goal("isr_s", 0.25)
            .half_the_rounds(plan)
            .takes(75)
            .with_own_servers()
            // Includes the heaps, which Kafka touches at startup.
            .memory(2 << 30),
        case(
            format!("{},000 partitions, three replicas", many * 5),
            false,
            &SAME_DURABILITY,
            METRICS,
            large,
        )
        .only(Subject::KeldReplicated)
        .rounds_at_most(1)
        .takes(180)
        .with_own_servers()
        .memory(6 << 30),
    ]
}

fn cluster(
    testbed: &mut Testbed,
    subject: Subject,
    topics: u64,
    partitions: i32,
) -> anyhow::Result<Metrics> {
    let mut cluster = Cluster::start(subject.program(), testbed.tools(), NODES, &[])?;
    let mut figures = Metrics::new();
    let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let options = [subject.topic_options(), cluster.topic_options()].concat();
    let names = names("many-", usize::try_from(topics)?);
    let topic = NewTopic {
        name: String::new(),
        partitions,
        replicas: Replicas::Count(cluster.replicas()),
        configs: options.iter().map(own).collect(),
    };
    let places = cluster.places();
    let accept = |began| {
        let of = |_, name: &String| WriteProbe::of(name, partitions)?.wait(&places, began, TIMEOUT);
        names.iter().try_fold(Duration::ZERO, of)
    };
    // With 100,000 partitions, followers never fall below the idle threshold of `rest`.
    let settle = |cluster: &Cluster| match topics {
        1 => rest(&|| cluster.cpu()),
        _ => {
            pause(SETTLE);
            Ok(())
        }
    };
    let began = now();
    for name in names.iter().cloned() {
        cluster.client()?.create_topics(&[NewTopic { name, ..topic.clone() }])?.none()?;
    }
    put(&mut figures, "create_s", accept(began)?);
    for name in &names {
        cluster.wait_until_served(name, u32::try_from(partitions)?, TIMEOUT)?;
    }
    settle(&cluster)?;
    let before = cluster.cpu()?;
    pause(SETTLE);
    let idle = (cluster.cpu()? - before).total() / SETTLE.as_secs_f64();
    figures.insert("cpu_percent".to_owned(), idle * 100.0);
    let (mut client, began) = (cluster.client()?, now());
    client.metadata(&names, false)?;
    put(&mut figures, "metadata_s", began.elapsed());

    let id = cluster.other_than(cluster.controller()?)?;
    put(&mut figures, "stop_s", cluster.node_mut(id)?.stop()?);
    cluster.wait_until_gone(id, TIMEOUT)?;
    put(&mut figures, "isr_s", cluster.start_again(id, TIMEOUT)?);
    settle(&cluster)?;

    let began = now();
    cluster.node_mut(id)?.kill()?;
    put(&mut figures, "failover_s", accept(began)?);
    cluster.wait_until_gone(id, TIMEOUT)?;
    put(&mut figures, "crash_isr_s", cluster.start_again(id, TIMEOUT)?);
    settle(&cluster)?;

    cluster.stop(SHUTDOWN_TIMEOUT)?;
    let began = now();
    cluster.spawn()?;
    put(&mut figures, "cluster_start_s", accept(began)?);
    crate::testbed::describe(cluster.footprint()?, cluster.cpu()?, &mut figures);
    Ok(figures)
}
