//! Estimates run durations from previous results, or else from the case's own estimate.

use std::collections::BTreeMap;
use std::path::Path;

use crate::measurement::Measurement;
use crate::runner::order;
use crate::scenario::{Case, Plan, Scenario};
use crate::stats::median;
use crate::system_under_test::Subject;

/// The key in a measurement's `environment` map that holds the run's wall time in seconds,
/// including setup and cleanup.
pub(crate) const WALL_TIME_KEY: &str = "wall_s";

/// Estimated durations of benchmark runs in seconds, by scenario, case and system under test. They
/// are the medians of earlier results.
#[derive(Debug)]
pub(crate) struct Estimates {
    plan: Plan,
    known: BTreeMap<(String, String, Subject), f64>,
}

impl Estimates {
    /// Builds duration estimates from the raw results in `folder`. Only runs of the same mode as
    /// `plan` (quick or full) count, and unreadable lines are ignored.
    pub(crate) fn read(plan: Plan, folder: &Path) -> Self {
        let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let lines = files
            .map(|file| file.path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "jsonl"))
            .filter_map(|path| std::fs::read_to_string(path).ok());
        let mut all: BTreeMap<_, Vec<f64>> = BTreeMap::new();
        for text in lines {
            for line in text.lines().filter_map(|line| Measurement::from_line(line).ok()) {
                let wall = line.environment.get(WALL_TIME_KEY).and_then(serde_json::Value::as_f64);
                if let Some(wall) = wall.filter(|_| line.quick == plan.quick) {
                    all.entry((line.scenario, line.case, line.subject)).or_default().push(wall);
                }
            }
        }
        let known = all.into_iter().filter_map(|(key, walls)| Some((key, median(&walls)?)));
        Self { plan, known: known.collect() }
    }

    /// The estimated duration of one benchmark run in seconds. It is the median of earlier runs, or
    /// the estimate declared in `case` if there are none.
    pub(crate) fn of_run(&self, scenario: &str, case: &Case, subject: Subject) -> f64 {
        let key = (scenario.to_owned(), case.name.clone(), subject);
        self.known.get(&key).copied().unwrap_or(case.run_seconds as f64)
    }

    /// The estimated total duration of all runs of a scenario, in seconds.
    pub(crate) fn of(&self, scenario: &Scenario) -> f64 {
        let mut seconds = 0.0;
        for case in self.plan.cases(scenario) {
            for round in 1..=case.rounds(self.plan) {
                for subject in order(&case, round) {
                    seconds += self.of_run(scenario.id, &case, subject);
                }
            }
        }
        seconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: Plan = Plan { quick: false, rounds: 2, minutes: 1, within: None, only: None };

    #[test]
    fn estimate_uses_the_last_wall_time_or_else_the_case_duration() {
        let folder = tempfile::tempdir().unwrap();
        let scenario = crate::scenarios::all()[0];
        let empty = Estimates::read(PLAN, folder.path());
        let cases = (scenario.cases)(PLAN);
        let (case, subject) = (&cases[0], cases[0].subjects[1]);
        assert_eq!(empty.of_run(scenario.id, case, subject), case.run_seconds as f64);
        let mut line = Measurement {
            session: String::new(),
            quick: false,
            scenario: scenario.id.to_owned(),
            case: case.name.clone(),
            subject,
            round: 1,
            attempt: 1,
            void: None,
            figures: crate::metric::Metrics::new(),
            environment: serde_json::Map::new(),
        };
        line.environment.insert(WALL_TIME_KEY.to_owned(), 100.5.into());
        std::fs::write(folder.path().join("produce.jsonl"), line.to_line()).unwrap();
        let known = Estimates::read(PLAN, folder.path());
        assert_eq!(known.of_run(scenario.id, case, subject), 100.5);
        let more = 2.0 * (100.5 - case.run_seconds as f64);
        assert!((known.of(&scenario) - empty.of(&scenario) - more).abs() < 1e-6);
    }
}
