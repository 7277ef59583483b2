//! Producer batches: building, encoding, splitting and completion.

use super::delivery::{DeliveryResult, Promise};
use crate::error::ClientError;
use bytes::Bytes;
use keld_env::Monotonic;
use keld_record::{
    BatchBuilder, BatchHeader, BatchProducer, CompressionWithLevel, HEADER_LENGTH, RecordBatch,
    increment_sequence,
};
use keld_types::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use keld_wire::{Records, RecordsPart};
use std::collections::BTreeMap;
use tokio::sync::OwnedSemaphorePermit;

/// A producer batch to which records can still be appended.
#[derive(Debug)]
pub(super) struct OpenBatch {
    pub(super) builder: BatchBuilder,
    pub(super) core: BatchCore,
}

/// The producer's incomplete batches: those that have neither been acknowledged nor failed. Maps
/// each batch ID to a count, because the two halves of a split batch share one ID.
#[derive(Debug, Default)]
pub(super) struct Incomplete(BTreeMap<u64, usize>);

impl Incomplete {
    pub(super) fn insert(&mut self, id: u64) {
        *self.0.entry(id).or_default() += 1;
    }

    pub(super) fn remove(&mut self, id: u64) {
        if let Some(count) = self.0.get_mut(&id) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&id);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.0.first_key_value().map(|(id, _)| *id)
    }
}

/// The fields that open and closed producer batches have in common. A batch is open while it
/// accepts records, and closed once it is queued for sending.
#[derive(Debug)]
pub(super) struct BatchCore {
    pub(super) id: u64,
    /// Resolves the `Delivery` futures of the batch's records.
    pub(super) promise: Promise,
    pub(super) memory: OwnedSemaphorePermit,
    pub(super) created: Monotonic,
}

/// A producer batch that takes no more records and is queued for sending or in flight.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) core: BatchCore,
    pub(super) bytes: BatchBytes,
    pub(super) attempts: u32,
    /// The batch's base sequence number. Set when the batch is first sent, if the producer is
    /// idempotent.
    pub(super) sequence: Option<i32>,
    /// Whether an earlier attempt to send the batch had an unknown outcome. The broker can
    /// deduplicate a retry only under the same producer ID and sequence number.
    pub(super) may_be_written: bool,
    pub(super) last_error: Option<String>,
}

#[derive(Debug)]
pub(super) enum BatchBytes {
    /// The batch's records, not yet compressed.
    Records(Box<BatchBuilder>),
    Encoded(RecordBatch),
    /// An already encoded batch that was read from a log, as its header and its payload. The
    /// header's checksum has not been computed yet. The payload is sent without copying.
    Stored(BatchHeader, Bytes),
}

/// A producer ID and epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ProducerIdentity {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

/// Returns `header` with the producer ID, epoch and base sequence set.
fn with_producer(header: &BatchHeader, identity: ProducerIdentity, sequence: i32) -> BatchHeader {
    BatchHeader {
        producer_id: identity.id,
        producer_epoch: identity.epoch,
        base_sequence: sequence,
        ..*header
    }
}

impl Batch {
    /// The number of records in the batch.
    pub(super) fn count(&self) -> i32 {
        match &self.bytes {
            BatchBytes::Records(builder) => builder.record_count(),
            BatchBytes::Encoded(batch) => batch.header().record_count,
            BatchBytes::Stored(header, _) => header.record_count,
        }
    }

    /// Returns the sort key that gives the batch's position in its partition's send order. The two
    /// halves of a split batch get different keys.
    pub(super) fn order(&self) -> (u64, usize) {
        (self.core.id, self.core.promise.first())
    }

    pub(super) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Encodes the record batch for a Produce request. The records are compressed on the first
    /// call.
    pub(super) fn encode(
        &mut self,
        identity: Option<ProducerIdentity>,
    ) -> Result<Records, ClientError> {
        if let BatchBytes::Stored(header, payload) = &self.bytes {
            let identity = identity.zip(self.sequence);
            let mut header = match identity {
                Some((identity, sequence)) => with_producer(header, identity, sequence),
                None => *header,
            };
            header.crc = header.compute_crc(payload);
            let head = Bytes::copy_from_slice(&header.encode());
            return Ok([head, payload.clone()].into_iter().map(RecordsPart::Bytes).collect());
        }
        if let BatchBytes::Records(builder) = &mut self.bytes {
            let builder = std::mem::replace(
                &mut **builder,
                BatchBuilder::new(keld_record::Compression::None),
            );
            // Setting the producer fields now avoids copying the batch to patch its header.
            let builder = match identity.zip(self.sequence) {
                Some((ProducerIdentity { id, epoch }, base_sequence)) => {
                    builder.producer(BatchProducer { id, epoch, base_sequence })
                }
                None => builder,
            };
            let batch = builder.finish_batch().map_err(|error| {
                ClientError::Misuse(format!("a batch cannot be built: {error}"))
            })?;
            self.bytes = BatchBytes::Encoded(batch);
        }
        let BatchBytes::Encoded(batch) = &self.bytes else {
            return Err(ClientError::Closed);
        };
        let (Some(identity), Some(sequence)) = (identity, self.sequence) else {
            return Ok(batch.bytes().clone().into());
        };
        let header = batch.header();
        let is_same = header.producer_id == identity.id
            && header.producer_epoch == identity.epoch
            && header.base_sequence == sequence;
        if is_same {
            return Ok(batch.bytes().clone().into());
        }
        let mut header = with_producer(header, identity, sequence);
        let payload = &batch.bytes()[HEADER_LENGTH..];
        header.crc = header.compute_crc(payload);
        let mut bytes = Vec::with_capacity(batch.bytes().len());
        bytes.extend_from_slice(&header.encode());
        bytes.extend_from_slice(payload);
        let bytes = Bytes::from(bytes);
        if let Ok(batch) = RecordBatch::parse(&bytes) {
            self.bytes = BatchBytes::Encoded(batch);
        }
        Ok(bytes.into())
    }

    pub(super) fn succeed(
        self,
        partition: &TopicPartition,
        base_offset: Offset,
        log_append_time: Option<i64>,
    ) {
        let partition = partition.clone();
        self.core.promise.keep(DeliveryResult::Written { partition, base_offset, log_append_time });
    }

    /// Returns the error with which the batch's records fail. The error reports an unknown outcome
    /// if an earlier attempt may have written the batch.
    fn final_error(&self, partition: &TopicPartition, error: &ClientError) -> ClientError {
        if self.may_be_written {
            ClientError::may_be_written(partition, error.to_string())
        } else {
            error.clone()
        }
    }

    pub(super) fn fail(self, partition: &TopicPartition, error: &ClientError) {
        let error = self.final_error(partition, error);
        self.fail_with(&error);
    }

    /// Fails the delivery of every record in the batch with exactly `error`.
    pub(super) fn fail_with(self, error: &ClientError) {
        let (error, record_errors) = (error.clone(), BTreeMap::new());
        self.core.promise.keep(DeliveryResult::Failed { error, record_errors });
    }

    /// Fails the delivery of every record in the batch. A record's error includes the broker's
    /// message about that record, if the broker sent one.
    pub(super) fn fail_records(
        self,
        partition: &TopicPartition,
        error: &ClientError,
        record_errors: BTreeMap<usize, String>,
    ) {
        let error = self.final_error(partition, error);
        self.core.promise.keep(DeliveryResult::Failed { error, record_errors });
    }

    /// Splits a batch that the broker found too large: keeps the first half and returns the second.
    /// Sequence numbers stay consecutive.
    pub(super) fn split(&mut self, compression: CompressionWithLevel) -> Result<Self, ClientError> {
        let (left, right) = self.halves(compression)?;
        let count = left.record_count();
        let kept = usize::try_from(count).unwrap_or(0);
        let permits = self.core.memory.num_permits() / 2;
        let memory = self.core.memory.split(permits).ok_or_else(|| {
            ClientError::Misuse("a batch without memory cannot be split".to_owned())
        })?;
        self.bytes = BatchBytes::Records(Box::new(left));
        Ok(Self {
            core: BatchCore {
                id: self.core.id,
                promise: self.core.promise.split_off(kept),
                memory,
                created: self.core.created,
            },
            bytes: BatchBytes::Records(Box::new(right)),
            attempts: 0,
            sequence: self.sequence.map(|sequence| increment_sequence(sequence, count)),
            may_be_written: self.may_be_written,
            last_error: self.last_error.clone(),
        })
    }

    fn halves(
        &self,
        compression: CompressionWithLevel,
    ) -> Result<(BatchBuilder, BatchBuilder), ClientError> {
        let unreadable =
            |reason: String| ClientError::Misuse(format!("a batch cannot be split: {reason}"));
        let BatchBytes::Encoded(batch) = &self.bytes else {
            return Err(unreadable("it was never sent".to_owned()));
        };
        let is_transactional = batch.header().is_transactional();
        let builder = || BatchBuilder::new(compression).transactional(is_transactional);
        let (mut left, mut right) = (builder(), builder());
        let half = batch.header().record_count.div_euclid(2);
        let records = batch.records().map_err(|error| unreadable(error.to_string()))?;
        for record in records {
            let record = record.map_err(|error| unreadable(error.to_string()))?;
            let side = if left.record_count() < half { &mut left } else { &mut right };
            side.append_record(&record).map_err(|error| unreadable(error.to_string()))?;
        }
        Ok((left, right))
    }
}
