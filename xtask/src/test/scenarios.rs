//! `cargo xtask scenarios [--passes N] [FILTER]...`: runs the multi-node tests repeatedly and
//! reports how often each passed.
//!
//! Without a filter it runs the tests in `DEFAULT`, some of them for longer than the normal suite
//! does, and those in `IN_BOTH_LAYOUTS` with combined and with dedicated controllers. The
//! simulations run once beside them, with many seeds. `xtask/test-plan.txt` applies as in any run,
//! and adds the tests that it marks `scenario`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::executables::{self, Test};
use super::job::Job;
use super::plan::{Plan, Tier};
use super::report::Report;
use super::{print_line, runner, toolchains};
use crate::cargo::cargo;
use crate::profile::Profile;

/// The test name filters that select the multi-node tests if the command line gives none. The
/// longest tests come first, so that the run does not end with idle cores.
const DEFAULT: [&str; 9] = [
    "pipes::random_histories::copies_equal",
    "pipes::model::",
    "pipes::postgres_random_",
    "ecosystem_applications::",
    "crash_recovery::",
    "spark::",
    "security::overload::",
    "quorum::",
    "cluster::",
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

/// This test locks a broker out, but dedicated controllers always make the broker a super user.
const ONLY_COMBINED: &str = "nodes_that_reject_each_other";

const MULTI_NODE_TARGETS: [&str; 7] = [
    "--package=keld-endurance",
    "--package=keld-testkit",
    "--package=keld-streams",
    "--features=keld-testkit/spark",
    "--test=it",
    "--test=sql",
    "--bin=keld-endurance",
];
const SIMULATION_TARGETS: [&str; 2] = ["--package=keld-broker", "--lib"];

const LONG_WORKLOADS: [(&str, &str); 2] = [("KELD_TEST_ROUNDS", "10"), ("KELD_TEST_MINUTES", "5")];
const SEEDS: [(&str, &str); 6] = [
    ("KELD_SIM_OBJECT_SEEDS", "1000"),
    ("KELD_SIM_SEEDS", "500"),
    ("KELD_SIM_NETWORK_SEEDS", "200"),
    ("KELD_SIM_PIPELINING_SEEDS", "200"),
    ("KELD_SIM_LINK_SEEDS", "100"),
    ("KELD_SIM_TIERING_SEEDS", "2000"),
];

/// How long a test with a long workload may run before it counts as hung.
const TIMEOUT: Duration = Duration::from_mins(120);

/// Runs the multi-node tests the requested number of times and prints how often each passed. Fails
/// if any test failed.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (passes, filters) = parsed(arguments)?;
    let plan = Plan::read()?;
    let profile = Profile::from_environment_or(Profile::Ci)?;
    let mut report = Report::default();
    toolchains::check(true)?;

    let built = report.step("compile", || {
        cargo(&["build", &profile.flag(), "--package=keld", "--package=keld-sql"])?;
        executables::build_targets(profile, &MULTI_NODE_TARGETS)
    })?;
    let tests = built.tests()?;
    let mut selected = filters.clone();
    if filters == DEFAULT {
        let marked = tests.iter().filter(|test| plan.marks(test).tier == Tier::Scenario);
        selected.extend(marked.map(|test| test.name.as_str()));
    }

    let mut jobs = Vec::new();
    for _ in 0..passes {
        jobs.extend(jobs_of(&tests, &selected, &LONG_WORKLOADS, &plan)?);
        if filters == DEFAULT {
            jobs.extend(layout_jobs(&tests, "combined", &plan)?);
            let dedicated = layout_jobs(&tests, "dedicated", &plan)?;
            jobs.extend(dedicated.into_iter().filter(|job| !job.name.contains(ONLY_COMBINED)));
        }
    }

    if filters == DEFAULT {
        let build = || executables::build_targets(profile, &SIMULATION_TARGETS);
        let built = report.step("compile the simulations", build)?;
        jobs.extend(jobs_of(&built.tests()?, &["simulation::"], &SEEDS, &plan)?);
    }

    runner::run(jobs, TIMEOUT, &mut report)?;
    print_line("\nsummary: passes, failures, longest time without an acknowledgement");
    report.repetitions().iter().for_each(|line| print_line(line));
    report.finish("scenarios.json")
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

/// Returns a job for each test that a filter matches, in the order of the filters.
fn jobs_of(
    tests: &[Test<'_>],
    filters: &[&str],
    variables: &[(&str, &str)],
    plan: &Plan,
) -> Result<Vec<Job>> {
    let mut jobs: Vec<Job> = Vec::new();
    for filter in filters {
        let mut matches = tests.iter().filter(|test| test.name.contains(filter)).peekable();
        ensure!(matches.peek().is_some(), "no test has `{filter}` in its name");

        for test in matches {
            let mut job = Job::test(test, plan.marks(test));
            job.command.envs(variables.iter().copied());
            if jobs.iter().all(|other| other.name != job.name) {
                jobs.push(job);
            }
        }
    }
    Ok(jobs)
}

fn layout_jobs(tests: &[Test<'_>], layout: &str, plan: &Plan) -> Result<Vec<Job>> {
    let mut jobs = jobs_of(tests, &IN_BOTH_LAYOUTS, &[("KELD_TEST_LAYOUT", layout)], plan)?;
    for job in &mut jobs {
        job.name += &format!(" ({layout} controllers)");
    }
    Ok(jobs)
}

#[cfg(test)]
mod tests {
    use super::executables::Executable;
    use super::{DEFAULT, Plan, Test, jobs_of, parsed};

    #[test]
    fn each_test_runs_once_and_a_filter_without_a_test_is_an_error() {
        let executable = Executable { package: "p".to_owned(), ..Executable::default() };
        let tests = ["a::x", "a::y", "b::z"]
            .map(|name| Test { executable: &executable, name: name.to_owned() });
        let select = |filters: &[&str]| jobs_of(&tests, filters, &[], &Plan::default());

        let names: Vec<_> = select(&["y", "a::"]).unwrap().into_iter().map(|it| it.name).collect();
        assert_eq!(names, ["p a::y", "p a::x"]);
        let error = select(&["a::", "c::"]).unwrap_err();
        assert_eq!(error.to_string(), "no test has `c::` in its name");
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
