//! `cargo xtask fuzz [--minutes N] [--seed N]`: fuzzes every parser of untrusted input.
//!
//! It runs the `malformed_input` protocol tests and the `fuzz` tests of `cargo xtask test`, with more cases
//! and a new seed for each pass. It stops at the first failure and prints the seed and case. The
//! last line reports the passes, the seeds and the CPU time excluding compilation.

use crate::test::print_line;
use crate::{cargo, processes};
use anyhow::{Context, Result, bail, ensure};
use std::process::Command;
use std::time::{Duration, Instant};

/// The number of random inputs that each fuzz test tries per seed.
const CASES: &str = "100000";

/// The fuzz tests to run, as pairs of a Cargo package and a test name filter.
const TESTS: [[&str; 2]; 2] = [["keld-wire", "malformed_input::"], ["keld-testkit", "fuzz::"]];

/// Packages to optimize for fuzzing. The `ci` profile leaves them unoptimized.
const OPTIMIZED: [&str; 3] = ["keld-coordinator", "keld-pipes", "keld-testkit"];

/// Runs the fuzz tests at least once, and repeats them with new seeds until the requested time is
/// up.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (minutes, first) = parsed(arguments)?;
    for [package, _] in TESTS {
        let status = tests_of(package).arg("--no-run").status().context("start cargo test")?;
        ensure!(status.success(), "{package}: the tests cannot be built");
    }
    #[expect(clippy::disallowed_methods, reason = "a person says how long it may take")]
    let begun = Instant::now();
    let before = cpu_seconds();
    let mut seed = first;
    let outcome = loop {
        let outcome = pass(seed);
        if outcome.is_err() || begun.elapsed() >= Duration::from_secs(minutes * 60) {
            break outcome;
        }
        seed += 1;
    };
    let used = match before.zip(cpu_seconds()) {
        Some((before, after)) => {
            let seconds = after.saturating_sub(before);
            format!("{} min {} s", seconds / 60, seconds % 60)
        }
        None => "not known".to_owned(),
    };
    let passes = seed - first + 1;
    let found = if outcome.is_ok() { "nothing found" } else { "the last one failed" };
    print_line(&format!("\npasses {passes}, seeds {first} to {seed}, CPU time {used}: {found}"));
    outcome
}

fn tests_of(package: &str) -> Command {
    let mut command = cargo::command();
    command.args(["test", "--quiet", "--profile=ci", "--package", package, "--test", "it"]);
    for name in OPTIMIZED {
        command.args(["--config", &format!("profile.ci.package.{name}.opt-level=1")]);
    }
    command
}

fn pass(seed: u64) -> Result<()> {
    print_line(&format!("\n== seed {seed}"));
    for [package, filter] in TESTS {
        let mut command = tests_of(package);
        command.args(["--", filter]);
        command.env("KELD_FUZZ_SEED", seed.to_string()).env("KELD_FUZZ_CASES", CASES);
        let status = command.status().context("start cargo test")?;
        ensure!(
            status.success(),
            "{package}: `cargo xtask fuzz --seed {seed}` reproduces the failure"
        );
    }
    Ok(())
}

/// The CPU time of this process and its finished children, if the system reports it.
fn cpu_seconds() -> Option<u64> {
    Some(processes::cpu_time(std::process::id())?.as_secs())
}

/// Parses the arguments of `cargo xtask fuzz` into the duration in minutes and the first random
/// seed.
fn parsed(arguments: &[String]) -> Result<(u64, u64)> {
    let (mut minutes, mut seed) = (1, 1);
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        let number = words.next().with_context(|| format!("{word} needs a number"))?;
        let number = number.parse().with_context(|| format!("{word} {number}"))?;
        match word.as_str() {
            "--minutes" => minutes = number,
            "--seed" => seed = number,
            _ => bail!("unknown option `{word}`: --minutes, --seed"),
        }
    }
    Ok((minutes, seed))
}

#[cfg(test)]
mod tests {
    use super::parsed;

    #[test]
    fn time_and_seed_are_read() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<String>>();
        assert_eq!(parsed(&[]).expect("reads"), (1, 1));
        assert_eq!(parsed(&words("--minutes 600 --seed 7")).expect("reads"), (600, 7));
        for wrong in ["--minutes", "--minutes x", "--hours 1"] {
            assert!(parsed(&words(wrong)).is_err(), "{wrong}");
        }
    }
}
