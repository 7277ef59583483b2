//! `cargo xtask scenarios [--passes N] [FILTER]...`: runs the multi-node tests repeatedly and
//! reports how often each passed.
//!
//! Without a filter it runs the tests in `DEFAULT`, some of them for longer than the normal suite
//! does. It then runs the suites in `IN_BOTH_LAYOUTS` with combined and with dedicated controllers,
//! and finally the simulations with many seeds. A failed test does not stop the others.

use crate::cargo::{self, cargo};
use crate::test::print_line;
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// The test name filters that select the multi-node tests if the command line gives none.
const DEFAULT: [&str; 8] = [
    "cluster::",
    "quorum::",
    "ecosystem_applications::",
    "pipes::postgres_random_",
    "pipes::random_histories::",
    "spark::",
    "security::overload::",
    "crash_recovery::",
];

/// The name filters of the admin, security and configuration tests. Unless the command line selects
/// tests, these run twice: with combined broker and controller nodes, and with dedicated
/// controllers.
const IN_BOTH_LAYOUTS: [&str; 4] = [
    "acls::",
    "security::",
    "script_replacements::script_output",
    "differential::authorization_and",
];

/// Runs the multi-node tests the requested number of times and prints how often each passed. Fails
/// if any test failed.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (passes, filters) = parsed(arguments)?;
    cargo(&["build", "--bin", "keld"])?;
    let mut tally = ScenarioResults::default();
    for pass in 1..=passes {
        print_line(&format!("\n== pass {pass} of {passes}"));
        tests(&filters, None, &mut tally)?;
        if filters == DEFAULT {
            for layout in ["combined", "dedicated"] {
                print_line(&format!("\n== with {layout} controllers"));
                tests(&IN_BOTH_LAYOUTS, Some(layout), &mut tally)?;
            }
        }
    }
    let simulated = if filters == DEFAULT { simulate() } else { Ok(()) };
    print_line("\nsummary: passes, failures, longest time without an acknowledgement");
    for line in tally.lines() {
        print_line(&line);
    }
    let failed: u32 = tally.0.values().map(|scenario| scenario.failed).sum();
    ensure!(!tally.0.is_empty(), "no scenario ran");
    ensure!(failed == 0, "{failed} failures");
    simulated
}

/// Runs the simulations once, with more seeds than CI has time for. They are deterministic.
fn simulate() -> Result<()> {
    print_line("\n== simulations");
    let mut command = cargo::command();
    command.args(["test", "-p", "keld", "-p", "keld-broker", "--lib", "simulation::"]);
    command.env("KELD_SIM_SEEDS", "500").env("KELD_SIM_LINK_SEEDS", "100");
    command.env("KELD_SIM_TIERING_SEEDS", "2000");
    let status = command.status().context("start cargo test")?;
    ensure!(status.success(), "the simulations ended with {status}");
    Ok(())
}

/// Parses the command's arguments: how often to repeat the tests, and the test name filters.
fn parsed(arguments: &[String]) -> Result<(u32, Vec<&str>)> {
    let (mut passes, mut filters) = (1, Vec::new());
    let mut words = arguments.iter().map(String::as_str);
    while let Some(word) = words.next() {
        match word {
            "--passes" => {
                let count = words.next().context("--passes needs a number")?;
                passes = count.parse().with_context(|| format!("--passes {count}"))?;
                ensure!(passes > 0, "--passes 0 would run nothing");
            }
            option if option.starts_with('-') => bail!("unknown option `{option}`: --passes"),
            filter => filters.push(filter),
        }
    }
    if filters.is_empty() {
        filters = DEFAULT.to_vec();
    }
    Ok((passes, filters))
}

/// Runs the multi-node tests that match `filters` once, and adds their results to `tally`. `layout`
/// selects combined or dedicated controllers.
fn tests(filters: &[&str], layout: Option<&str>, tally: &mut ScenarioResults) -> Result<()> {
    let mut command = cargo::command();
    command.args(["test", "-p", "keld", "-p", "keld-testkit", "-p", "keld-streams"]);
    command.arg("--no-fail-fast");
    command.args(["--features", "keld-testkit/spark"]);
    command.args(["--test", "it", "--"]).args(filters).arg("--show-output");
    if layout == Some("dedicated") {
        // This test locks a broker out, but the layout always gives the broker a super user.
        command.args(["--skip", "nodes_that_reject_each_other"]);
    }
    match layout {
        Some(layout) => command.env("KELD_TEST_LAYOUT", layout),
        None => command.env("KELD_TEST_ROUNDS", "10").env("KELD_TEST_MINUTES", "5"),
    };
    let mut child = command.stdout(Stdio::piped()).spawn().context("start cargo test")?;
    let output = child.stdout.take().context("cargo test has no output")?;
    let mut results = 0;
    for line in BufReader::new(output).lines() {
        let line = line?;
        print_line(&line);
        results += u32::from(tally.read(&line));
    }
    let status = child.wait()?;
    // A failure without any test result means a compile error or a crash.
    ensure!(status.success() || results > 0, "cargo test ended with {status}");
    Ok(())
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
struct Scenario {
    passed: u32,
    failed: u32,
    silence_ms: Option<u64>,
}

/// The accumulated results of repeated multi-node tests, by test name.
#[derive(Default)]
struct ScenarioResults(BTreeMap<String, Scenario>);

impl ScenarioResults {
    /// Parses a line of test output. Returns whether it was a test result.
    fn read(&mut self, line: &str) -> bool {
        if let Some((name, result)) =
            line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... "))
        {
            let scenario = self.0.entry(name.to_owned()).or_default();
            match result {
                "ok" => scenario.passed += 1,
                _ => scenario.failed += 1,
            }
            return true;
        }
        if let Some((name, said)) =
            line.strip_prefix("scenario ").and_then(|rest| rest.split_once(": "))
        {
            let silence = said.split("longest silence ").nth(1);
            let silence_ms = silence.and_then(|rest| rest.split(' ').next()?.parse().ok());
            let scenario = self.0.entry(name.to_owned()).or_default();
            scenario.silence_ms = scenario.silence_ms.max(silence_ms);
        }
        false
    }

    fn lines(&self) -> Vec<String> {
        let line = |(name, scenario): (&String, &Scenario)| {
            let Scenario { passed, failed, silence_ms } = scenario;
            let silence = silence_ms.map_or_else(|| "-".to_owned(), |time| format!("{time} ms"));
            format!("{passed:>4} {failed:>4} {silence:>10}  {name}")
        };
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{DEFAULT, Scenario, ScenarioResults, parsed};

    #[test]
    fn results_and_longest_stalls_are_tracked_per_scenario() {
        let mut tally = ScenarioResults::default();
        let lines = [
            "running 2 tests",
            "test cluster::a::one ... ok",
            "test cluster::a::two ... FAILED",
            "scenario cluster::a::one: 900 records, longest silence 120 ms of java-staged-0-1",
            "test cluster::a::one ... ok",
            "scenario cluster::a::one: 900 records, longest silence 80 ms of java-staged-0-1",
            "test result: FAILED. 1 passed; 1 failed; 0 ignored",
        ];
        let results: Vec<bool> = lines.iter().map(|line| tally.read(line)).collect();
        assert_eq!(results.iter().filter(|is_result| **is_result).count(), 3);
        let one = Scenario { passed: 2, failed: 0, silence_ms: Some(120) };
        let two = Scenario { passed: 0, failed: 1, silence_ms: None };
        assert_eq!(tally.0.into_values().collect::<Vec<_>>(), [one, two]);
    }

    #[test]
    fn passes_and_filters_are_read() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<String>>();
        assert_eq!(parsed(&[]).expect("reads"), (1, DEFAULT.to_vec()));
        let given = words("--passes 5 cluster::paused_nodes");
        assert_eq!(parsed(&given).expect("reads"), (5, vec!["cluster::paused_nodes"]));
        for wrong in ["--passes", "--passes 0", "--passes x", "--pass 5"] {
            assert!(parsed(&words(wrong)).is_err(), "{wrong}");
        }
    }
}
