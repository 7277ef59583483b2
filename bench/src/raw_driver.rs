//! The raw driver: sends prepared requests on plain sockets, so that only the broker is measured.
//!
//! `keld-bench raw KIND --bootstrap HOST:PORT …` runs as a separate process, which keeps its CPU
//! time apart from the harness's. It prints one JSON line: `requests`, `errors`, `first_error`,
//! `seconds`, `bytes` and `records` of uncompressed values, `p50_ms` to `max_ms`, `client_user_s`
//! and `client_sys_s`. It talks to one broker, which must lead every partition.

mod avro_payloads;
mod client;
mod cluster_state;
mod compaction_input;
mod event_loop;
mod groups;
mod latency_histogram;
mod reassignment;
mod requests;
mod responses;
mod schema_lookups;
mod tiering;
mod time_until_writable;
mod tls;
mod workloads;

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use bytes::Bytes;
use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

pub(crate) use avro_payloads::SCHEMA as EVENT_SCHEMA;
pub(crate) use client::{Client, first_acknowledged};
pub(crate) use cluster_state::NodeReplicas;
pub(crate) use groups::wait_for_groups;
pub(crate) use requests::{CoordinatorKey, NewTopic, Replicas, record_batch};
pub(crate) use time_until_writable::{NodeAddress, WriteProbe};

use crate::server_process::now;
use event_loop::{Outcome, Plan};
use requests::FetchLimits;
use workloads::{Commits, EndToEnd, EndToEndParts, Fetches, Kind, Prepared};

/// `keld-bench raw`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    kind: RequestKind,
}

#[derive(Debug, Subcommand)]
enum RequestKind {
    /// Produce one batch per request, round-robin over the partitions.
    Produce(Produce),
    /// Fetch every partition from start to end.
    Fetch(Fetch),
    /// Produce at a fixed rate and long-poll, measuring latency from the scheduled time.
    EndToEnd(EndToEndArguments),
    /// Produce distinct lz4 batches with random keys.
    Keyed(compaction_input::Keyed),
    /// Produce batches of 63 records to partition 0 over TLS, with five requests in flight.
    Protected(tls::TlsProduce),
    /// Metadata of the topics NAME0 to NAMEn.
    Metadata(Metadata),
    /// ApiVersions.
    ApiVersions(Common),
    /// Commit one offset per request, with one group per connection.
    OffsetCommit(OffsetCommit),
    /// Create the topics NAME0 to NAMEn, then wait for their leaders.
    CreateTopics(CreateTopics),
    /// Look up schemas by ID in the schema registry.
    Lookups(schema_lookups::Lookups),
    /// Join a new group with one member per partition.
    Members(groups::Members),
    /// Accept all records of a topic with the members of a share group.
    Shares(groups::Shares),
    /// Commit one offset for each of many groups.
    Groups(groups::Groups),
}

/// Options common to all request kinds.
#[derive(Clone, Debug, Args)]
struct Common {
    /// The broker, HOST:PORT.
    #[arg(long)]
    bootstrap: String,
    /// Number of connections.
    #[arg(long, default_value_t = 1)]
    connections: usize,
    /// In-flight requests per connection.
    #[arg(long, default_value_t = 1)]
    depth: usize,
    /// Total number of requests.
    #[arg(long)]
    requests: Option<u64>,
    /// Requests per second (default: closed loop).
    #[arg(long)]
    rate: Option<f64>,
    /// No request is sent after this many seconds.
    #[arg(long)]
    seconds: Option<f64>,
    /// Warm-up time, excluded from the latencies.
    #[arg(long, default_value_t = 0.0)]
    warm_seconds: f64,
}

#[derive(Clone, Debug, Args)]
struct Produce {
    #[command(flatten)]
    common: Common,
    #[arg(long)]
    topic: String,
    /// Number of partitions.
    #[arg(long, default_value_t = 1)]
    partitions: i32,
    /// Records per batch.
    #[arg(long, default_value_t = 1)]
    records: usize,
    /// Bytes of a record's value.
    #[arg(long, default_value_t = 1024)]
    record_size: usize,
    /// 1, or -1 for all. 0 is not supported because it gets no response.
    #[arg(long, default_value_t = 1, allow_negative_numbers = true)]
    acks: i16,
    /// Send Avro events with this schema ID instead of random bytes.
    #[arg(long)]
    schema: Option<u32>,
}

#[derive(Clone, Debug, Args)]
struct EndToEndArguments {
    #[command(flatten)]
    produce: Produce,
    /// Consume from this broker (HOST:PORT), which mirrors the topic.
    #[arg(long)]
    mirror: Option<String>,
}

#[derive(Clone, Debug, Args)]
struct Fetch {
    #[command(flatten)]
    common: Common,
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 1)]
    partitions: i32,
    /// `partition_max_bytes` of a request.
    #[arg(long, default_value_t = 1 << 20)]
    partition_bytes_max: i32,
    /// Restart from the beginning until --seconds have passed.
    #[arg(long)]
    again: bool,
}

#[derive(Clone, Debug, Args)]
struct Metadata {
    #[command(flatten)]
    common: Common,
    /// Topic name prefix.
    #[arg(long)]
    topic: String,
    /// Topics per request.
    #[arg(long, default_value_t = 1)]
    topics: usize,
}

#[derive(Clone, Debug, Args)]
struct OffsetCommit {
    #[command(flatten)]
    common: Common,
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 1)]
    partitions: i32,
}

#[derive(Clone, Debug, Args)]
struct CreateTopics {
    #[command(flatten)]
    common: Common,
    /// Topic name prefix.
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 1)]
    topics: usize,
    /// Topics per request.
    #[arg(long, default_value_t = 1)]
    each: usize,
    #[arg(long, default_value_t = 1)]
    partitions: i32,
}

/// Runs the workload that `arguments` select, and returns its results as a JSON object.
pub(crate) fn line(arguments: Arguments) -> anyhow::Result<Map<String, Value>> {
    Ok(match arguments.kind {
        RequestKind::Produce(produce) => produce.run()?,
        RequestKind::Fetch(fetch) => fetch.run()?,
        RequestKind::EndToEnd(load) => load.run()?,
        RequestKind::Keyed(keyed) => keyed.run()?,
        RequestKind::Protected(protected) => protected.run()?,
        RequestKind::Metadata(metadata) => metadata.run()?,
        RequestKind::ApiVersions(common) => {
            let frames = vec![requests::api_versions()?];
            let mut load = Prepared { frames, turn: 0, kind: Kind::Unread };
            common.describe(event_loop::run(common.plan()?, &mut load)?)
        }
        RequestKind::OffsetCommit(commit) => commit.run()?,
        RequestKind::CreateTopics(create) => create.run()?,
        RequestKind::Lookups(lookups) => lookups.run()?,
        RequestKind::Members(members) => members.run()?,
        RequestKind::Shares(shares) => shares.run()?,
        RequestKind::Groups(groups) => groups.run()?,
    })
}

/// Runs `keld-bench raw`.
pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    let line = line(arguments)?;
    let number = |key: &str| line.get(key).and_then(Value::as_i64).unwrap_or(0);
    let (errors, first) = (number("errors"), number("first_error"));
    println!("{}", Value::Object(line));
    if errors > 0 {
        bail!("{errors} requests failed; the first error was {first}");
    }
    Ok(())
}

/// The address of `HOST:PORT`.
pub(crate) fn resolve(bootstrap: &str) -> anyhow::Result<SocketAddr> {
    let mut addresses =
        bootstrap.to_socket_addrs().with_context(|| format!("cannot resolve {bootstrap}"))?;
    addresses.next().with_context(|| format!("no address for {bootstrap}"))
}

#[expect(clippy::disallowed_methods, reason = "a record's timestamp is the real time")]
fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(0)
}

impl Common {
    fn plan(&self) -> anyhow::Result<Plan> {
        if self.connections == 0 || self.depth == 0 {
            bail!("at least one connection and one in-flight request are required");
        }
        Ok(Plan {
            address: resolve(&self.bootstrap)?,
            connections: self.connections,
            depth: self.depth,
            requests: self.requests.unwrap_or(u64::MAX),
            rate: self.rate,
            duration: self.seconds.map_or(Duration::MAX, Duration::from_secs_f64),
            warm: Duration::from_secs_f64(self.warm_seconds),
        })
    }

    /// Builds the settings of the load run from the command line. Fails unless `--requests` or
    /// `--seconds` limits the run's length.
    fn bounded_plan(&self) -> anyhow::Result<Plan> {
        if self.requests.is_none() && self.seconds.is_none() {
            bail!("--requests or --seconds is required");
        }
        self.plan()
    }

    fn describe(&self, outcome: Outcome) -> Map<String, Value> {
        let seconds = outcome.elapsed.as_secs_f64();
        let mut line = Map::new();
        line.insert("requests".to_owned(), json!(outcome.answered));
        line.insert("errors".to_owned(), json!(outcome.errors));
        line.insert("first_error".to_owned(), json!(outcome.first_error));
        line.insert("seconds".to_owned(), json!(seconds));
        line.insert("requests_s".to_owned(), json!(outcome.answered as f64 / seconds));
        outcome.latencies.describe(&mut line);
        if let Ok((user, system)) = own_cpu_time() {
            line.insert("client_user_s".to_owned(), json!(user));
            line.insert("client_sys_s".to_owned(), json!(system));
        }
        line
    }
}

/// This process' user and system seconds so far.
fn own_cpu_time() -> anyhow::Result<(f64, f64)> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or("").split_whitespace().collect();
    let ticks = |at: usize| -> anyhow::Result<f64> {
        Ok(fields.get(at).context("a short stat")?.parse::<f64>()? / 100.0)
    };
    Ok((ticks(11)?, ticks(12)?))
}

impl Produce {
    fn batch(&self, records: usize) -> anyhow::Result<Bytes> {
        match self.schema {
            Some(id) => avro_payloads::batch(id, records, self.record_size, now_ms()),
            None => requests::record_batch(records, self.record_size, now_ms()),
        }
    }

    fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let batch = self.batch(self.records)?;
        let frames = (0..self.partitions)
            .map(|partition| requests::produce(&self.topic, partition, self.acks, &batch))
            .collect::<anyhow::Result<_>>()?;
        let mut load = Prepared { frames, turn: 0, kind: Kind::Produce };
        let outcome = event_loop::run(self.common.bounded_plan()?, &mut load)?;
        let records = outcome.answered * self.records as u64;
        let bytes = records * self.record_size as u64;
        let mut line = self.common.describe(outcome);
        line.insert("records".to_owned(), json!(records));
        line.insert("bytes".to_owned(), json!(bytes));
        Ok(line)
    }
}

impl EndToEndArguments {
    fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let Produce { common, topic, acks, record_size, .. } = &self.produce;
        let (Some(rate), Some(seconds)) = (common.rate, common.seconds) else {
            bail!("end-to-end needs --rate and --seconds");
        };
        let plan = Plan { connections: 2, ..common.plan()? };
        let batch = self.produce.batch(1)?;
        let produce = requests::produce(topic, 0, *acks, &batch)?;
        let (error, offset) = Client::connect(plan.address)?.produce(&produce)?;
        if error != 0 {
            bail!("{topic} refused a record with error {error}");
        }
        let mirror = self.mirror.as_deref().map(resolve).transpose()?;
        if let Some(mirror) = mirror {
            Client::connect(mirror)?.wait_for_end(topic, offset + 1, Duration::from_mins(2))?;
        }
        let limits = FetchLimits { partition_bytes_max: 1 << 20, wait_ms_max: 500 };
        let mut load = EndToEnd::new(EndToEndParts {
            produce,
            fetch: requests::fetch(topic, 0, limits)?,
            first_offset: offset + 1,
            // Preallocate for every record, so that the list never grows during the run.
            records: (rate * seconds) as usize + 1024,
            warm_until: now() + plan.warm,
            mirror,
        });
        let mut outcome = event_loop::run(plan, &mut load)?;
        outcome.latencies = load.latencies;
        let records = outcome.answered;
        let mut line = common.describe(outcome);
        line.insert("records".to_owned(), json!(records));
        line.insert("bytes".to_owned(), json!(records * *record_size as u64));
        Ok(line)
    }
}

impl Fetch {
    fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let limits =
            FetchLimits { partition_bytes_max: self.partition_bytes_max, wait_ms_max: 500 };
        let partitions = (0..self.partitions)
            .map(|partition| requests::fetch(&self.topic, partition, limits))
            .collect::<anyhow::Result<_>>()?;
        if self.again && self.common.seconds.is_none() {
            bail!("--again needs --seconds");
        }
        let mut load = Fetches::new(partitions, self.common.connections, self.again);
        let outcome = event_loop::run(self.common.plan()?, &mut load)?;
        let mut line = self.common.describe(outcome);
        line.insert("records".to_owned(), json!(load.records));
        line.insert("bytes".to_owned(), json!(load.bytes));
        Ok(line)
    }
}

impl Metadata {
    fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let request = requests::metadata(&names(&self.topic, self.topics), false);
        let frames = vec![requests::frame_of(request, requests::METADATA_VERSION)?];
        let mut load = Prepared { frames, turn: 0, kind: Kind::Unread };
        Ok(self.common.describe(event_loop::run(self.common.bounded_plan()?, &mut load)?))
    }
}

impl OffsetCommit {
    fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let plan = self.common.bounded_plan()?;
        let mut client = Client::connect(plan.address)?;
        let mut templates = Vec::new();
        for connection in 0..self.common.connections {
            let group = format!("bench-{connection}");
            client.wait_for_coordinator(CoordinatorKey::Group(&group), Duration::from_mins(1))?;
            let commit = |partition| requests::offset_commit(&group, &self.topic, partition);
            let mut first = commit(0)?;
            first.set_offset(0);
            client.wait_for_commit(&first.bytes, Duration::from_mins(1))?;
            templates.push((0..self.partitions).map(commit).collect::<anyhow::Result<_>>()?);
        }
        if self.common.depth != 1 {
            bail!("offset commits allow only one in-flight request per connection");
        }
        let outcome = event_loop::run(plan, &mut Commits { templates, offset: 0 })?;
        Ok(self.common.describe(outcome))
    }
}

impl CreateTopics {
    fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let mut client = Client::connect(resolve(&self.common.bootstrap)?)?;
        let names = names(&self.topic, self.topics);
        let mut latencies = latency_histogram::Latencies::new();
        let mut refused = 0;
        let began = now();
        for chunk in names.chunks(self.each.max(1)) {
            let topics: Vec<_> = chunk
                .iter()
                .map(|name| NewTopic {
                    name: name.clone(),
                    partitions: self.partitions,
                    replicas: Replicas::Count(1),
                    configs: Vec::new(),
                })
                .collect();
            let asked = now();
            refused += client.create_topics(&topics)?.count;
            latencies.record(asked.elapsed());
        }
        let seconds = began.elapsed().as_secs_f64();
        client.wait_for_leaders(&names, Duration::from_mins(5))?;
        let mut line = Map::new();
        line.insert("requests".to_owned(), json!(latencies.count()));
        line.insert("errors".to_owned(), json!(refused));
        line.insert("seconds".to_owned(), json!(seconds));
        line.insert("seconds_until_led".to_owned(), json!(began.elapsed().as_secs_f64()));
        line.insert("operations".to_owned(), json!(names.len()));
        line.insert("operations_s".to_owned(), json!(names.len() as f64 / seconds));
        latencies.describe(&mut line);
        Ok(line)
    }
}

/// Returns `count` numbered names that start with `prefix`: `prefix0`, `prefix1` and so on.
pub(crate) fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|index| format!("{prefix}{index}")).collect()
}
