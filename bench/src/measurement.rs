//! The stored result of one benchmark run of one system under test: a JSON line in
//! `docs/benchmarks/data/<scenario>.jsonl` or its continuations.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::{Map, Value, json};

use crate::metric::Metrics;
use crate::system_under_test::Subject;

/// The result of one benchmark run, which is stored as one JSON line in the raw results.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Measurement {
    /// The UTC start time of the benchmark command, shared by all its runs.
    pub(crate) session: String,
    pub(crate) quick: bool,
    pub(crate) scenario: String,
    pub(crate) case: String,
    pub(crate) subject: Subject,
    /// The number of the round, starting at 1.
    pub(crate) round: u32,
    /// The number of this attempt at the run, starting at 1. Earlier attempts were invalid and are
    /// stored as separate measurements.
    pub(crate) attempt: u32,
    /// The reason why the benchmark run is invalid, or `None` if it is valid. A run that failed
    /// with an error also has no metrics.
    pub(crate) void: Option<String>,
    pub(crate) figures: Metrics,
    /// The machine's state during the benchmark run: load average, CPU steal, other processes' CPU
    /// time, page cache write throughput and tool versions.
    pub(crate) environment: Map<String, Value>,
}

/// The prefix of the reason for an invalid benchmark run (`Measurement::void`) if the run failed
/// with an error. A run that other processes merely disturbed has no prefix.
const FAILED: &str = "failed: ";

impl Measurement {
    /// Formats an error as the text for `Measurement::void`, the field that says why a benchmark
    /// run is invalid.
    pub(crate) fn failure(error: &anyhow::Error) -> String {
        format!("{FAILED}{error:#}")
    }

    /// The error message if this benchmark run failed with an error, or else `None`.
    pub(crate) fn failed(&self) -> Option<&str> {
        self.void.as_deref()?.strip_prefix(FAILED)
    }

    /// Serializes the measurement as one line of JSON, without the newline.
    pub(crate) fn to_line(&self) -> String {
        json!({
            "session": self.session,
            "quick": self.quick,
            "scenario": self.scenario,
            "case": self.case,
            "subject": self.subject.name(),
            "round": self.round,
            "attempt": self.attempt,
            "void": self.void,
            "figures": self.figures.iter().map(|(key, value)| (key.clone(), json!(rounded(*value))))
                .collect::<Map<_, _>>(),
            "environment": self.environment,
        })
        .to_string()
    }

    /// Parses a measurement from a JSON line that [`Self::to_line`] wrote.
    pub(crate) fn from_line(line: &str) -> anyhow::Result<Self> {
        let value: Value = serde_json::from_str(line).context("a line of raw results")?;
        let text = |key: &str| {
            value[key].as_str().map(str::to_owned).with_context(|| format!("no {key} in {line}"))
        };
        let number = |key: &str| {
            value[key]
                .as_u64()
                .and_then(|number| u32::try_from(number).ok())
                .with_context(|| format!("no {key} in {line}"))
        };
        let subject = text("subject")?;
        let figures = value["figures"].as_object().context("no figures")?;
        Ok(Self {
            session: text("session")?,
            quick: value["quick"].as_bool().unwrap_or(false),
            scenario: text("scenario")?,
            case: text("case")?,
            subject: Subject::named(&subject).with_context(|| format!("subject {subject}"))?,
            round: number("round")?,
            attempt: number("attempt")?,
            void: value["void"].as_str().map(str::to_owned),
            figures: figures
                .iter()
                .filter_map(|(key, value)| Some((key.clone(), value.as_f64()?)))
                .collect(),
            environment: value["environment"].as_object().cloned().unwrap_or_default(),
        })
    }
}

/// The size from which a file of raw results is continued in the next. The repository limits a file
/// to 256 KiB.
const FILE_BYTES_FULL: u64 = 240 << 10;

/// The possible files of a scenario's raw results, in order.
pub(crate) fn files(directory: &Path, scenario: &str) -> impl Iterator<Item = PathBuf> {
    (1_u32..).map(move |number| match number {
        1 => directory.join(format!("{scenario}.jsonl")),
        _ => directory.join(format!("{scenario}-{number}.jsonl")),
    })
}

/// The file to which a scenario's next result is appended.
pub(crate) fn open_file(directory: &Path, scenario: &str) -> Option<PathBuf> {
    let is_full = |path: &PathBuf| path.metadata().is_ok_and(|it| it.len() >= FILE_BYTES_FULL);
    files(directory, scenario).find(|path| !is_full(path))
}

/// The last attempt of each subject in each round, in the latest session of a case.
pub(crate) fn last_attempts<'a>(
    runs: &'a [Measurement],
    scenario: &str,
    case: &str,
) -> Vec<&'a Measurement> {
    let of_case = || runs.iter().filter(|run| run.scenario == scenario && run.case == case);
    let session = of_case().map(|run| &run.session).max();

    let mut attempts = BTreeMap::new();
    for run in of_case().filter(|run| Some(&run.session) == session) {
        let last = attempts.entry((run.subject, run.round)).or_insert(run);
        if run.attempt > last.attempt {
            *last = run;
        }
    }
    attempts.into_values().collect()
}

/// Rounds a metric to six decimals, which is finer than any benchmark measures.
fn rounded(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}

#[cfg(test)]
mod tests {
    use super::{Measurement, Metrics, Subject, json};

    #[test]
    fn measurement_round_trips_through_a_json_line() {
        let environment = json!({"load": 0.5}).as_object().cloned().unwrap_or_default();
        let measurement = Measurement {
            session: "2026-01-02T03:04:05Z".to_owned(),
            quick: true,
            scenario: "defaults".to_owned(),
            case: "64 KiB".to_owned(),
            subject: Subject::KeldReplicated,
            round: 3,
            attempt: 2,
            void: Some("others used 40 % of the machine".to_owned()),
            figures: Metrics::from([("mb_s".to_owned(), 123.456)]),
            environment,
        };
        let read = Measurement::from_line(&measurement.to_line()).unwrap();
        assert_eq!(read, measurement);
        assert!(Measurement::from_line("{\"subject\":\"x\"}").is_err());
    }
}
