//! Runs benchmark cases, alternating the order of the systems under test between rounds. Retries
//! invalid runs and stores every result.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use serde_json::{Map, Value, json};

use crate::duration_estimate::{Estimates, WALL_TIME_KEY};
use crate::external_programs::Tools;
use crate::machine_noise::{self, NoiseMonitor};
use crate::measurement::Measurement;
use crate::metric::Metrics;
use crate::scenario::{Case, Plan, Scenario};
use crate::server_process::now;
use crate::summary;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The maximum number of attempts at a benchmark run whose results are invalid, for example because
/// other processes interfered.
const ATTEMPTS_MAX: u32 = 3;

/// The maximum number of attempts at a benchmark run that fails with an error.
const FAILURES_MAX: u32 = 2;

/// The factor by which the projected benchmark time may exceed the time budget before further
/// rounds are skipped.
const BUDGET_OVERRUN_MAX: f64 = 1.05;

/// How much benchmark work must have finished, in estimated seconds, before the estimate of the
/// remaining time is corrected. The correction multiplies it by the ratio of actual to estimated
/// time so far.
const CALIBRATION_SECONDS: f64 = 120.0;

/// Runs the benchmark scenarios of one invocation, retries invalid runs and records the results.
#[derive(Debug)]
pub(crate) struct Runner {
    plan: Plan,
    testbed: Testbed,
    out: PathBuf,
    session: String,
    fixed: Map<String, Value>,
    estimates: Estimates,
    began: Instant,
    /// The estimated total duration of all benchmark runs in seconds. The next field, `left`, is
    /// the estimate for the runs that remain.
    planned: f64,
    left: f64,
}

impl Runner {
    pub(crate) fn new(
        plan: Plan,
        tools: Tools,
        out: PathBuf,
        session: String,
    ) -> anyhow::Result<Self> {
        fs::create_dir_all(&out).with_context(|| format!("make {}", out.display()))?;
        let fixed = machine_noise::fixed(&tools);
        let testbed = Testbed::new(plan, tools);
        let estimates = Estimates::read(plan, &out);
        Ok(Self {
            plan,
            testbed,
            out,
            session,
            fixed,
            estimates,
            began: now(),
            planned: 0.0,
            left: 0.0,
        })
    }

    /// Runs the scenarios and returns the runs that failed after all retries. A failure does not
    /// stop the others.
    pub(crate) fn run(&mut self, scenarios: &[Scenario]) -> Vec<String> {
        self.left = scenarios.iter().map(|scenario| self.estimates.of(scenario)).sum();
        self.planned = self.left;
        let mut failed = Vec::new();
        for scenario in scenarios {
            eprintln!(
                "# {}: about {}; about {} left in total",
                scenario.title,
                minutes(self.estimates.of(scenario)),
                minutes(self.seconds_left())
            );
            for case in self.plan.cases(scenario) {
                self.run_case(scenario, &case, &mut failed);
            }
        }
        failed
    }

    fn run_case(&mut self, scenario: &Scenario, case: &Case, failed: &mut Vec<String>) {
        let rounds = case.rounds(self.plan);
        let mut lines = Vec::new();
        let mut given_up = Vec::new();
        for round in 1..=rounds {
            for subject in order(case, round) {
                self.left -= self.estimates.of_run(scenario.id, case, subject);
                if given_up.contains(&subject) {
                    continue;
                }
                let line = self.run_subject(scenario, case, subject, round);
                if let Some(why) = line.failed() {
                    failed.push(format!(
                        "{} {}: {}: {why}",
                        scenario.id,
                        case.name,
                        subject.name()
                    ));
                    given_up.push(subject);
                } else {
                    lines.push(line);
                }
            }
            if round < rounds && self.is_late(BUDGET_OVERRUN_MAX) {
                eprintln!("   no further rounds of {}, to stay within the time budget", case.name);
                for round in round + 1..=rounds {
                    for subject in order(case, round) {
                        self.left -= self.estimates.of_run(scenario.id, case, subject);
                    }
                }
                break;
            }
        }
        eprint!("{}", summary::of_case(case, &lines));
        if let Err(error) = self.testbed.end_case() {
            eprintln!("   cannot clean up after {}: {error:#}; restarting the servers", case.name);
            self.testbed.clear();
        }
    }

    /// Whether the projected total duration of the benchmarks exceeds the time budget multiplied by
    /// `factor`.
    fn is_late(&self, factor: f64) -> bool {
        let most = self.plan.within.map_or(f64::MAX, |minutes| f64::from(minutes) * 60.0);
        self.began.elapsed().as_secs_f64() + self.seconds_left() > most * factor
    }

    /// The estimated seconds until all benchmark runs finish, corrected by how accurate the
    /// estimates have been so far.
    fn seconds_left(&self) -> f64 {
        let (done, took) = (self.planned - self.left, self.began.elapsed().as_secs_f64());
        let factor = if done > CALIBRATION_SECONDS { (took / done).clamp(0.5, 2.0) } else { 1.0 };
        self.left * factor
    }

    /// Measures one system under test, and retries until the run is valid or the attempts are used
    /// up. Returns the last attempt.
    fn run_subject(
        &mut self,
        scenario: &Scenario,
        case: &Case,
        subject: Subject,
        round: u32,
    ) -> Measurement {
        let attempts = if self.plan.quick { 1 } else { ATTEMPTS_MAX };
        let mut attempt = 1;
        loop {
            let mut measurement = Measurement {
                session: self.session.clone(),
                quick: self.plan.quick,
                scenario: scenario.id.to_owned(),
                case: case.name.clone(),
                subject,
                round,
                attempt,
                void: None,
                figures: Metrics::new(),
                environment: self.fixed.clone(),
            };
            if let Err(error) = self.attempt(case, &mut measurement) {
                measurement.void = Some(Measurement::failure(&error));
                // The server's state is unknown, so replace it.
                self.testbed.forget(subject);
            }
            if let Err(error) = self.keep(&measurement) {
                eprintln!("   cannot write the raw result: {error:#}");
            }
            self.print_progress(&measurement, case);
            let again = match measurement.failed() {
                Some(_) => attempt < attempts.min(FAILURES_MAX),
                None => measurement.void.is_some() && attempt < attempts,
            };
            if !again || self.is_late(1.0) {
                return measurement;
            }
            attempt += 1;
        }
    }

    fn attempt(&mut self, case: &Case, measurement: &mut Measurement) -> anyhow::Result<()> {
        let subject = measurement.subject;
        if case.own_servers {
            self.testbed.clear();
        } else {
            self.testbed.set_node_count(case.nodes);
            self.testbed.cluster(subject)?;
        }
        let began = now();
        if case.nodes > 1 {
            self.testbed.settle_others(subject)?;
        }
        rustix::fs::sync();
        let probe = self.testbed.take_memory(case.memory_bytes)?;
        let watch = NoiseMonitor::start()?;
        self.testbed.begin_run()?;
        measurement.figures = (case.run)(&mut self.testbed, subject)?;
        let (used, idle) = self.testbed.end_run(subject)?;
        let (noise, noisy) = watch.end(used, idle)?;
        self.testbed.clean()?;
        let environment = &mut measurement.environment;
        let rate = |value: f64| json!((value * 100.0).round() / 100.0);
        environment.insert("page_cache_gb_s".to_owned(), rate(probe.0));
        environment.extend(noise);
        environment.insert(WALL_TIME_KEY.to_owned(), rate(began.elapsed().as_secs_f64()));
        measurement.void = probe.void().or(noisy);
        Ok(())
    }

    fn keep(&self, measurement: &Measurement) -> anyhow::Result<()> {
        let path = self.out.join(format!("{}.jsonl", measurement.scenario));
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("open {}", path.display()))?;
        writeln!(file, "{}", measurement.to_line())?;
        Ok(())
    }

    /// Prints a progress line for a finished run.
    fn print_progress(&self, measurement: &Measurement, case: &Case) {
        let void = measurement.void.as_ref().map_or(String::new(), |why| {
            let kind = if measurement.failed().is_some() { "" } else { "void: " };
            format!("  {kind}{why}")
        });
        eprintln!(
            "[{}, about {} left] {} {} · {} · round {}: {}{void}",
            minutes(self.began.elapsed().as_secs_f64()),
            minutes(self.seconds_left()),
            measurement.scenario,
            measurement.case,
            measurement.subject.name(),
            measurement.round,
            summary::of_run(case, measurement),
        );
    }
}

/// Returns the order in which the systems under test are measured in repetition number `round` of
/// `case`. Even rounds reverse the order of odd ones.
pub(crate) fn order(case: &Case, round: u32) -> Vec<Subject> {
    let mut subjects: Vec<Subject> = case
        .subjects
        .iter()
        .copied()
        .filter(|subject| round == 1 || !case.once.contains(subject))
        .collect();
    if round.is_multiple_of(2) {
        subjects.reverse();
    }
    subjects
}

pub(crate) fn minutes(seconds: f64) -> String {
    let whole = seconds.max(0.0).round();
    format!("{}:{:02}", (whole / 60.0).floor(), whole % 60.0)
}

#[cfg(test)]
mod tests {
    use super::{Subject, minutes, order};
    use crate::scenario::{DEFAULTS, case};

    #[test]
    fn subject_order_is_reversed_every_other_round() {
        let case = case("x", true, &DEFAULTS, &["mb_s"], |_, _| Ok(Default::default()));
        let (a, b, c) = (Subject::KeldReplicated, Subject::Kafka, Subject::KeldFsync);
        assert_eq!(order(&case, 1), [Subject::NullBroker, a, b, c]);
        assert_eq!(order(&case, 2), [c, b, a]);
        assert_eq!(order(&case, 3), [a, b, c]);
        assert_eq!(order(&case, 4), [c, b, a]);
    }

    #[test]
    fn durations_are_formatted_as_minutes_and_seconds() {
        assert_eq!(minutes(125.2), "2:05");
    }
}
