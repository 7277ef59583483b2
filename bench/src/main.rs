//! Benchmarks of the release binary against Apache Kafka.
//!
//! `cargo xtask bench` builds everything and calls `keld-bench run`, which starts the other
//! subcommands as child processes. The `scenario` module explains how the parts fit together.

mod ack_timeline;
mod cluster;
mod console_page_load;
mod cpu_profile;
mod duration_estimate;
mod external_programs;
mod footprint_broker_process;
mod fsync_strategies;
mod http;
mod latency_floor;
mod machine_noise;
mod measurement;
mod metric;
mod node_footprint;
mod node_properties;
mod null_broker;
mod prefault;
mod procfs;
mod raw_driver;
mod report;
mod runner;
mod scenario;
mod scenarios;
mod server_process;
mod stats;
mod streams_app;
mod summary;
mod system_under_test;
mod testbed;
mod topic_admin;
mod warm_up;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, Parser, Subcommand};

use crate::duration_estimate::Estimates;
use crate::external_programs::Tools;
use crate::runner::Runner;
use crate::scenario::{Plan, Scenario};

/// How often each benchmark case is repeated by default. `ROUNDS_QUICK` applies in quick mode.
const ROUNDS: u32 = 5;
const ROUNDS_QUICK: u32 = 1;

/// The default duration of the soak test in minutes. `MINUTES_QUICK` applies in quick mode.
const MINUTES: u32 = 30;
const MINUTES_QUICK: u32 = 1;

#[derive(Parser)]
#[command(name = "keld-bench", about = "Benchmarks Keld against Apache Kafka")]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Run scenarios and write their results
    Run(RunArguments),
    /// Run the null broker, which discards records
    NullBroker { address: SocketAddr },
    /// Regenerate tables and plots from the raw results
    Report {
        /// Directory of the raw results
        #[arg(long, default_value = "docs/benchmarks/data")]
        out: PathBuf,
    },
    /// Run the raw driver, which sends prepared requests on plain sockets
    Raw(raw_driver::Arguments),
    /// Run a keld-streams application
    Streams(streams_app::Arguments),
    /// Produce input records for a streams application
    StreamsFill(streams_app::FillArguments),
    /// Measure console page load times on a node with many topics and groups
    Console(console_page_load::Arguments),
    /// Profile the broker's CPU time as flame graphs
    Profile(cpu_profile::Arguments),
    /// Compare ways to make appends to many files durable, on a directory's volume
    SyncMethods { dir: PathBuf },
    /// Keep this much memory resident in a virtual machine until standard input closes
    Memory { bytes: u64 },
    /// Measure a single node: startup time, idle memory, idle CPU and binary size
    Node(NodeArguments),
}

#[derive(Args)]
struct RunArguments {
    /// Scenario IDs (default: all)
    scenarios: Vec<String>,
    /// Use small volumes and one round, as a smoke test
    #[arg(long)]
    quick: bool,
    /// Rounds per case
    #[arg(long)]
    rounds: Option<u32>,
    /// Duration of the soak test, in minutes
    #[arg(long)]
    minutes: Option<u32>,
    /// Only cases with this text in their name
    #[arg(long)]
    case: Option<String>,
    /// Time budget in minutes. Once it is short, retries and further rounds are skipped
    #[arg(long)]
    within: Option<u32>,
    /// List the scenarios and their estimated durations
    #[arg(long)]
    list: bool,
    /// The release binary
    #[arg(long, default_value = "target/dist/keld")]
    keld: PathBuf,
    /// Directory of Apache Kafka's jars
    #[arg(long, default_value = "target/test-deps/kafka-4.4.0")]
    kafka: PathBuf,
    /// The librdkafka client
    #[arg(long, default_value = "target/bench-client/release/keld-bench-client")]
    client: PathBuf,
    /// Directory for the servers' data
    #[arg(long, default_value = "target/bench")]
    scratch: PathBuf,
    /// Directory for the results [default: docs/benchmarks/data, with --quick target/bench/quick]
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
struct NodeArguments {
    #[arg(long)]
    keld: PathBuf,
    #[arg(long)]
    kafka: Option<PathBuf>,
    #[arg(long, default_value_t = 5)]
    runs: usize,
    #[arg(long)]
    out: PathBuf,
}

/// The options of the `node` subcommand.
#[derive(Debug)]
struct Options {
    keld: PathBuf,
    kafka_jars: Option<PathBuf>,
    runs: usize,
    out: PathBuf,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().verb {
        Verb::Run(arguments) => run(arguments),
        Verb::NullBroker { address } => null_broker::serve(address),
        Verb::Report { out } => report::write(&out),
        Verb::Raw(arguments) => raw_driver::run(arguments),
        Verb::Streams(arguments) => streams_app::run(&arguments),
        Verb::StreamsFill(arguments) => streams_app::fill(&arguments),
        Verb::Console(arguments) => console_page_load::run(&arguments),
        Verb::Profile(arguments) => {
            let out = arguments.out().to_owned();
            session()
                .and_then(|session| cpu_profile::run(arguments, &session))
                .and_then(|()| report::write(&out))
        }
        Verb::SyncMethods { dir } => fsync_strategies::run(&dir),
        Verb::Memory { bytes } => prefault::hold(bytes),
        Verb::Node(NodeArguments { keld, kafka, runs, out }) => {
            let options = Options { keld, kafka_jars: kafka, runs, out };
            node_footprint::run(&options).and_then(|()| report::write(&options.out))
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("keld-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: RunArguments) -> anyhow::Result<()> {
    let chosen = choose(scenarios::all(), &arguments.scenarios)?;
    let rounds = if arguments.quick { ROUNDS_QUICK } else { ROUNDS };
    let minutes = if arguments.quick { MINUTES_QUICK } else { MINUTES };
    let plan = Plan {
        quick: arguments.quick,
        rounds: arguments.rounds.unwrap_or(rounds),
        minutes: arguments.minutes.unwrap_or(minutes),
        within: arguments.within,
        only: arguments.case.map(|text| &*text.leak()),
    };
    let here = std::env::current_dir()?;
    let quick = if plan.quick { "target/bench/quick" } else { "docs/benchmarks/data" };
    let out = here.join(arguments.out.unwrap_or_else(|| PathBuf::from(quick)));
    if arguments.list {
        list(plan, &out, &chosen);
        return Ok(());
    }
    std::fs::create_dir_all(&arguments.scratch)?;
    let tools = Tools {
        keld: here.join(arguments.keld),
        kafka: here.join(arguments.kafka),
        librdkafka: here.join(arguments.client),
        scratch: here.join(arguments.scratch),
    };
    for path in [&tools.keld, &tools.kafka, &tools.librdkafka] {
        anyhow::ensure!(
            path.exists(),
            "{} is missing: `cargo xtask bench` builds it",
            path.display()
        );
    }
    let mut runner = Runner::new(plan, tools, out.clone(), session()?)?;
    let failed = runner.run(&chosen);
    report::write(&out)?;
    eprint!("{}", report::goals(&out, &chosen)?);
    eprintln!("results are in {}", out.display());
    if failed.is_empty() {
        return Ok(());
    }
    for one in &failed {
        eprintln!("failed: {one}");
    }
    bail!("{} runs failed; see the lines above", failed.len())
}

fn choose(all: Vec<Scenario>, names: &[String]) -> anyhow::Result<Vec<Scenario>> {
    if names.is_empty() {
        return Ok(all);
    }
    for name in names {
        let known = all.iter().any(|scenario| scenario.id == scenarios::current_id(name));
        let ids: Vec<&str> = all.iter().map(|scenario| scenario.id).collect();
        anyhow::ensure!(known, "unknown scenario {name}; choose from {}", ids.join(", "));
    }
    // Keep the built-in order, which minimizes server restarts.
    let named = |one: &Scenario| names.iter().any(|name| one.id == scenarios::current_id(name));
    Ok(all.into_iter().filter(named).collect())
}

/// Prints the benchmark scenarios and their estimated durations.
fn list(plan: Plan, out: &Path, chosen: &[Scenario]) {
    let estimates = Estimates::read(plan, out);
    let mut all = 0.0;
    println!("{:<16} {:>7}  at this number of rounds", "", "minutes");
    for scenario in chosen {
        let seconds = estimates.of(scenario);
        all += seconds;
        println!("{:<16} {:>7}  {}", scenario.id, runner::minutes(seconds), scenario.title);
    }
    println!("{:<16} {:>7}", "", runner::minutes(all));
}

/// Returns the name of this benchmark session, which is its UTC start time to the second.
#[expect(clippy::disallowed_methods, reason = "results record the real date")]
fn session() -> anyhow::Result<String> {
    Ok(jiff::Timestamp::now().round(jiff::Unit::Second)?.to_string())
}
