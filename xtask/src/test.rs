//! `cargo xtask test [--extended] [--profile dev|ci] [-p CRATE] [FILTER]...`: runs tests and checks.
//!
//! The default tier needs only Rust, Java and Python. The extended tier is the rest of CI, and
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
mod toolchains;

use std::io::Write;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use crate::profile::{self, Profile};
use crate::{cargo, check, clippy, processes, setup};
use executables::Built;
use job::{Job, Schedule};
use plan::Plan;
use report::Report;
use selection::Selection;

pub(crate) use job::SKIP_PREFIX;

/// The variable that sets each simulation's number of seeds, and that number in the extended tier
/// (`docs/design/simulation.md`).
const SEEDS: [(&str, &str); 3] =
    [("KELD_SIM_SEEDS", "150"), ("KELD_SIM_LINK_SEEDS", "40"), ("KELD_SIM_TIERING_SEEDS", "20")];

/// How long a job may run before it counts as hung.
const TIMEOUT: Duration = Duration::from_mins(20);

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let selection = Selection::parse(arguments)?;
    let profile = selection.profile()?;
    let plan = Plan::read()?;
    let mut report = Report::default();

    if selection.is_whole_tier() {
        toolchains::check(selection.is_extended)?;
        if selection.is_extended {
            print_line(&setup::system_packages_notice());
        } else {
            let checks = check::QUICK.map(|name| Job::xtask(&["check", name], Schedule::Shared));
            runner::run(checks.into_iter().collect::<Result<_>>()?, TIMEOUT, &mut report)?;
        }
    }

    // Only a whole tier installs in advance. Other runs install on first use.
    let excluded = selection.excluded_crates();
    let compile_workspace = move || executables::build_workspace(profile, excluded);
    let built = if let Some(package) = &selection.package {
        report.step("compile", || executables::build_package(profile, package))?
    } else if selection.is_whole_tier() {
        let install =
            if selection.is_extended { setup::extended_tier } else { setup::default_tier };
        report
            .step("compile and install", || install_while_compiling(install, compile_workspace))?
    } else {
        report.step("compile", compile_workspace)?
    };

    let tests = built.tests()?;
    if selection.package.is_none() {
        plan.check_against(&tests, excluded)?;
    }
    let mut jobs = Vec::new();
    let mut needs_sql = false;
    for test in tests {
        let marks = plan.marks(&test);
        if selection.includes(&test.name, marks.tier) {
            jobs.push(test_job(&test, marks, &selection));
            needs_sql |= marks.starts_sql;
        }
    }
    ensure!(!jobs.is_empty(), "no test matches; a filter is a part of a test's name");
    if needs_sql && selection.package.is_some() {
        let build = || cargo::cargo(&["build", &profile.flag(), "--package=keld-sql"]);
        report.step("compile keld-sql", build)?;
    }
    jobs.extend(other_jobs(&selection, &built)?);

    runner::run(jobs, TIMEOUT, &mut report)?;
    report.finish(if selection.is_extended { "test-extended.json" } else { "test.json" })
}

/// Overlaps the downloads with the compilation, and stops the compilers if an installation fails.
///
/// A failed compilation waits for the installation, because a killed `apt-get` leaves the system's
/// packages half configured.
fn install_while_compiling(
    install: fn() -> Result<()>,
    compile: impl FnOnce() -> Result<Built> + Send + 'static,
) -> Result<Built> {
    let compiler = spawn(compile);
    if let Err(error) = install() {
        processes::kill_descendants(std::process::id());
        return Err(error);
    }
    compiler.join().map_err(|_| anyhow!("a thread panicked"))?
}

fn test_job(test: &executables::Test<'_>, marks: plan::Marks, selection: &Selection) -> Job {
    let mut job = Job::test(test, marks);
    if selection.is_extended {
        job.command.envs(SEEDS.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()));
    } else if selection.is_default_tier() {
        // Otherwise a test in the wrong tier would pass on every machine that has the package.
        job.command.env(setup::DEFAULT_TIER_VARIABLE, "1");
    }
    job
}

/// The work of a run that is not a test function: slow checks, packages and doc tests.
fn other_jobs(selection: &Selection, built: &Built) -> Result<Vec<Job>> {
    let profile = selection.profile()?;
    let mut jobs = Vec::new();
    if selection.is_extended && selection.is_whole_tier() {
        let keld = built.binary("keld")?;
        jobs.push(Job::xtask(&["package", "test", "--binary", keld], Schedule::Serial)?);
        for name in check::SLOW {
            let mut job = Job::xtask(&["check", name], Schedule::Background)?;
            job.command.env(profile::VARIABLE, profile.name());
            // The checks reuse the build, so they need its compiler.
            let wrapper = std::env::var_os(clippy::WRAPPER_VARIABLE);
            job.command.envs(wrapper.map(|program| (clippy::WRAPPER_VARIABLE, program)));
            jobs.push(job);
        }
        jobs.push(Job::xtask(&["guard"], Schedule::Background)?);
        jobs.push(doc_tests(profile, &check::SDK));
    }

    if let Some(library) = built.library.as_deref().filter(|_| selection.filters.is_empty()) {
        jobs.push(doc_tests(profile, &[library]));
    }
    Ok(jobs)
}

fn doc_tests(profile: Profile, packages: &[&str]) -> Job {
    let mut command = cargo::at_lowest_priority();
    command.args(["test", "--doc", "--no-fail-fast"]);
    command.args(executables::anchored_flags(profile, packages));
    Job { name: "doc tests".to_owned(), command, schedule: Schedule::Background }
}

#[expect(clippy::disallowed_methods, reason = "it waits for other programs")]
fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> JoinHandle<Result<T>> {
    std::thread::spawn(work)
}

pub(crate) fn print_line(line: &str) {
    // There is nowhere to report a closed standard output.
    let _ = writeln!(std::io::stdout(), "{line}");
}
