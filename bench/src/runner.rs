//! Runs the rounds of each case, repeats disturbed and failed runs, and stores every attempt.
//!
//! A time budget limits only the repetition of disturbed runs. It never skips a round.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::{Map, Value, json};

use crate::clock::now;
use crate::earlier_runs::EarlierRuns;
use crate::external_programs::Tools;
use crate::machine_noise::{self, NoiseMonitor};
use crate::measurement::Measurement;
use crate::metric::{CPU_PER_RECORD, LOST, Metric, Metrics};
use crate::report;
use crate::scenario::Case;
use crate::schedule::{Job, minutes};
use crate::setup::Plan;
use crate::system_under_test::{Program, Subject};
use crate::testbed::Testbed;

/// A disturbed run is repeated until it has had this many attempts.
const ATTEMPTS_MAX: u32 = 3;

/// Kafka is warm once a run needs at least this share of the previous run's CPU time per record.
const FLAT_CPU_SHARE: f64 = 0.95;

/// Runs the jobs of one session.
#[derive(Debug)]
pub(crate) struct Runner {
    testbed: Testbed,
    out: PathBuf,
    /// The session's name, which is its UTC start time.
    session: String,
    earlier: EarlierRuns,
    /// The cases and subjects for which the running Kafka has been warmed up.
    warm_cases: BTreeSet<(&'static str, Subject)>,
    /// The description of the machine and the programs.
    fixed: Map<String, Value>,
    budget: Option<Duration>,
    began: Instant,
    /// The estimated time of the runs that have not begun.
    seconds_left: f64,
}

impl Runner {
    pub(crate) fn new(
        plan: Plan,
        tools: Tools,
        out: PathBuf,
        budget: Option<Duration>,
        earlier: EarlierRuns,
    ) -> anyhow::Result<Self> {
        #[expect(clippy::disallowed_methods, reason = "results record the real date")]
        let session = jiff::Timestamp::now().round(jiff::Unit::Second)?.to_string();
        let fixed = machine_noise::fixed(&tools);
        let testbed = Testbed::new(plan, tools);
        Ok(Self {
            testbed,
            out,
            session,
            earlier,
            warm_cases: BTreeSet::new(),
            fixed,
            budget,
            began: now(),
            seconds_left: 0.0,
        })
    }

    /// Runs the jobs and returns the failures. A failure ends only the rounds of its case and
    /// subject.
    pub(crate) fn run(mut self, jobs: &[Job]) -> Vec<String> {
        self.seconds_left = jobs.iter().map(Job::seconds).sum();
        eprintln!("# about {} in total", minutes(self.seconds_left));
        if self.is_late() {
            eprintln!("# that exceeds --within: every round will run, but no run is repeated");
        }

        let mut failures = Vec::new();
        for job in jobs {
            self.testbed.select(job.case.setup, &job.subjects);
            self.seconds_left -= job.setup_seconds;
            let mut failed_subjects = Vec::new();
            for round in 1..=job.rounds {
                for subject in job.order(round) {
                    self.seconds_left -= job.run_seconds;
                    if failed_subjects.contains(&subject) {
                        continue;
                    }
                    let Some(first) = self.earlier.next_attempt(job, subject, round) else {
                        continue;
                    };
                    if let Some(reason) = self.run_subject(job, subject, round, first).failed() {
                        let (id, name) = (job.scenario.id, job.case.name);
                        failures.push(format!("{id}, {name}, {}: {reason}", subject.name()));
                        failed_subjects.push(subject);
                    }
                }
            }
        }
        failures
    }

    /// Whether the remaining rounds are expected to end after the time budget.
    fn is_late(&self) -> bool {
        let seconds = self.began.elapsed().as_secs_f64() + self.seconds_left;
        self.budget.is_some_and(|budget| seconds > budget.as_secs_f64())
    }

    /// Measures one subject in one round, from the attempt `first` on. Returns the last attempt.
    fn run_subject(&mut self, job: &Job, subject: Subject, round: u32, first: u32) -> Measurement {
        let may_repeat = !self.testbed.plan().quick && !job.scenario.is_soak;
        let mut has_failed = false;
        let mut attempt = first;
        loop {
            let measurement = self.attempt(job, subject, round, attempt);
            if let Err(error) = self.store(&measurement) {
                eprintln!("   cannot write the raw result: {error:#}");
            }
            self.print_progress(&measurement, job.case);

            if measurement.void.is_none() || !may_repeat {
                return measurement;
            }
            if measurement.failed().is_some() {
                if has_failed {
                    return measurement;
                }
                has_failed = true;
            } else if attempt + 1 - first >= ATTEMPTS_MAX {
                return measurement;
            } else if self.is_late() {
                eprintln!("   --within leaves no time to repeat it, so this round stays invalid");
                return measurement;
            }
            attempt += 1;
        }
    }

    fn attempt(&mut self, job: &Job, subject: Subject, round: u32, attempt: u32) -> Measurement {
        let mut measurement = Measurement {
            session: self.earlier.session(job).unwrap_or(&self.session).to_owned(),
            quick: self.testbed.plan().quick,
            scenario: job.scenario.id.to_owned(),
            case: job.case.name.to_owned(),
            subject,
            round,
            attempt,
            void: None,
            figures: Metrics::new(),
            environment: self.fixed.clone(),
        };
        let began = now();

        // After an error the state of the servers is unknown, so the next run gets new ones.
        if let Err(error) = self.measure(job.case, &mut measurement) {
            measurement.void = Some(Measurement::failure(&error));
            self.stop(subject);
        } else if let Err(error) = self.testbed.clean_up(subject) {
            eprintln!("   cannot clean up, so the servers are replaced: {error:#}");
            self.stop(subject);
        }

        measurement.environment.insert("wall_s".to_owned(), rounded(began.elapsed().as_secs_f64()));
        measurement
    }

    fn measure(&mut self, case: &Case, measurement: &mut Measurement) -> anyhow::Result<()> {
        let subject = measurement.subject;
        if case.setup.is_some() {
            self.testbed.cluster(subject)?;
            if subject.program() == Program::Kafka {
                self.warm_up_kafka(case, subject)?;
            }
            self.testbed.settle_busy()?;
        }
        rustix::fs::sync();
        let probe = self.testbed.prefault()?;

        let monitor = NoiseMonitor::start()?;
        self.testbed.begin_run(measurement.round)?;
        measurement.figures = (case.run)(&mut self.testbed, subject)?;
        let (noise, disturbance) = monitor.end(self.testbed.end_run(subject)?)?;

        measurement.environment.insert("page_cache_gb_s".to_owned(), rounded(probe.0));
        measurement.environment.extend(noise);
        // No disturbance excuses a lost record, so such a run always reaches the table.
        let has_lost = measurement.figures.get(LOST.key).is_some_and(|lost| *lost > 0.0);
        measurement.void = probe.void().or(disturbance).filter(|_| !has_lost);
        Ok(())
    }

    /// Repeats a case for its `jit_seconds`, and then for as long as its CPU time falls.
    fn warm_up_kafka(&mut self, case: &Case, subject: Subject) -> anyhow::Result<()> {
        if !self.warm_cases.insert((case.name, subject)) || self.testbed.plan().quick {
            return Ok(());
        }

        let began = now();
        let mut last_cpu = f64::INFINITY;
        let mut is_falling = false;
        while began.elapsed().as_secs() < case.jit_seconds || is_falling {
            let figures = (case.run)(&mut self.testbed, subject)?;
            self.testbed.delete_topics(subject)?;
            eprintln!("   warming up kafka: {}", shown_metrics(case, &figures).join("; "));

            let cpu = figures.get(CPU_PER_RECORD.key).copied().unwrap_or(last_cpu);
            is_falling = cpu < last_cpu * FLAT_CPU_SHARE;
            last_cpu = cpu;
        }
        Ok(())
    }

    fn stop(&mut self, subject: Subject) {
        self.testbed.stop(subject);
        if subject.program() == Program::Kafka {
            self.warm_cases.clear();
        }
    }

    fn store(&self, measurement: &Measurement) -> anyhow::Result<()> {
        let path = crate::measurement::open_file(&self.out, &measurement.scenario)
            .context("no file for the results")?;
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("open {}", path.display()))?;
        writeln!(file, "{}", measurement.to_line())?;
        Ok(())
    }

    fn print_progress(&self, measurement: &Measurement, case: &Case) {
        let mut parts = shown_metrics(case, &measurement.figures);
        parts.extend(measurement.void.as_ref().map(|reason| format!("INVALID: {reason}")));
        eprintln!(
            "[{}, about {} left] {} · {} · {} · round {}: {}",
            minutes(self.began.elapsed().as_secs_f64()),
            minutes(self.seconds_left),
            measurement.scenario,
            measurement.case,
            measurement.subject.name(),
            measurement.round,
            parts.join("; "),
        );
    }
}

fn shown_metrics(case: &Case, figures: &Metrics) -> Vec<String> {
    let shown = |metric: &Metric| {
        Some(format!("{} = {}", metric.title, report::shown(*figures.get(metric.key)?)))
    };
    case.metrics.iter().filter_map(shown).collect()
}

fn rounded(value: f64) -> Value {
    json!((value * 100.0).round() / 100.0)
}
