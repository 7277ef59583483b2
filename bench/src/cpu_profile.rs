//! Profiles the broker under several workloads with `perf` and draws flame graphs.
//!
//! `cargo xtask bench profile` rebuilds the release binary with symbols and frame pointers, so that
//! call graphs are complete. The graphs are `produce-flame.svg` and so on. Each function's self time
//! goes to `profile.jsonl`, from which the report builds its tables.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use inferno::collapse::Collapse as _;
use inferno::collapse::perf::{Folder, Options as FolderOptions};
use inferno::flamegraph;
use serde_json::json;

use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::prefault::MemoryReserve;
use crate::raw_driver::{NewTopic, Replicas};
use crate::scenarios::BackgroundClient;
use crate::server_process::{Server, complete, pause};
use crate::system_under_test::{Program, Subject};

/// The name of the file that holds the raw results of CPU profiling, with one JSON line per
/// profiled workload.
pub(crate) const FILE: &str = "profile.jsonl";

/// Samples per second per core. An odd number avoids lockstep with periodic work.
const FREQUENCY: &str = "997";

/// How long a workload runs before CPU profiling starts. `SECONDS` is how long the profiler then
/// samples.
const WARMING: Duration = Duration::from_secs(2);
const SECONDS: u64 = 8;

/// The bytes of memory to pre-fault before profiling, which is what a workload fills before log
/// retention frees any. Without pre-faulting, first-touch page faults would take up half of a flame
/// graph.
const MEMORY_BYTES: u64 = 5 << 30;

/// Maximum size of a flame graph.
const SVG_BYTES_MAX: u64 = 200_000;

/// The number of functions listed in each table.
const FUNCTIONS: usize = 15;

const PERF_IS_MISSING: &str = "\
perf is missing or not permitted. Debian: apt install linux-perf; if you are not root: \
sysctl kernel.perf_event_paranoid=1 kernel.kptr_restrict=0";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Scenarios to profile (default: all that have a profile)
    scenarios: Vec<String>,
    /// The release binary, built with symbols and frame pointers
    #[arg(long)]
    keld: PathBuf,
    /// The librdkafka client
    #[arg(long)]
    client: PathBuf,
    #[arg(long, default_value = "target/bench")]
    scratch: PathBuf,
    /// Directory for the graphs
    #[arg(long, default_value = "docs/benchmarks/data")]
    out: PathBuf,
}

impl Arguments {
    /// The directory to which the flame graphs are written.
    pub(crate) fn out(&self) -> &Path {
        &self.out
    }
}

/// A workload to profile.
struct Load {
    id: &'static str,
    title: &'static str,
    subject: Subject,
    nodes: usize,
    command: fn(&Tools, &Server, u64) -> anyhow::Result<Command>,
}

const TOPIC: &str = "profiled";

const LOADS: [Load; 6] = [
    Load {
        id: "produce",
        title: "produce: raw driver, batches of 63 records of 1 KiB, five requests in flight, acks=1",
        subject: Subject::KeldReplicated,
        nodes: 1,
        command: |tools, server, seconds| {
            let mut driver = tools.raw("produce", server.address(), TOPIC)?;
            driver.args(["--records", "63", "--depth", "5", "--seconds", &seconds.to_string()]);
            Ok(driver)
        },
    },
    Load {
        id: "produce-fsync",
        title: "produce-fsync: librdkafka, 200,000 records/s of 1 KiB in 64 KiB batches",
        subject: Subject::KeldFsync,
        nodes: 1,
        command: |tools, server, seconds| Ok(in_batches(tools, server, 200_000, seconds)),
    },
    Load {
        id: "replication",
        title: "replication: librdkafka, 250,000 records/s of 1 KiB in 1 MB batches, all three nodes",
        subject: Subject::KeldReplicated,
        nodes: 3,
        command: |tools, server, seconds| {
            let mut client = in_batches(tools, server, 250_000, seconds);
            client.args(["-X", "batch.size=1000000"]);
            Ok(client)
        },
    },
    Load {
        id: "small-records",
        title: "small-records: raw driver, one 100-byte record per request, one request in flight",
        subject: Subject::KeldReplicated,
        nodes: 1,
        command: |tools, server, seconds| {
            let mut driver = tools.raw("produce", server.address(), TOPIC)?;
            driver.args(["--record-size", "100", "--seconds", &seconds.to_string()]);
            Ok(driver)
        },
    },
    Load {
        id: "latency",
        title: "latency: librdkafka, 10,000 single records/s of 1 KiB, produced and consumed",
        subject: Subject::KeldReplicated,
        nodes: 1,
        command: |tools, server, seconds| {
            let mut client = tools.client("latency", server.address(), TOPIC);
            client.args(["--rate", "10000", "--seconds", &seconds.to_string(), "--size", "1024"]);
            client.args(["-X", "acks=1", "-X", "linger.ms=0"]);
            client.args(["-C", "fetch.wait.max.ms=500", "-C", "fetch.min.bytes=1"]);
            Ok(client)
        },
    },
    Load {
        id: "idempotence",
        title: "idempotence: librdkafka, 100,000 records/s of 1 KiB in 64 KiB batches, fsync",
        subject: Subject::KeldFsync,
        nodes: 1,
        command: |tools, server, seconds| {
            let mut client = in_batches(tools, server, 100_000, seconds);
            client.args(["-X", "enable.idempotence=true"]);
            Ok(client)
        },
    },
];

/// A librdkafka producer that sends `rate` records per second with `acks=all`.
fn in_batches(tools: &Tools, server: &Server, rate: u64, seconds: u64) -> Command {
    let mut client = tools.client("rate", server.address(), TOPIC);
    client.args(["--rate", &rate.to_string(), "--seconds", &seconds.to_string(), "--size", "1024"]);
    client.args(["-X", "acks=all", "-X", "linger.ms=5", "-X", "batch.size=65536"]);
    client
}

/// Runs the profiles and writes their flame graphs and results.
pub(crate) fn run(arguments: Arguments, session: &str) -> anyhow::Result<()> {
    let perf = Command::new("perf").arg("--version").stdout(Stdio::null()).status();
    ensure!(perf.is_ok_and(|status| status.success()), PERF_IS_MISSING);
    let here = std::env::current_dir()?;
    fs::create_dir_all(&arguments.scratch)?;
    fs::create_dir_all(&arguments.out)?;
    let tools = Tools {
        keld: here.join(&arguments.keld),
        kafka: PathBuf::new(),
        librdkafka: here.join(&arguments.client),
        scratch: here.join(&arguments.scratch),
    };
    for path in [&tools.keld, &tools.librdkafka] {
        ensure!(
            path.exists(),
            "{} is missing: `cargo xtask bench profile` builds it",
            path.display()
        );
    }
    let named = |load: &&Load| {
        let names = &arguments.scenarios;
        names.is_empty() || names.iter().any(|name| crate::scenarios::current_id(name) == load.id)
    };
    let chosen: Vec<&Load> = LOADS.iter().filter(named).collect();
    let ids = LOADS.map(|load| load.id).join(", ");
    ensure!(!chosen.is_empty(), "no such profile; choose from {ids}");
    let path = arguments.out.join(FILE);
    let old = fs::read_to_string(&path).unwrap_or_default();
    let is_new =
        |line: &&str| chosen.iter().any(|load| line.contains(&format!("\"id\":\"{}\"", load.id)));
    let mut lines: Vec<String> =
        old.lines().filter(|line| !is_new(line)).map(str::to_owned).collect();
    let mut reserve = MemoryReserve::default();
    for load in chosen {
        eprintln!("{}: {SECONDS} s", load.title);
        reserve.take(MEMORY_BYTES, &tools.scratch)?;
        let folded = record(&tools, load)?;
        let svg = arguments.out.join(format!("{}-flame.svg", load.id));
        draw(load, &folded, &svg)?;
        lines.push(figures(load, &folded, session).to_string());
        eprintln!("{}", svg.display());
    }
    lines.sort();
    fs::write(&path, lines.join("\n") + "\n").with_context(|| format!("write {}", path.display()))
}

/// Profiles a workload and returns folded stacks with their CPU time in nanoseconds.
fn record(tools: &Tools, load: &Load) -> anyhow::Result<String> {
    let options = [("log.retention.check.interval.ms", "1000")];
    let cluster = Cluster::start(Program::Keld, tools, load.nodes, &options)?;
    let own = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let bounded = [("segment.bytes", "134217728"), ("retention.bytes", "1073741824")];
    let configs = load.subject.topic_options().iter().chain(cluster.topic_options());
    let configs = configs.copied().chain(bounded).map(own);
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: 1,
        replicas: Replicas::Count(cluster.replicas()),
        configs: configs.collect(),
    };
    cluster.client()?.create_topics(&[topic])?.none()?;
    cluster.wait_until_served(TOPIC, 1, Duration::from_secs(60))?;
    let working = BackgroundClient::start((load.command)(tools, cluster.first(), SECONDS + 4)?)?;
    pause(WARMING);
    let directory = tempfile::tempdir_in(&tools.scratch)?;
    let data = directory.path().join("perf.data");
    let mut perf = Command::new("perf");
    perf.args(["record", "-e", "cpu-clock", "--call-graph", "fp", "-F", FREQUENCY, "-o"]);
    let pids = cluster.nodes().iter().map(|node| Ok(node.pid()?.to_string()));
    let pids = pids.collect::<anyhow::Result<Vec<_>>>()?.join(",");
    perf.arg(&data).args(["-p", &pids, "--", "sleep", &SECONDS.to_string()]);
    complete(perf).context(PERF_IS_MISSING)?;
    working.finish()?;
    drop(cluster);
    fold(&data)
}

fn fold(data: &Path) -> anyhow::Result<String> {
    let mut script = Command::new("perf");
    // Inlined functions would take minutes to look up.
    script.args(["script", "--no-inline", "--force", "-i"]).arg(data);
    let mut script = script.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let output = script.stdout.take().context("perf produced no output")?;
    let mut folded = Vec::new();
    Folder::from(FolderOptions::default()).collapse(BufReader::new(output), &mut folded)?;
    ensure!(script.wait()?.success(), "perf script failed");
    let text = String::from_utf8_lossy(&folded).into_owned();
    if text.is_empty() {
        bail!("no samples: {PERF_IS_MISSING}");
    }
    Ok(text)
}

/// Draws a flame graph of the `folded` stacks into `path`. While the file exceeds the size limit,
/// it is drawn again with more of the narrowest frames left out.
fn draw(load: &Load, folded: &str, path: &Path) -> anyhow::Result<()> {
    for min_width in [0.05, 0.1, 0.2, 0.4, 0.8] {
        let mut options = flamegraph::Options::default();
        options.title = load.title.to_owned();
        options.count_name = "ns".to_owned();
        options.deterministic = true;
        options.min_width = min_width;
        let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
        flamegraph::from_lines(&mut options, folded.lines(), BufWriter::new(file))?;
        if fs::metadata(path)?.len() < SVG_BYTES_MAX {
            return Ok(());
        }
    }
    bail!("{} is larger than {SVG_BYTES_MAX} bytes", path.display())
}

/// Summarizes the `folded` stacks of a CPU profile as JSON: the functions with the most self time,
/// each with its percentage, in descending order.
fn figures(load: &Load, folded: &str, session: &str) -> serde_json::Value {
    let mut own: BTreeMap<&str, u64> = BTreeMap::new();
    let mut all = 0;
    for (stack, count) in folded.lines().filter_map(stack_of) {
        all += count;
        *own.entry(stack.rsplit(';').next().unwrap_or(stack)).or_default() += count;
    }
    let mut functions: Vec<(&str, u64)> = own.into_iter().collect();
    functions.sort_by_key(|(name, count)| (u64::MAX - count, *name));
    let share = |count: u64| (count as f64 * 1e4 / all.max(1) as f64).round() / 100.0;
    let functions: Vec<_> = functions
        .iter()
        .take(FUNCTIONS)
        .map(|(name, count)| json!([name, share(*count)]))
        .collect();
    json!({"id": load.id, "title": load.title, "session": session,
           "seconds": (all as f64 / 1e7).round() / 1e2, "functions": functions})
}

/// Parses one line of folded stacks (the input format of flame graphs) into its call stack and CPU
/// time.
fn stack_of(line: &str) -> Option<(&str, u64)> {
    let (stack, count) = line.rsplit_once(' ')?;
    Some((stack, count.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLDED: &str =
        "keld;main;copy 300000000\nkeld;main;send;copy 300000000\nkeld;main 400000000\n";

    #[test]
    fn functions_are_sorted_by_self_time() {
        let figures = figures(&LOADS[0], FOLDED, "now");
        assert_eq!(figures["seconds"], 1.0);
        assert_eq!(figures["functions"], json!([["copy", 60.0], ["main", 40.0]]));
    }

    #[test]
    fn folded_stacks_render_as_a_flame_graph() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("flame.svg");
        let load = LOADS.iter().find(|load| load.id == "latency").unwrap();
        draw(load, FOLDED, &path).unwrap();
        let svg = fs::read_to_string(path).unwrap();
        assert!(
            svg.contains("<svg") && svg.contains("copy") && svg.contains("latency: librdkafka")
        );
    }
}
