//! Benchmarks of the release binary against Apache Kafka.
//!
//! `cargo xtask bench` builds everything and calls `keld-bench run`, which starts `keld-bench raw`
//! and `keld-bench floor` as child processes. The `scenario` module explains how the parts fit
//! together.

mod child_process;
mod clock;
mod cloud_volume;
mod cluster;
mod earlier_runs;
mod external_programs;
mod fixed_rate_producer;
mod floor;
mod machine_noise;
mod measurement;
mod metric;
mod node_properties;
mod page_cache;
mod prefault;
mod procfs;
mod raw_driver;
mod report;
mod runner;
mod scenario;
mod scenarios;
mod schedule;
mod secure_listener;
mod server_process;
mod setup;
mod stats;
mod system_under_test;
mod test_store;
mod testbed;
mod warm_up;
mod wire_cursor;

use std::path::{PathBuf, absolute};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Parser, Subcommand};

use crate::earlier_runs::EarlierRuns;
use crate::external_programs::Tools;
use crate::runner::Runner;
use crate::scenario::ROUNDS;
use crate::schedule::Selection;
use crate::setup::Plan;
use crate::system_under_test::Subject;

/// The default duration of the soak test.
const SOAK_MINUTES: u32 = 30;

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
    /// Regenerate tables and charts from the raw results
    Report {
        /// Directory of the raw results
        #[arg(long, default_value = report::PUBLISHED)]
        out: PathBuf,
    },
    /// Run the raw driver, which sends prepared requests on plain sockets
    Raw(raw_driver::Arguments),
    /// Run the floor, a minimal durable broker
    #[command(hide = true)]
    Floor(floor::Arguments),
}

#[derive(Args)]
struct RunArguments {
    /// Scenario IDs (default: all)
    scenarios: Vec<String>,
    /// Use small volumes, one round and a soak test of one minute, as a smoke test
    #[arg(long)]
    quick: bool,
    /// Rounds per case
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// Duration of the soak test, in minutes
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: Option<u32>,
    /// Only cases with this text in their name
    #[arg(long)]
    case: Option<String>,
    /// Only this subject, such as `keld-fsync` or `floor` (repeatable)
    #[arg(long = "subject", value_name = "NAME", value_parser = Subject::parse, requires = "out")]
    subjects: Vec<Subject>,
    /// Time budget in minutes. Disturbed runs are repeated only within it; every round is run
    #[arg(long)]
    within: Option<u32>,
    /// Continue the latest session of each case: run only what is missing or invalid
    #[arg(long)]
    resume: bool,
    /// List the scenarios and their estimated durations
    #[arg(long)]
    list: bool,
    /// The release binary
    #[arg(long, default_value = "target/release/keld")]
    keld: PathBuf,
    /// An earlier `keld` binary, to compare with. The results are not published
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// Directory of Apache Kafka's jars, beside `aiven-plugin`, `kafka-connectors` and `debezium`
    #[arg(long, default_value = "target/test-deps/kafka-4.4.0")]
    kafka: PathBuf,
    /// The librdkafka client
    #[arg(long, default_value = "target/bench-client/release/keld-bench-client")]
    client: PathBuf,
    /// Directory for the servers' data
    #[arg(long, default_value = "target/bench")]
    scratch: PathBuf,
    /// Directory for the results [default: docs/benchmarks/data, with --quick target/bench/quick,
    /// with --baseline target/bench/comparison]
    #[arg(long)]
    out: Option<PathBuf>,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().verb {
        Verb::Run(arguments) => run(arguments),
        Verb::Report { out } => report::write(&out),
        Verb::Raw(arguments) => raw_driver::run(arguments),
        Verb::Floor(arguments) => floor::run(arguments),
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
    let quick = arguments.quick;
    let plan = Plan {
        quick,
        rounds: arguments.rounds.unwrap_or(if quick { 1 } else { ROUNDS }),
        soak_minutes: arguments.minutes.unwrap_or(if quick { 1 } else { SOAK_MINUTES }),
    };
    let selection = Selection {
        scenarios: arguments.scenarios,
        case: arguments.case,
        subjects: arguments.subjects,
        has_baseline: arguments.baseline.is_some(),
    };
    let jobs = selection.jobs(plan)?;
    if arguments.list {
        print!("{}", schedule::list(&jobs));
        return Ok(());
    }

    let tools = Tools {
        keld: absolute(arguments.keld)?,
        baseline: arguments.baseline.map(absolute).transpose()?,
        kafka: absolute(arguments.kafka)?,
        librdkafka: absolute(arguments.client)?,
        scratch: absolute(arguments.scratch)?,
    };
    tools.check()?;
    let out = report::directory(arguments.out, plan, selection.has_baseline)?;
    std::fs::create_dir_all(&tools.scratch)?;
    std::fs::create_dir_all(&out)?;
    if jobs.iter().any(|job| job.subjects.contains(&Subject::Rsyslog)) {
        external_programs::check_rsyslog(&tools.scratch)?;
    }
    if jobs.iter().any(|job| job.scenario.id == "cdc") {
        external_programs::postgres_program("postgres")?;
    }

    let earlier = match arguments.resume {
        true => EarlierRuns::new(report::read_runs(&out)?, &jobs, &tools.keld)?,
        false => EarlierRuns::default(),
    };
    let budget = arguments.within.map(|minutes| Duration::from_mins(minutes.into()));
    let failures = Runner::new(plan, tools, out.clone(), budget, earlier)?.run(&jobs);
    for failure in &failures {
        eprintln!("failed: {failure}");
    }
    report::write(&out)?;
    eprintln!("results are in {}", out.display());
    ensure!(failures.is_empty(), "{} runs failed; see the lines above", failures.len());
    Ok(())
}
