//! `cargo xtask test`: runs all tests and checks, in the development profile.
//!
//! It compiles the binaries and integration tests with the workspace's feature set while installing
//! the suites' dependencies (stock clients, Kafka's tools and server) from their lock files. The
//! integration tests spend much time waiting, so the unit tests are compiled and
//! `cargo xtask check` and `cargo xtask guard` run meanwhile, at the lowest priority. A failed step
//! ends the run, but a failed test does not, so that one failure cannot hide another.

mod panic_excerpts;

use crate::cargo::{self, cargo};
use anyhow::{Context, Result, anyhow, bail, ensure};
use panic_excerpts::PanicExcerpts;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The Cargo commands that run in the background during the integration tests and share their
/// target directory. They are CPU-bound and not sensitive to timing.
const SHARED_JOBS: &[&[&str]] =
    &[&["test", "--workspace", "--lib", "--bins", "--no-run", "--quiet"], &["xtask", "check"]];

/// The Cargo commands that run in the background during the integration tests and have their own
/// build directory.
const SEPARATE_JOBS: &[&[&str]] = &[&["xtask", "guard"]];

/// How long the tests may print nothing before they count as hung. It is well above the duration of
/// the longest test, the simulation.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(30);

/// Runs `cargo xtask test`: all tests and checks. `arguments`, such as a test name filter, are
/// passed to `cargo test`.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let mut done: Vec<(&str, Duration)> = Vec::new();
    step(&mut done, "compile, and install stock clients and Kafka's tools", || {
        let setup = spawn(|| {
            crate::setup::all()?;
            crate::package::install_for_test()
        });
        cargo(&["build", "--workspace", "--bins", "--examples", "--test", "*", "--quiet"])?;
        joined(setup)
    })?;
    let apart = spawn(|| run_at_low_priority(SEPARATE_JOBS));
    let packed = step(&mut done, "install the packages and run the image", || {
        if let Some(reason) = crate::package::missing_for_test() {
            print_line(&format!("NOT RUN: {reason}"));
            return Ok(());
        }
        crate::package::run(&["test", "--binary", "target/debug/keld"].map(str::to_owned))
    });
    if packed.is_err() {
        return packed.and(joined(apart));
    }
    let (mut counts, mut beside) = (Counts::default(), None);
    let integrated = step(&mut done, "integration tests", || {
        // By its first line of output, Cargo has released the lock on the shared target directory.
        tests(&["--test", "*"], arguments, &mut counts, || {
            beside = Some(spawn(|| run_at_low_priority(SHARED_JOBS)))
        })
    });
    let checked = step(
        &mut done,
        "wait for the checks, the instruction counts and the unit test build",
        || beside.map_or_else(|| run_at_low_priority(SHARED_JOBS), joined).and(joined(apart)),
    );
    integrated?;
    step(&mut done, "unit tests", || tests(&["--lib", "--bins"], arguments, &mut counts, || ()))?;
    step(&mut done, "doc tests", || tests(&["--doc"], arguments, &mut counts, || ()))?;
    print_line("\nsummary");
    for (name, time) in &done {
        print_line(&format!("  {:>5} s  {name}", time.as_secs()));
    }
    counts.panics.lines.iter().for_each(|line| print_line(line));
    print_line(&format!("{} passed, {} failed", counts.passed, counts.failed));
    ensure!(counts.failed == 0, "{} tests failed: {}", counts.failed, counts.names.join(", "));
    ensure!(counts.passed > 0, "no test ran");
    checked
}

#[expect(clippy::disallowed_methods, reason = "it waits for other programs")]
fn spawn(work: impl FnOnce() -> Result<()> + Send + 'static) -> JoinHandle<Result<()>> {
    std::thread::spawn(work)
}

fn joined(thread: JoinHandle<Result<()>>) -> Result<()> {
    thread.join().map_err(|_| anyhow!("a thread panicked"))?
}

/// Runs each Cargo command at the lowest priority and prints its output as one block.
fn run_at_low_priority(all: &[&[&str]]) -> Result<()> {
    let mut failed = Vec::new();
    for arguments in all {
        let line = format!("cargo {}", arguments.join(" "));
        let mut command = cargo::at_lowest_priority();
        let output = command.args(*arguments).output().with_context(|| format!("start {line}"))?;
        let said = [output.stdout, output.stderr].concat();
        print_line(&format!("\n== {line}: {}\n{}", output.status, String::from_utf8_lossy(&said)));
        failed.extend((!output.status.success()).then_some(line));
    }
    ensure!(failed.is_empty(), "{} failed; see the output above", failed.join(" and "));
    Ok(())
}

fn step(
    done: &mut Vec<(&'static str, Duration)>,
    name: &'static str,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    print_line(&format!("\n== {name}"));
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
    panics: PanicExcerpts,
}

/// Runs the Cargo test targets `targets`, forwards their output and adds their results to `counts`.
fn tests(
    targets: &[&str],
    arguments: &[String],
    counts: &mut Counts,
    at_first_line: impl FnOnce(),
) -> Result<()> {
    let (mut at_first_line, failed_before) = (Some(at_first_line), counts.failed);
    let mut command = cargo::command();
    command.args(["test", "--workspace", "--no-fail-fast"]).args(targets).args(arguments);
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        // The long tests mostly wait for processes, timeouts and sessions, so oversubscribe the
        // cores.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        command.env("RUST_TEST_THREADS", (2 * cores).to_string());
    }
    let mut child = command.stdout(Stdio::piped()).spawn().context("start cargo test")?;
    let output = child.stdout.take().context("cargo test has no output")?;
    let (sender, lines) = mpsc::channel();
    spawn(move || Ok(BufReader::new(output).lines().try_for_each(|line| sender.send(line))?));
    let mut slow_tests = BTreeSet::new();
    loop {
        let line = match lines.recv_timeout(SILENCE_TIMEOUT) {
            Ok(line) => line?,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                child.kill()?;
                bail!("no output for {SILENCE_TIMEOUT:?}; these tests hang: {slow_tests:?}");
            }
        };
        track_slow_test(&mut slow_tests, &line);
        if let Some(begin) = at_first_line.take() {
            begin();
        }
        print_line(&line);
        counts.panics.read(&line);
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
    // A failure without a failed test means a compile error or a crashed test binary.
    ensure!(status.success() || counts.failed > failed_before, "cargo test ended with {status}");
    Ok(())
}

/// Updates `slow_tests` from one line of test output. The set holds the tests that have been
/// reported as slow and have not finished.
fn track_slow_test(slow_tests: &mut BTreeSet<String>, line: &str) {
    let Some(rest) = line.strip_prefix("test ") else { return };
    if let Some((name, _)) = rest.split_once(" has been running for ") {
        slow_tests.insert(name.to_owned());
    } else if let Some((name, _)) = rest.split_once(" ... ") {
        slow_tests.remove(name);
    }
}

fn number_before(text: &str, word: &str) -> u64 {
    text.split(word)
        .next()
        .and_then(|before| before.rsplit([' ', ';']).next())
        .and_then(|digits| digits.parse().ok())
        .unwrap_or(0)
}

pub(crate) fn print_line(line: &str) {
    // There is nowhere to report a closed standard output.
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_test_is_tracked_until_it_ends() {
        let mut slow_tests = BTreeSet::new();
        for line in [
            "test a::b has been running for over 60 seconds",
            "test c has been running for over 60 seconds",
            "test a::b ... ok",
        ] {
            track_slow_test(&mut slow_tests, line);
        }
        assert_eq!(Vec::from_iter(slow_tests), ["c"]);
    }

    #[test]
    fn results_of_cargo_test_are_counted() {
        let line = "FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 0 filtered out";
        assert_eq!(number_before(line, " passed"), 12);
        assert_eq!(number_before(line, " failed"), 3);
        assert_eq!(number_before("nothing", " failed"), 0);
    }
}
