//! Reads the committed source positions from their topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Client, ClientError, SharedLog};
use keld_record::{Record, RecordBatch, RecordError};
use keld_transport::timer;
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

/// The compacted single-partition topic that stores how far each source has read its input.
pub(crate) const TOPIC: &str = "__keld_pipe_positions";

/// The backoff between attempts to read the stored source positions while another pipe has an open
/// transaction in their topic.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Reads the committed source positions (how far each input has been read) whose record keys start
/// with `prefix`.
pub(crate) async fn read(
    client: &Client,
    prefix: &str,
) -> Result<BTreeMap<String, Value>, ClientError> {
    let mut reader = PositionReader::new(client, prefix).await?;
    reader.catch_up().await?;
    Ok(reader.known)
}

/// Follows the committed source positions whose record keys start with a prefix.
pub(crate) struct PositionReader {
    client: Client,
    partition: TopicPartition,
    log: SharedLog,
    prefix: String,
    /// Selects the keys whose values are parsed. Some values grow with the number of tables.
    pub(crate) is_wanted: fn(&str) -> bool,
    infix: &'static str,
    next: Offset,
    /// The keys that have changed, if the reader is [`Self::containing`] a text.
    pub(crate) changed: BTreeSet<String>,
    /// The positions, by their keys without the prefix.
    pub(crate) known: BTreeMap<String, Value>,
    /// When one of them was last stored or deleted, in milliseconds since the epoch.
    pub(crate) changed_ms: i64,
}

pub(crate) fn partition(topic: &str) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic), PartitionIndex::new(0))
}

impl PositionReader {
    pub(crate) async fn new(client: &Client, prefix: &str) -> Result<Self, ClientError> {
        Self::of_topic(client, TOPIC, prefix).await
    }

    /// Follows the positions whose keys contain `infix`, and notes which of them change.
    pub(crate) async fn containing(
        client: &Client,
        infix: &'static str,
    ) -> Result<Self, ClientError> {
        Ok(Self { infix, ..Self::new(client, "").await? })
    }

    /// Like [`Self::new`], for a mirror of the positions topic.
    pub(crate) async fn of_topic(
        client: &Client,
        topic: &str,
        prefix: &str,
    ) -> Result<Self, ClientError> {
        let partition = partition(topic);
        let log = SharedLog::new(client, partition.clone());
        let next = log.start().await?;
        let prefix = prefix.to_owned();
        Ok(Self {
            client: client.clone(),
            partition,
            log,
            prefix,
            is_wanted: |_| true,
            infix: "",
            changed: BTreeSet::new(),
            next,
            known: BTreeMap::new(),
            changed_ms: 0,
        })
    }

    /// Waits up to `timeout` for a record that [`Self::catch_up`] has not read.
    pub(crate) async fn wait(&self, timeout: Duration) -> Result<(), ClientError> {
        self.log.read(self.next, timeout).await.map(drop)
    }

    /// Reads the positions up to the topic's current end.
    ///
    /// The open transaction of a killed pipe hides all later records until it times out. A reader
    /// with a prefix waits for that only if one of those records has the prefix.
    pub(crate) async fn catch_up(&mut self) -> Result<(), ClientError> {
        let end = self.log.end().await?;
        let mut needed = self.prefix.is_empty().then_some(end);
        while self.next < needed.unwrap_or(end) {
            if self.read_more().await? {
                continue;
            }
            match needed {
                Some(_) => timer::sleep(&*self.client.env().clock, RETRY_BACKOFF).await,
                None => needed = Some(Box::pin(self.own_end(end)).await?),
            }
        }
        Ok(())
    }

    /// The offset after the last unread batch before `end` that has one of this reader's positions,
    /// whether or not it is committed.
    async fn own_end(&self, end: Offset) -> Result<Offset, ClientError> {
        let (mut from, mut own_end) = (self.next, self.next);
        while from < end {
            let read = self.log.stored_batches_for(from, IsolationLevel::ReadUncommitted).await?;
            if read.next == from {
                return Ok(end);
            }
            for batch in &read.batches {
                let is_foreign = batch.records().is_ok_and(|mut records| {
                    records.all(|record| record.is_ok_and(|it| self.name_of(&it).is_none()))
                });
                if !is_foreign {
                    own_end = batch.header().next_offset();
                }
            }
            from = read.next;
        }
        Ok(own_end.min(end))
    }

    /// The key of `record` without the prefix, if it is one of this reader's positions.
    fn name_of(&self, record: &Record) -> Option<String> {
        let key = String::from_utf8_lossy(record.key.as_ref()?);
        let is_wanted = (self.is_wanted)(&key) && key.contains(self.infix);
        key.strip_prefix(&self.prefix).filter(|_| is_wanted).map(str::to_owned)
    }

    /// Reads one fetch. Returns false at the end of the topic, or at an open transaction.
    pub(crate) async fn read_more(&mut self) -> Result<bool, ClientError> {
        let read = self.log.stored_batches(self.next).await?;
        for batch in &read.batches {
            self.apply(batch).map_err(|error| ClientError::Records {
                partition: self.partition.clone(),
                offset: self.next,
                reason: error.to_string(),
            })?;
        }
        Ok(std::mem::replace(&mut self.next, read.next) != read.next)
    }

    fn apply(&mut self, batch: &RecordBatch) -> Result<(), RecordError> {
        for record in batch.records()? {
            let record = record?;
            let Some(name) = self.name_of(&record) else { continue };
            self.changed.extend((!self.infix.is_empty()).then(|| name.clone()));
            self.changed_ms = self.changed_ms.max(record.timestamp);
            let value = record.value.and_then(|value| serde_json::from_slice(&value).ok());
            match value {
                Some(value) => self.known.insert(name, value),
                None => self.known.remove(&name),
            };
        }
        Ok(())
    }
}
