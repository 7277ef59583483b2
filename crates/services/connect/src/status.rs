//! Tracks the status of the pipes on this node and publishes it to `__keld_pipes`.
//!
//! `running` means making progress. A pipe is reported as `failed` while one of its calls is
//! stalled, and after a restart until it has written a record or outlasted the earlier failure.
//! So is a sink whose copy is known to differ from its source, although it keeps writing.

mod publisher;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_env::{Clock, Monotonic};
use keld_pipes::{
    Activity, Counts, FileActivity, InputGap, MatchCounts, Pipe, RateMeter, Status, TableStatuses,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio_util::task::TaskTracker;

pub(crate) use self::publisher::StatusPublisher;

/// How long a pipe may wait for the cluster before its status reports a stall.
const CLUSTER_STALL: Duration = Duration::from_secs(20);

/// How long a sink may wait for its destination before the pipe's status reports a stall. It allows
/// for large writes, which may be slow.
const DESTINATION_STALL: Duration = Duration::from_secs(60);

/// The minimum time for which a restarted pipe that has written nothing still reports its error.
const PROBATION_MIN: Duration = Duration::from_secs(5);

/// An upper bound on all timeouts inside a pipe. A restarted pipe normally reports its last error
/// for about as long as the failed run lasted, in case a timeout recurs. A run longer than this
/// bound is not counted, because it must have been healthy for most of that time.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// How many dead letters a pipe that has written nothing must have before its status warns.
const REJECTIONS_MIN: u64 = 10;

/// The state of a pipe on this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PipeState {
    Running,
    /// Another node runs the pipe, or it has not opened its source or destination yet.
    Waiting,
    Failed,
}

impl PipeState {
    /// `None` if the status has no state yet, or one that this version does not know.
    pub(crate) fn of(status: &Status) -> Option<Self> {
        [Self::Running, Self::Waiting, Self::Failed]
            .into_iter()
            .find(|it| it.name() == status.state)
    }

    /// The value of `state` in the status's JSON.
    fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
        }
    }
}

/// The parts of a pipe that report the states of tables, each without knowing the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TableReporter {
    Source,
    Writes,
    Schemas,
    Review,
    Inputs,
}

/// The status of one pipe on this node.
#[derive(Debug)]
pub(crate) struct StatusReporter {
    clock: Arc<dyn Clock>,
    /// The pipe's configuration, used to redact its URLs in status messages. `None` if the
    /// configuration cannot be parsed.
    pipe: Option<Arc<Pipe>>,
    status: Mutex<Status>,
    progress: Mutex<Progress>,
    /// A warning that the pipe's status shows in its `reason` field while the pipe is running.
    /// Empty if there is none.
    warning: Mutex<String>,
    /// The warning about missing input. Another task sets it, so it is kept apart.
    input_warning: Mutex<String>,
    /// The warnings about the configs of output topics, by topic.
    output_warnings: Mutex<BTreeMap<String, String>>,
    rate: Mutex<RateMeter>,
    tables: Mutex<BTreeMap<TableReporter, TableStatuses>>,
    gaps: Mutex<BTreeMap<String, InputGap>>,
    /// The matches of each transform. They outlast restarts after a failure.
    pub(crate) matches: Arc<MatchCounts>,
    /// The tasks that end the open transactions of stopped attempts.
    pub(crate) closing: TaskTracker,
    /// Wakes the task that publishes pipe statuses when this pipe's status changes.
    news: Arc<Notify>,
}

/// Tracks the last error and the stalled calls of a pipe. Either makes its status `failed` although
/// its task is running.
#[derive(Debug, Default)]
struct Progress {
    /// The error of the last attempt, which is reported until the next one makes progress.
    last_error: Option<Problem>,
    /// The time from which a restarted pipe counts as healthy if it has neither made progress nor
    /// failed again.
    probation_end: Monotonic,
    last_attempt: Duration,
    /// The pipe's calls in flight. The key is the time at which the call counts as stalled, plus a
    /// unique number.
    waits: BTreeMap<(Monotonic, u64), Stall>,
    waits_started: u64,
    /// Why the sink's copy differs from its source.
    difference: Option<Problem>,
    /// Why tables are set aside.
    isolation: Option<Problem>,
    /// The gap in the input before which the pipe has stopped.
    gap: Option<Problem>,
}

#[derive(Clone, Debug)]
struct Problem {
    reason: String,
    since_ms: i64,
}

#[derive(Debug)]
struct Stall {
    awaited: &'static str,
    after: Duration,
    since_ms: i64,
}

/// A call in flight. If it is not dropped in time, the pipe's status reports a stall.
#[derive(Debug)]
pub(crate) struct Wait {
    report: Arc<StatusReporter>,
    key: (Monotonic, u64),
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.report.progress().waits.remove(&self.key);
    }
}

impl Progress {
    fn problem(&self, now: Monotonic) -> Option<Problem> {
        let stalled = self.waits.first_key_value().filter(|((at, _), _)| *at <= now);
        let stalled = stalled.map(|(_, Stall { awaited, after, since_ms })| Problem {
            reason: format!("no progress for over {} s: waiting for {awaited}", after.as_secs()),
            since_ms: *since_ms,
        });
        let last_error = self.last_error.clone().filter(|_| now < self.probation_end);
        last_error
            .or(stalled)
            .or_else(|| self.gap.clone())
            .or_else(|| self.isolation.clone())
            .or_else(|| self.difference.clone())
    }

    /// Records that the pipe failed after running for `ran`, and will restart at the time
    /// `restart`.
    ///
    /// The status reports `error` until the restarted pipe makes progress or has outlasted the
    /// shorter of its last two runs. A failure that is caused by a timeout would recur after about
    /// that time.
    fn failed(&mut self, error: Problem, ran: Duration, restart: Monotonic) {
        let ran = if ran > TIMEOUT_MAX { Duration::ZERO } else { ran };
        let expected = ran.min(std::mem::replace(&mut self.last_attempt, ran));
        self.probation_end = restart + expected * 3 / 2 + PROBATION_MIN;
        self.last_error = Some(error);
    }

    /// Forgets the last failure, because the next one does not repeat it. Returns whether there was
    /// one.
    fn recovered(&mut self) -> bool {
        self.last_attempt = Duration::ZERO;
        self.last_error.take().is_some()
    }
}

impl StatusReporter {
    pub(crate) fn new(
        clock: &Arc<dyn Clock>,
        news: &Arc<Notify>,
        pipe: Option<Arc<Pipe>>,
    ) -> Arc<Self> {
        let matches = pipe.as_ref().map(|pipe| MatchCounts::new(&pipe.steps));
        Arc::new(Self {
            clock: Arc::clone(clock),
            matches: Arc::new(matches.unwrap_or_default()),
            pipe,
            status: Mutex::new(Status { since_ms: clock.wall_ms(), ..Status::default() }),
            progress: Mutex::default(),
            warning: Mutex::default(),
            input_warning: Mutex::default(),
            output_warnings: Mutex::default(),
            tables: Mutex::default(),
            gaps: Mutex::default(),
            rate: Mutex::new(RateMeter::new(clock.monotonic())),
            closing: TaskTracker::new(),
            news: Arc::clone(news),
        })
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// The records that the pipe has missed, by topic.
    pub(crate) fn gaps(&self) -> MutexGuard<'_, BTreeMap<String, InputGap>> {
        self.gaps.lock()
    }

    pub(crate) fn status(&self) -> Status {
        let mut status = self.status.lock().clone();
        let total = status.counts.values().map(|counts| counts.total()).sum();
        let now = self.clock.monotonic();
        status.activity = Some(Activity {
            records_per_minute: self.rate.lock().per_minute(total, now),
            steps: self.matches.counts(),
            files: status.activity.and_then(|activity| activity.files),
        });

        self.tables.lock().values().for_each(|tables| status.tables.merge(tables));
        status.tables = status.tables.bounded();

        let problem = self.progress().problem(now);
        if let Some(Problem { reason, since_ms }) = problem
            && (PipeState::of(&status) != Some(PipeState::Failed) || status.reason == reason)
        {
            status =
                Status { state: PipeState::Failed.name().to_owned(), reason, since_ms, ..status };
        }
        if PipeState::of(&status) == Some(PipeState::Running) && status.reason.is_empty() {
            let mut warnings = Vec::new();
            for slot in [&self.input_warning, &self.warning] {
                let text = slot.lock();
                warnings.extend((!text.is_empty()).then(|| text.clone()));
            }
            let outputs = self.output_warnings.lock();
            warnings.extend(outputs.values().next().cloned());
            warnings.extend(self.rejection_warning(&status));
            status.reason = warnings.join("; ");
        }
        if let Some(pipe) = &self.pipe {
            if PipeState::of(&status) == Some(PipeState::Running) {
                let mut warnings = self.matches.warnings(&pipe.steps);
                warnings.extend((!status.reason.is_empty()).then_some(status.reason));
                status.reason = warnings.join("; ");
            }
            status.reason = pipe.redact(&status.reason);
            for table in status.tables.0.values_mut().filter(|it| !it.reason.is_empty()) {
                table.reason = pipe.redact(&table.reason);
            }
        }
        status
    }

    fn rejection_warning(&self, status: &Status) -> Option<String> {
        let errors: u64 = status.counts.values().map(|counts| counts.errors).sum();
        let has_written = status.counts.values().any(|counts| counts.written > 0);
        let pipe = self.pipe.as_ref().filter(|_| errors >= REJECTIONS_MIN && !has_written)?;
        Some(format!(
            "no record was written: the headers in topic {} have the reasons",
            pipe.errors
        ))
    }

    /// Reports that the pipe failed after running for `ran`, and restarts after `backoff`.
    pub(crate) fn failed(&self, reason: &str, ran: Duration, backoff: Duration) {
        let now = self.clock.monotonic();
        let mut progress = self.progress();
        let same = progress.problem(now).filter(|it| it.reason == reason);
        let error = same.unwrap_or_else(|| Problem {
            reason: reason.to_owned(),
            since_ms: self.clock.wall_ms(),
        });
        progress.failed(error, ran, now + backoff);
        drop(progress);
        self.is(PipeState::Failed, reason);
    }

    /// Starts timing a call to the cluster, so that the pipe's status reports a stall if it takes
    /// too long. `awaited` is the text that follows "waiting for" in that report.
    pub(crate) fn wait_for(self: &Arc<Self>, awaited: &'static str) -> Wait {
        self.start_wait(awaited, CLUSTER_STALL)
    }

    /// Starts timing a call to a sink's destination, so that the pipe's status reports a stall if
    /// it takes too long.
    pub(crate) fn wait_for_destination(self: &Arc<Self>) -> Wait {
        self.start_wait("the sink's destination to respond", DESTINATION_STALL)
    }

    fn start_wait(self: &Arc<Self>, awaited: &'static str, after: Duration) -> Wait {
        let mut progress = self.progress();
        progress.waits_started += 1;
        let key = (self.clock.monotonic() + after, progress.waits_started);
        progress.waits.insert(key, Stall { awaited, after, since_ms: self.clock.wall_ms() });
        Wait { report: Arc::clone(self), key }
    }

    /// Stops reporting the error of the previous attempt.
    fn recovered(&self) {
        if self.progress().recovered() {
            self.news.notify_one();
        }
    }

    /// Sets or clears the reason why the pipe's output differs from its input, although it runs.
    pub(crate) fn differs(&self, reason: Option<String>) {
        self.set_problem(&mut self.progress().difference, reason);
    }

    /// Sets or clears the reason why the pipe has set tables or directories aside.
    pub(crate) fn isolates(&self, reason: Option<String>) {
        self.set_problem(&mut self.progress().isolation, reason);
    }

    /// Sets or clears the gap in the input that neither a snapshot nor the user has resolved.
    pub(crate) fn lacks_input(&self, reason: Option<String>) {
        self.set_problem(&mut self.progress().gap, reason);
    }

    fn set_problem(&self, slot: &mut Option<Problem>, reason: Option<String>) {
        if slot.as_ref().map(|it| &it.reason) != reason.as_ref() {
            let since_ms = self.clock.wall_ms();
            *slot = reason.map(|reason| Problem { reason, since_ms });
            self.news.notify_one();
        }
    }

    /// Replaces the states of tables that `reporter` knows of. Only the first are published at once,
    /// because they change with each table of a snapshot.
    pub(crate) fn set_tables(&self, reporter: TableReporter, tables: TableStatuses) {
        let has_tables = !tables.is_empty();
        let earlier = self.tables.lock().insert(reporter, tables);
        if has_tables != earlier.is_some_and(|it| !it.is_empty()) {
            self.news.notify_one();
        }
    }

    /// Reports that the pipe has opened its source or destination.
    pub(crate) fn opened(&self) {
        self.is(PipeState::Running, "");
    }

    /// Reports that another node runs the pipe, which then knows the states of its tables.
    pub(crate) fn stands_by(&self) {
        self.tables.lock().retain(|reporter, _| *reporter == TableReporter::Inputs);
        self.isolates(None);
        self.differs(None);
        if let Some(files) = self.status.lock().activity.as_mut().and_then(|it| it.files.as_mut()) {
            *files = FileActivity::default();
        }
        self.is(PipeState::Waiting, "another node runs the pipe");
    }

    /// Sets the warning of a running pipe, or clears it if empty. Returns whether it changed.
    pub(crate) fn warn(&self, text: &str) -> bool {
        self.set_warning(&self.warning, text)
    }

    /// Sets the warning about missing input, or clears it if empty.
    pub(crate) fn warn_of_input(&self, text: &str) {
        self.set_warning(&self.input_warning, text);
    }

    /// Sets or clears the warning about an output topic.
    pub(crate) fn warn_of_output(&self, topic: &str, warning: Option<String>) {
        let mut warnings = self.output_warnings.lock();
        warnings.remove(topic);
        if let Some(warning) = warning {
            tracing::warn!("{warning}");
            warnings.insert(topic.to_owned(), warning);
            self.news.notify_one();
        }
    }

    /// Reports the input of a `file` source.
    pub(crate) fn follows(&self, files: FileActivity) {
        if self.status.lock().activity.get_or_insert_default().files.replace(files).is_none() {
            self.news.notify_one();
        }
    }

    fn set_warning(&self, slot: &Mutex<String>, text: &str) -> bool {
        let mut warning = slot.lock();
        let is_changed = *warning != text;
        if is_changed {
            text.clone_into(&mut warning);
            self.news.notify_one();
        }
        is_changed
    }

    /// Sets the pipe's state, and the reason for it.
    pub(crate) fn is(&self, state: PipeState, reason: &str) {
        let mut status = self.status.lock();
        if status.state != state.name() || status.reason != reason {
            state.name().clone_into(&mut status.state);
            reason.clone_into(&mut status.reason);
            status.since_ms = self.clock.wall_ms();
            drop(status);
            self.news.notify_one();
        }
    }

    /// Notes whether the failure that is reported next comes from the pipe's database.
    pub(crate) fn set_database_error(&self, is_database_error: bool) {
        self.status.lock().is_database_error = is_database_error;
    }

    pub(crate) fn restarted(&self) {
        self.status.lock().restarts += 1;
    }

    /// Reports that the pipe's source is running, and accepts connections at these addresses.
    pub(crate) fn listens(&self, at: Vec<String>) {
        self.status.lock().at = at;
        self.recovered();
        self.is(PipeState::Running, "");
        self.news.notify_one();
    }

    /// Adds `counts` to the event counts that the pipe's status reports. If a record was written,
    /// the status stops reporting the previous run's error.
    pub(crate) fn count(&self, counts: BTreeMap<String, Counts>) {
        let has_written = counts.values().any(|it| it.written + it.errors > 0);
        let mut status = self.status.lock();
        for (class, more) in counts {
            status.counts.entry(class).or_default().add(more);
        }
        let is_failed = PipeState::of(&status) == Some(PipeState::Failed);
        drop(status);
        if has_written {
            self.recovered();
            if is_failed {
                self.is(PipeState::Running, "");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(progress: &Progress, seconds: u64) -> Option<String> {
        progress.problem(Duration::from_secs(seconds)).map(|problem| problem.reason)
    }

    #[test]
    fn a_repeated_timeout_is_reported_throughout_the_next_attempt() {
        let (mut progress, seconds) = (Progress::default(), Duration::from_secs);
        let error = || Problem { reason: "timeout".to_owned(), since_ms: 0 };
        progress.failed(error(), seconds(60), seconds(61));
        assert!(reason(&progress, 65).is_some() && reason(&progress, 66).is_none());
        progress.failed(error(), seconds(60), seconds(123));
        assert_eq!(reason(&progress, 123 + 61).as_deref(), Some("timeout"));
        assert_eq!(reason(&progress, 123 + 95), None);
        progress.failed(error(), seconds(86_400), seconds(90_000));
        assert_eq!(reason(&progress, 90_005), None, "an idle pipe recovers soon");
    }

    #[test]
    fn failures_with_progress_between_them_are_no_repeated_timeout() {
        let mut progress = Progress::default();
        let seconds = Duration::from_secs;
        let error = || Problem { reason: "connection lost".to_owned(), since_ms: 0 };

        progress.failed(error(), seconds(200), seconds(201));
        assert!(progress.recovered());
        progress.failed(error(), seconds(200), seconds(402));

        assert!(reason(&progress, 406).is_some());
        assert_eq!(reason(&progress, 407), None, "an idle pipe recovers soon");
    }

    #[test]
    fn a_missing_input_topic_hides_no_other_warning() {
        let runtime = keld_env::os::OsRuntime::start(1, 1).expect("a runtime");
        let report = StatusReporter::new(&runtime.env().clock, &Arc::default(), None);
        report.is(PipeState::Running, "");
        report.warn("b lacks changes");
        report.warn_of_input("a does not exist");
        assert_eq!(report.status().reason, "a does not exist; b lacks changes");
        report.warn("");
        assert_eq!(report.status().reason, "a does not exist");
    }

    #[test]
    fn a_call_that_does_not_return_is_a_stall() {
        let mut progress = Progress::default();
        let stall = Stall { awaited: "a broker", after: CLUSTER_STALL, since_ms: 0 };
        progress.waits.insert((CLUSTER_STALL, 1), stall);
        assert_eq!(reason(&progress, 19), None);
        let expected = "no progress for over 20 s: waiting for a broker";
        assert_eq!(reason(&progress, 20).as_deref(), Some(expected));
    }
}
