//! Tracks the status of the pipes on this node and publishes it to `__keld_pipes`.
//!
//! `running` means making progress. A pipe is reported as `failed` while one of its calls is
//! stalled, and after a restart until it has written a record or outlasted the earlier failure.
//! So is a sink whose copy is known to differ from its source, although it keeps writing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keld_client::{Client, ClientError, Producer, ProducerConfig, ProducerRecord};
use keld_env::{Clock, Monotonic};
use keld_pipes::{Counts, MatchCounts, Pipe, Status, TOPIC};
use keld_transport::timer;
use keld_types::{PartitionIndex, TopicName};
use tokio::sync::Notify;

/// How often a pipe's status is published if only its event counts changed. Other changes are
/// published immediately.
const INTERVAL: Duration = Duration::from_secs(5);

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

/// The state of a pipe on this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PipeState {
    Running,
    /// Another node runs the pipe, or its listeners are not bound yet.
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
    /// The warning about a missing input topic. Another task sets it, so it is kept apart.
    input_warning: Mutex<String>,
    /// Whether each `mask` and `remove` has hidden anything. It outlasts restarts after a failure.
    pub(crate) matches: Arc<MatchCounts>,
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
        last_error.or(stalled).or_else(|| self.difference.clone())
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
            news: Arc::clone(news),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn status(&self) -> Status {
        let mut status = self.lock().clone();
        let problem = self.progress().problem(self.clock.monotonic());
        if let Some(Problem { reason, since_ms }) = problem
            && (PipeState::of(&status) != Some(PipeState::Failed) || status.reason == reason)
        {
            status =
                Status { state: PipeState::Failed.name().to_owned(), reason, since_ms, ..status };
        }
        if PipeState::of(&status) == Some(PipeState::Running) && status.reason.is_empty() {
            let mut warnings = Vec::new();
            for slot in [&self.input_warning, &self.warning] {
                let text = slot.lock().unwrap_or_else(PoisonError::into_inner);
                warnings.extend((!text.is_empty()).then(|| text.clone()));
            }
            status.reason = warnings.join("; ");
        }
        if let Some(pipe) = &self.pipe {
            if PipeState::of(&status) == Some(PipeState::Running) {
                let mut warnings = self.matches.warnings(&pipe.steps);
                warnings.extend((!status.reason.is_empty()).then_some(status.reason));
                status.reason = warnings.join("; ");
            }
            status.reason = pipe.redact(&status.reason);
        }
        status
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

    /// Sets or clears the reason why the sink's copy differs from its source.
    pub(crate) fn differs(&self, reason: Option<String>) {
        let mut progress = self.progress();
        if progress.difference.as_ref().map(|it| &it.reason) != reason.as_ref() {
            let since_ms = self.clock.wall_ms();
            progress.difference = reason.map(|reason| Problem { reason, since_ms });
            self.news.notify_one();
        }
    }

    /// Sets the warning of a running pipe, or clears it if empty. Returns whether it changed.
    pub(crate) fn warn(&self, text: &str) -> bool {
        self.set_warning(&self.warning, text)
    }

    /// Sets the warning about a missing input topic, or clears it if empty.
    pub(crate) fn warn_of_input(&self, text: &str) {
        self.set_warning(&self.input_warning, text);
    }

    fn set_warning(&self, slot: &Mutex<String>, text: &str) -> bool {
        let mut warning = slot.lock().unwrap_or_else(PoisonError::into_inner);
        let is_changed = *warning != text;
        if is_changed {
            text.clone_into(&mut warning);
            self.news.notify_one();
        }
        is_changed
    }

    /// Sets the pipe's state, and the reason for it.
    pub(crate) fn is(&self, state: PipeState, reason: &str) {
        let mut status = self.lock();
        if status.state != state.name() || status.reason != reason {
            state.name().clone_into(&mut status.state);
            reason.clone_into(&mut status.reason);
            status.since_ms = self.clock.wall_ms();
            drop(status);
            self.news.notify_one();
        }
    }

    pub(crate) fn restarted(&self) {
        self.lock().restarts += 1;
    }

    /// Reports that the pipe's source is running, and accepts connections at these addresses.
    pub(crate) fn listens(&self, at: Vec<String>) {
        self.lock().at = at;
        self.recovered();
        self.is(PipeState::Running, "");
        self.news.notify_one();
    }

    /// Adds `counts` to the event counts that the pipe's status reports. If a record was written,
    /// the status stops reporting the previous run's error.
    pub(crate) fn count(&self, counts: BTreeMap<String, Counts>) {
        let has_written = counts.values().any(|it| it.written + it.errors > 0);
        let mut status = self.lock();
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

/// Publishes the statuses of this node's pipes.
#[derive(Debug)]
pub(crate) struct StatusPublisher {
    client: Client,
    producer: Producer,
    /// The name of this worker, under which its pipe statuses are published.
    worker: String,
    told: BTreeMap<String, Status>,
}

impl StatusPublisher {
    pub(crate) fn new(client: &Client, worker: &str) -> Result<Self, ClientError> {
        let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
        let producer = Producer::new(client, config)?;
        Ok(Self {
            client: client.clone(),
            producer,
            worker: worker.to_owned(),
            told: BTreeMap::new(),
        })
    }

    /// Writes the pipe statuses that have changed to `__keld_pipes`, and tombstones for the
    /// statuses of pipes that no longer run on this node.
    pub(crate) async fn publish(&mut self, reports: &BTreeMap<String, Arc<StatusReporter>>) {
        let mut records = Vec::new();
        for (pipe, report) in reports {
            let status = report.status();
            if self.told.get(pipe) != Some(&status) {
                records.push(status.record(pipe, &self.worker));
                self.told.insert(pipe.clone(), status);
            }
        }
        let gone = |pipe: &String| !reports.contains_key(pipe);
        for (pipe, _) in self.told.extract_if(.., |pipe, _| gone(pipe)) {
            records.push((Status::default().record(&pipe, &self.worker).0, None));
        }
        for (key, value) in records {
            let record = ProducerRecord {
                topic: TopicName::new(TOPIC),
                partition: Some(PartitionIndex::new(0)),
                timestamp: None,
                key: Some(key.into()),
                value: value.map(Into::into),
                headers: Vec::new(),
            };
            let sent = match self.producer.send(record).await {
                Ok(delivery) => delivery.await.map(drop),
                Err(error) => Err(error),
            };
            if let Err(error) = sent {
                // A failure that was not published must not stay hidden until it changes.
                self.told.values_mut().for_each(|status| status.state.clear());
                tracing::debug!(%error, "cannot publish pipe status");
            }
        }
    }

    /// Waits for a status change, or for the publishing interval.
    pub(crate) async fn wait(&self, news: &Notify) {
        let clock = &*self.client.env().clock;
        timer::until(clock, clock.monotonic() + INTERVAL, news.notified()).await.ok();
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
