//! How far sources have read, kept in a topic: written in one transaction with what was read, so that
//! readers of committed records see everything once.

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

use crate::interface::Inflow;
use crate::outlet::{BATCH_BYTES, TURN_EVENTS, Tally};
use crate::store::make_topic;

/// One partition, compacted.
const TOPIC: &str = "__keld_pipe_positions";

/// The pause while somebody else's transaction is open.
const PAUSE: Duration = Duration::from_millis(20);

/// How long the last transaction may take to end.
const CLOSE_MAX: Duration = Duration::from_secs(30);

/// How often the end of a transaction is asked for again.
const ENDINGS_MAX: u32 = 5;

/// Writes what a source has read, with how far it is.
#[derive(Debug)]
pub(crate) struct Positions {
    /// There until this is dropped.
    producer: Option<TransactionalProducer>,
    /// Its tasks outlive the pipe.
    env: Env,
    /// Before each key of this pipe and place.
    prefix: String,
}

/// Who reads the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Whose {
    /// Each place its own.
    Place,
    /// One place at a time, for all.
    Cluster,
}

/// A part of a source by its name, and how far it is; nothing when it is gone.
pub(crate) type Position = (String, Option<Value>);

impl Positions {
    /// Takes over from whoever ran the pipe before, and gives how far that was.
    pub(crate) async fn begin(
        flow: &Inflow,
        whose: Whose,
    ) -> Result<(Self, BTreeMap<String, Value>), String> {
        let client = &flow.place.client;
        make_topic(client, TOPIC).await.map_err(|error| error.to_string())?;
        let place = match whose {
            Whose::Place => &flow.place.name,
            Whose::Cluster => "*",
        };
        let prefix = format!("{}/{place}/", flow.pipe.name);
        let id = TransactionalId::new(format!("keld-pipe-{}-{place}", flow.pipe.name));
        let config = ProducerConfig {
            create_topics: false,
            batch_bytes: BATCH_BYTES,
            ..ProducerConfig::default()
        };
        let producer =
            TransactionalProducer::init(client, config, TransactionConfig::new(id)).await;
        let producer = producer.map_err(|error| error.to_string())?;
        let known = read(client, &prefix).await.map_err(|error| error.to_string())?;
        Ok((Self { producer: Some(producer), env: client.env().clone(), prefix }, known))
    }

    /// Writes items and positions, all or nothing. After an error the source has to begin again where it
    /// was.
    pub(crate) async fn write(
        &mut self,
        flow: &Inflow,
        items: Vec<Item>,
        positions: Vec<Position>,
    ) -> Result<(), String> {
        let classes = flow.outlet.classes();
        let mut tally = Tally::new();
        self.producer().begin().map_err(|error| error.to_string())?;
        for (number, item) in (1..).zip(items) {
            if number % TURN_EVENTS == 0 {
                flow.outlet.turn().await;
            }
            let ready = flow.outlet.prepare(&classes, item, &mut tally).await;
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
        flow.report.count(tally);
        Ok(())
    }

    fn producer(&mut self) -> &mut TransactionalProducer {
        self.producer.as_mut().expect("it is taken when this is dropped")
    }

    /// The commit waits until it is written.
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
    /// A transaction that a paused pipe leaves open would hold up readers, and the start of other pipes.
    fn drop(&mut self) {
        let Some(producer) = self.producer.take() else { return };
        // Where that fails the coordinator ends it, after a minute.
        let close = async move { drop(producer.close(CLOSE_MAX).await) };
        self.env.spawn.spawn("end a pipe's transaction", Box::pin(close));
    }
}

/// The positions under a prefix, as they were committed last.
async fn read(client: &Client, prefix: &str) -> Result<BTreeMap<String, Value>, ClientError> {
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
            // What follows belongs to a transaction of another pipe, which ends soon.
            timer::sleep(&*client.env().clock, PAUSE).await;
        }
        next = read.next;
    }
    Ok(known)
}
