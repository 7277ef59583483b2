//! `cargo xtask bench sql [MEASURE…]`: builds `keld` and `keld-sql`, installs DuckDB and Flink, and
//! runs the benchmark in `bench/sql`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::needed;
use crate::cargo::{cargo, finish};
use crate::setup;

const DIRECTORY: &str = "target/bench/sql";
const REQUIREMENTS: &str = "bench/sql/requirements.txt";

/// Flink's JSON format, which the tests do not need. Its version matches
/// `tests/java/pom-flink.xml`.
const FLINK_JSON_VERSION: &str = "2.2.1";

const HELP: &str = "\
Benchmarks SQL on topics against DuckDB, Flink SQL and PostgreSQL, and checks the results

Usage: cargo xtask bench sql [MEASURE…] [OPTIONS]

Without a measure, all are run. Keep the machine idle. A full-size run of the release build updates
docs/benchmarks/sql.md.

Measures:
  scan            time and CPU of a grouped count on JSON, Avro and Protobuf, beside DuckDB
  nexmark         throughput and memory of 21 Nexmark queries, beside Flink SQL
  idle            CPU time, descriptors and latency of 45 idle views
  lookup          rate and latency of lookups among 10 million keys, beside PostgreSQL
  failover        the shop's cut age, its recovery time, and the cost of the link's marks

Options:
  --scale FACTOR  multiply data sizes and idle times, such as 0.1 for a smoke test [default: 1]
  --baseline DIR  compare scan and nexmark with the earlier keld-sql in DIR, which takes Flink's
                  place; these results are not published
  --query NAME    run only this Nexmark query, such as q17 (repeatable)
  --keld-only     run only Keld's side of nexmark, and print its rate and CPU time
  --resume        continue an interrupted run of nexmark with the same binaries
  --binaries DIR  use keld and keld-sql from DIR instead of building them in target/release

Requires Python 3.14, for nexmark JDK 25 and Maven 3.10, and for lookup and failover PostgreSQL's server.
";

pub(super) fn run(arguments: &[String]) -> Result<()> {
    let has = |flag: &str| arguments.iter().any(|it| it.split('=').next() == Some(flag));
    if has("--help") || has("-h") || has("help") {
        print!("{HELP}");
        return Ok(());
    }
    let mut script = Command::new(python()?);
    script.args(["-B", "bench/sql/sql_bench.py", "--work-directory", DIRECTORY]);
    let runs_nexmark =
        has("nexmark") || !["scan", "idle", "lookup", "failover"].into_iter().any(has);
    if runs_nexmark && !has("--baseline") && !has("--keld-only") {
        script.arg("--flink-class-path").arg(flink_class_path()?);
    }
    if !has("--binaries") {
        cargo(&["build", "--release", "--package", "keld", "--package", "keld-sql"])?;
    }
    let status = script.args(arguments).status().context("start the benchmark")?;
    ensure!(status.success(), "the SQL benchmark failed");
    Ok(())
}

/// A Python interpreter with the packages in `REQUIREMENTS`.
pub(super) fn python() -> Result<PathBuf> {
    let environment = Path::new(DIRECTORY).join("python");
    let (python, installed) = (environment.join("bin/python"), environment.join("installed.txt"));
    if fs::read(&installed).ok() != Some(fs::read(REQUIREMENTS)?) {
        needed(&[(setup::PYTHON, "install it with its venv module")])?;
        finish(Command::new(setup::PYTHON).args(["-m", "venv", "--clear"]).arg(&environment))?;
        let mut pip = Command::new(&python);
        pip.args(["-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-deps"]);
        finish(pip.args(["--require-hashes", "--only-binary", ":all:", "-r", REQUIREMENTS]))?;
        fs::copy(REQUIREMENTS, installed)?;
    }
    Ok(python)
}

/// The class path of `FlinkJob`, which is compiled here, and of Flink.
fn flink_class_path() -> Result<String> {
    needed(&[
        ("mvn", "it downloads Apache Flink's jars; install Maven 3.10"),
        ("javac", "install JDK 25"),
    ])?;
    let directory = format!("{DIRECTORY}/flink");
    let json_format = format!("{directory}/flink-json-{FLINK_JSON_VERSION}.jar");
    if !Path::new(&json_format).exists() {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"]);
        maven.arg(format!("-Dartifact=org.apache.flink:flink-json:{FLINK_JSON_VERSION}"));
        finish(maven.arg(format!("-DoutputDirectory={directory}")))?;
    }
    finish(Command::new("javac").args(["-d", &directory, "bench/sql/FlinkJob.java"]))?;
    Ok(format!("{directory}:{json_format}:{}", setup::flink_jars()?.join("*").display()))
}
