//! P13: producing and consuming over TLS 1.3.

use super::produce::{Java, METRICS};
use super::support::fill;
use crate::arena::Arena;
use crate::metric::Figures;
use crate::scenario::{Case, DEFAULTS, Plan, Scenario, case};
use crate::subject::Subject;
use anyhow::Context;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The TLS scenario.
pub(crate) const P13: Scenario = Scenario {
    id: "p13",
    title: "P13: by TLS 1.3",
    about: "As P1, P5 and P6, by librdkafka over TLS 1.3: one partition, one replica, records of 1,024 bytes, no \
            compression. Written with acks=1, linger 5 ms and batches of 64 KiB, also by Java's `ProducerPerformance`, \
            whose rate is that after its first third, and by `keld-client` in batches that are prepared, as P1's raw driver does; read from the page cache; and \
            10,000 records a second from one producer to one consumer. The certificate is one that `keld cert` \
            makes (ECDSA, P-256), both sides choose the cipher.",
    cases,
};

const READ: &[&str] = &["mb_s", "cpu_s_gb", "user_s_gb", "sys_s_gb", "client_s_gb"];
const LATENCY: &[&str] = &["p50_ms", "p99_ms", "p999_ms", "cpu_us_record"];

fn cases(plan: Plan) -> Vec<Case> {
    let records = plan.amount(600_000);
    let bytes = records * 1024;
    let write = move |nagle: &'static str| {
        move |arena: &mut Arena, subject| {
            let properties = ["acks=1", "linger.ms=5", "batch.size=65536", nagle];
            run(arena, subject, "produce", 0, &["--records", &records.to_string()], &properties)
        }
    };
    let (as_it_is, joined) =
        (write("socket.nagle.disable=true"), write("socket.nagle.disable=false"));
    let read = move |arena: &mut Arena, subject| {
        run(arena, subject, "consume", records, &["--records", &records.to_string()], &[])
    };
    let follow = move |arena: &mut Arena, subject| {
        let seconds = arena.plan().seconds(8).to_string();
        let properties = ["acks=1", "linger.ms=0"];
        run(arena, subject, "latency", 0, &["--rate", "10000", "--seconds", &seconds], &properties)
    };
    let java = Java { records: plan.amount(1_800_000) };
    let by_java = move |arena: &mut Arena, subject| {
        let (address, authority) = protected(arena, subject)?;
        let properties = format!(
            "acks=1 linger.ms=5 batch.size=65536 security.protocol=SSL ssl.truststore.type=PEM \
             ssl.truststore.location={}",
            authority.display()
        );
        let properties: Vec<String> = properties.splitn(6, ' ').map(str::to_owned).collect();
        java.run(arena, subject, address, &properties)
    };
    let requests = plan.amount(16_000);
    let prepared = move |arena: &mut Arena, subject| {
        let topic = arena.fresh_topic(subject, 1, &[])?;
        let (address, authority) = protected(arena, subject)?;
        let mut client = arena.tools().raw("protected", address, &topic)?;
        client.args(["--requests", &requests.to_string(), "--authority"]).arg(authority);
        arena.measure(subject, client)
    };
    vec![
        case("written in prepared batches", false, &DEFAULTS, METRICS, prepared)
            .goal("mb_s", 1.5)
            .rounds_at_least(5)
            .memory(requests << 16),
        case("written", false, &DEFAULTS, METRICS, as_it_is).goal("mb_s", 1.5).memory(bytes),
        case("written with Nagle's algorithm", false, &DEFAULTS[..1], METRICS, joined)
            .memory(bytes),
        case("written by Java's client", false, &DEFAULTS[..1], METRICS, by_java)
            .goal("mb_s", 1.5)
            .takes(15)
            .memory(java.bytes()),
        case("read", false, &DEFAULTS[..1], READ, read).goal("cpu_s_gb", 0.5).memory(bytes),
        case("10,000 records/s", false, &DEFAULTS[..1], LATENCY, follow)
            .takes(12)
            .memory(256 << 20),
    ]
}

/// The server's TLS address and CA certificate.
fn protected(arena: &mut Arena, subject: Subject) -> anyhow::Result<(SocketAddr, PathBuf)> {
    arena.server(subject)?.seat().protected().context("the server does not speak TLS")
}

/// Runs a client job over TLS, on a topic prefilled with `filled` records.
fn run(
    arena: &mut Arena,
    subject: Subject,
    job: &str,
    filled: u64,
    arguments: &[&str],
    properties: &[&str],
) -> anyhow::Result<Figures> {
    let topic = arena.fresh_topic(subject, 1, &[])?;
    if filled > 0 {
        fill(arena, subject, &topic, filled)?;
    }
    let (address, authority) = protected(arena, subject)?;
    let mut client = arena.tools().client(job, address, &topic);
    client.args(arguments);
    let authority = format!("ssl.ca.location={}", authority.display());
    for flag in ["-X", "-C"] {
        client.args([flag, "security.protocol=ssl", flag, &authority]);
    }
    for property in properties {
        client.args(["-X", property]);
    }
    arena.measure(subject, client)
}
