//! Stores source positions in a topic, in the same transaction as the source's records.
//!
//! Consumers with `read_committed` therefore see each record exactly once.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{Client, ClientError, ProducerRecord, SharedLog};
use keld_pipes::Item;
use keld_record::{RecordBatch, RecordError};
use keld_transport::timer;
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use crate::config_store::make_topic;
use crate::connector_traits::SourceContext;
use crate::dead_letters::DeadLetter;
use crate::pipe_error::PipeError;
use crate::pipe_transactions::PipeTransactions;
use crate::source_writer::{EventCounts, TURN_EVENTS};
use crate::topic_defects::TopicDefects;

/// The compacted single-partition topic that stores how far each source has read its input.
pub(crate) const TOPIC: &str = "__keld_pipe_positions";

/// The backoff between attempts to read the stored source positions while another pipe has an open
/// transaction in their topic.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The timeout of a source's Kafka transactions, after which the transaction coordinator aborts
/// them.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes a source's records and its read positions in the input (source offsets) to Kafka in one
/// transaction.
#[derive(Debug)]
pub(crate) struct Positions {
    transactions: PipeTransactions,
    /// The prefix of the record keys under which this pipe and worker store source positions.
    prefix: String,
    scope: PositionScope,
    /// Only sources with [`PositionScope::Cluster`] have any, and only CDC sources report them.
    pub(crate) defects: TopicDefects,
}

/// Whether a source's read positions are stored separately for each worker or shared by the whole
/// cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PositionScope {
    /// Each worker runs the source and stores its own read positions.
    Worker,
    /// Only one worker at a time runs the source, and all workers share the stored read positions.
    Cluster,
}

/// The name of one input of a source, such as a file, and how far it has been read. `None` deletes
/// the stored position.
pub(crate) type Position = (String, Option<Value>);

/// Converts a source's position to the JSON that is stored.
pub(crate) fn to_value(position: &impl serde::Serialize) -> Value {
    serde_json::to_value(position).expect("positions have only string keys")
}

impl Positions {
    /// Fences the transactional producer of the pipe's previous instance, and returns the read
    /// positions that the source last committed.
    pub(crate) async fn begin(
        ctx: &SourceContext,
        scope: PositionScope,
    ) -> Result<(Self, BTreeMap<String, Value>), PipeError> {
        let client = &ctx.place.client;
        make_topic(client, TOPIC).await?;
        let place = match scope {
            PositionScope::Worker => &ctx.place.name,
            PositionScope::Cluster => "*",
        };
        let prefix = format!("{}/{place}/", ctx.pipe.name);
        let id = (&*ctx.pipe.name, place);
        let transactions =
            PipeTransactions::init(client, &ctx.report, id, TRANSACTION_TIMEOUT).await?;
        // Another pipe's transaction may hold this up for its timeout, which is no fault of this one.
        let known = read(client, &prefix).await?;
        let defects = TopicDefects::load(&known);
        Ok((Self { transactions, prefix, scope, defects }, known))
    }

    /// The records that store `positions` and the changed defects.
    fn records(&mut self, mut positions: Vec<Position>) -> Vec<ProducerRecord> {
        positions.extend(self.defects.take_unsaved());
        let record = |(name, position): Position| ProducerRecord {
            topic: TopicName::new(TOPIC),
            partition: Some(PartitionIndex::new(0)),
            timestamp: None,
            key: Some(format!("{}{name}", self.prefix).into()),
            value: position.map(|value| value.to_string().into()),
            headers: Vec::new(),
        };
        positions.into_iter().map(record).collect()
    }

    fn note_dead_letter(&mut self, letter: &ProducerRecord) {
        if self.scope == PositionScope::Cluster {
            self.defects.add_dead_letter(letter);
        }
    }

    /// Writes a source's records and its new read positions in one Kafka transaction. After an
    /// error the source must restart from its committed positions.
    pub(crate) async fn write(
        &mut self,
        ctx: &SourceContext,
        items: Vec<Item>,
        positions: Vec<Position>,
    ) -> Result<(), PipeError> {
        let classes = ctx.writer.classes();
        let mut tally = EventCounts::new();
        let mut sent_classes = Vec::with_capacity(items.len());
        self.transactions.begin()?;
        for (number, item) in (1..).zip(items) {
            if number % TURN_EVENTS == 0 {
                ctx.writer.turn().await;
            }
            let ready = ctx.writer.prepare(&classes, item, &mut tally).await;
            if let Some(ready) = ready? {
                if ready.class.is_empty() {
                    self.note_dead_letter(&ready.record);
                } else {
                    tally.entry(ready.class.clone()).or_default().written += 1;
                }
                sent_classes.push(ready.class);
                self.transactions.send(ready.record).await?;
            }
        }
        for record in self.records(positions) {
            self.transactions.send(record).await?;
        }
        if let Some(aborted) = self.transactions.commit(None).await? {
            let mut corrected = Vec::with_capacity(aborted.len());
            for (at, (record, reason)) in aborted.into_iter().enumerate() {
                // Dead letters and positions have no class.
                let counts = sent_classes.get(at).and_then(|class| tally.get_mut(class));
                corrected.push(match reason.zip(counts) {
                    Some((reason, counts)) => {
                        counts.written -= 1;
                        counts.errors += 1;
                        let letter = DeadLetter::rejected(record, reason);
                        ctx.writer.dead_letter(&classes, letter).await?
                    }
                    None => record,
                });
            }
            for letter in corrected.iter().filter(|it| it.topic.as_str() == ctx.pipe.errors) {
                self.note_dead_letter(letter);
            }
            corrected.extend(self.records(Vec::new()));
            self.transactions.retry(corrected, None).await?;
        }
        ctx.report.count(tally);
        Ok(())
    }
}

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

/// Like [`read`], for the positions of all sources whose record keys end with `suffix`.
pub(crate) async fn read_ending_with(
    client: &Client,
    suffix: String,
) -> Result<BTreeMap<String, Value>, ClientError> {
    let mut reader = PositionReader { suffix, ..PositionReader::new(client, "").await? };
    reader.catch_up().await?;
    Ok(reader.known)
}

/// Follows the committed source positions whose record keys start with a prefix.
pub(crate) struct PositionReader {
    client: Client,
    partition: TopicPartition,
    log: SharedLog,
    prefix: String,
    suffix: String,
    next: Offset,
    /// The positions, by their keys without the prefix.
    pub(crate) known: BTreeMap<String, Value>,
}

pub(crate) fn partition(topic: &str) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic), PartitionIndex::new(0))
}

impl PositionReader {
    pub(crate) async fn new(client: &Client, prefix: &str) -> Result<Self, ClientError> {
        Self::of_topic(client, TOPIC, prefix).await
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
            suffix: String::new(),
            next,
            known: BTreeMap::new(),
        })
    }

    /// Waits up to `timeout` for a record that [`Self::catch_up`] has not read.
    pub(crate) async fn wait(&self, timeout: Duration) -> Result<(), ClientError> {
        self.log.read(self.next, timeout).await.map(drop)
    }

    /// Reads the topic to its current end.
    pub(crate) async fn catch_up(&mut self) -> Result<(), ClientError> {
        let end = self.log.end().await?;
        while self.next < end {
            if !self.read_more().await? {
                // Wait for another pipe's open transaction to end.
                timer::sleep(&*self.client.env().clock, RETRY_BACKOFF).await;
            }
        }
        Ok(())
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
            let key = record.key.as_ref().map(|key: &Bytes| String::from_utf8_lossy(key));
            let key = key.as_deref().filter(|key| key.ends_with(&self.suffix));
            let Some(name) = key.and_then(|key| key.strip_prefix(&self.prefix)) else {
                continue;
            };
            let value = record.value.and_then(|value| serde_json::from_slice(&value).ok());
            match value {
                Some(value) => self.known.insert(name.to_owned(), value),
                None => self.known.remove(name),
            };
        }
        Ok(())
    }
}
