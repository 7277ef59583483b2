//! `cargo xtask bench [SCENARIO…] [--quick]`: benchmarks the release binary against Apache Kafka.
//!
//! Builds that binary, `bench/` and its librdkafka client, installs Kafka's jars as the tests do,
//! runs the scenarios and writes the report. All output except the results goes under `target/`.

mod tools;

use crate::cargo::{self, cargo, finish};
use crate::setup;
use anyhow::{Result, bail};
use std::path::Path;
use std::process::Command;

/// Where `keld-test-setup` puts the jars of Kafka's server.
const JARS: &str = "target/test-deps/kafka-4.4.0";

/// The last artifact that the setup builds: the Kafka Streams application.
const PROGRAM: &str = "target/test-deps/programs/StreamsLoad.class";

/// The target directory of the librdkafka client, whose crate is outside the workspace.
const CLIENT_TARGET: &str = "target/bench-client";

/// The target directory of the profiling build.
const PROFILE_TARGET: &str = "target/bench-profile";

const HELP: &str = "\
Measures the binary of Keld's packages beside Apache Kafka 4.4.0 on this machine

Usage: cargo xtask bench [SCENARIO…] [OPTIONS]

Without a scenario it runs all of them. Leave the machine alone meanwhile: runs in which other
programs use more than 5 % of it are void and are repeated. Every run is written when it is over, so
an interrupted session keeps what it has; `report` makes pages of it.

Options:
  --list         say which scenarios there are, and how long each takes at the rounds asked for
  --quick        small volumes, one round, no repetition: shows in 35 minutes that everything works;
                 results go to target/bench/quick
  --rounds N     rounds of every case; 5 without it
  --within N     minutes that all may take: void runs are repeated, and further rounds run, only
                 while there is time for it
  --case TEXT    only cases with this text in their name
  --minutes N    how long the soak (p16) lasts; 30 without it
  --out FOLDER   where results go; docs/benchmarks without it

Instead of a scenario:
  report         only write tables and plots again, from the raw lines in docs/benchmarks and the
                 texts in docs/benchmarks/notes.md
  profile        flame graphs of P1, P1f, P2, P4, P6 and P7 (needs perf), by a build of their own
  node           the node by itself: start, idle memory, size
  tools          how fast a topic is saved, loaded and looked through; --gigabytes N of it (5)

Needs a JDK 17 or later, mvn to get Kafka once, and cc, make and OpenSSL (Debian: libssl-dev)
for librdkafka.

Example:
  cargo xtask bench p1 p6
  cargo xtask bench p1 p4 --rounds 2 --list
";

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    if has("--help") || has("-h") || has("help") {
        print!("{HELP}");
        return Ok(());
    }
    let first = arguments.first().map(String::as_str);
    if has("--list") || first == Some("report") {
        cargo(&["build", "--release", "--quiet", "--package", "keld-bench"])?;
        if has("--list") {
            return bench(&["run"], arguments);
        }
        return bench(&["report"], &arguments[1..]);
    }
    if first == Some("tools") {
        return tools::run(&arguments[1..]);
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
            ("mvn", "it gets Apache Kafka's jars once; Debian: apt install maven"),
            ("javac", "Debian: apt install openjdk-17-jdk-headless"),
        ])?;
    }
    let keld = crate::package::build()?;
    cargo(&["build", "--release", "--package", "keld-bench"])?;
    build_client()?;
    // Rebuilds whatever has changed.
    setup::programs()?;
    setup::connector_jars()?;
    setup::debezium_jars()?;
    if first == Some("node") {
        let node = ["node", "--keld", keld, "--kafka", JARS, "--out", "docs/benchmarks"];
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
