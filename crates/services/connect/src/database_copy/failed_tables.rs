//! Tracks the tables that a sink cannot write: their causes, and when to try them again.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::{PipeDirection, RestartBackoff, TableState, TableStatuses};
use keld_types::TopicName;

use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::sinks::ISOLATE_TABLES;
use crate::status::TableReporter;

/// The least backoff as a multiple of the time of the failed attempt, during which the others wait.
const BACKOFF_FACTOR: u32 = 10;

#[derive(Default)]
struct TableFailure {
    reason: String,
    backoff: RestartBackoff,
    retry_at: Monotonic,
    /// The table's newest snapshot at that time. A later one ends the backoff.
    snapshot: i64,
}

/// The failed tables of one sink, by topic.
pub(crate) struct FailedTables<'a> {
    job: &'a PipeContext,
    failures: BTreeMap<TopicName, TableFailure>,
}

impl<'a> FailedTables<'a> {
    pub(crate) fn new(job: &'a PipeContext) -> Self {
        Self { job, failures: BTreeMap::new() }
    }

    /// The value of `sink.isolate.tables`, or `None` if the sink writes no tables.
    pub(crate) fn isolation(&self) -> Option<bool> {
        let PipeDirection::Out { options, .. } = &self.job.pipe.way else { return None };
        options.text(ISOLATE_TABLES.name).parse().ok()
    }

    /// The snapshot up to which the sink may skip `topic` after `error`, or 0. Unless the sink
    /// `replaces_rows`, skipped deletes leave stale rows, so a resync must have asked for it.
    pub(crate) async fn repairing_snapshot(
        &self,
        topic: &TopicName,
        error: &PipeError,
        replaces_rows: bool,
    ) -> Result<i64, PipeError> {
        if !self.job.pipe.writes_copies() || matches!(error, PipeError::Denied(_)) {
            return Ok(0);
        }
        let origin = self.job.tables.origin(&self.job.worker.client, topic.as_str()).await?;
        let table = origin.map(|(_, table)| table);
        let table = table.filter(|it| replaces_rows || it.captured.resync.is_some());
        Ok(table.map_or(0, |it| it.captured.snapshot))
    }

    /// Notes that an attempt has failed after the time `spent`. Returns the time of the next one, or
    /// `error` if the whole pipe must stop.
    pub(crate) fn add(
        &mut self,
        topic: &TopicName,
        error: PipeError,
        spent: Duration,
    ) -> Result<Monotonic, PipeError> {
        let snapshot = self.newest_snapshot(topic);
        let failure = self.failures.entry(topic.clone()).or_default();
        let backoff = failure.backoff.failed(Duration::ZERO).max(spent * BACKOFF_FACTOR);
        let retry_at = self.job.worker.env.clock.monotonic() + backoff;
        *failure = TableFailure {
            reason: error.to_string(),
            backoff: failure.backoff,
            retry_at,
            snapshot,
        };
        self.report();

        if self.isolation() != Some(true) {
            return Err(error);
        }
        self.job.log_failure(
            &error,
            &format!("{topic} is set aside: retrying in {} s", backoff.as_secs()),
        );
        Ok(retry_at)
    }

    pub(crate) fn remove(&mut self, topic: &TopicName) {
        if self.failures.remove(topic).is_some() {
            self.report();
        }
    }

    pub(crate) fn contains(&self, topic: &TopicName) -> bool {
        self.failures.contains_key(topic)
    }

    /// The topic whose next attempt has been due for the longest time.
    pub(crate) fn due(&self) -> Option<TopicName> {
        let now = self.job.worker.env.clock.monotonic();
        let due = self
            .failures
            .iter()
            .filter(|(topic, it)| it.retry_at <= now || self.newest_snapshot(topic) > it.snapshot);
        due.min_by_key(|(_, failure)| failure.retry_at).map(|(topic, _)| topic.clone())
    }

    /// Puts the failures into the pipe's status, in place of those of an earlier run.
    pub(crate) fn report(&self) {
        let mut tables = TableStatuses::default();
        for (topic, failure) in &self.failures {
            tables.raise(topic.as_str(), TableState::Failed, &failure.reason);
        }
        self.job.report.set_tables(TableReporter::Writes, tables);

        let first = self.failures.first_key_value().filter(|_| self.isolation() == Some(true));
        self.job.report.isolates(first.map(|(topic, TableFailure { reason, .. })| {
            match self.failures.len() {
                1 => format!("{topic} is set aside: {reason}"),
                count => format!("{count} tables are set aside, among them {topic}: {reason}"),
            }
        }));
    }

    fn newest_snapshot(&self, topic: &TopicName) -> i64 {
        self.job.tables.known(topic.as_str()).map_or(0, |it| it.captured.snapshot)
    }
}
