//! The results of a test run: progress lines, a summary, and a JSON file with each job's cost.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::job::Outcome;
use super::panic_excerpts::PanicExcerpts;
use super::print_line;
use crate::{processes, setup};

/// Passed tests that are quicker than this get no progress line.
const QUIET_BELOW: Duration = Duration::from_secs(1);

/// The length of the summary's list of the most expensive jobs.
const MOST_EXPENSIVE: usize = 20;

/// The time that a job or a step took.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Cost {
    pub(super) duration: Duration,
    /// With that of the processes that it started and waited for. `None` if it is unknown.
    pub(super) cpu_time: Option<Duration>,
}

pub(super) struct Report {
    started: Instant,
    /// The CPU time of this process before the run. It includes compiling this program.
    cpu_time_before: Option<Duration>,
    steps: Vec<(&'static str, Cost)>,
    results: Vec<JobResult>,
    panics: PanicExcerpts,
}

struct JobResult {
    name: String,
    cost: Cost,
    outcome: Outcome,
    /// The longest time without an acknowledgement, if the test measured it.
    silence_ms: Option<u64>,
}

#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Totals {
    passed: u64,
    failed: u64,
    skipped: u64,
}

impl Default for Report {
    #[expect(clippy::disallowed_methods, reason = "a person reads how long the run took")]
    fn default() -> Self {
        let panics = PanicExcerpts::default();
        let cpu_time_before = processes::cpu_time(std::process::id());
        Self {
            started: Instant::now(),
            cpu_time_before,
            steps: Vec::new(),
            results: Vec::new(),
            panics,
        }
    }
}

impl Report {
    /// Runs and times a step without which no test can run.
    pub(super) fn step<T>(
        &mut self,
        name: &'static str,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        print_line(&format!("\n== {name}"));
        let before = self.cost();
        let value = work().with_context(|| format!("step failed: {name}"))?;
        self.steps.push((name, self.cost().since(before)));
        Ok(value)
    }

    /// The cost of the run so far.
    fn cost(&self) -> Cost {
        let cpu_time = processes::cpu_time(std::process::id());
        let start = Cost { duration: Duration::ZERO, cpu_time: self.cpu_time_before };
        Cost { duration: self.started.elapsed(), cpu_time }.since(start)
    }

    pub(super) fn add(
        &mut self,
        progress: &str,
        name: String,
        cost: Cost,
        outcome: Outcome,
        output: &str,
    ) {
        let silences = output.split("longest silence ").skip(1);
        let silence_ms = silences.filter_map(|rest| rest.split(' ').next()?.parse().ok()).max();

        let result = JobResult { name, cost, outcome, silence_ms };
        if cost.duration >= QUIET_BELOW || !matches!(result.outcome, Outcome::Passed(_)) {
            print_line(&format!("{progress:>9}  {result}"));
        }
        if result.outcome == Outcome::Failed {
            print_line(output);
            output.lines().for_each(|line| self.panics.read(line));
        }
        self.results.push(result);
    }

    pub(super) fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for result in &self.results {
            match result.outcome {
                Outcome::Passed(count) => totals.passed += count,
                Outcome::Failed => totals.failed += 1,
                Outcome::Skipped(_) => totals.skipped += 1,
            }
        }
        totals
    }

    /// Returns a line for each test, with its passes, its failures and its longest silence.
    pub(super) fn repetitions(&self) -> Vec<String> {
        let mut by_name: BTreeMap<&str, Vec<&JobResult>> = BTreeMap::new();
        for result in &self.results {
            by_name.entry(&result.name).or_default().push(result);
        }

        let line = |(name, runs): (&str, Vec<&JobResult>)| {
            let passed = runs.iter().filter(|it| matches!(it.outcome, Outcome::Passed(_))).count();
            let failed = runs.iter().filter(|it| it.outcome == Outcome::Failed).count();
            let silence = runs.iter().filter_map(|it| it.silence_ms).max();
            let silence = silence.map_or_else(|| "-".to_owned(), |time| format!("{time} ms"));
            format!("{passed:>4} {failed:>4} {silence:>10}  {name}")
        };
        by_name.into_iter().map(line).collect()
    }

    /// Prints the summary, writes the JSON file, and fails if the run has.
    pub(super) fn finish(mut self, file_name: &str) -> Result<()> {
        self.results.sort_by_key(|result| Reverse((result.cost.cpu_time, result.cost.duration)));
        let path = setup::target_directory().join(file_name);
        let results: Value = self.results.iter().map(JobResult::to_json).collect();
        std::fs::write(&path, format!("{results:#}\n"))
            .with_context(|| format!("write {}", path.display()))?;

        print_line(&format!("\n== most expensive jobs; all are in {}", path.display()));
        for result in self.results.iter().take(MOST_EXPENSIVE) {
            print_line(&result.to_string());
        }

        print_line("\n== summary");
        for (name, cost) in self.steps.iter().chain([&("total", self.cost())]) {
            print_line(&format!("{cost}  {name}"));
        }
        self.panics.lines.iter().for_each(|line| print_line(line));
        for result in self.results.iter().filter(|it| !matches!(it.outcome, Outcome::Passed(_))) {
            print_line(&result.to_string());
        }
        print_line(&self.totals().to_string());

        let is_ci = std::env::var("CI").is_ok_and(|value| !matches!(&*value, "" | "0" | "false"));
        self.totals().check(is_ci)
    }
}

impl Cost {
    fn since(self, earlier: Self) -> Self {
        let cpu_time = self.cpu_time.zip(earlier.cpu_time);
        Self {
            duration: self.duration.saturating_sub(earlier.duration),
            cpu_time: cpu_time.map(|(now, before)| now.saturating_sub(before)),
        }
    }
}

impl Totals {
    fn check(self, is_ci: bool) -> Result<()> {
        ensure!(self.failed == 0, "{} failed; the summary names them", self.failed);
        ensure!(
            !is_ci || self.skipped == 0,
            "CI must run every test; the summary says what is missing"
        );
        Ok(())
    }
}

impl JobResult {
    fn status(&self) -> &'static str {
        match self.outcome {
            Outcome::Passed(_) => "passed",
            Outcome::Skipped(_) => "skipped",
            Outcome::Failed => "FAILED",
        }
    }

    fn to_json(&self) -> Value {
        let mut result = json!({
            "name": self.name,
            "status": self.status().to_lowercase(),
            "seconds": self.cost.duration.as_secs_f64(),
            "cpu_seconds": self.cost.cpu_time.map(|time| time.as_secs_f64()),
        });
        if let Outcome::Skipped(reason) = &self.outcome {
            result["reason"] = json!(reason);
        }
        result
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6.1} s  ", self.duration.as_secs_f64())?;
        match self.cpu_time {
            Some(time) => write!(f, "{:>6.1} s CPU", time.as_secs_f64()),
            None => write!(f, "{:>8} CPU", "unknown"),
        }
    }
}

impl fmt::Display for JobResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}  {:<7}  {}", self.cost, self.status(), self.name)?;
        if let Outcome::Skipped(reason) = &self.outcome {
            write!(f, ": {reason}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_and_longest_silences_are_tracked_per_test() {
        let mut report = Report::default();
        for (name, outcome, output) in [
            ("one", Outcome::Passed(1), "900 records, longest silence 120 ms of java-0"),
            ("two", Outcome::Failed, ""),
            ("one", Outcome::Passed(1), "900 records, longest silence 80 ms of java-0"),
        ] {
            report.add("", name.to_owned(), Cost::default(), outcome, output);
        }

        let expected = ["   2    0     120 ms  one", "   0    1          -  two"];
        assert_eq!(report.repetitions(), expected);
    }

    #[test]
    fn a_skipped_test_fails_only_in_ci() {
        let skipped = Totals { passed: 1, failed: 0, skipped: 1 };
        assert!(skipped.check(false).is_ok());
        assert!(skipped.check(true).is_err());
        assert!(Totals { failed: 1, ..Totals::default() }.check(false).is_err());
    }
}
