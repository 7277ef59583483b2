//! The stored runs that `--resume` continues, so that only invalid and missing runs are repeated.

use std::path::Path;

use anyhow::ensure;
use jiff::Timestamp;

use crate::measurement::{Measurement, last_attempts};
use crate::schedule::Job;
use crate::system_under_test::Subject;

/// The raw results of earlier sessions. The default resumes nothing.
#[derive(Debug, Default)]
pub(crate) struct EarlierRuns(Vec<Measurement>);

impl EarlierRuns {
    /// Fails if `keld` was built after a session that `jobs` would continue.
    pub(crate) fn new(runs: Vec<Measurement>, jobs: &[Job], keld: &Path) -> anyhow::Result<Self> {
        let earlier = Self(runs);
        let built = Timestamp::try_from(keld.metadata()?.modified()?)?;
        for session in jobs.iter().filter_map(|job| earlier.session(job)) {
            ensure!(
                built <= session.parse::<Timestamp>()?,
                "{} is newer than the session of {session}; run it without --resume",
                keld.display()
            );
        }
        Ok(earlier)
    }

    /// The latest session that has runs of `job`.
    pub(crate) fn session(&self, job: &Job) -> Option<&str> {
        self.of(job).first().map(|run| run.session.as_str())
    }

    /// The number of the next attempt at a run, or `None` if that session has a valid one.
    pub(crate) fn next_attempt(&self, job: &Job, subject: Subject, round: u32) -> Option<u32> {
        match self.of(job).iter().find(|run| (run.subject, run.round) == (subject, round)) {
            Some(last) => last.void.is_some().then_some(last.attempt + 1),
            None => Some(1),
        }
    }

    fn of(&self, job: &Job) -> Vec<&Measurement> {
        last_attempts(&self.0, job.scenario.id, job.case.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metric::Metrics;
    use crate::schedule::Selection;
    use crate::setup::Plan;

    #[test]
    fn only_runs_without_a_valid_attempt_of_the_same_binary_are_repeated() {
        let plan = Plan { quick: false, rounds: 5, soak_minutes: 30 };
        let jobs = Selection::default().jobs(plan).unwrap();
        let (job, subject) = (&jobs[0], Subject::Kafka);
        let run = |year: u32, round, attempt, void: Option<&str>| Measurement {
            session: format!("{year}-01-01T00:00:00Z"),
            quick: false,
            scenario: job.scenario.id.to_owned(),
            case: job.case.name.to_owned(),
            subject,
            round,
            attempt,
            void: void.map(str::to_owned),
            figures: Metrics::new(),
            environment: serde_json::Map::new(),
        };
        let runs = vec![
            run(2001, 3, 1, None),
            run(2002, 1, 1, Some("noise")),
            run(2002, 1, 2, None),
            run(2002, 2, 3, Some("noise")),
        ];

        let earlier = EarlierRuns(runs.clone());
        let next = [1, 2, 3].map(|round| earlier.next_attempt(job, subject, round));
        assert_eq!(next, [None, Some(4), Some(1)]);
        assert_eq!(earlier.next_attempt(job, Subject::KeldFsync, 1), Some(1));

        let rebuilt = tempfile::NamedTempFile::new().unwrap();
        let error = EarlierRuns::new(runs, &jobs, rebuilt.path()).unwrap_err();
        assert!(error.to_string().ends_with("run it without --resume"), "{error}");
    }
}
