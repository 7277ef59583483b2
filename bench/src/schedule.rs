//! Selects the cases of a session, and estimates how long they take.

use anyhow::ensure;

use crate::scenario::{Case, Scenario};
use crate::scenarios;
use crate::setup::Plan;
use crate::system_under_test::Subject;

/// The cases and subjects that the command line asks for.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// Scenario IDs. Empty selects all.
    pub(crate) scenarios: Vec<String>,
    /// Selects only the cases whose name contains this text.
    pub(crate) case: Option<String>,
    /// Empty selects all.
    pub(crate) subjects: Vec<Subject>,
    pub(crate) has_baseline: bool,
}

/// All rounds of one case.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) scenario: &'static Scenario,
    pub(crate) case: &'static Case,
    pub(crate) rounds: u32,
    /// The estimated time to start and warm up the servers. The previous job may have left them.
    pub(crate) setup_seconds: f64,
    /// The estimated time of one run.
    pub(crate) run_seconds: f64,
    /// In the order of the first round.
    pub(crate) subjects: Vec<Subject>,
}

impl Selection {
    /// The selected cases in the built-in order, which minimizes server restarts.
    pub(crate) fn jobs(&self, plan: Plan) -> anyhow::Result<Vec<Job>> {
        let ids: Vec<&str> = scenarios::ALL.iter().map(|scenario| scenario.id).collect();
        for name in &self.scenarios {
            let is_known = ids.contains(&name.as_str());
            ensure!(is_known, "unknown scenario {name}; choose from {}", ids.join(", "));
        }

        let needs_baseline = self.subjects.iter().any(|subject| subject.is_baseline());
        ensure!(self.has_baseline || !needs_baseline, "that --subject needs --baseline");

        let mut jobs = Vec::new();
        let mut running = None;
        for scenario in scenarios::ALL {
            let (rounds, soak_minutes) =
                if scenario.is_soak { (1, plan.soak_minutes) } else { (plan.rounds, 0) };
            for case in scenario.cases.iter().filter(|case| self.includes(scenario, case)) {
                let mut subjects = [scenario.subjects, case.extra_subjects].concat();
                subjects.retain(|subject| self.includes_subject(*subject));
                if subjects.is_empty() {
                    continue;
                }

                let jit_seconds =
                    if subjects.contains(&Subject::Kafka) { case.jit_seconds } else { 0 };
                let new_setup = case.setup.filter(|setup| running != Some(setup.name));
                running = case.setup.map(|setup| setup.name);
                jobs.push(Job {
                    scenario,
                    case,
                    rounds,
                    setup_seconds: new_setup.map_or(0.0, |setup| setup.seconds)
                        + jit_seconds as f64,
                    run_seconds: case.seconds + f64::from(soak_minutes) * 60.0,
                    subjects,
                });
            }
        }
        ensure!(!jobs.is_empty(), "--case and --subject match no case");
        for subject in &self.subjects {
            let is_used = jobs.iter().any(|job| job.subjects.contains(subject));
            ensure!(is_used, "no selected case has the subject `{}`", subject.name());
        }
        Ok(jobs)
    }

    fn includes(&self, scenario: &Scenario, case: &Case) -> bool {
        (self.scenarios.is_empty() || self.scenarios.iter().any(|name| name == scenario.id))
            && self.case.as_deref().is_none_or(|text| case.name.contains(text))
    }

    fn includes_subject(&self, subject: Subject) -> bool {
        (self.subjects.is_empty() || self.subjects.contains(&subject))
            && (self.has_baseline || !subject.is_baseline())
    }
}

impl Job {
    /// The order of the subjects in `round`, which starts at 1. Even rounds reverse it.
    pub(crate) fn order(&self, round: u32) -> Vec<Subject> {
        let mut subjects = self.subjects.clone();
        if round.is_multiple_of(2) {
            subjects.reverse();
        }
        subjects
    }

    /// The estimated time of the job, if no run is repeated.
    pub(crate) fn seconds(&self) -> f64 {
        self.setup_seconds + self.run_seconds * f64::from(self.rounds) * self.subjects.len() as f64
    }
}

/// Formats the estimated duration of each scenario, and the total.
pub(crate) fn list(jobs: &[Job]) -> String {
    let line = |name: &str, jobs: &[Job]| {
        format!("{name:<11}{:>7}\n", minutes(jobs.iter().map(Job::seconds).sum()))
    };
    let scenarios = jobs.chunk_by(|left, right| left.scenario.id == right.scenario.id);
    let lines: String = scenarios.map(|jobs| line(jobs[0].scenario.id, jobs)).collect();
    format!("estimated minutes on two 2 GHz cores\n{lines}{}", line("total", jobs))
}

/// Formats a duration as `2:05`.
pub(crate) fn minutes(seconds: f64) -> String {
    let whole = seconds.max(0.0).round();
    format!("{}:{:02}", (whole / 60.0).floor(), whole % 60.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: Plan = Plan { quick: false, rounds: 5, soak_minutes: 30 };

    fn jobs(scenarios: &[&str], has_baseline: bool) -> Vec<Job> {
        let scenarios = scenarios.iter().map(|name| (*name).to_owned()).collect();
        Selection { scenarios, has_baseline, ..Selection::default() }.jobs(PLAN).unwrap()
    }

    #[test]
    fn a_baseline_alternates_with_the_current_binary() {
        let (current, baseline) = (Subject::KeldFsync, Subject::BaselinePipe);
        let job = &jobs(&["pipes"], true)[0];
        assert_eq!(job.order(1), [current, baseline]);
        assert_eq!(job.order(2), [baseline, current]);
        assert_eq!(job.order(3), [current, baseline]);
        assert_eq!(jobs(&["pipes"], false)[0].order(2), [current]);
    }

    #[test]
    fn chosen_subjects_run_only_in_the_cases_that_have_them() {
        let select = |subjects| Selection { subjects, ..Selection::default() }.jobs(PLAN);
        let jobs = select(vec![Subject::Floor, Subject::FloorUnsynced]).unwrap();
        let counts: Vec<usize> = jobs.iter().map(|job| job.subjects.len()).collect();
        assert_eq!(counts, [2, 2, 2, 2, 1]);
        assert!(select(vec![Subject::KeldFsync, Subject::BaselineFsync]).is_err());
    }

    #[test]
    fn a_subject_that_no_selected_case_has_is_an_error() {
        let selection = Selection {
            scenarios: vec!["node".to_owned()],
            subjects: vec![Subject::KeldFsync, Subject::Floor],
            ..Selection::default()
        };
        assert!(selection.jobs(PLAN).unwrap_err().to_string().contains("`floor`"));
    }

    #[test]
    fn failover_reuses_the_clusters_of_defaults() {
        assert!(jobs(&["failover"], false)[0].setup_seconds > 0.0);
        assert_eq!(jobs(&["failover", "defaults"], false).last().unwrap().setup_seconds, 0.0);
    }

    #[test]
    fn only_the_soak_test_has_fewer_rounds_than_requested() {
        for job in jobs(&[], true) {
            assert_eq!(job.rounds, if job.scenario.id == "soak" { 1 } else { 5 });
        }
    }

    #[test]
    fn an_unknown_scenario_or_case_is_an_error() {
        let unknown = || "nothing".to_owned();
        assert!(
            Selection { scenarios: vec![unknown()], ..Selection::default() }.jobs(PLAN).is_err()
        );
        assert!(Selection { case: Some(unknown()), ..Selection::default() }.jobs(PLAN).is_err());
    }

    #[test]
    fn durations_are_formatted_as_minutes_and_seconds() {
        assert_eq!(minutes(125.2), "2:05");
    }
}
