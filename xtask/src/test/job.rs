//! One process of a test run: a test function, a check or the doc tests.

use std::ffi::OsStr;
use std::process::Command;

use anyhow::{Context, Result};

use super::executables::Test;
use super::plan::Marks;
use crate::{cargo, clippy};

/// A job that cannot do its work on this machine prints a line with this prefix and the reason,
/// and exits with 0. It then counts as skipped.
pub(crate) const SKIP_PREFIX: &str = "NOT RUN: ";

#[derive(Debug)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) command: Command,
    pub(super) schedule: Schedule,
}

/// What may run beside a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Schedule {
    /// Any other job.
    Shared,
    /// No other serial job.
    Serial,
    /// Only a background job.
    Alone,
    /// The job is CPU-bound and has no deadlines. It runs at the lowest priority, on the CPU time
    /// that waiting tests leave.
    Background,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// With the number of tests, which is above one only for the doc tests.
    Passed(u64),
    Skipped(String),
    Failed,
}

impl Job {
    pub(super) fn test(test: &Test<'_>, marks: Marks) -> Self {
        let schedule = match marks {
            Marks { is_alone: true, .. } => Schedule::Alone,
            Marks { is_simulation: true, .. } => Schedule::Background,
            Marks { is_serial: true, .. } => Schedule::Serial,
            _ => Schedule::Shared,
        };
        let executable = test.executable;
        let mut command = command(executable.path.as_os_str(), schedule);
        command.args([&test.name, "--exact", "--nocapture"]);

        // The directory and variables that `cargo test` provides.
        command.current_dir(&executable.directory);
        command.env("CARGO_MANIFEST_DIR", &executable.directory);
        command.env("CARGO_PKG_NAME", &executable.package);
        Self { name: format!("{} {}", executable.package, test.name), command, schedule }
    }

    /// Another command of this program.
    pub(super) fn xtask(arguments: &[&str], schedule: Schedule) -> Result<Self> {
        let program = std::env::args_os().next().context("this program has no name")?;
        let mut command = command(&program, schedule);
        command.args(arguments);

        let words = arguments.iter().take_while(|word| !word.starts_with('-'));
        let name = words.fold("cargo xtask".to_owned(), |name, word| format!("{name} {word}"));
        Ok(Self { name, command, schedule })
    }
}

fn command(program: &OsStr, schedule: Schedule) -> Command {
    let mut command =
        if schedule == Schedule::Background { cargo::nice(program) } else { Command::new(program) };
    // Container images often set this. Each Python client would then compile its libraries anew.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    // With `RUST_BACKTRACE=1`, each error of a polling loop would capture a backtrace.
    command.env("RUST_LIB_BACKTRACE", "0");
    // Clippy optimizes less than rustc, which would change the guard's instruction counts.
    command.env_remove(clippy::WRAPPER_VARIABLE);
    command
}

impl Outcome {
    pub(super) fn of(is_success: bool, output: &str) -> Self {
        if !is_success {
            return Self::Failed;
        }
        if let Some((_, reason)) = output.lines().find_map(|line| line.split_once(SKIP_PREFIX)) {
            return Self::Skipped(reason.to_owned());
        }

        // A test that reruns itself in a namespace prints two results.
        if !output.contains("Doc-tests ") {
            return Self::Passed(1);
        }
        let count = |line: &str| -> Option<u64> {
            line.strip_prefix("test result: ok. ")?.split(' ').next()?.parse().ok()
        };
        Self::Passed(output.lines().filter_map(count).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_did_not_run_does_not_count_as_passed() {
        let output = format!("running 1 test\n{SKIP_PREFIX}no helm\ntest result: ok. 1 passed\n");
        assert_eq!(Outcome::of(true, &output), Outcome::Skipped("no helm".to_owned()));
        assert_eq!(Outcome::of(false, &output), Outcome::Failed);
    }

    #[test]
    fn doc_tests_are_counted_from_their_results() {
        let result = "test result: ok. 12 passed; 0 failed\n";
        assert_eq!(Outcome::of(true, &result.repeat(2)), Outcome::Passed(1));
        let output = format!("Doc-tests a\n{result}").repeat(2);
        assert_eq!(Outcome::of(true, &output), Outcome::Passed(24));
    }
}
