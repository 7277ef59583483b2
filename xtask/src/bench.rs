//! `cargo xtask bench [SCENARIO…] [--quick]`: benchmarks the release binary against Apache Kafka.
//!
//! Builds that binary, `bench/` and its librdkafka client, installs Kafka's jars as the tests do,
//! runs the scenarios and writes the report. All output except the results goes under `target/`.

mod fixture;
mod sql;
mod tools;

use crate::cargo::{self, cargo, finish};
use crate::setup;
use anyhow::{Result, bail};
use std::path::Path;
use std::process::Command;

/// Where `keld-test-setup` puts the jars of Kafka's server.
const JARS: &str = "target/test-deps/kafka-4.4.0";

/// The compiled Kafka Streams benchmark application. It is the last artifact that `keld-test-setup`
/// builds for the benchmarks.
const PROGRAM: &str = "target/test-deps/programs/StreamsLoad.class";

/// The target directory of the librdkafka client, whose crate is outside the workspace.
const CLIENT_TARGET: &str = "target/bench-client";

/// The target directory of the profiling build.
const PROFILE_TARGET: &str = "target/bench-profile";

const HELP: &str = "\
Benchmarks Keld's packaged binary against Apache Kafka 4.4.0 on this machine

Usage: cargo xtask bench [SCENARIO…] [OPTIONS]

Without a scenario, all are run. Keep the machine idle: a run during which other programs use more
than 5 % of the CPU is invalid and is repeated. Each result is saved as soon as its run ends, so an
interrupted session loses nothing, and `report` updates the pages.

Options:
  --list         list the scenarios and their estimated durations
  --quick        smoke test (35 minutes): small volumes, one round, results in target/bench/quick
  --rounds N     rounds per case [default: 5]
  --within N     time budget in minutes; retries and later rounds are skipped to meet it
  --case TEXT    run only the cases whose name contains TEXT
  --minutes N    duration of the soak test [default: 30]
  --out DIR      directory for the raw results [default: docs/benchmarks/data]

In place of a scenario:
  report         regenerate the tables and plots from the raw results
  profile        record flame graphs with perf, using a separate build
  node           measure startup time, idle memory and binary size
  fixture        time and stress `keld dev --fixture`, beside Kafka's embedded test cluster
  sql            measure SQL against DuckDB and Flink; see `cargo xtask bench sql --help`
  tools          measure topic save, load and search; --gigabytes N sets the size [default: 5]

Requires JDK 17 or later, Maven, and for librdkafka cc, make and OpenSSL (Debian: libssl-dev).

Example:
  cargo xtask bench produce latency
  cargo xtask bench small-records --rounds 2 --list
";

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let first = arguments.first().map(String::as_str);
    if first == Some("sql") {
        return sql::run(&arguments[1..]);
    }
    if first == Some("fixture") {
        return fixture::run(&arguments[1..]);
    }
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    if has("--help") || has("-h") || has("help") {
        print!("{HELP}");
        return Ok(());
    }
    if has("--list") || first == Some("report") {
        cargo(&["build", "--release", "--quiet", "--package", "keld-bench"])?;
        if has("--list") {
            return bench(&["run"], arguments);
        }
        return bench(&["report"], &arguments[1..]);
    }
    if first == Some("tools") {
        tools::run(&arguments[1..])?;
        return bench(&["report"], &[]);
    }
    let client = format!("{CLIENT_TARGET}/release/keld-bench-client");
    if first == Some("profile") {
        needed(&[("perf", "Debian: apt install linux-perf")])?;
        cargo(&["build", "--release", "--package", "keld-bench"])?;
        build_client()?;
        build_for_profiles()?;
        let keld = format!("{PROFILE_TARGET}/release/keld");
        return bench(&["profile", "--keld", &keld, "--client", &client], &arguments[1..]);
    }
    needed(&[("java", "Debian: apt install openjdk-17-jre-headless")])?;
    if !Path::new(PROGRAM).exists() {
        needed(&[
            ("mvn", "it downloads Apache Kafka's jars; Debian: apt install maven"),
            ("javac", "Debian: apt install openjdk-17-jdk-headless"),
        ])?;
    }
    let keld = crate::package::build()?;
    cargo(&["build", "--release", "--package", "keld-bench"])?;
    build_client()?;
    // Rebuilds whatever has changed.
    setup::programs()?;
    setup::aiven_plugin()?;
    setup::connector_jars()?;
    setup::debezium_jars()?;
    setup::debezium_mysql_jars()?;
    setup::mysql()?;
    if first == Some("node") {
        let node = ["node", "--keld", keld, "--kafka", JARS, "--out", "docs/benchmarks/data"];
        return bench(&node, &arguments[1..]);
    }
    bench(&["run", "--keld", keld, "--kafka", JARS, "--client", &client], arguments)
}

/// Builds the librdkafka client, which needs a C compiler.
fn build_client() -> Result<()> {
    if !Path::new(CLIENT_TARGET).exists() {
        needed(&[("cc", "Debian: apt install gcc"), ("make", "Debian: apt install make")])?;
    }
    cargo(&[
        "build",
        "--release",
        "--locked",
        "--manifest-path",
        "bench/client/Cargo.toml",
        "--target-dir",
        CLIENT_TARGET,
    ])
}

/// Builds the release binary with the symbols and frame pointers that `perf` needs.
fn build_for_profiles() -> Result<()> {
    let mut command = cargo::command();
    command
        .args(["build", "--release", "--package", "keld", "--target-dir", PROFILE_TARGET])
        .env("CARGO_PROFILE_RELEASE_DEBUG", "line-tables-only")
        .args(["--config", "profile.release.package.keld.strip=false"])
        .env("RUSTFLAGS", "-C force-frame-pointers=yes");
    finish(&mut command)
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

fn bench(first: &[&str], rest: &[String]) -> Result<()> {
    let mut command = Command::new("target/release/keld-bench");
    command.args(first).args(rest);
    finish(&mut command)
}
