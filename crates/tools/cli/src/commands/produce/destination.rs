//! Chooses each record's partition, and warns when records go somewhere unexpected: to a topic that
//! did not exist, to one that ignores their condition, or to another partition than their key's.

use std::time::Duration;

use keld_client::{Admin, ConfigResource, ConfigResourceType, ProducerRecord};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::partitioners::{Mismatch, Partitioner, find_mismatch};
use keld_ops::shared_reports::Note;
use keld_terminal::stdio::Terminal;
use keld_transport::timer;
use keld_types::{ErrorCode, TopicName, nearest};

use crate::commands::strict::StrictArgs;

/// How long a look-up that only serves a warning may delay the records.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a topic's automatic creation may take before a note explains the wait.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);

const EXPECTED_OFFSET: &str = "keld-expected-offset";
const CONDITIONAL_APPEND: &str = "keld.conditional.append.enable";

pub(super) struct Destination {
    admin: Admin,
    topic: TopicName,
    /// The partitioner from `-X partitioner`.
    partitioner: Option<Partitioner>,
    may_create_topic: bool,
    /// Whether the topic was missing before the first record. `None` until that record.
    was_missing: Option<bool>,
    checks: StrictArgs,
    /// Whether a missing topic is created without a warning.
    pub(super) allows_new_topic: bool,
    is_partitioner_checked: bool,
    /// The result of that check, until it is reported.
    mismatch: Option<Mismatch>,
}

impl Destination {
    pub(super) fn new(
        admin: Admin,
        topic: TopicName,
        partitioner: Option<Partitioner>,
        may_create_topic: bool,
        checks: StrictArgs,
    ) -> Self {
        Self {
            admin,
            topic,
            partitioner,
            may_create_topic,
            was_missing: None,
            checks,
            allows_new_topic: false,
            is_partitioner_checked: false,
            mismatch: None,
        }
    }

    /// Sets the partition of `record`, unless it has one or the producer's choice is right.
    ///
    /// Each request is boxed, because its state would otherwise be moved with every record.
    pub(super) async fn place(
        &mut self,
        terminal: &mut Terminal,
        record: &mut ProducerRecord,
    ) -> Outcome {
        if self.was_missing.is_none() {
            self.was_missing = Some(self.may_create_topic && Box::pin(self.is_missing()).await);
            Box::pin(self.check_topic(terminal, record)).await?;
        }
        if record.partition.is_some() {
            return Ok(());
        }

        let Some(partitioner) = self.partitioner else {
            return self.check_partitioner(terminal, record).await;
        };
        let client = self.admin.client();
        let known = client.metadata().topics.get(&self.topic).map(|it| it.partitions.len());
        let count = match known {
            Some(count) => count,
            None => {
                Box::pin(client.topic(&self.topic, self.may_create_topic)).await?.partitions.len()
            }
        };
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        record.partition = partitioner.partition(record.key.as_deref(), count);
        Ok(())
    }

    /// Checks the topic before the `first` record is sent.
    async fn check_topic(&self, terminal: &mut Terminal, first: &ProducerRecord) -> Outcome {
        let topic = &self.topic;
        let mut notes = Vec::new();
        if self.was_missing == Some(true) {
            if !self.allows_new_topic {
                notes.push(Note::Warning(format!("topic {topic} does not exist")));
            } else if !self.is_created().await && self.is_missing().await {
                notes.push(Note::Info(format!(
                    "note: topic {topic} does not exist, and the broker does not create it: it may \
                     have been renamed, or automatic creation is off; waiting for it"
                )));
            }
        }

        if first.headers.iter().any(|header| header.key == EXPECTED_OFFSET) {
            let resources = [ConfigResource::new(ConfigResourceType::Topic, topic.as_str())];
            let described = self.admin.describe_config(&resources, CONDITIONAL_APPEND);
            let entries = self.briefly(described).await.unwrap_or_default();
            if entries.values().any(|entry| entry.value.as_deref() == Some("false")) {
                notes.push(Note::Warning(format!(
                    "{topic} ignores {EXPECTED_OFFSET}, because {CONDITIONAL_APPEND} is off"
                )));
            }
        }
        self.checks.report(terminal, &notes)
    }

    /// Samples the topic before the first key, or with `--no-strict` before the first tombstone.
    async fn check_partitioner(
        &mut self,
        terminal: &mut Terminal,
        record: &ProducerRecord,
    ) -> Outcome {
        let is_tombstone = record.value.is_none();
        let is_relevant = record.key.is_some() && (is_tombstone || self.checks.is_on());
        if !is_relevant || self.was_missing == Some(true) {
            return Ok(());
        }
        if !self.is_partitioner_checked {
            self.is_partitioner_checked = true;
            // A user who may only write cannot sample the topic.
            let lookup = Box::pin(self.briefly(find_mismatch(&self.admin, &self.topic)));
            self.mismatch = lookup.await.flatten();
        }

        // After `keld topic grow`, every producer's keys move, and only a tombstone suffers from it.
        let is_explicit = self.checks.is_explicit();
        let matters = |it: &mut Mismatch| is_tombstone || is_explicit || it.has_other_partitioner;
        let Some(mismatch) = self.mismatch.take_if(matters) else { return Ok(()) };
        let (effect, refused) = match is_tombstone {
            true => ("tombstones may delete nothing", "no tombstone"),
            false => ("a key's records may lose their order", "no record with a key"),
        };
        terminal.error(format!("warning: {effect}: {}", mismatch.description));
        if self.checks.is_on() {
            return Err(Failure::failed(format!("{refused} was written, because of the warning"))
                .with_hint("choose the partitioner, or use --no-strict"));
        }
        Ok(())
    }

    async fn is_created(&self) -> bool {
        let creation = self.admin.client().topic(&self.topic, true);
        self.within(CREATION_TIMEOUT, creation).await.is_some()
    }

    /// The producer reports any other error.
    async fn is_missing(&self) -> bool {
        let described = self.admin.describe_topics(std::slice::from_ref(&self.topic));
        let described = self.briefly(described).await.and_then(|mut all| all.remove(&self.topic));
        matches!(described, Some(Err(error)) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// Notes a new topic, after all records are written.
    pub(super) async fn warn(&self, terminal: &mut Terminal) {
        let topic = &self.topic;
        if self.was_missing == Some(true) {
            let topics = self.briefly(self.admin.list_topics(false)).await.unwrap_or_default();
            let others = topics.iter().filter(|it| it.name != *topic).map(|it| it.name.as_str());
            let near = nearest(topic.as_str(), others);
            let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
            terminal.error(format!("note: topic {topic} did not exist, so it was created{near}"));
        }
    }

    async fn briefly<T, E>(&self, lookup: impl Future<Output = Result<T, E>>) -> Option<T> {
        self.within(LOOKUP_TIMEOUT, lookup).await
    }

    /// The result of `lookup`, or `None` if it fails or takes longer than `timeout`.
    async fn within<T, E>(
        &self,
        timeout: Duration,
        lookup: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        let clock = &*self.admin.client().env().clock;
        timer::until(clock, clock.monotonic() + timeout, lookup).await.ok()?.ok()
    }
}
