//! Benchmarks producing and consuming over TLS 1.3.

use super::produce_workloads::{Java, METRICS};
use super::support::fill;
use crate::metric::Metrics;
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;
use anyhow::Context;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The benchmark scenario for client traffic over TLS.
pub(crate) const SCENARIO: Scenario =
    Scenario { id: "tls", title: "Produce and consume over TLS", cases };

const READ: &[&str] = &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "client_s_gb"];
const LATENCY: &[&str] = &["p50_ms", "p99_ms", "p999_ms", "cpu_us_record"];

fn cases(plan: Plan) -> Vec<Case> {
    let records = plan.amount(600_000);
    let bytes = records * 1024;
    let write = move |nagle: &'static str| {
        move |testbed: &mut Testbed, subject| {
            let properties = ["acks=1", "linger.ms=5", "batch.size=65536", nagle];
            run(testbed, subject, "produce", 0, &["--records", &records.to_string()], &properties)
        }
    };
    let (as_it_is, joined) =
        (write("socket.nagle.disable=true"), write("socket.nagle.disable=false"));
    let read = move |testbed: &mut Testbed, subject| {
        run(testbed, subject, "consume", records, &["--records", &records.to_string()], &[])
    };
    let follow = move |testbed: &mut Testbed, subject| {
        let seconds = testbed.plan().seconds(8).to_string();
        let properties = ["acks=1", "linger.ms=0"];
        run(
            testbed,
            subject,
            "latency",
            0,
            &["--rate", "10000", "--seconds", &seconds],
            &properties,
        )
    };
    let java = Java { records: plan.amount(1_800_000) };
    let by_java = move |testbed: &mut Testbed, subject| {
        let (address, authority) = protected(testbed, subject)?;
        let properties = format!(
            "acks=1 linger.ms=5 batch.size=65536 security.protocol=SSL ssl.truststore.type=PEM \
             ssl.truststore.location={}",
            authority.display()
        );
        let properties: Vec<String> = properties.splitn(6, ' ').map(str::to_owned).collect();
        java.run(testbed, subject, address, &properties)
    };
    let requests = plan.amount(16_000);
    let prepared = move |testbed: &mut Testbed, subject| {
        let topic = testbed.fresh_topic(subject, 1, &[])?;
        let (address, authority) = protected(testbed, subject)?;
        let mut client = testbed.tools().raw("protected", address, &topic)?;
        client.args(["--requests", &requests.to_string(), "--authority"]).arg(authority);
        testbed.measure(subject, client)
    };
    vec![
        case("produce, prepared batches", false, &DEFAULTS, METRICS, prepared)
            .goal("mb_s", 1.5)
            .rounds_at_least(5)
            .memory(requests << 16),
        case("produce, librdkafka", false, &DEFAULTS, METRICS, as_it_is)
            .goal("mb_s", 1.5)
            .memory(bytes),
        case("produce, librdkafka with Nagle's algorithm", false, &DEFAULTS[..1], METRICS, joined)
            .memory(bytes),
        case("produce, Java", false, &DEFAULTS[..1], METRICS, by_java)
            .goal("mb_s", 1.5)
            .takes(15)
            .memory(java.bytes()),
        case("consume, librdkafka", false, &DEFAULTS[..1], READ, read)
            .goal("cpu_s_gb", 0.5)
            .memory(bytes),
        case("10,000 records/s", false, &DEFAULTS[..1], LATENCY, follow)
            .takes(12)
            .memory(256 << 20),
    ]
}

/// The server's TLS address and CA certificate.
fn protected(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<(SocketAddr, PathBuf)> {
    testbed.server(subject)?.identity().protected().context("the server has no TLS listener")
}

/// Runs the benchmark client's workload named `job` over TLS, on a topic that is first filled with
/// `filled` records.
fn run(
    testbed: &mut Testbed,
    subject: Subject,
    job: &str,
    filled: u64,
    arguments: &[&str],
    properties: &[&str],
) -> anyhow::Result<Metrics> {
    let topic = testbed.fresh_topic(subject, 1, &[])?;
    if filled > 0 {
        fill(testbed, subject, &topic, filled)?;
    }
    let (address, authority) = protected(testbed, subject)?;
    let mut client = testbed.tools().client(job, address, &topic);
    client.args(arguments);
    let authority = format!("ssl.ca.location={}", authority.display());
    for flag in ["-X", "-C"] {
        client.args([flag, "security.protocol=ssl", flag, &authority]);
    }
    for property in properties {
        client.args(["-X", property]);
    }
    testbed.measure(subject, client)
}
