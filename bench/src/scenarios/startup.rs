//! A node's startup, recovery and shutdown times.

use std::time::{Duration, Instant};

use anyhow::Context;

use super::support::{BATCH, left, put};
use crate::metric::Metrics;
use crate::procfs::Cpu;
use crate::raw_driver::{Client, NewTopic, Replicas, first_acknowledged, names};
use crate::scenario::{Case, Comparison, DEFAULTS, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};

/// The startup and shutdown scenario.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "startup", title: "Startup and shutdown", cases };

/// The longest time that the startup benchmark waits for any one step.
const TIMEOUT: Duration = Duration::from_mins(4);

const EMPTY: &[&str] = &["start_s", "restart_s", "crash_s", "stop_s", "rss_mb"];
const PARTITIONS: &[&str] = &[
    "create_s",
    "restart_s",
    "restart_all_s",
    "crash_s",
    "crash_all_s",
    "stop_s",
    "rss_mb",
    "descriptors",
];
const UNFLUSHED: &[&str] = &["crash_s", "cpu_s", "rss_mb"];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

fn cases(plan: Plan) -> Vec<Case> {
    // `--quick` does not wait for Kafka to create 10,000 partitions.
    let many = if plan.quick { 2 } else { 10 };
    let records = plan.amount(1_000_000);
    vec![
        case("nearly empty", false, &SAME_DURABILITY, EMPTY, empty)
            .limit("start_s", 0.05)
            .limit("stop_s", 0.2)
            .takes(9)
            .with_own_servers()
            .memory(64 << 20),
        case("1,000 partitions", false, &SAME_DURABILITY, PARTITIONS, |testbed, subject| {
            partitions(testbed, subject, 1)
        })
        .limit("restart_s", 0.2)
        .limit("crash_s", 0.5)
        .limit("stop_s", 0.2)
        .half_the_rounds(plan)
        .takes(35)
        .with_own_servers()
        .memory(64 << 20),
        case("after kill -9 with 1 GB in the active segment", false, &DEFAULTS, UNFLUSHED, {
            move |testbed: &mut Testbed, subject| unflushed(testbed, subject, records)
        })
        .limit("crash_s", 1.5)
        .half_the_rounds(plan)
        .takes(15)
        .with_own_servers()
        .memory(records * 1024),
        case(
            format!("{many},000 partitions"),
            false,
            &SAME_DURABILITY,
            PARTITIONS,
            move |testbed, subject| partitions(testbed, subject, many),
        )
        .limit("create_s", 2.0)
        .limit("restart_s", 0.5)
        .limit("restart_all_s", 1.0)
        .limit("crash_all_s", 0.3)
        .limit("stop_s", 0.3)
        .rounds_at_most(1)
        .headline()
        .once(Subject::Kafka)
        .takes(150)
        .with_own_servers()
        .memory(64 << 20),
    ]
}

/// Formats the storage of a new server, without starting it.
fn prepare(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Server> {
    Server::prepare(subject.program(), testbed.tools(), &[])
}

/// Starts the server's process and returns the time until it first acknowledges a record for
/// `topic`.
fn start(server: &mut Server, topic: &str) -> anyhow::Result<Duration> {
    server.spawn()?;
    let first = first_acknowledged(server.address(), topic, server.started(), TIMEOUT)
        .with_context(|| format!("the server's last output: {}", server.output_tail()))?;
    Ok(first.acknowledged)
}

fn empty(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    const TOPIC: &str = "first";
    let mut server = prepare(testbed, subject)?;
    let mut figures = Metrics::new();
    put(&mut figures, "start_s", start(&mut server, TOPIC)?);
    pause(Duration::from_millis(500));
    put(&mut figures, "stop_s", server.stop()?);
    put(&mut figures, "restart_s", start(&mut server, TOPIC)?);
    pause(Duration::from_millis(500));
    server.kill()?;
    put(&mut figures, "crash_s", start(&mut server, TOPIC)?);
    describe(&server, &mut figures)?;
    server.kill()?;
    Ok(figures)
}

/// Measures startup and shutdown with `topics` topics of 1,000 partitions each.
fn partitions(testbed: &mut Testbed, subject: Subject, topics: usize) -> anyhow::Result<Metrics> {
    let mut server = prepare(testbed, subject)?;
    let names = names("many-", topics);
    let last = names.last().context("at least one topic")?.clone();
    let mut figures = Metrics::new();
    start(&mut server, "first")?;
    let began = now();
    create(&server, subject, &names)?;
    all_accept(testbed, &server, &names, began)?;
    put(&mut figures, "create_s", began.elapsed());
    rest(&|| server.cpu())?;
    put(&mut figures, "stop_s", server.stop()?);
    put(&mut figures, "restart_s", start(&mut server, &last)?);
    all_accept(testbed, &server, &names, server.started())?;
    put(&mut figures, "restart_all_s", server.started().elapsed());
    rest(&|| server.cpu())?;
    server.kill()?;
    put(&mut figures, "crash_s", start(&mut server, &last)?);
    all_accept(testbed, &server, &names, server.started())?;
    put(&mut figures, "crash_all_s", server.started().elapsed());
    rest(&|| server.cpu())?;
    describe(&server, &mut figures)?;
    server.kill()?;
    Ok(figures)
}

/// Creates the topics `names` one after another, with 1,000 partitions each, and waits for their
/// leaders.
pub(super) fn create(server: &Server, subject: Subject, names: &[String]) -> anyhow::Result<()> {
    let own = |text: &&str| (*text).to_owned();
    let configs: Vec<_> =
        subject.topic_options().iter().map(|(key, value)| (own(key), own(value))).collect();
    let mut client = Client::connect(server.address())?;
    for name in names {
        let topic = NewTopic {
            name: name.clone(),
            partitions: 1_000,
            replicas: Replicas::Count(1),
            configs: configs.clone(),
        };
        client.create_topics(&[topic])?.none()?;
    }
    client.wait_for_leaders(names, TIMEOUT)
}

/// Sends a record to every partition, retrying until all are acknowledged.
fn all_accept(
    testbed: &Testbed,
    server: &Server,
    names: &[String],
    began: Instant,
) -> anyhow::Result<()> {
    for name in names {
        loop {
            let mut client = testbed.tools().raw("produce", server.address(), name)?;
            client.args(["--partitions", "1000", "--requests", "1000", "--record-size", "1000"]);
            client.args(["--connections", "4", "--depth", "8"]);
            match run_client(client) {
                Ok(_) => break,
                Err(error) => drop(left(began, TIMEOUT).context(error)?),
            }
            pause(Duration::from_millis(2));
        }
    }
    Ok(())
}

/// Waits until a server's background work has finished. `cpu` returns its CPU time so far.
pub(super) fn rest(cpu: &dyn Fn() -> anyhow::Result<Cpu>) -> anyhow::Result<()> {
    const STEP: Duration = Duration::from_millis(500);
    let began = now();
    while began.elapsed() < TIMEOUT {
        let before = cpu()?;
        pause(STEP);
        if (cpu()? - before).total() < 0.15 * STEP.as_secs_f64() {
            return Ok(());
        }
    }
    Ok(())
}

fn unflushed(testbed: &mut Testbed, subject: Subject, records: u64) -> anyhow::Result<Metrics> {
    const TOPIC: &str = "large";
    let mut server = prepare(testbed, subject)?;
    server.start_again()?;
    let own = |text: &str| text.to_owned();
    let configs =
        subject.topic_options().iter().map(|(key, value)| (own(key), own(value))).collect();
    let mut client = Client::connect(server.address())?;
    client
        .create_topics(&[NewTopic {
            name: own(TOPIC),
            partitions: 1,
            replicas: Replicas::Count(1),
            configs,
        }])?
        .none()?;
    client.wait_for_leaders(&[own(TOPIC)], TIMEOUT)?;
    client.wait_until_served(TOPIC, 1, TIMEOUT)?;
    let mut fill = testbed.tools().raw("produce", server.address(), TOPIC)?;
    fill.args(["--requests", &records.div_ceil(BATCH).to_string()]);
    fill.args(["--records", &BATCH.to_string(), "--depth", "5"]);
    run_client(fill)?;
    server.kill()?;
    let mut figures = Metrics::new();
    put(&mut figures, "crash_s", start(&mut server, TOPIC)?);
    describe(&server, &mut figures)?;
    server.kill()?;
    Ok(figures)
}

/// Adds the server's CPU time since its last start, and its memory, thread and file descriptor use,
/// to `figures`.
fn describe(server: &Server, figures: &mut Metrics) -> anyhow::Result<()> {
    crate::testbed::describe(server.footprint()?, server.cpu()?, figures);
    Ok(())
}
