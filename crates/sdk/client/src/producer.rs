//! The producer: batched, ordered, at-least-once delivery, without duplicates when idempotent.
//!
//! [`Producer::send`] chooses the partition and appends the record to that partition's open batch.
//! A background task sends batches to the leaders, with several requests in flight, and retries
//! until `delivery.timeout.ms`. Order within a partition is preserved: after a failure, the failed
//! batch is resent before any further batch of that partition.

mod accumulator;
mod batch;
mod batch_size;
mod delivery;
mod delivery_set;
mod encoded_batches;
mod partitioner;
mod sender;
mod transaction;

pub(crate) use accumulator::PartitionRegistration;
pub(crate) use batch::ProducerIdentity;
pub use delivery::Delivery;
pub use delivery_set::DeliverySet;
pub use partitioner::partition_for_key;

use crate::client::Client;
use crate::error::ClientError;
use crate::metadata::{ClusterMetadata, TopicMetadata};
use accumulator::Accumulator;
use bytes::Bytes;
use keld_record::{Compression, CompressionWithLevel, Header};
use keld_transport::timer;
use keld_types::{
    Offset, PartitionIndex, RequiredAcks, TopicName, TopicPartition, TransactionalId,
};
use parking_lot::{Mutex, MutexGuard};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Settings of a producer, with Kafka's defaults.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// `acks`: the acknowledgements required for a write. Default: all in-sync replicas.
    pub acks: RequiredAcks,
    /// `enable.idempotence`: retries never duplicate a record. Requires `acks=all`. Default:
    /// `true`.
    pub idempotence: bool,
    /// `compression.type` and the compression level. Default: no compression.
    pub compression: CompressionWithLevel,
    /// `linger.ms`: how long a batch waits for more records. Default: 5 ms.
    pub linger: Duration,
    /// `batch.size`: the size in bytes at which a batch is sent without lingering. Default: 16 KiB.
    pub batch_bytes: usize,
    /// A larger batch size in bytes for bulk writes. It applies once 1 MiB of records is
    /// acknowledged, and until a broker rejects a batch. It has no effect with `acks=0`. Default:
    /// `None`.
    pub bulk_batch_bytes: Option<usize>,
    /// `max.request.size`: the maximum size of a request or record, in bytes. Default: 1 MiB.
    pub request_bytes_max: usize,
    /// `buffer.memory`: the bytes of buffered records at which `send` blocks. Default: 32 MiB.
    pub buffer_bytes: usize,
    /// `max.block.ms`: how long `send` may wait for metadata and buffer memory. Default: 60 s.
    pub block_max: Duration,
    /// `delivery.timeout.ms`: the time limit for delivering a record, including retries. Default:
    /// 120 s.
    pub delivery_timeout: Duration,
    /// `max.in.flight.requests.per.connection`: the maximum number of unacknowledged requests per
    /// broker. At most 5 with idempotence. Default: 5.
    pub in_flight_max: usize,
    /// Whether brokers with `auto.create.topics.enable` may create missing topics. Default: `true`.
    pub create_topics: bool,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: RequiredAcks::AllInSync,
            idempotence: true,
            compression: Compression::None.into(),
            linger: Duration::from_millis(5),
            batch_bytes: 16_384,
            bulk_batch_bytes: None,
            request_bytes_max: 1_048_576,
            buffer_bytes: 32 << 20,
            block_max: Duration::from_secs(60),
            delivery_timeout: Duration::from_secs(120),
            in_flight_max: 5,
            create_topics: true,
        }
    }
}

/// The maximum number of in-flight requests per connection for an idempotent producer, because a
/// broker remembers only this many batches per producer for deduplication.
const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

impl ProducerConfig {
    fn check(&self) -> Result<(), ClientError> {
        let refuse = |what: &str| Err(ClientError::Misuse(what.to_owned()));
        if self.idempotence && self.acks != RequiredAcks::AllInSync {
            return refuse("`enable.idempotence` needs `acks=all`");
        }
        if self.idempotence && self.in_flight_max > IDEMPOTENT_IN_FLIGHT_MAX {
            return refuse(
                "`enable.idempotence` allows at most 5 `max.in.flight.requests.per.connection`",
            );
        }
        if self.in_flight_max == 0 || self.batch_bytes == 0 || self.buffer_bytes == 0 {
            return refuse("in-flight requests, batch size and buffer memory must be positive");
        }
        Ok(())
    }
}

/// A record to be sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerRecord {
    /// The destination topic.
    pub topic: TopicName,
    /// The destination partition. If `None`, the producer chooses it from the hash of the key, or
    /// with the sticky partitioner if the record has no key.
    pub partition: Option<PartitionIndex>,
    /// The record's timestamp in milliseconds since the Unix epoch. `None` uses the current time.
    pub timestamp: Option<i64>,
    /// The record key.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The record headers.
    pub headers: Vec<Header>,
}

impl ProducerRecord {
    /// Creates a record with a value and no key or headers.
    pub fn new(topic: TopicName, value: impl Into<Bytes>) -> Self {
        Self {
            topic,
            partition: None,
            timestamp: None,
            key: None,
            value: Some(value.into()),
            headers: Vec::new(),
        }
    }

    /// Sets the record's key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// An upper bound on the record's encoded size, in bytes.
    fn size_max(&self) -> usize {
        let headers: usize = self
            .headers
            .iter()
            .map(|header| header.key.len() + header.value.as_ref().map_or(0, Bytes::len) + 10)
            .sum();
        self.key.as_ref().map_or(0, Bytes::len)
            + self.value.as_ref().map_or(0, Bytes::len)
            + headers
            + 36
    }
}

/// The partition, offset and timestamp of a produced record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordMetadata {
    /// The partition that the record was written to.
    pub partition: TopicPartition,
    /// The record's offset, or [`Offset::NONE`] if the broker did not return one (`acks=0`, or a
    /// duplicate batch).
    pub offset: Offset,
    /// The record's timestamp in milliseconds since the Unix epoch. Set by the broker if the topic
    /// uses `LogAppendTime`.
    pub timestamp: i64,
}

/// Sends records in batches. Cheap to clone.
///
/// Buffered records are still sent after the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Producer {
    handle: Arc<Handle>,
}

#[derive(Debug)]
struct Handle {
    shared: Arc<Shared>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.accumulator().close();
        self.shared.wake.notify_one();
    }
}

#[derive(Debug)]
struct Shared {
    client: Client,
    config: ProducerConfig,
    /// The producer's `transactional.id`, or `None` if the producer is not transactional.
    transactional_id: Option<TransactionalId>,
    accumulator: Mutex<Accumulator>,
    memory: Arc<Semaphore>,
    /// Wakes the producer's background task, which sends the batches.
    wake: Notify,
    /// Notifies `flush` callers when batches complete.
    progress: Notify,
}

impl Shared {
    fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock()
    }
}

impl Producer {
    /// Starts a producer with its own connections. Fails if `config` is invalid.
    pub fn new(client: &Client, config: ProducerConfig) -> Result<Self, ClientError> {
        config.check()?;
        Ok(Self::start(client, config, None))
    }

    /// Creates the producer and starts its background task, which sends the batches. The caller
    /// must have validated `config`.
    fn start(
        client: &Client,
        config: ProducerConfig,
        transactional_id: Option<TransactionalId>,
    ) -> Self {
        let client = client.separate();
        let permits = config.buffer_bytes.min(Semaphore::MAX_PERMITS);
        let shared = Arc::new(Shared {
            accumulator: Mutex::new(Accumulator::new(&config)),
            memory: Arc::new(Semaphore::new(permits)),
            wake: Notify::new(),
            progress: Notify::new(),
            client,
            config,
            transactional_id,
        });
        let task = sender::run(Arc::clone(&shared));
        shared.client.env().spawn.spawn("producer", Box::pin(task));
        Self { handle: Arc::new(Handle { shared }) }
    }

    /// Appends a record to a batch. The returned [`Delivery`] resolves when the record is
    /// acknowledged or fails.
    ///
    /// Waits up to `block_max` for topic metadata and buffer memory.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, ClientError> {
        let shared = &*self.handle.shared;
        let size = record.size_max();
        if size > shared.config.request_bytes_max || size > shared.config.buffer_bytes {
            return Err(ClientError::Record {
                topic: record.topic,
                reason: format!(
                    "its size of up to {size} bytes exceeds `max.request.size` {} or `buffer.memory` {}",
                    shared.config.request_bytes_max, shared.config.buffer_bytes
                ),
            });
        }
        let permits = u32::try_from(size).map_err(|_| ClientError::Closed)?;
        // Fast path without a timer: metadata and memory are almost always available.
        let metadata = shared.client.metadata();
        if let Some(topic) = metadata.topics.get(&record.topic)
            && let Ok(memory) = Arc::clone(&shared.memory).try_acquire_many_owned(permits)
        {
            return self.put(topic, &record, memory);
        }
        let clock = &*shared.client.env().clock;
        let deadline = clock.monotonic() + shared.config.block_max;
        let put = async {
            let create = shared.config.create_topics;
            let metadata = shared.client.metadata_with(&record.topic, create).await?;
            let memory = Arc::clone(&shared.memory).acquire_many_owned(permits).await;
            let memory = memory.map_err(|_| ClientError::Closed)?;
            self.put(known(&metadata, &record.topic)?, &record, memory)
        };
        // Boxed, so that the fast path does not move this state with every record.
        Box::pin(timer::until(clock, deadline, put)).await.unwrap_or_else(|timer::Elapsed| {
            Err(ClientError::Timeout {
                what: "waiting for the topic's metadata or for buffer memory".to_owned(),
                after: shared.config.block_max,
            })
        })
    }

    fn put(
        &self,
        topic: &TopicMetadata,
        record: &ProducerRecord,
        memory: OwnedSemaphorePermit,
    ) -> Result<Delivery, ClientError> {
        let shared = &*self.handle.shared;
        let env = shared.client.env();
        let timestamp = record.timestamp.unwrap_or_else(|| env.clock.wall_ms());
        let (delivery, is_ready) = {
            let mut accumulator = shared.accumulator();
            let partition =
                accumulator.choose_partition(topic, record, |bound| env.random.below(bound))?;
            let now = || env.clock.monotonic();
            accumulator.append(partition, record, timestamp, memory, now)?
        };
        if is_ready {
            shared.wake.notify_one();
        }
        Ok(delivery)
    }

    /// Sends all buffered records and waits until each one is acknowledged or has failed.
    pub async fn flush(&self) {
        let shared = &*self.handle.shared;
        let until = shared.accumulator().flush();
        shared.wake.notify_one();
        loop {
            let mut progress = pin!(shared.progress.notified());
            // Register before the check, so that a notification between check and wait is not lost.
            progress.as_mut().enable();
            if shared.accumulator().is_done_until(until) {
                return;
            }
            progress.await;
        }
    }

    /// Flushes for up to `timeout`, then closes the producer and all its clones to new records.
    pub async fn close(self, timeout: Duration) -> Result<(), ClientError> {
        let shared = Arc::clone(&self.handle.shared);
        let clock = &*shared.client.env().clock;
        let deadline = clock.monotonic() + timeout;
        let flushed = timer::until(clock, deadline, self.flush()).await;
        shared.accumulator().close();
        shared.wake.notify_one();
        flushed.map_err(|timer::Elapsed| ClientError::Timeout {
            what: "flushing the producer".to_owned(),
            after: timeout,
        })
    }
}

/// Returns a topic's entry in the cluster metadata. The caller must already have requested the
/// topic's metadata from a broker.
fn known<'m>(
    metadata: &'m ClusterMetadata,
    topic: &TopicName,
) -> Result<&'m TopicMetadata, ClientError> {
    metadata.topics.get(topic).ok_or_else(|| ClientError::Topic {
        topic: topic.clone(),
        reason: "has just been deleted".to_owned(),
        code: None,
    })
}

#[cfg(test)]
mod tests;
