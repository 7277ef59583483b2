//! Runs jobs side by side, each in its own process.
//!
//! A process per test gives each a duration, a timeout and its own output, and lets the tests of
//! all crates share the cores.

use std::collections::BTreeMap;
use std::io::{Read, Seek};
use std::process::Stdio;
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::job::{Job, Outcome, Schedule};
use super::report::{Cost, Report};
use super::{print_line, spawn};
use crate::processes;

/// How long the run may print nothing before it lists the running jobs.
const PROGRESS_INTERVAL: Duration = Duration::from_mins(1);

/// Most tests wait for processes, timeouts and sessions, so the cores are oversubscribed.
const JOBS_PER_CORE: usize = 2;

struct Running {
    name: String,
    schedule: Schedule,
    started: Instant,
}

struct Ended {
    pid: u32,
    is_success: bool,
    cpu_time: Option<Duration>,
    output: String,
}

/// Runs all `jobs`, in their order as far as their schedules allow.
///
/// A job is killed after `timeout`. Background jobs have no limit, because the other jobs decide
/// how much CPU time they get.
pub(super) fn run(mut jobs: Vec<Job>, timeout: Duration, report: &mut Report) -> Result<()> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (sender, ended) = mpsc::channel();
    let mut running: BTreeMap<u32, Running> = BTreeMap::new();
    let total = jobs.len();

    // A job that runs alone, or a chain of serial jobs, would leave cores idle if it came after the
    // background jobs had ended.
    jobs.sort_by_key(|job| (job.schedule != Schedule::Alone, job.schedule != Schedule::Serial));

    while !jobs.is_empty() || !running.is_empty() {
        let schedules: Vec<_> = running.values().map(|job| job.schedule).collect();
        if let Some(index) = jobs.iter().position(|job| may_start(job.schedule, &schedules, cores))
        {
            let (pid, job) = start(jobs.remove(index), sender.clone())?;
            running.insert(pid, job);
            continue;
        }

        if let Ok(Ended { pid, is_success, cpu_time, output }) =
            ended.recv_timeout(PROGRESS_INTERVAL)
        {
            let job = running.remove(&pid).context("an unknown job ended")?;
            let progress = format!("{}/{total}", total - jobs.len() - running.len());
            let outcome = Outcome::of(is_success, &output);
            let cost = Cost { duration: job.started.elapsed(), cpu_time };
            report.add(&progress, job.name, cost, outcome, &output);
        } else {
            let names: Vec<_> = running.values().map(|job| job.name.as_str()).collect();
            print_line(&format!("still running: {}", names.join(", ")));
        }
        kill_hung(&running, timeout);
    }
    Ok(())
}

fn may_start(schedule: Schedule, running: &[Schedule], cores: usize) -> bool {
    let foreground = running.iter().filter(|other| **other != Schedule::Background).count();
    let has_room = foreground < JOBS_PER_CORE * cores && !running.contains(&Schedule::Alone);
    match schedule {
        Schedule::Shared => has_room,
        Schedule::Serial => has_room && !running.contains(&Schedule::Serial),
        Schedule::Alone => foreground == 0,
        Schedule::Background => running.len() - foreground < cores,
    }
}

fn start(mut job: Job, sender: Sender<Ended>) -> Result<(u32, Running)> {
    // A pipe would stay open for as long as any process that the test left behind.
    let mut file = tempfile::tempfile().context("create a file for a test's output")?;
    job.command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?);
    let mut child = job.command.spawn().with_context(|| format!("start {}", job.name))?;
    let pid = child.id();

    spawn(move || {
        let status = processes::wait(&mut child);
        let mut bytes = Vec::new();
        let read = file.rewind().and_then(|()| file.read_to_end(&mut bytes));
        let (is_success, cpu_time, ending) = match read.and(status) {
            Ok((status, cpu_time)) => (status.success(), cpu_time, status.to_string()),
            Err(error) => (false, None, error.to_string()),
        };
        let output = format!("{}{ending}", String::from_utf8_lossy(&bytes));
        Ok(sender.send(Ended { pid, is_success, cpu_time, output })?)
    });

    #[expect(clippy::disallowed_methods, reason = "a person reads how long a test took")]
    let started = Instant::now();
    Ok((pid, Running { name: job.name, schedule: job.schedule, started }))
}

fn kill_hung(running: &BTreeMap<u32, Running>, timeout: Duration) {
    for (pid, job) in running {
        if job.schedule != Schedule::Background && job.started.elapsed() > timeout {
            print_line(&format!("{} has not ended after {timeout:?}, and is killed", job.name));
            processes::kill_tree(*pid);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::Schedule::{Alone, Background, Serial, Shared};
    use super::*;

    #[test]
    fn schedules_limit_what_runs_together() {
        let cases: [(&[Schedule], [bool; 4]); 5] = [
            (&[], [true, true, true, true]),
            (&[Background], [true, true, true, false]),
            (&[Serial], [true, false, false, true]),
            (&[Shared, Shared], [false, false, false, true]),
            (&[Alone], [false, false, false, true]),
        ];
        for (running, expected) in cases {
            let found = [Shared, Serial, Alone, Background].map(|job| may_start(job, running, 1));
            assert_eq!(found, expected, "{running:?}");
        }
    }

    #[test]
    fn a_failure_does_not_hide_later_jobs() {
        let job = |script: &str, schedule| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            Job { name: script.to_owned(), command, schedule }
        };
        let skip = "printf 'NOT %s: x\\n' RUN >&2";
        let jobs = vec![job("exit 1", Serial), job("true", Alone), job(skip, Background)];

        let mut report = Report::default();
        run(jobs, Duration::MAX, &mut report).unwrap();
        assert_eq!(report.totals().to_string(), "1 passed, 1 failed, 1 skipped");
    }
}
