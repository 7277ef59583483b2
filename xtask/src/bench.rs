//! `cargo xtask bench [SCENARIO…]`: benchmarks the release binary against Apache Kafka.
//!
//! Builds that binary, `bench/` and its librdkafka client, installs Kafka's jars as the tests do,
//! runs the scenarios and writes the report. All output except the results goes under `target/`.

mod interfaces;
mod sql;

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use crate::cargo::{self, cargo, finish};
use crate::setup;

const HELP: &str = "\
Benchmarks the binary of `cargo build --release` against Apache Kafka 4.4.0 on this machine

Usage: cargo xtask bench [SCENARIO…] [OPTIONS]

Without a scenario, all are run. Keep the machine idle: a run during which other programs use more
than 5 % of the CPU is invalid and is repeated. Each result is saved as soon as its run ends, so an
interrupted session loses nothing, and `report` updates the pages.

Scenarios:
  defaults         throughput, latency and CPU time of ordinary workloads
  cloud            throughput and latency on an emulated cloud volume
  failover         the gap in acknowledgements when a partition leader is killed
  steady           latency and CPU time at fixed rates on three nodes, also during replica moves
  partitions       one write to each of 2,000 and 20,000 partitions
  node             startup time, idle memory and idle CPU time
  tiering          a cold read from the object store
  object           traffic, latency and request cost of object topics, with a slow store
  pipes            throughput and CPU time of topic-to-topic pipes
  logs             parsing an access log into a topic, beside rsyslog
  cdc              change data capture beside Debezium, and a large transaction to Iceberg
  soak             memory and latency during a long run

Options:
  --list           list the scenarios and their estimated durations
  --quick          smoke test: small volumes, one round, results in target/bench/quick
  --rounds N       rounds per case [default: 5]
  --within N       repeat invalid runs only while the session can end within N minutes
  --resume         continue the latest session: run only what is missing or invalid
  --case TEXT      run only the cases whose name contains TEXT
  --subject NAME   run only this subject, such as keld-fsync or floor (repeatable; needs --out)
  --baseline PATH  an earlier keld binary, for `defaults`, `steady`, `partitions` and `pipes`;
                   these results are not published, and go to target/bench/comparison
  --minutes N      duration of the soak test [default: 30]
  --out DIR        directory for the raw results [default: docs/benchmarks/data]

In place of a scenario:
  report           regenerate the tables and charts from the raw results
  sql              measure SQL and application failover; see `cargo xtask bench sql --help`
  interfaces       run commands, HTTP routes and connectors at two sizes; it has its own --help

Requires JDK 25, Maven 3.10, and for librdkafka cc, make and OpenSSL (Debian: libssl-dev).
`logs` also needs rsyslog with its Kafka output (Debian: rsyslog-kafka).
`object` also needs `ss` (Debian: iproute2).
`cdc` also needs PostgreSQL's server (Debian: postgresql).

Example:
  cargo xtask bench defaults failover
  cargo xtask bench pipes --case Avro --rounds 2
";

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let first = arguments.first().map(String::as_str);
    if first == Some("sql") {
        return sql::run(&arguments[1..]);
    }
    if first == Some("interfaces") {
        return interfaces::run(&arguments[1..]);
    }
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    if has("--help") || has("-h") || has("help") {
        print!("{HELP}");
        return Ok(());
    }

    let target = setup::target_directory();
    let mut harness = Command::new(target.join("release/keld-bench"));
    if first != Some("report") {
        harness.arg("run");
    }
    if first != Some("report") && !has("--list") {
        needed(&[
            ("jar", "install JDK 25"),
            ("mvn", "it downloads Apache Kafka's jars; install Maven 3.10"),
            ("cc", "Debian: apt install gcc"),
            ("make", "Debian: apt install make"),
        ])?;
        // On its own, as in the README, so that the harness cannot change a library's features.
        cargo(&["build", "--release"])?;
        let client_target = target.join("bench-client");
        build_client(&client_target)?;
        setup::aiven_plugin()?;
        setup::connector_jars()?;
        setup::debezium_jars()?;
        harness.arg("--keld").arg(target.join("release/keld"));
        harness.arg("--client").arg(client_target.join("release/keld-bench-client"));
        harness.arg("--kafka").arg(setup::kafka_jars()?);
    }
    cargo(&["build", "--release", "--package", "keld-bench"])?;
    finish(harness.args(arguments))
}

/// Builds the librdkafka client, whose crate is outside the workspace.
fn build_client(target: &Path) -> Result<()> {
    let mut command = cargo::command();
    command.args(["build", "--release", "--locked", "--manifest-path", "bench/client/Cargo.toml"]);
    finish(command.arg("--target-dir").arg(target))
}

/// Fails with installation advice for the first program that is not on `PATH`.
fn needed(programs: &[(&str, &str)]) -> Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    for (program, advice) in programs {
        if !std::env::split_paths(&path).any(|folder| folder.join(program).is_file()) {
            bail!("{program} is missing: {advice}");
        }
    }
    Ok(())
}
