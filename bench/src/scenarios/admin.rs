//! Benchmarks CreateTopics, Metadata and OffsetCommit requests.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;

use crate::metric::Metrics;
use crate::raw_driver::{Client, CoordinatorKey, names};
use crate::scenario::{Case, Comparison, DEFAULTS, Plan, Scenario, case};
use crate::server_process::{now, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};

/// The benchmark scenario for metadata operations and offset commits.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "admin", title: "Topic creation, metadata and offset commits", cases };

const CREATE: &[&str] =
    &["operations_s", "cpu_us_operation", "seconds_until_led", "p50_ms", "p99_ms"];
const REQUESTS: &[&str] = &["requests_s", "cpu_us_request", "p50_ms", "p99_ms", "p999_ms"];

/// Timeout for the directories of deleted topics to disappear.
const DELETION: Duration = Duration::from_mins(1);

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

fn cases(plan: Plan) -> Vec<Case> {
    let mut cases = Vec::new();
    for (name, topics, each, rate) in [
        ("CreateTopics, one at a time", 300, 1, 10.0),
        ("CreateTopics, 100 per request", 1_000, 100, 1.5),
    ] {
        let topics = plan.amount(topics);
        let run = move |testbed: &mut Testbed, subject| {
            let prefix = prefix(testbed, subject)?;
            testbed.settle(subject)?;
            let address = testbed.address(subject)?;
            let mut client = testbed.tools().raw("create-topics", address, &prefix)?;
            client.args(["--topics", &topics.to_string(), "--each", &each.to_string()]);
            let figures = testbed.measure(subject, client)?;
            delete(testbed, subject, &prefix, topics)?;
            Ok(figures)
        };
        cases.push(
            case(name, false, &SAME_DURABILITY, CREATE, run)
                .goal("operations_s", rate)
                .goal("cpu_us_operation", 0.3)
                .takes(8)
                .memory(64 << 20),
        );
    }
    for (name, topics, requests) in
        [("Metadata, 1 topic", 1, 40_000), ("Metadata, 1,000 topics", 1_000, 2_000)]
    {
        let (topics, requests) =
            (if topics == 1 { 1 } else { plan.amount(topics) }, plan.amount(requests));
        let run = move |testbed: &mut Testbed, subject| {
            let prefix = prefix(testbed, subject)?;
            let address = testbed.address(subject)?;
            let mut create = testbed.tools().raw("create-topics", address, &prefix)?;
            create.args(["--topics", &topics.to_string(), "--each", "100"]);
            run_client(create)?;
            testbed.settle(subject)?;
            let mut client = testbed.tools().raw("metadata", address, &prefix)?;
            client.args(["--topics", &topics.to_string(), "--requests", &requests.to_string()]);
            let figures = testbed.measure(subject, client)?;
            delete(testbed, subject, &prefix, topics)?;
            Ok(figures)
        };
        cases.push(requests_case(name, &SAME_DURABILITY, run));
    }
    for (name, connections, requests) in
        [("OffsetCommit, 1 connection", 1, 30_000), ("OffsetCommit, 16 connections", 16, 100_000)]
    {
        let requests = plan.amount(requests);
        let run = move |testbed: &mut Testbed, subject| {
            commit_offsets(testbed, subject, connections, requests)
        };
        cases.push(requests_case(name, &DEFAULTS, run));
    }
    cases
}

/// Sends OffsetCommit requests for 16 partitions, with one group per connection.
pub(super) fn commit_offsets(
    testbed: &mut Testbed,
    subject: Subject,
    connections: u32,
    requests: u64,
) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 16, &[])?;
    let address = testbed.address(subject)?;
    set_offsets_durability(address, subject)?;
    let mut client = testbed.tools().raw("offset-commit", address, &topic)?;
    client.args(["--partitions", "16", "--requests", &requests.to_string()]);
    client.args(["--connections", &connections.to_string()]);
    testbed.measure(subject, client)
}

fn requests_case(
    name: &str,
    comparisons: &[Comparison],
    run: impl Fn(&mut Testbed, Subject) -> anyhow::Result<Metrics> + 'static,
) -> Case {
    case(name, false, comparisons, REQUESTS, run)
        .goal("requests_s", 1.5)
        .goal("cpu_us_request", 0.3)
        .takes(8)
        .memory(64 << 20)
}

/// Configures `__consumer_offsets` with the durability of the system under test. Kafka does not
/// fsync that topic, but Keld does by default.
fn set_offsets_durability(address: SocketAddr, subject: Subject) -> anyhow::Result<()> {
    let options = subject.topic_options();
    if options.is_empty() {
        return Ok(());
    }
    let mut client = Client::connect(address)?;
    client.wait_for_coordinator(CoordinatorKey::Group("commits"), Duration::from_mins(1))?;
    client.alter_topic("__consumer_offsets", options)
}

/// A topic name prefix that is unique to this run.
fn prefix(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<String> {
    Ok(format!("{}-", testbed.fresh_topic(subject, 1, &[])?))
}

/// Deletes the `count` benchmark topics whose names start with `prefix`, and waits until their
/// directories are gone.
fn delete(testbed: &mut Testbed, subject: Subject, prefix: &str, count: u64) -> anyhow::Result<()> {
    let server = testbed.server(subject)?;
    let mut client = Client::connect(server.address())?;
    for names in names(prefix, usize::try_from(count)?).chunks(100) {
        client.delete_topics(names)?.none()?;
    }
    let began = now();
    let data = server.data_directory();
    let of_run = |entry: std::fs::DirEntry| {
        // Skip the testbed's own topic, whose directory has no second dash and number.
        let name = entry.file_name().to_string_lossy().into_owned();
        name.strip_prefix(prefix).is_some_and(|rest| rest.contains('-'))
    };
    while std::fs::read_dir(&data)?.flatten().any(of_run) {
        ensure!(
            began.elapsed() < DELETION,
            "directories of {prefix} were not deleted within {DELETION:?}"
        );
        pause(Duration::from_millis(50));
    }
    Ok(())
}
