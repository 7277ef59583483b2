//! The raw driver: sends prepared requests on plain sockets, so that only the broker is measured.
//!
//! `keld-bench raw KIND --bootstrap HOST:PORT …` runs as a separate process. It prints one JSON
//! line: `requests`, `seconds`, latency percentiles, and the `records` and `bytes` of their values.
//! It talks to one broker, which must lead every partition, and fails if any response has an error.

mod client;
mod cluster_state;
mod event_loop;
mod latency_histogram;
mod reassignment;
pub(crate) mod requests;
mod responses;
mod workloads;

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use clap::{Args, ValueEnum};
use serde_json::json;

pub(crate) use client::Client;
pub(crate) use cluster_state::NodeReplicas;
pub(crate) use requests::{OFFSET_COMMIT_VERSION, PRODUCE_VERSION, Placement};

use event_loop::{Outcome, Plan};
use workloads::{Commits, Fetches, Produces};

/// `keld-bench raw`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    kind: RequestKind,
    /// The broker, IP:PORT
    #[arg(long)]
    bootstrap: SocketAddr,
    /// The topic. `produce` accepts a comma-separated list
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    #[arg(long, default_value = "1")]
    connections: NonZeroUsize,
    /// In-flight requests per connection
    #[arg(long, default_value = "1")]
    depth: NonZeroUsize,
    /// Total number of requests
    #[arg(long)]
    requests: Option<u64>,
    /// No request is sent after this many seconds
    #[arg(long)]
    seconds: Option<u64>,
    /// Requests per second (default: closed loop)
    #[arg(long)]
    rate: Option<f64>,
    /// Records per batch
    #[arg(long, default_value_t = 1)]
    records: u64,
    /// Bytes of a record's value
    #[arg(long, default_value_t = 1024)]
    record_size: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum RequestKind {
    /// Produce one batch per request with `acks=all`, round-robin over the partitions
    Produce,
    /// Fetch partition 0 from start to end, 1 MiB at a time
    Fetch,
    /// Commit one offset per request, with one group per connection
    OffsetCommit,
}

/// Runs `keld-bench raw`.
pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    let is_bounded = arguments.requests.is_some() || arguments.seconds.is_some();
    ensure!(is_bounded || arguments.kind == RequestKind::Fetch, "give --requests or --seconds");
    let plan = Plan {
        address: arguments.bootstrap,
        connections: arguments.connections.get(),
        depth: arguments.depth.get(),
        requests: arguments.requests.unwrap_or(u64::MAX),
        rate: arguments.rate,
        duration: arguments.seconds.map_or(Duration::MAX, Duration::from_secs),
    };

    let (outcome, records) = match arguments.kind {
        RequestKind::Produce => {
            let outcome = produce(&arguments, plan)?;
            let records = outcome.answered * arguments.records;
            (outcome, records)
        }
        RequestKind::Fetch => {
            let mut load = Fetches::new(requests::fetch(&arguments.topic)?);
            (event_loop::run(plan, &mut load)?, load.records)
        }
        RequestKind::OffsetCommit => (commit_offsets(&arguments, plan)?, 0),
    };
    let Outcome { answered, errors, first_error, elapsed, latencies } = outcome;
    ensure!(errors == 0, "{errors} requests failed; the first error was {first_error}");

    let line = json!({
        "requests": answered,
        "seconds": elapsed.as_secs_f64(),
        "records": records,
        "bytes": records * arguments.record_size as u64,
        "p50_ms": latencies.at_ms(0.5),
        "p99_ms": latencies.at_ms(0.99),
        "p999_ms": latencies.at_ms(0.999),
    });
    println!("{line}");
    Ok(())
}

fn produce(arguments: &Arguments, plan: Plan) -> anyhow::Result<Outcome> {
    let batch = requests::record_batch(arguments.records, arguments.record_size, now_ms())?;
    let mut frames = Vec::new();
    for topic in arguments.topic.split(',') {
        for partition in 0..arguments.partitions {
            frames.push(requests::produce(topic, partition, &batch)?);
        }
    }
    event_loop::run(plan, &mut Produces { frames, turn: 0 })
}

fn commit_offsets(arguments: &Arguments, plan: Plan) -> anyhow::Result<Outcome> {
    ensure!(plan.depth == 1, "offset commits allow only one in-flight request per connection");
    let mut client = Client::connect(plan.address)?;
    let mut templates = Vec::new();
    for connection in 0..plan.connections {
        let group = format!("bench-{connection}");
        client.wait_for_coordinator(&group, &arguments.topic)?;
        let commit = |partition| requests::offset_commit(&group, &arguments.topic, partition);
        templates.push((0..arguments.partitions).map(commit).collect::<anyhow::Result<_>>()?);
    }
    event_loop::run(plan, &mut Commits { templates, offset: 0 })
}

#[expect(clippy::disallowed_methods, reason = "a record's timestamp is the real time")]
fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(0)
}
