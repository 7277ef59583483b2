//! Stores source positions in a topic, in the same transaction as the source's records.
//!
//! Consumers with `read_committed` therefore see each record exactly once.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Client, ClientError, ProducerConfig, ProducerRecord, SharedLog, TransactionConfig,
    TransactionError, TransactionalProducer,
};
use keld_env::Env;
use keld_pipes::Item;
use keld_transport::timer;
use keld_types::{PartitionIndex, TopicName, TopicPartition, TransactionalId};
use serde_json::Value;

use crate::config_store::make_topic;
use crate::connector_traits::SourceContext;
use crate::output_topics::RECORD_BYTES_MAX;
use crate::source_writer::{BATCH_BYTES, EventCounts, TURN_EVENTS};

/// The compacted single-partition topic that stores how far each source has read its input.
const TOPIC: &str = "__keld_pipe_positions";

/// The backoff while another pipe's transaction is open.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The timeout for closing the transactional producer.
const CLOSE_MAX: Duration = Duration::from_secs(30);

/// The maximum number of attempts to commit a Kafka transaction when the commit request gets no
/// response.
const ENDINGS_MAX: u32 = 5;

/// Writes a source's records and its read positions in the input (source offsets) to Kafka in one
/// transaction.
#[derive(Debug)]
pub(crate) struct Positions {
    /// The producer that writes records and source positions in one transaction. `None` only during
    /// `drop`.
    producer: Option<TransactionalProducer>,
    /// An environment whose spawned tasks outlive the pipe, so that the producer can be closed
    /// after the pipe stops.
    env: Env,
    /// The prefix of the record keys under which this pipe and worker store source positions.
    prefix: String,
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
    ) -> Result<(Self, BTreeMap<String, Value>), String> {
        let client = &ctx.place.client;
        make_topic(client, TOPIC).await.map_err(|error| error.to_string())?;
        let place = match scope {
            PositionScope::Worker => &ctx.place.name,
            PositionScope::Cluster => "*",
        };
        let prefix = format!("{}/{place}/", ctx.pipe.name);
        let id = TransactionalId::new(format!("keld-pipe-{}-{place}", ctx.pipe.name));
        let config = ProducerConfig {
            create_topics: false,
            batch_bytes: BATCH_BYTES,
            request_bytes_max: RECORD_BYTES_MAX,
            ..ProducerConfig::default()
        };
        let producer =
            TransactionalProducer::init(client, config, TransactionConfig::new(id)).await;
        let producer = producer.map_err(|error| error.to_string())?;
        let known = read(client, &prefix).await.map_err(|error| error.to_string())?;
        Ok((Self { producer: Some(producer), env: client.env().clone(), prefix }, known))
    }

    /// Writes a source's records and its new read positions in one Kafka transaction. After an
    /// error the source must restart from its committed positions.
    pub(crate) async fn write(
        &mut self,
        ctx: &SourceContext,
        items: Vec<Item>,
        positions: Vec<Position>,
    ) -> Result<(), String> {
        let classes = ctx.writer.classes();
        let mut tally = EventCounts::new();
        self.producer().begin().map_err(|error| error.to_string())?;
        for (number, item) in (1..).zip(items) {
            if number % TURN_EVENTS == 0 {
                ctx.writer.turn().await;
            }
            let ready = ctx.writer.prepare(&classes, item, &mut tally).await;
            if let Some(ready) = ready.map_err(|refused| refused.reason())? {
                if !ready.class.is_empty() {
                    tally.entry(ready.class).or_default().written += 1;
                }
                self.send(ready.record).await?;
            }
        }
        for (name, position) in positions {
            let record = ProducerRecord {
                topic: TopicName::new(TOPIC),
                partition: Some(PartitionIndex::new(0)),
                timestamp: None,
                key: Some(format!("{}{name}", self.prefix).into()),
                value: position.map(|value| value.to_string().into()),
                headers: Vec::new(),
            };
            self.send(record).await?;
        }
        self.commit().await.map_err(|error| error.to_string())?;
        ctx.report.count(tally);
        Ok(())
    }

    fn producer(&mut self) -> &mut TransactionalProducer {
        self.producer.as_mut().expect("it is taken when this is dropped")
    }

    /// Sends `record` in the open transaction without awaiting its delivery. The commit awaits it.
    async fn send(&mut self, record: ProducerRecord) -> Result<(), String> {
        self.producer().send(record).await.map(drop).map_err(|error| error.to_string())
    }

    async fn commit(&mut self) -> Result<(), TransactionError> {
        let mut endings = 0;
        loop {
            endings += 1;
            match self.producer().commit().await {
                Err(TransactionError::Unanswered(_)) if endings < ENDINGS_MAX => {}
                ended => return ended,
            }
        }
    }
}

impl Drop for Positions {
    /// Closes the producer. An open transaction would block `read_committed` consumers and the
    /// start of other pipes.
    fn drop(&mut self) {
        let Some(producer) = self.producer.take() else { return };
        // If this fails, the coordinator aborts the transaction after a minute.
        let close = async move { drop(producer.close(CLOSE_MAX).await) };
        self.env.spawn.spawn("end a pipe's transaction", Box::pin(close));
    }
}

/// Reads the committed source positions (how far each input has been read) whose record keys start
/// with `prefix`.
pub(crate) async fn read(
    client: &Client,
    prefix: &str,
) -> Result<BTreeMap<String, Value>, ClientError> {
    let partition = TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(0));
    let log = SharedLog::new(client, partition.clone());
    let (mut next, end) = (log.start().await?, log.end().await?);
    let mut known = BTreeMap::new();
    while next < end {
        let read = log.stored_batches(next).await?;
        for batch in &read.batches {
            let damaged = |error: keld_record::RecordError| ClientError::Records {
                partition: partition.clone(),
                offset: next,
                reason: error.to_string(),
            };
            for record in batch.records().map_err(damaged)? {
                let record = record.map_err(damaged)?;
                let key = record.key.as_ref().map(|key: &Bytes| String::from_utf8_lossy(key));
                let Some(name) = key.as_deref().and_then(|key| key.strip_prefix(prefix)) else {
                    continue;
                };
                let value = record.value.and_then(|value| serde_json::from_slice(&value).ok());
                match value {
                    Some(value) => known.insert(name.to_owned(), value),
                    None => known.remove(name),
                };
            }
        }
        if read.next == next {
            // Wait for another pipe's open transaction to end.
            timer::sleep(&*client.env().clock, RETRY_BACKOFF).await;
        }
        next = read.next;
    }
    Ok(known)
}
