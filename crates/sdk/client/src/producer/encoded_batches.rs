//! Produces already encoded batches, such as those read from another topic, without recompressing
//! them.

use super::{Delivery, Producer, ProducerConfig};
use crate::client::Client;
use crate::error::ClientError;
use bytes::Bytes;
use keld_record::{
    BatchBuilder, BatchHeader, Compression, HEADER_LENGTH, RecordBatch, TimestampType,
};
use keld_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition};
use std::sync::Arc;

impl Producer {
    /// Creates a producer that sends already encoded record batches with
    /// [`send_batch`](Self::send_batch). The producer is idempotent regardless of `acks`.
    ///
    /// With less than `acks=all`, a leader failure can lose the last batches. The caller can detect
    /// this from acknowledged offsets that are lower than expected.
    pub fn of_batches(client: &Client, config: ProducerConfig) -> Result<Self, ClientError> {
        let checked = ProducerConfig { idempotence: false, ..config.clone() };
        checked.check()?;
        Ok(Self::start(client, ProducerConfig { idempotence: true, ..config }, None))
    }

    /// Queues a non-empty batch, waiting for buffer memory. The [`Delivery`] resolves to the offset
    /// of its first record.
    ///
    /// Keys, values, headers and timestamps are preserved. Offset gaps are not.
    pub async fn send_batch(
        &self,
        partition: &TopicPartition,
        batch: &RecordBatch,
    ) -> Result<Delivery, ClientError> {
        let shared = &*self.handle.shared;
        let refused = |reason: String| {
            let topic = partition.topic.clone();
            ClientError::Record { topic, reason }
        };
        let (header, payload) = as_sent(batch).map_err(refused)?;
        let size = HEADER_LENGTH + payload.len();
        if size > shared.config.buffer_bytes {
            let buffer = shared.config.buffer_bytes;
            return Err(refused(format!(
                "the batch of {size} bytes exceeds `buffer.memory` {buffer}"
            )));
        }
        if shared.client.metadata().partition(&partition.topic, partition.partition).is_none() {
            shared.client.topic(&partition.topic, false).await?;
        }
        let permits = u32::try_from(size).map_err(|_| ClientError::Closed)?;
        let memory = Arc::clone(&shared.memory)
            .acquire_many_owned(permits)
            .await
            .map_err(|_| ClientError::Closed)?;
        let now = shared.client.env().clock.monotonic();
        let batch = (header, payload);
        let delivery = shared.accumulator().append_batch(partition.clone(), batch, memory, now)?;
        shared.wake.notify_one();
        Ok(delivery)
    }
}

/// Converts a stored batch to the form that brokers accept from a producer: base offset 0, no
/// offset gaps, `CreateTime` timestamps, not transactional. The checksum is not yet computed.
fn as_sent(batch: &RecordBatch) -> Result<(BatchHeader, Bytes), String> {
    let header = batch.header();
    let is_dense = header.record_count == header.last_offset_delta.saturating_add(1);
    if !is_dense || header.timestamp_type() == TimestampType::LogAppendTime {
        return reencode(batch).map(|batch| (*batch.header(), batch.payload()));
    }
    let attributes = header.attributes.with_transactional(false).with_delete_horizon(false);
    let sent = BatchHeader {
        base_offset: Offset::ZERO,
        partition_leader_epoch: LeaderEpoch::NONE,
        attributes,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: -1,
        ..*header
    };
    Ok((sent, batch.payload()))
}

fn reencode(batch: &RecordBatch) -> Result<RecordBatch, String> {
    let codec = batch.header().compression().unwrap_or(Compression::None);
    let mut builder = BatchBuilder::new(codec);
    for record in batch.records().map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        builder.append_record(&record).map_err(|error| error.to_string())?;
    }
    builder.finish_batch().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_record::{BatchProducer, Record};

    fn contents(batch: &RecordBatch) -> Vec<(i64, i64, Option<bytes::Bytes>)> {
        let records = batch.records().expect("readable").map(|record| record.expect("whole"));
        records.map(|record| (record.offset.get(), record.timestamp, record.value)).collect()
    }

    fn stored(offsets: &[i64], builder: BatchBuilder) -> RecordBatch {
        let mut builder = builder.base_offset(Offset::new(100)).leader_epoch(LeaderEpoch::new(7));
        for offset in offsets {
            let record = Record {
                offset: Offset::new(*offset),
                timestamp: 1_000 + offset,
                key: None,
                value: Some(bytes::Bytes::from(offset.to_string())),
                headers: Vec::new(),
            };
            builder.append_at(&record).expect("grows");
        }
        builder.finish_batch().expect("records")
    }

    #[test]
    fn stored_batches_are_rewritten_as_plain_produce_batches() {
        let producer = BatchProducer {
            id: ProducerId::new(5),
            epoch: ProducerEpoch::new(1),
            base_sequence: 9,
        };
        for codec in [Compression::None, Compression::Lz4] {
            let plain = || BatchBuilder::new(codec);
            let of_transaction = plain().producer(producer).transactional(true);
            for (batch, timestamps) in [
                (stored(&[100, 101, 102], of_transaction), [1_100, 1_101, 1_102]),
                (stored(&[100, 101, 104], plain()), [1_100, 1_101, 1_104]),
                (stored(&[100, 101, 102], plain().delete_horizon_ms(3)), [1_100, 1_101, 1_102]),
                (stored(&[100, 101, 102], plain().log_append_time(55)), [55; 3]),
            ] {
                let (mut header, payload) = as_sent(&batch).expect("readable");
                header.crc = header.compute_crc(&payload);
                let bytes = [&header.encode()[..], &payload].concat();
                let sent = RecordBatch::parse(&bytes.into()).expect("a batch");
                sent.verify_crc().expect("the right sum");
                let header = sent.header();
                assert_eq!((header.base_offset, header.last_offset_delta), (Offset::ZERO, 2));
                assert!(!header.has_producer_id() && !header.is_transactional());
                assert_eq!(header.timestamp_type(), TimestampType::CreateTime);
                assert_eq!(header.compression(), Some(codec));
                let values = contents(&batch).into_iter().map(|(_, _, value)| value);
                let wanted: Vec<_> = (0..).zip(timestamps).zip(values).collect();
                let found =
                    contents(&sent).into_iter().map(|(at, time, value)| ((at, time), value));
                assert_eq!(found.collect::<Vec<_>>(), wanted);
            }
        }
    }
}
