//! The record accumulator: per-partition batch queues that decide what to send next.
//!
//! It does no I/O. The sender task takes batches and reports their outcomes. Invariants per
//! partition:
//! - Batches are sent in ID order, with consecutive sequence numbers when idempotent.
//! - Only one batch is in flight until the broker has acknowledged one under the producer's ID
//!   (`is_known_to_broker`).
//! - While a failed batch awaits its retry, no later batch is sent, and the retry waits for all
//!   in-flight batches to return (`is_holding`).
//! - A batch keeps its sequence number as long as it may have been written. Sequence numbers shift
//!   down only after an earlier batch failed permanently and nothing is in flight.
//! - A batch that may have been written is never resent under a new producer ID, because the broker
//!   could not deduplicate it. It fails with an unknown outcome.

mod transaction;

pub(crate) use transaction::PartitionRegistration;

use super::batch::{Batch, BatchBytes, BatchCore, Incomplete, OpenBatch, ProducerIdentity};
use super::batch_size::BatchSize;
use super::delivery::{Delivery, Promise};
use super::partitioner::partition_for_key;
use super::{ProducerConfig, ProducerRecord};
use crate::error::{ApiError, ClientError};
use crate::metadata::TopicMetadata;
use bytes::Bytes;
use keld_env::Monotonic;
use keld_record::{
    BatchBuilder, BatchHeader, CompressionWithLevel, HEADER_LENGTH, decrement_sequence,
    increment_sequence,
};
use keld_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use transaction::Transaction;

#[derive(Debug, Default)]
struct Queue {
    closed: VecDeque<Batch>,
    open: Option<OpenBatch>,
    /// The partition's in-flight batches, each identified by its position in the send order
    /// (`Batch::order`).
    in_flight: BTreeSet<(u64, usize)>,
    is_holding: bool,
    retry_at: Option<Monotonic>,
    /// The producer ID and epoch that the partition's sequence numbers belong to. Set when the
    /// partition's first batch is sent.
    identity: Option<ProducerIdentity>,
    /// Whether the producer can no longer use its current producer ID for this partition. If so, it
    /// waits for the partition's in-flight batches to finish, then switches to a new ID and
    /// restarts at sequence 0. Other partitions keep the old ID, because brokers track sequences
    /// per partition.
    is_identity_lost: bool,
    /// Whether the broker has acknowledged a batch with `identity`. Until then Kafka accepts any
    /// sequence number, so if it rejected the first batch, for example because a new partition had
    /// no leader yet, it would append the second and reject the first one's retry for good.
    is_known_to_broker: bool,
    next_sequence: i32,
    /// The base sequence and record count of permanently failed batches, which leave sequence gaps.
    gaps: Vec<(i32, i32)>,
}

#[derive(Clone, Copy, Debug)]
struct Sticky {
    partition: PartitionIndex,
    bytes: usize,
}

/// Buffers records in per-partition batches and tracks their sequence numbers and retries.
#[derive(Debug)]
pub(super) struct Accumulator {
    compression: CompressionWithLevel,
    batch_size: BatchSize,
    linger: Duration,
    delivery_timeout: Duration,
    in_flight_max: usize,
    idempotence: bool,
    queues: BTreeMap<TopicPartition, Queue>,
    sticky: BTreeMap<TopicName, Sticky>,
    incomplete: Incomplete,
    next_id: u64,
    flush_until: u64,
    /// The producer's newest ID and epoch. Partitions to which it has already sent batches may
    /// still use older ones.
    identity: Option<ProducerIdentity>,
    /// The state of the current transaction. `None` until a transactional producer begins its first
    /// transaction.
    transaction: Option<Transaction>,
    last_served: Option<TopicPartition>,
    is_closed: bool,
}

/// The result of one attempt to send a record batch in a Produce request.
#[derive(Clone, Debug)]
pub(super) enum Outcome {
    /// The broker acknowledged the batch. Holds the first record's offset, and the broker's
    /// timestamp if it set one.
    Written { base_offset: Offset, log_append_time: Option<i64> },
    /// The broker rejected the batch with `error`. `record_errors` holds any messages about
    /// individual records, by their index in the batch.
    Refused { error: ApiError, record_errors: BTreeMap<usize, String> },
    /// The producer received no response to the Produce request that carried the batch.
    Lost(ClientError),
}

impl Outcome {
    /// Whether the batch may be in the log despite not being acknowledged.
    fn may_be_written(&self) -> bool {
        match self {
            Self::Written { .. } => false,
            // A leader returns the same retriable codes before and after the append. Only
            // `NOT_ENOUGH_REPLICAS` has a distinct code for each case.
            Self::Refused { error, .. } => {
                error.code == ErrorCode::UNKNOWN_SERVER_ERROR
                    || error.code.is_retriable()
                        && !is_sequence_error(error.code)
                        && error.code != ErrorCode::NOT_ENOUGH_REPLICAS
            }
            Self::Lost(error) => matches!(
                error,
                ClientError::Disconnected { .. }
                    | ClientError::Timeout { .. }
                    | ClientError::Protocol { .. }
            ),
        }
    }
}

/// Whether `code` rejects the batch's producer ID, epoch or sequence number.
fn is_sequence_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            | ErrorCode::UNKNOWN_PRODUCER_ID
            | ErrorCode::INVALID_PRODUCER_EPOCH
            | ErrorCode::INVALID_PRODUCER_ID_MAPPING
    )
}

/// Whether the producer must refresh its cluster metadata after the result of a Produce request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MetadataAction {
    Nothing,
    RefreshMetadata,
}

impl Accumulator {
    pub(super) fn new(config: &ProducerConfig) -> Self {
        Self {
            compression: config.compression,
            batch_size: BatchSize::new(config),
            linger: config.linger,
            delivery_timeout: config.delivery_timeout,
            in_flight_max: config.in_flight_max,
            idempotence: config.idempotence,
            queues: BTreeMap::new(),
            sticky: BTreeMap::new(),
            incomplete: Incomplete::default(),
            next_id: 0,
            flush_until: 0,
            identity: None,
            transaction: None,
            last_served: None,
            is_closed: false,
        }
    }

    /// Chooses the partition for a record: the one that the record names, or else the one that its
    /// key hashes to. Records with neither go to a sticky partition, which changes after about one
    /// batch (KIP-794).
    pub(super) fn choose_partition(
        &mut self,
        topic: &TopicMetadata,
        record: &ProducerRecord,
        below: impl Fn(u64) -> u64,
    ) -> Result<TopicPartition, ClientError> {
        let missing =
            |reason: String| ClientError::Topic { topic: topic.name.clone(), reason, code: None };
        let partition = if let Some(partition) = record.partition {
            if topic.partition(partition).is_none() {
                let count = topic.partitions.len();
                return Err(missing(format!(
                    "has no partition {partition}: its partition count is {count}"
                )));
            }
            partition
        } else if let Some(key) = &record.key {
            let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            partition_for_key(key, count).ok_or_else(|| missing("has no partitions".to_owned()))?
        } else {
            self.stick(topic, record.size_max(), below)
                .ok_or_else(|| missing("has no partitions".to_owned()))?
        };
        Ok(TopicPartition::new(topic.name.clone(), partition))
    }

    fn stick(
        &mut self,
        topic: &TopicMetadata,
        size: usize,
        below: impl Fn(u64) -> u64,
    ) -> Option<PartitionIndex> {
        let last = self.sticky.get_mut(&topic.name);
        if let Some(sticky) = last
            && sticky.bytes < self.batch_size.bytes()
        {
            sticky.bytes += size;
            return Some(sticky.partition);
        }
        let last = self.sticky.get(&topic.name).map(|sticky| sticky.partition);
        let with_leader: Vec<PartitionIndex> =
            topic.partitions.iter().filter(|p| p.leader.is_some()).map(|p| p.index).collect();
        let all: Vec<PartitionIndex> = topic.partitions.iter().map(|p| p.index).collect();
        let candidates = if with_leader.is_empty() { all } else { with_leader };
        let others: Vec<PartitionIndex> =
            candidates.iter().copied().filter(|index| Some(*index) != last).collect();
        let candidates = if others.is_empty() { candidates } else { others };
        let index = usize::try_from(below(candidates.len() as u64)).ok()?;
        let partition = *candidates.get(index)?;
        self.sticky.insert(topic.name.clone(), Sticky { partition, bytes: size });
        Some(partition)
    }

    /// Appends a record to its partition's open batch. The returned flag says whether the caller
    /// must wake the sender task.
    pub(super) fn append(
        &mut self,
        partition: TopicPartition,
        record: &ProducerRecord,
        timestamp: i64,
        memory: OwnedSemaphorePermit,
        now: impl FnOnce() -> Monotonic,
    ) -> Result<(Delivery, bool), ClientError> {
        if self.is_closed {
            return Err(ClientError::Closed);
        }
        if let Some(failure) = self.transaction.as_ref().and_then(Transaction::failure) {
            return Err(failure.clone());
        }
        let batch_bytes = self.batch_size.bytes();
        let queue = self.queues.entry(partition).or_default();
        let mut is_ready = false;
        let is_full = queue
            .open
            .as_ref()
            .is_some_and(|open| open.builder.size() + record.size_max() > batch_bytes);
        if is_full {
            queue.close_open();
            is_ready = true;
        }
        let open = match &mut queue.open {
            Some(open) => {
                open.core.memory.merge(memory);
                open
            }
            None => {
                let id = self.next_id;
                self.next_id += 1;
                self.incomplete.insert(id);
                is_ready = true;
                let core = BatchCore { id, promise: Promise::default(), memory, created: now() };
                // A batch that follows a full one will probably fill too.
                let capacity = if is_full { batch_bytes } else { 0 };
                let builder = BatchBuilder::new(self.compression).capacity(capacity);
                let builder = builder.transactional(self.transaction.is_some());
                queue.open.insert(OpenBatch { builder, core })
            }
        };
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        if let Err(error) = open.builder.append(timestamp, key, value, &record.headers) {
            // Only a record over 2 GiB gets here. The batch keeps its earlier records.
            if open.builder.is_empty() {
                self.incomplete.remove(open.core.id);
                queue.open = None;
            }
            return Err(ClientError::Record {
                topic: record.topic.clone(),
                reason: error.to_string(),
            });
        }
        let delivery = open.core.promise.add(timestamp);
        let is_full = open.builder.size() >= batch_bytes;
        if is_full {
            queue.close_open();
        }
        Ok((delivery, is_ready || is_full))
    }

    /// Queues an already encoded batch behind the partition's other batches.
    pub(super) fn append_batch(
        &mut self,
        partition: TopicPartition,
        (header, payload): (BatchHeader, Bytes),
        memory: OwnedSemaphorePermit,
        now: Monotonic,
    ) -> Result<Delivery, ClientError> {
        if self.is_closed {
            return Err(ClientError::Closed);
        }
        let queue = self.queues.entry(partition).or_default();
        queue.close_open();
        let id = self.next_id;
        self.next_id += 1;
        self.incomplete.insert(id);
        // The batch has a single `Delivery`, that of its first record.
        let mut promise = Promise::default();
        let delivery = promise.add(header.max_timestamp);
        queue.closed.push_back(Batch {
            core: BatchCore { id, promise, memory, created: now },
            bytes: BatchBytes::Stored(header, payload),
            attempts: 0,
            sequence: None,
            may_be_written: false,
            last_error: None,
        });
        Ok(delivery)
    }

    /// Makes all current batches ready to send without lingering. Returns the batch ID to pass to
    /// [`is_done_until`](Self::is_done_until) to check whether those batches are complete.
    pub(super) fn flush(&mut self) -> u64 {
        self.flush_until = self.next_id;
        self.next_id
    }

    /// Whether every batch with an ID below `until` is acknowledged or has failed.
    pub(super) fn is_done_until(&self, until: u64) -> bool {
        self.incomplete.first().is_none_or(|first| first >= until)
    }

    /// Rejects further records and flushes the buffered ones.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.flush();
    }

    /// Whether the producer has been closed and each of its batches has been acknowledged or has
    /// failed.
    pub(super) fn is_finished(&self) -> bool {
        self.is_closed && self.incomplete.is_empty()
    }

    /// The topics that the producer has written to, each once.
    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        let mut previous = None;
        let topics = self.queues.keys().map(|partition| &partition.topic);
        topics.filter(move |topic| previous.replace(*topic) != Some(*topic))
    }

    /// Whether the producer must request a producer ID with InitProducerId before it can send. A
    /// transactional producer gets its ID from the transaction coordinator instead.
    pub(super) fn needs_identity(&self) -> bool {
        if self.transaction.is_some() {
            return false;
        }
        let is_needed = self.identity.is_none() || self.queues.values().any(Queue::needs_identity);
        self.idempotence && is_needed && !self.incomplete.is_empty()
    }

    /// The producer ID and epoch that the partition's sequence numbers belong to.
    pub(super) fn identity(&self, partition: &TopicPartition) -> Option<ProducerIdentity> {
        self.queues.get(partition).and_then(|queue| queue.identity)
    }

    /// Sets the producer's new ID and epoch. Partitions that could no longer use the old ID switch
    /// to the new one and restart at sequence number 0.
    pub(super) fn set_identity(&mut self, identity: ProducerIdentity) {
        self.identity = Some(identity);
        for (partition, queue) in &mut self.queues {
            if !queue.needs_identity() {
                continue;
            }
            queue.is_identity_lost = false;
            queue.identity = None;
            queue.is_known_to_broker = false;
            queue.next_sequence = 0;
            queue.gaps.clear();
            let (unknown, others): (VecDeque<Batch>, VecDeque<Batch>) =
                queue.closed.drain(..).partition(|batch| batch.may_be_written);
            queue.closed = others;
            for batch in &mut queue.closed {
                batch.sequence = None;
            }
            for batch in unknown {
                self.incomplete.remove(batch.core.id);
                let last_error = batch.last_error.clone().unwrap_or_default();
                batch.fail_with(&ClientError::may_be_written(partition, last_error));
            }
        }
    }

    /// Fails all batches that are not in flight.
    pub(super) fn fail_all(&mut self, error: &ClientError) {
        for (partition, queue) in &mut self.queues {
            queue.close_open();
            for batch in queue.closed.drain(..) {
                queue.is_identity_lost |= batch.sequence.is_some();
                self.incomplete.remove(batch.core.id);
                batch.fail(partition, error);
            }
        }
    }

    /// Fails batches that waited longer than `delivery.timeout.ms`.
    pub(super) fn expire(&mut self, now: Monotonic) {
        let limit = self.delivery_timeout;
        let is_old = |core: &BatchCore| now.saturating_sub(core.created) >= limit;
        for (partition, queue) in &mut self.queues {
            if queue.open.as_ref().is_some_and(|open| is_old(&open.core)) {
                queue.close_open();
            }
            // Batches are queued in creation order.
            while let Some(batch) = queue.closed.pop_front_if(|batch| is_old(&batch.core)) {
                // The batch may have been written, so its sequence number cannot be reused.
                queue.is_identity_lost |= batch.sequence.is_some();
                self.incomplete.remove(batch.core.id);
                let last_error = batch.last_error.clone();
                let error = ClientError::Delivery {
                    partition: partition.clone(),
                    after: limit,
                    last_error: last_error
                        .unwrap_or_else(|| "the partition had no leader to send to".to_owned()),
                };
                if let Some(transaction) = &mut self.transaction {
                    transaction.fail(&error);
                }
                batch.fail(partition, &error);
            }
        }
    }

    /// Returns the partitions that have a batch ready to send. For fairness, the list starts after
    /// the partition whose batch was sent last.
    pub(super) fn ready(&mut self, now: Monotonic) -> Vec<TopicPartition> {
        if self.idempotence && self.identity.is_none() {
            return Vec::new();
        }
        let (linger, flush_until) = (self.linger, self.flush_until);
        // In a transaction, the broker checks the order of the first batches itself.
        let needs_first_ack = self.idempotence && self.transaction.is_none();
        let mut ready: Vec<TopicPartition> = Vec::new();
        for (partition, queue) in &mut self.queues {
            if queue.is_identity_lost {
                continue;
            }
            if queue.in_flight.is_empty() {
                queue.resume();
            }
            let awaits_first_ack = needs_first_ack && !queue.is_known_to_broker;
            let in_flight_max = if awaits_first_ack { 1 } else { self.in_flight_max };
            if queue.is_holding || queue.in_flight.len() >= in_flight_max {
                continue;
            }
            if queue.retry_at.is_some_and(|at| at > now) {
                continue;
            }
            let is_due = queue.open.as_ref().is_some_and(|open| {
                open.core.id < flush_until || now.saturating_sub(open.core.created) >= linger
            });
            if is_due && queue.closed.is_empty() {
                queue.close_open();
            }
            if !queue.closed.is_empty() {
                ready.push(partition.clone());
            }
        }
        if let Some(last) = &self.last_served {
            let after = ready.partition_point(|partition| partition <= last);
            ready.rotate_left(after);
        }
        ready
    }

    /// Returns the next time at which a queued batch needs attention: its `linger.ms` ends, its
    /// retry backoff ends or its delivery times out.
    pub(super) fn next_deadline(&self) -> Option<Monotonic> {
        self.queues
            .values()
            .flat_map(|queue| {
                let open = queue.open.as_ref().map(|open| open.core.created + self.linger);
                let oldest = queue.closed.front().map(|batch| batch.core.created);
                let oldest = oldest.or(queue.open.as_ref().map(|open| open.core.created));
                let retry = queue.retry_at.filter(|_| !queue.closed.is_empty());
                [
                    open.filter(|_| queue.closed.is_empty()),
                    retry,
                    oldest.map(|at| at + self.delivery_timeout),
                ]
            })
            .flatten()
            .min()
    }

    /// An upper bound of the size of the partition's next batch.
    pub(super) fn next_size(&self, partition: &TopicPartition) -> usize {
        let next = self.queues.get(partition).and_then(|queue| queue.closed.front());
        next.map_or(0, |batch| match &batch.bytes {
            BatchBytes::Records(builder) => builder.size(),
            BatchBytes::Encoded(batch) => batch.bytes().len(),
            BatchBytes::Stored(_, payload) => HEADER_LENGTH + payload.len(),
        })
    }

    /// Takes the partition's next batch, which is in flight until passed to
    /// [`finish`](Self::finish).
    pub(super) fn take(&mut self, partition: &TopicPartition) -> Option<Batch> {
        let queue = self.queues.get_mut(partition)?;
        let mut batch = queue.closed.pop_front()?;
        queue.in_flight.insert(batch.order());
        queue.retry_at = None;
        batch.attempts += 1;
        if self.idempotence && batch.sequence.is_none() {
            queue.identity = queue.identity.or(self.identity);
            batch.sequence = Some(queue.next_sequence);
            queue.next_sequence = increment_sequence(queue.next_sequence, batch.count());
        }
        self.last_served = Some(partition.clone());
        Some(batch)
    }

    /// Handles the outcome of sending a batch: completes its records, splits the batch or requeues
    /// it for a retry.
    pub(super) fn finish(
        &mut self,
        partition: &TopicPartition,
        mut batch: Batch,
        outcome: Outcome,
        retry_at: Monotonic,
    ) -> MetadataAction {
        let queue = self.queues.entry(partition.clone()).or_default();
        queue.in_flight.remove(&batch.order());
        batch.may_be_written |= outcome.may_be_written();
        let (error, record_errors) = match outcome {
            Outcome::Written { base_offset, log_append_time } => {
                queue.is_known_to_broker = true;
                self.batch_size.note_written(batch.core.memory.num_permits());
                self.incomplete.remove(batch.core.id);
                batch.succeed(partition, base_offset, log_append_time);
                return MetadataAction::Nothing;
            }
            Outcome::Refused { error, .. }
                if error.code == ErrorCode::DUPLICATE_SEQUENCE_NUMBER =>
            {
                self.incomplete.remove(batch.core.id);
                batch.succeed(partition, Offset::NONE, None);
                return MetadataAction::Nothing;
            }
            Outcome::Refused { error, record_errors } => {
                let what = format!("producing to {partition}");
                (ClientError::Api { what, error }, record_errors)
            }
            Outcome::Lost(error) => (error, BTreeMap::new()),
        };
        let code = error.code();
        if !error.is_retriable() && !code.is_some_and(is_sequence_error) {
            self.batch_size.note_rejected();
        }
        // Before Kafka 4.0, a topic's `segment.bytes` can be smaller than a grown batch.
        let is_too_large = code == Some(ErrorCode::MESSAGE_TOO_LARGE)
            || (code == Some(ErrorCode::RECORD_LIST_TOO_LARGE) && self.batch_size.has_grown());
        // A batch from `append_batch` has a single `Delivery` and is never split.
        if is_too_large && batch.core.promise.count() > 1 {
            match batch.split(self.compression) {
                Ok(second) => {
                    self.incomplete.insert(second.core.id);
                    queue.put_back(batch);
                    queue.put_back(second);
                    queue.is_holding = !queue.in_flight.is_empty();
                }
                Err(error) => {
                    self.incomplete.remove(batch.core.id);
                    if let Some(transaction) = &mut self.transaction {
                        transaction.fail(&error);
                    }
                    batch.fail(partition, &error);
                }
            }
            return MetadataAction::Nothing;
        }
        if code.is_some_and(is_sequence_error) && self.idempotence {
            // The error is expected if an earlier batch is in flight, awaits a retry or was
            // rejected.
            let is_explained = !queue.gaps.is_empty()
                || queue.in_flight.first().is_some_and(|first| *first < batch.order())
                || queue
                    .closed
                    .iter()
                    .any(|waiting| waiting.sequence.is_some() && waiting.order() < batch.order());
            queue.is_identity_lost |= !is_explained;
            if let Some(transaction) = self.transaction.as_mut().filter(|_| !is_explained) {
                transaction.fail(&error);
            }
            queue.retry(batch, &error, retry_at);
            return MetadataAction::Nothing;
        }
        if error.is_retriable() {
            queue.retry(batch, &error, retry_at);
            return MetadataAction::RefreshMetadata;
        }
        if let Some(sequence) = batch.sequence {
            if batch.may_be_written {
                // Reusing this sequence number would make the broker drop the next batch as a
                // duplicate.
                queue.is_identity_lost = true;
            } else {
                queue.gaps.push((sequence, batch.count()));
            }
            queue.is_holding = !queue.in_flight.is_empty();
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.fail(&error);
        }
        self.incomplete.remove(batch.core.id);
        batch.fail_records(partition, &error, record_errors);
        MetadataAction::Nothing
    }
}

impl Queue {
    /// Whether the partition needs a new producer ID: its old one is unusable and none of its
    /// batches is in flight.
    fn needs_identity(&self) -> bool {
        self.is_identity_lost && self.in_flight.is_empty()
    }

    fn close_open(&mut self) {
        if let Some(open) = self.open.take() {
            self.closed.push_back(Batch {
                core: open.core,
                bytes: BatchBytes::Records(Box::new(open.builder)),
                attempts: 0,
                sequence: None,
                may_be_written: false,
                last_error: None,
            });
        }
    }

    /// Requeues a failed batch ahead of all later batches.
    fn retry(&mut self, mut batch: Batch, error: &ClientError, retry_at: Monotonic) {
        batch.last_error = Some(error.to_string());
        self.put_back(batch);
        self.retry_at = Some(self.retry_at.map_or(retry_at, |at| at.max(retry_at)));
        self.is_holding = !self.in_flight.is_empty();
    }

    /// Returns a batch to its partition's queue, at its original position in the send order.
    fn put_back(&mut self, batch: Batch) {
        let place = self.closed.partition_point(|other| other.order() < batch.order());
        self.closed.insert(place, batch);
    }

    /// Resumes sending to a partition after a failure. Batches that failed permanently leave gaps
    /// in the sequence numbers, so this first renumbers the queued batches to close them. Call only
    /// when none of the partition's batches is in flight.
    fn resume(&mut self) {
        self.is_holding = false;
        let mut gaps = std::mem::take(&mut self.gaps);
        // Close the last gap first, so that a shift does not affect the remaining comparisons.
        gaps.sort_by_key(|(sequence, _)| {
            std::cmp::Reverse(decrement_sequence(*sequence, self.next_sequence))
        });
        for (gap, count) in gaps {
            for batch in &mut self.closed {
                if let Some(sequence) = batch.sequence.as_mut().filter(|s| is_after(**s, gap)) {
                    *sequence = decrement_sequence(*sequence, count);
                }
            }
            self.next_sequence = decrement_sequence(self.next_sequence, count);
        }
    }
}

/// Whether `sequence` follows `other`, with wraparound at 2³¹.
fn is_after(sequence: i32, other: i32) -> bool {
    let distance = decrement_sequence(sequence, other);
    distance > 0 && distance < 1 << 30
}
