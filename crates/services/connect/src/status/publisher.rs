//! Writes the statuses of this node's pipes to `__keld_pipes`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Client, ClientError, Producer, ProducerConfig, ProducerRecord};
use keld_pipes::{Status, TOPIC};
use keld_transport::timer;
use keld_types::{PartitionIndex, TopicName};
use tokio::sync::Notify;

use super::StatusReporter;

/// How often a pipe's status is published if only its event counts changed. Other changes are
/// published immediately.
const INTERVAL: Duration = Duration::from_secs(5);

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
