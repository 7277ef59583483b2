//! Chooses each record's partition, and warns when records go somewhere unexpected: to a topic that
//! did not exist, or, for tombstones, to another partition than their key's.

use std::time::Duration;

use keld_client::{Admin, ProducerRecord};
use keld_ops::command_error::Outcome;
use keld_ops::partitioners::{Partitioner, mismatch_warning};
use keld_terminal::stdio::Terminal;
use keld_types::{ErrorCode, TopicName, nearest};

/// How long a look-up that only serves a warning may delay the records.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Destination {
    admin: Admin,
    topic: TopicName,
    /// The partitioner from `-X partitioner`.
    partitioner: Option<Partitioner>,
    may_create_topic: bool,
    /// Whether the topic was missing before the first record. `None` until that record.
    was_missing: Option<bool>,
    has_tombstones: bool,
}

impl Destination {
    pub(super) fn new(
        admin: Admin,
        topic: TopicName,
        partitioner: Option<Partitioner>,
        may_create_topic: bool,
    ) -> Self {
        Self {
            admin,
            topic,
            partitioner,
            may_create_topic,
            was_missing: None,
            has_tombstones: false,
        }
    }

    /// Sets the partition of `record`, unless it has one or the producer's choice is right.
    pub(super) async fn place(&mut self, record: &mut ProducerRecord) -> Outcome {
        if self.was_missing.is_none() {
            self.was_missing = Some(self.may_create_topic && self.is_missing().await);
        }
        if record.partition.is_some() {
            return Ok(());
        }

        let Some(partitioner) = self.partitioner else {
            self.has_tombstones |= record.key.is_some() && record.value.is_none();
            return Ok(());
        };
        let client = self.admin.client();
        let known = client.metadata().topics.get(&self.topic).map(|it| it.partitions.len());
        let count = match known {
            Some(count) => count,
            None => client.topic(&self.topic, self.may_create_topic).await?.partitions.len(),
        };
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        record.partition = partitioner.partition(record.key.as_deref(), count);
        Ok(())
    }

    /// The producer reports any other error.
    async fn is_missing(&self) -> bool {
        let described = self.admin.describe_topics(std::slice::from_ref(&self.topic));
        let described = self.briefly(described).await.and_then(|mut all| all.remove(&self.topic));
        matches!(described, Some(Err(error)) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// Prints the warnings, after all records are written.
    pub(super) async fn warn(&self, terminal: &mut Terminal) {
        let topic = &self.topic;
        if self.was_missing == Some(true) {
            let topics = self.briefly(self.admin.list_topics(false)).await.unwrap_or_default();
            let others = topics.iter().filter(|it| it.name != *topic).map(|it| it.name.as_str());
            let near = nearest(topic.as_str(), others);
            let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
            terminal.error(format!("note: topic {topic} did not exist, so it was created{near}"));
        } else if self.has_tombstones {
            // A user who may only write cannot sample the topic.
            if let Some(warning) =
                self.briefly(mismatch_warning(&self.admin, topic)).await.flatten()
            {
                terminal.error(warning);
            }
        }
    }

    async fn briefly<T, E>(&self, lookup: impl Future<Output = Result<T, E>>) -> Option<T> {
        let clock = &self.admin.client().env().clock;
        let deadline = clock.monotonic() + LOOKUP_TIMEOUT;
        tokio::select! {
            result = lookup => result.ok(),
            () = clock.sleep_until(deadline) => None,
        }
    }
}
