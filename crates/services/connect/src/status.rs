//! Tracks the status of the pipes on this node and publishes it to `__keld_pipes`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keld_client::{Client, ClientError, Producer, ProducerConfig, ProducerRecord};
use keld_env::Clock;
use keld_pipes::{Counts, Status, TOPIC};
use keld_transport::timer;
use keld_types::{PartitionIndex, TopicName};
use tokio::sync::Notify;

/// How often a pipe's status is published if only its event counts changed. Other changes are
/// published immediately.
const INTERVAL: Duration = Duration::from_secs(5);

/// The status of one pipe on this node.
#[derive(Debug)]
pub(crate) struct StatusReporter {
    clock: Arc<dyn Clock>,
    status: Mutex<Status>,
    /// A warning that the pipe's status shows in its `reason` field while the pipe is running.
    /// Empty if there is none.
    warning: Mutex<String>,
    /// Wakes the task that publishes pipe statuses when this pipe's status changes.
    news: Arc<Notify>,
}

impl StatusReporter {
    pub(crate) fn new(clock: &Arc<dyn Clock>, news: &Arc<Notify>) -> Arc<Self> {
        let status = Status { since_ms: clock.wall_ms(), ..Status::default() };
        let (clock, news) = (Arc::clone(clock), Arc::clone(news));
        Arc::new(Self { clock, status: Mutex::new(status), warning: Mutex::default(), news })
    }

    fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn status(&self) -> Status {
        let mut status = self.lock().clone();
        if status.state == "running" && status.reason.is_empty() {
            status.reason.clone_from(&self.warning.lock().unwrap_or_else(PoisonError::into_inner));
        }
        status
    }

    /// Sets the warning of a running pipe, or clears it if empty. Returns whether it changed.
    pub(crate) fn warn(&self, text: &str) -> bool {
        let mut warning = self.warning.lock().unwrap_or_else(PoisonError::into_inner);
        let is_changed = *warning != text;
        if is_changed {
            text.clone_into(&mut warning);
            self.news.notify_one();
        }
        is_changed
    }

    /// Sets the pipe's state, and the reason for it.
    pub(crate) fn is(&self, state: &str, reason: &str) {
        let mut status = self.lock();
        if status.state != state || status.reason != reason {
            state.clone_into(&mut status.state);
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
        self.is("running", "");
        self.news.notify_one();
    }

    /// Adds `counts` to the event counts that the pipe's status reports.
    pub(crate) fn count(&self, counts: BTreeMap<String, Counts>) {
        let mut status = self.lock();
        for (class, more) in counts {
            status.counts.entry(class).or_default().add(more);
        }
    }
}

/// Publishes the statuses of this node's pipes.
#[derive(Debug)]
pub(crate) struct StatusPublisher {
    client: Client,
    producer: Producer,
    /// The worker's name.
    place: String,
    told: BTreeMap<String, Status>,
}

impl StatusPublisher {
    pub(crate) fn new(client: &Client, place: &str) -> Result<Self, ClientError> {
        let config = ProducerConfig { create_topics: false, ..ProducerConfig::default() };
        let producer = Producer::new(client, config)?;
        Ok(Self {
            client: client.clone(),
            producer,
            place: place.to_owned(),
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
                records.push(status.record(pipe, &self.place));
                self.told.insert(pipe.clone(), status);
            }
        }
        let gone = |pipe: &String| !reports.contains_key(pipe);
        for (pipe, _) in self.told.extract_if(.., |pipe, _| gone(pipe)) {
            records.push((Status::default().record(&pipe, &self.place).0, None));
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
                // The status is published again when it next changes.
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
