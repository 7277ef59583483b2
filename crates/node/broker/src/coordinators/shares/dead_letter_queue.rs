//! Writes dead-letter records for the records that a share group gives up on (KIP-1191).
//!
//! A dead-letter record identifies the original in its headers. It copies the key, value and
//! headers only if the group is configured to. The original is archived even if the write fails.
//!
//! Batches come from an idempotent producer, so a retry after a timeout adds no duplicate.

use super::persister_client::Key;
use super::read::{ReadError, read};
use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use crate::controller_client::{DLQ_ENABLE_CONFIG, TopicCreator};
use crate::tiering::reader::RemoteReader;
use keld_env::ColdReads;
use keld_metadata::ConfigResource;
use keld_record::{BatchBuilder, BatchProducer, Compression, Header, Record, RecordBatch};
use keld_replication::{Partition, ReadFrom, ReadRequest};
use keld_shares::{DeadLetter, DeadLetterCause};
use keld_types::{
    Backoff, BrokerId, ErrorCode, IsolationLevel, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, TopicId, TopicName,
};
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::{InitProducerIdRequest, ProduceRequest};
use keld_wire::{Records, Str};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "__dlq.errors.topic";
const PARTITION: &str = "__dlq.errors.partition";
const OFFSET: &str = "__dlq.errors.offset";
const GROUP: &str = "__dlq.errors.group";
const DELIVERIES: &str = "__dlq.errors.delivery.count";
const MESSAGE: &str = "__dlq.errors.message";
/// Keld's addition to Kafka's headers. It tells the topic from a later one of the same name.
const TOPIC_ID: &str = "__dlq.errors.topic.id";
const OWN: [&str; 7] = [TOPIC, PARTITION, OFFSET, GROUP, DELIVERIES, MESSAGE, TOPIC_ID];

/// The size in bytes at which a batch of dead-letter records is closed and a new one is started.
const BATCH_BYTES: usize = 256 << 10;
/// The number of bytes per log read when loading the records that are to be dead-lettered.
const READ_BYTES: usize = 1 << 20;
/// Maximum attempts to write one batch to the dead-letter topic while the errors are retriable.
const TRIES_MAX: u32 = 8;
/// The initial backoff before a write to the dead-letter topic is retried. It doubles after each
/// attempt.
const RETRY_MIN: Duration = Duration::from_millis(50);

/// How long a dead-letter record waits for its original to be read from remote storage.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(60);

/// A group's dead-letter queue settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeadLetterQueue {
    pub(crate) topic: TopicName,
    /// Whether a dead-letter record includes the original's key, value and headers
    /// (`errors.deadletterqueue.copy.record.enable`).
    pub(crate) copies_records: bool,
}

/// Writes a share partition's dead-letter records. It runs on the leader of the partition that
/// holds the original records.
#[derive(Debug)]
pub(super) struct Writer<'a> {
    pub(super) node_context: &'a NodeContext,
    pub(super) brokers: &'a BrokerClient,
    pub(super) topics: &'a Arc<TopicCreator>,
    pub(super) cold_reads: &'a Arc<ColdReads>,
    pub(super) remote: Option<&'a RemoteReader>,
    pub(super) key: &'a Key,
    pub(super) partition: &'a Partition,
}

/// The partition of the dead-letter topic to write to, and its leader.
struct Target {
    topic_id: TopicId,
    partition: PartitionIndex,
    leader: BrokerId,
}

/// The state of the idempotent producer that writes one share partition's dead-letter records. Its
/// sequence numbers are valid for one destination partition only.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    topic_id: TopicId,
    partition: PartitionIndex,
    producer: BatchProducer,
}

impl Writer<'_> {
    /// Writes one dead-letter record for each offset in the range `run`. An error is a message for
    /// the broker's log.
    pub(super) async fn send(
        &self,
        run: &DeadLetter,
        to: &DeadLetterQueue,
        session: &mut Option<Session>,
    ) -> Result<(), String> {
        self.target(to)?;
        let mut at = run.first;
        while at <= run.last {
            let originals = if to.copies_records {
                self.originals(at, run.last).await
            } else {
                BTreeMap::new()
            };
            let end = originals.last_key_value().map_or(run.last, |(last, _)| *last);
            let wall_ms = self.node_context.env.clock.wall_ms();
            let first = at;
            let build = |producer: Option<BatchProducer>| {
                let mut builder = BatchBuilder::new(Compression::None);
                if let Some(producer) = producer {
                    builder = builder.producer(producer);
                }
                let mut at = first;
                while at <= end && builder.size() < BATCH_BYTES {
                    let original = originals.get(&at);
                    let (key, value) = original
                        .map_or((None, None), |it| (it.key.as_deref(), it.value.as_deref()));
                    let headers = self.headers(run, at, original);
                    builder
                        .append(wall_ms, key, value, &headers)
                        .map_err(|error| error.to_string())?;
                    at = at.next();
                }
                Ok((builder.finish().map_err(|error| error.to_string())?.into(), at - first))
            };
            at = at + self.send_batch(build, to, session).await?;
        }
        Ok(())
    }

    /// Chooses the partition of the dead-letter topic to write to. Returns `None` while that topic
    /// is being created.
    fn target(&self, to: &DeadLetterQueue) -> Result<Option<Target>, String> {
        let config = self.node_context.config();
        let prefix = &config.share.dead_letters_prefix;
        if to.topic.as_str().starts_with("__") || !to.topic.as_str().starts_with(prefix) {
            return Err(format!("its name does not begin with `{prefix}`"));
        }
        let image = self.node_context.image();
        let Some(topic) = image.topic(&to.topic) else {
            if !config.share.dead_letters_auto_create {
                return Err("the topic does not exist".to_owned());
            }
            let valid: Result<TopicName, _> = to.topic.as_str().parse();
            self.topics.create_dead_letter_topic(valid.map_err(|error| error.to_string())?);
            return Ok(None);
        };
        let overrides = image.config(&ConfigResource::topic(to.topic.as_str()));
        let takes = overrides.and_then(|overrides| overrides.get(DLQ_ENABLE_CONFIG));
        if takes.is_none_or(|text| text.trim() != "true") {
            return Err(format!("the topic does not have `{DLQ_ENABLE_CONFIG}=true`"));
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX).max(1);
        let partition = PartitionIndex::new(self.key.partition.partition.get() % count);
        let registration = topic.partition(partition).ok_or("the topic has no partitions")?;
        Ok(Some(Target { topic_id: topic.id, partition, leader: registration.leader }))
    }

    /// Writes one batch to the dead-letter topic, with retries, and returns its record count.
    /// `build` returns the batch and that count.
    async fn send_batch(
        &self,
        build: impl Fn(Option<BatchProducer>) -> Result<(Records, i64), String>,
        to: &DeadLetterQueue,
        kept: &mut Option<Session>,
    ) -> Result<i64, String> {
        // Put back only on success: after a failure the next sequence number is unknown.
        let mut session = kept.take();
        // `TRIES_MAX` bounds the delay.
        let (mut attempt, mut backoff) = (1, Backoff::new(RETRY_MIN, Duration::MAX));
        loop {
            let mut code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            if let Some(target) = self.target(to)? {
                let place = (target.topic_id, target.partition);
                if session.is_none_or(|it| (it.topic_id, it.partition) != place) {
                    session = self.open_session(&target).await;
                }
                let (records, count) = build(session.map(|it| it.producer))?;
                code = self.produce(&target, records, to).await;
                if matches!(code, ErrorCode::NONE | ErrorCode::DUPLICATE_SEQUENCE_NUMBER) {
                    *kept = session.and_then(|it| it.after(count));
                    return Ok(count);
                }
            }
            let is_forgotten = matches!(
                code,
                ErrorCode::UNKNOWN_PRODUCER_ID | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            );
            if attempt >= TRIES_MAX || !(code.is_retriable() || is_forgotten) {
                return Err(code.to_string());
            }
            session = session.filter(|_| !is_forgotten);
            let clock = &self.node_context.env.clock;
            tokio::select! {
                biased;
                () = self.node_context.stopped() => return Err("the node is stopping".to_owned()),
                () = clock.sleep_until(clock.monotonic() + backoff.next_delay()) => {}
            }
            attempt += 1;
        }
    }

    /// Obtains a producer id for idempotent writes to `target`. Returns `None` if none is
    /// available. The batch is then sent without one, because a possible duplicate is better than a
    /// lost record.
    async fn open_session(&self, target: &Target) -> Option<Session> {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response = self.brokers.call(self.node_context.config().node_id, request).await.ok()?;
        let producer = BatchProducer {
            id: ProducerId::new(response.producer_id),
            epoch: ProducerEpoch::new(response.producer_epoch),
            base_sequence: 0,
        };
        let session = Session { topic_id: target.topic_id, partition: target.partition, producer };
        response.error_code.is_none().then_some(session)
    }

    fn headers(&self, run: &DeadLetter, offset: Offset, original: Option<&Record>) -> Vec<Header> {
        let message = match run.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveredTooOften => "Offset delivery count exceeded the threshold.",
        };
        let source = self.partition.topic_partition();
        let own = [
            (TOPIC, source.topic.to_string()),
            (PARTITION, source.partition.to_string()),
            (OFFSET, offset.to_string()),
            (GROUP, self.key.group.to_string()),
            (DELIVERIES, run.deliveries.to_string()),
            (MESSAGE, message.to_owned()),
            (TOPIC_ID, self.partition.topic_id().to_string()),
        ];
        let mut headers: Vec<Header> =
            own.into_iter().map(|(name, text)| Header::new(name, text.into_bytes())).collect();
        let copied = original.into_iter().flat_map(|record| &record.headers);
        headers.extend(copied.filter(|it| !OWN.contains(&&*it.key_text())).cloned());
        headers
    }

    /// Reads the records to be dead-lettered from offset `first` up to `last`, or until the size
    /// limit of one read is reached. The result is empty if the records have been deleted from the
    /// log.
    async fn originals(&self, first: Offset, last: Offset) -> BTreeMap<Offset, Record> {
        let request = ReadRequest {
            offset: first,
            bytes_max: READ_BYTES,
            min_one_batch: true,
            from: ReadFrom::Consumer(IsolationLevel::ReadUncommitted),
            current_leader_epoch: None,
            last_fetched_epoch: None,
        };
        let clock = &self.node_context.env.clock;
        let deadline = clock.monotonic() + REMOTE_TIMEOUT;
        let found = loop {
            match read(self.partition, self.remote, &request) {
                Ok(found) => break found,
                Err(ReadError::Cold(spot)) => {
                    // The retry reports any I/O error.
                    self.cold_reads.warm(spot.file, spot.position, spot.length).await.ok();
                }
                Err(ReadError::Remote(deferred)) => tokio::select! {
                    biased;
                    () = self.node_context.stopped() => return BTreeMap::new(),
                    () = clock.sleep_until(deadline) => return BTreeMap::new(),
                    () = deferred.wakeup => {}
                },
                Err(ReadError::OutOfRange { .. } | ReadError::Refused(_)) => {
                    return BTreeMap::new();
                }
            }
        };
        let batches = found
            .batches
            .iter()
            .filter_map(|stored| RecordBatch::parse(&stored.bytes).ok()?.records().ok());
        let records = batches.flatten().map_while(Result::ok);
        let wanted = records.filter(|record| (first..=last).contains(&record.offset));
        wanted.map(|record| (record.offset, record)).collect()
    }

    async fn produce(&self, target: &Target, records: Records, to: &DeadLetterQueue) -> ErrorCode {
        let timeout = self.brokers.timeout();
        let partition = PartitionProduceData {
            index: target.partition.get(),
            records: Some(records),
            ..PartitionProduceData::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: Str::from(to.topic.as_str()),
                topic_id: target.topic_id.uuid(),
                partition_data: vec![partition],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        let response = match self.brokers.call(target.leader, request).await {
            Ok(response) => response,
            Err(code) => return code,
        };
        let mut answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        answers.next().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |answer| answer.error_code)
    }
}

impl Session {
    /// Advances the producer's sequence number by `count` records. Returns `None` if the sequence
    /// number overflows.
    fn after(mut self, count: i64) -> Option<Self> {
        let count = i32::try_from(count).ok()?;
        self.producer.base_sequence = self.producer.base_sequence.checked_add(count)?;
        Some(self)
    }
}
