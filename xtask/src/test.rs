//! `cargo xtask test [--extended] [-p CRATE] [FILTER]...`: runs tests and checks in the dev profile.
//!
//! The default tier needs only the language toolchains. The extended tier is everything else, and
//! `xtask/test-plan.txt` says which tests that is. Cheap work comes first. A failed test does not
//! end the run, so that one failure cannot hide another.

mod executables;
mod job;
mod panic_excerpts;
mod plan;
mod report;
mod runner;
pub(crate) mod scenarios;
mod selection;

use std::io::Write;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use crate::{cargo, check, setup};
use job::{Job, Schedule};
use plan::Plan;
use report::Report;
use selection::Selection;

pub(crate) use job::SKIP_PREFIX;

/// The variable that sets each simulation's number of seeds, and that number in the extended tier
/// (`docs/design/simulation.md`).
const SEEDS: [(&str, &str); 3] =
    [("KELD_SIM_SEEDS", "150"), ("KELD_SIM_LINK_SEEDS", "40"), ("KELD_SIM_TIERING_SEEDS", "20")];

/// The default tier runs this many of those seeds, and the extended tier the rest.
const DEFAULT_TIER_SEEDS: &str = "4";

/// How long a job may run before it counts as hung.
const TIMEOUT: Duration = Duration::from_mins(20);

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let selection = Selection::parse(arguments)?;
    let plan = Plan::read()?;
    let mut report = Report::default();

    if selection.is_whole_tier() {
        if selection.is_extended {
            print_line(&setup::system_packages_notice());
        } else {
            let checks = check::QUICK.map(|name| Job::xtask(&["check", name], Schedule::Shared));
            runner::run(checks.into_iter().collect::<Result<_>>()?, TIMEOUT, &mut report)?;
        }
    }

    // A whole tier installs while it compiles, because an installer would slow the tests beside it.
    // Other runs install on first use.
    let installer = selection.is_whole_tier().then(|| {
        let install =
            if selection.is_extended { setup::extended_tier } else { setup::default_tier };
        spawn(move || {
            // The compilation may take half an hour more, and the cause can be fixed meanwhile.
            install().inspect_err(|error| {
                print_line(&format!("an installation failed, so no test will run: {error:#}"));
            })
        })
    });
    let built = report.step("compile", || executables::build(selection.package.as_deref()))?;
    if let Some(installer) = installer {
        report.step("finish installing clients and servers", || joined(installer))?;
    }

    let tests = built.tests()?;
    if selection.package.is_none() {
        plan.check_against(&tests)?;
    }
    let mut jobs = Vec::new();
    let mut needs_sql = false;
    for test in tests {
        let marks = plan.marks(&test);
        if selection.includes(&test.name, marks) {
            jobs.push(test_job(&test, marks, &selection));
            needs_sql |= marks.starts_sql;
        }
    }
    ensure!(!jobs.is_empty(), "no test matches; a filter is a part of a test's name");
    if needs_sql && selection.package.is_some() {
        report.step("compile keld-sql", || cargo::cargo(&["build", "--package=keld-sql"]))?;
    }
    jobs.extend(other_jobs(&selection, &built)?);

    runner::run(jobs, TIMEOUT, &mut report)?;
    report.finish(if selection.is_extended { "test-extended.json" } else { "test.json" })
}

fn test_job(test: &executables::Test<'_>, marks: plan::Marks, selection: &Selection) -> Job {
    let mut job = Job::test(test, marks);
    let unset = SEEDS.into_iter().filter(|(name, _)| std::env::var_os(name).is_none());
    if selection.is_extended {
        let unset: Vec<_> = unset.collect();
        if selection.is_whole_tier() && unset.len() == SEEDS.len() {
            job.command.env("KELD_SIM_SKIP", DEFAULT_TIER_SEEDS);
        }
        job.command.envs(unset);
    } else if selection.filters.is_empty() {
        job.command.envs(unset.map(|(name, _)| (name, DEFAULT_TIER_SEEDS)));
        // Otherwise a test in the wrong tier would pass on every machine that has the package.
        job.command.env(setup::DEFAULT_TIER_VARIABLE, "1");
    }
    job
}

/// The work of a run that is not a test function: slow checks, packages and doc tests.
fn other_jobs(selection: &Selection, built: &executables::Built) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    if selection.is_extended && selection.is_whole_tier() {
        let keld = built.binary("keld")?;
        jobs.push(Job::xtask(&["package", "test", "--binary", keld], Schedule::Serial)?);
        for name in check::SLOW {
            jobs.push(Job::xtask(&["check", name], Schedule::Background)?);
        }
        jobs.push(Job::xtask(&["guard"], Schedule::Background)?);
    }

    let wants_doc_tests = selection.is_extended || selection.package.is_some();
    if wants_doc_tests && selection.filters.is_empty() && built.has_library {
        let mut command = cargo::at_lowest_priority();
        command.args(["test", "--doc", "--no-fail-fast"]).args(&built.package_flags);
        jobs.push(Job { name: "doc tests".to_owned(), command, schedule: Schedule::Background });
    }
    Ok(jobs)
}

#[expect(clippy::disallowed_methods, reason = "it waits for other programs")]
fn spawn(work: impl FnOnce() -> Result<()> + Send + 'static) -> JoinHandle<Result<()>> {
    std::thread::spawn(work)
}

fn joined(thread: JoinHandle<Result<()>>) -> Result<()> {
    thread.join().map_err(|_| anyhow!("a thread panicked"))?
}

pub(crate) fn print_line(line: &str) {
    // There is nowhere to report a closed standard output.
    let _ = writeln!(std::io::stdout(), "{line}");
}
