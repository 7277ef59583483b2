//! A pipe's input, output, lag and rate, summed over its nodes.

use keld_pipes::{Activity, FileActivity, Pipe, Status, StepCounts};
use serde::Serialize;

/// The totals of a pipe since its nodes started it. `None` is unknown, or does not apply.
#[derive(Clone, Debug, Serialize)]
pub struct PipeActivity {
    records_in: Option<u64>,
    records_out: Option<u64>,
    pub(crate) errors: Option<u64>,
    pub(crate) per_second: Option<f64>,
    /// The offsets of the input topics that the pipe has not committed.
    pub(super) lag: Option<i64>,
    /// The number of files that a `file` source follows.
    pub files: Option<usize>,
    lag_bytes: Option<u64>,
    unparsed: Option<u64>,
    /// The counts of each transform.
    pub steps: Vec<StepActivity>,
}

/// The records of one transform, and those in which it matched nothing.
#[derive(Clone, Debug, Serialize)]
pub struct StepActivity {
    step: String,
    records: Option<u64>,
    misses: Option<u64>,
}

impl PipeActivity {
    pub(super) fn of(pipe: &Pipe, statuses: &[&Status]) -> Self {
        let is_reported = !statuses.is_empty();
        let counts = || statuses.iter().flat_map(|status| status.counts.values());
        let nodes: Option<Vec<&Activity>> =
            statuses.iter().map(|it| it.activity.as_ref()).collect();
        let nodes = nodes.as_ref().filter(|_| is_reported);
        let files: Option<Vec<FileActivity>> =
            nodes.and_then(|all| all.iter().map(|it| it.files).collect());
        let per_minute: Option<u64> =
            nodes.and_then(|all| all.iter().map(|it| it.records_per_minute).sum());

        let steps = pipe.steps.iter().enumerate().map(|(index, step)| {
            let sum = |count: fn(&StepCounts) -> u64| {
                nodes?.iter().map(|it| it.steps.get(index).map(count)).sum::<Option<u64>>()
            };
            StepActivity {
                step: step.text.clone(),
                records: sum(|it| it.records),
                misses: sum(|it| it.misses),
            }
        });
        Self {
            records_in: is_reported.then(|| counts().map(|it| it.total()).sum()),
            records_out: is_reported.then(|| counts().map(|it| it.written).sum()),
            errors: is_reported.then(|| counts().map(|it| it.errors).sum()),
            per_second: per_minute
                .and_then(|it| u32::try_from(it.div_ceil(6)).ok())
                .map(|tenths| f64::from(tenths) / 10.0),
            lag: None,
            files: files.as_ref().map(|all| all.iter().map(|it| it.matched).sum()),
            lag_bytes: files.as_ref().map(|all| all.iter().map(|it| it.lag_bytes).sum()),
            unparsed: files.as_ref().map(|all| all.iter().map(|it| it.unparsed).sum()),
            steps: steps.collect(),
        }
    }
}
