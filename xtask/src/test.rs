//! `cargo xtask test`: everything that must hold, in the one profile that development uses.
//!
//! Compiles the binaries and tests of the workspace, once and with one set of features, while it
//! installs what the suites need (stock clients, Kafka's tools and server) from their lock files;
//! then runs `cargo xtask check`, `cargo xtask guard` and every test.
//! Each step says what it does; the end says how each went. The first step that fails ends the run
//! with its exit code; tests run to the end, so that one failure does not hide another.

use crate::cargo::{self, cargo};
use anyhow::{Context, Result, anyhow, ensure};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Runs all steps; `arguments` after the verb go to `cargo test` (a filter, for example).
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let mut done: Vec<(&str, Duration)> = Vec::new();
    step(&mut done, "compile, and install stock clients and Kafka's tools", || {
        #[expect(clippy::disallowed_methods, reason = "package managers wait for the network")]
        let setup = std::thread::spawn(|| {
            crate::setup::all()?;
            crate::package::install_for_test()
        });
        cargo(&["test", "--workspace", "--no-run", "--quiet"])?;
        setup.join().map_err(|_| anyhow!("the installation panicked"))?
    })?;
    step(&mut done, "check layers, documents and style", || cargo(&["xtask", "check"]))?;
    step(&mut done, "install packages and run the image, as a machine would", || {
        if let Some(reason) = crate::package::missing_for_test() {
            say(&format!("NOT RUN: {reason}"));
            return Ok(());
        }
        crate::package::run(&["test", "--binary", "target/debug/keld"].map(str::to_owned))
    })?;
    step(&mut done, "compare instruction counts with the baselines", || crate::guard::run(&[]))?;
    let mut counts = Counts::default();
    step(&mut done, "test", || {
        counts = tests(arguments)?;
        ensure!(counts.failed == 0, "{} tests failed: {}", counts.failed, counts.names.join(", "));
        ensure!(counts.passed > 0, "no test ran");
        Ok(())
    })?;
    say("\nsummary");
    for (name, time) in &done {
        say(&format!("  ok  {name} ({} s)", time.as_secs()));
    }
    say(&format!("  {} tests passed", counts.passed));
    Ok(())
}

fn step(
    done: &mut Vec<(&'static str, Duration)>,
    name: &'static str,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    say(&format!("\n== {name}"));
    #[expect(clippy::disallowed_methods, reason = "a person reads how long a step took")]
    let start = Instant::now();
    work().with_context(|| format!("step failed: {name}"))?;
    done.push((name, start.elapsed()));
    Ok(())
}

#[derive(Default)]
struct Counts {
    passed: u64,
    failed: u64,
    names: Vec<String>,
}

/// Runs `cargo test --workspace`, passing its output on and adding its results up.
fn tests(arguments: &[String]) -> Result<Counts> {
    let mut command = cargo::command();
    command.args(["test", "--workspace", "--no-fail-fast"]).args(arguments);
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        // The long ones wait for processes, time-outs and sessions more than they compute.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        command.env("RUST_TEST_THREADS", (2 * cores).to_string());
    }
    let mut child = command.stdout(Stdio::piped()).spawn().context("start cargo test")?;
    let output = child.stdout.take().context("cargo test has no output")?;
    let mut counts = Counts::default();
    for line in BufReader::new(output).lines() {
        let line = line?;
        say(&line);
        if let Some(name) =
            line.strip_prefix("test ").and_then(|rest| rest.strip_suffix(" ... FAILED"))
        {
            counts.names.push(name.to_owned());
        }
        if let Some(rest) = line.strip_prefix("test result: ") {
            counts.passed += number_before(rest, " passed");
            counts.failed += number_before(rest, " failed");
        }
    }
    let status = child.wait()?;
    // Without a failed test it did not compile, or a test binary died.
    ensure!(status.success() || counts.failed > 0, "cargo test ended with {status}");
    Ok(counts)
}

fn number_before(text: &str, word: &str) -> u64 {
    text.split(word)
        .next()
        .and_then(|before| before.rsplit([' ', ';']).next())
        .and_then(|digits| digits.parse().ok())
        .unwrap_or(0)
}

pub(crate) fn say(line: &str) {
    // Nobody to tell when standard output is closed.
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::number_before;

    #[test]
    fn results_of_cargo_test_are_counted() {
        let line = "FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 0 filtered out";
        assert_eq!(number_before(line, " passed"), 12);
        assert_eq!(number_before(line, " failed"), 3);
        assert_eq!(number_before("nothing", " failed"), 0);
    }
}
