//! Benchmarks ten ordinary `acks=all` workloads on Keld and Kafka with their default settings.
//!
//! Each run of Keld also measures the machine's network round trip and synchronous write times.
//! They are a lower bound on the latency of any broker that syncs before it acknowledges.

use super::admin::commit_offsets;
use super::produce_workloads::{Java, Librdkafka, Raw};
use super::replication::NODES;
use crate::latency_floor;
use crate::metric::Metrics;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The scenario that compares the default settings of Keld and Kafka.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "defaults", title: "Default against default", cases };

const PAIR: [Comparison; 1] = [Comparison { ours: Subject::KeldFsync, theirs: Subject::Kafka }];

const REQUESTS: &[&str] = &["requests_s", "cpu_us_request", "synced_write_us"];
const ONE_AT_A_TIME: &[&str] =
    &["requests_s", "cpu_us_request", "round_trip_us", "synced_write_us", "floor_ratio"];
const THROUGHPUT: &[&str] = &["mb_s", "cpu_s_gb", "synced_mb_s"];
const LATENCY: &[&str] = &["p50_ms", "p99_ms", "cpu_us_record", "synced_write_us"];

const IDEMPOTENT: &[(&str, &str)] =
    &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "65536"), ("enable.idempotence", "true")];
const LARGE_BATCHES: &[(&str, &str)] =
    &[("acks", "all"), ("linger.ms", "5"), ("batch.size", "1000000")];

fn cases(plan: Plan) -> Vec<Case> {
    let mut cases = request_cases(plan);
    cases.extend(throughput_cases(plan));
    cases.push(latency_case(plan));
    for (name, partitions) in [("3 replicas, 16 partitions", 16), ("3 replicas, 1 partition", 1)] {
        let (records, properties) = (plan.amount(500_000), LARGE_BATCHES);
        let load = Librdkafka { partitions, records, size: 1024, properties, arguments: &[] };
        let case = with_floor(name, THROUGHPUT, move |testbed, subject| load.run(testbed, subject));
        cases.push(case.goal("mb_s", 2.0).with_nodes(NODES).takes(10).memory(3 * load.bytes()));
    }
    cases
}

fn request_cases(plan: Plan) -> Vec<Case> {
    let single_records = move |connections: u32| {
        let load = Raw {
            partitions: connections,
            requests: 1_000_000,
            seconds: plan.seconds(3),
            records: 1,
            size: 100,
            connections: connections.into(),
            depth: 1,
            acks: -1,
        };
        move |testbed: &mut Testbed, subject| load.run(testbed, subject)
    };
    let commits = move |testbed: &mut Testbed, subject| {
        commit_offsets(testbed, subject, 16, plan.amount(80_000))
    };
    let cases = [
        with_floor("100 B records, 8 connections, 8 partitions", REQUESTS, single_records(8))
            .goal("requests_s", 1.2),
        with_floor("100 B records, 64 connections, 64 partitions", REQUESTS, single_records(64))
            .goal("requests_s", 1.5),
        with_floor("offset commits, 16 groups", REQUESTS, commits).goal("requests_s", 1.5),
        with_floor("one record at a time", ONE_AT_A_TIME, single_records(1))
            .limit("floor_ratio", 1.3),
    ];
    cases.map(|case| case.memory(256 << 20)).into()
}

fn throughput_cases(plan: Plan) -> Vec<Case> {
    let mut cases = Vec::new();
    for (name, partitions, arguments) in [
        ("librdkafka, idempotent, 1 partition", 1, &[][..]),
        ("librdkafka, idempotent, keyed, 64 partitions", 64, &["--keyed"]),
    ] {
        let (records, properties) = (plan.amount(600_000), IDEMPOTENT);
        let load = Librdkafka { partitions, records, size: 1024, properties, arguments };
        let case = with_floor(name, THROUGHPUT, move |testbed, subject| load.run(testbed, subject));
        cases.push(case.goal("mb_s", 1.2).memory(load.bytes()));
    }
    let java = Java { records: plan.amount(600_000) };
    let by_java = move |testbed: &mut Testbed, subject| {
        let address = testbed.address(subject)?;
        java.run(testbed, subject, address, &[])
    };
    let case = with_floor("Java producer, 1 partition", THROUGHPUT, by_java);
    cases.push(case.goal("mb_s", 1.2).takes(12).memory(java.bytes()));
    cases
}

fn latency_case(plan: Plan) -> Case {
    let seconds = plan.seconds(7);
    let run = move |testbed: &mut Testbed, subject| {
        let topic = testbed.fresh_topic(subject, 1, &[])?;
        let address = testbed.address(subject)?;
        let mut client = testbed.tools().client("latency", address, &topic);
        client.args(["--rate", "1000", "--seconds", &seconds.to_string()]);
        client.args(["--size", "1024", "-X", "acks=all", "-X", "linger.ms=0"]);
        client.args(["-C", "fetch.wait.max.ms=500", "-C", "fetch.min.bytes=1"]);
        testbed.measure(subject, client)
    };
    let case = with_floor("end to end at 1,000 records/s", LATENCY, run);
    case.goal("p50_ms", 1.0).takes(seconds + 3).memory(64 << 20)
}

/// Builds a benchmark case in which each run of Keld first measures the machine's lower bound on
/// latency: a loopback round trip plus a durable write.
fn with_floor(
    name: &str,
    metrics: &'static [&'static str],
    run: impl Fn(&mut Testbed, Subject) -> anyhow::Result<Metrics> + 'static,
) -> Case {
    case(name, false, &PAIR, metrics, move |testbed, subject| {
        if subject == Subject::Kafka {
            return run(testbed, subject);
        }
        let floor = latency_floor::measure(&testbed.tools().scratch)?;
        let mut metrics = run(testbed, subject)?;
        if let Some(rate) = metrics.get("requests_s").copied() {
            let floor_us = floor["round_trip_us"] + floor["synced_write_us"];
            metrics.insert("floor_ratio".to_owned(), 1e6 / rate / floor_us);
        }
        metrics.extend(floor);
        Ok(metrics)
    })
}
