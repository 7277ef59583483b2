//! `cargo xtask bench interfaces`: builds `keld` and `keld-sql`, and runs the benchmark in
//! `bench/interfaces` with the Python environment and the modules of `bench/sql`.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::sql::python;
use crate::cargo::cargo;

const HELP: &str = "\
Runs commands, HTTP routes and connectors at a usual size and at ten times that size, checks the
results, and compares their wall time, CPU time and memory with the goals

Usage: cargo xtask bench interfaces [OPTIONS]

Keep the machine idle. A complete run of the release build updates docs/benchmarks/interfaces.md.
The exit status is 1 if a case fails, but not if it only misses a goal.

Options:
  --case TEXT     run only the cases whose name contains TEXT, such as `topics:` or Avro (repeatable)
  --scale FACTOR  multiply all sizes, such as 0.01 for a smoke test [default: 1]
  --rounds N      run each case N times, on new nodes, and report the medians [default: 1]
  --binaries DIR  use keld and keld-sql from DIR instead of building them in target/release

Requires Python 3.14. A case or a peer that needs keld-sql, PostgreSQL's server or kcat is skipped
without it.
";

pub(super) fn run(arguments: &[String]) -> Result<()> {
    let has = |flag: &str| arguments.iter().any(|it| it.split('=').next() == Some(flag));
    if has("--help") || has("-h") || has("help") {
        print!("{HELP}");
        return Ok(());
    }
    let mut script = Command::new(python()?);
    script.env("PYTHONPATH", "bench/sql").args(["-B", "bench/interfaces/interfaces_bench.py"]);
    if !has("--binaries") {
        cargo(&["build", "--release", "--package", "keld", "--package", "keld-sql"])?;
    }
    let status = script.args(arguments).status().context("start the benchmark")?;
    ensure!(status.success(), "the benchmark of the interfaces failed");
    Ok(())
}
