//! Reads a partition's records at an isolation level, one fetch at a time, without a consumer.

use keld_client::{Admin, OffsetSpec, SharedLog, StoredBatches};
use keld_record::{Compression, Record, RecordError};
use keld_types::{ErrorCode, IsolationLevel, Offset, TopicPartition};

use crate::command_error::Failure;
use crate::start_positions::offsets;

/// The size limit of one fetch in bytes. All of its records are held decompressed.
const FETCH_BYTES_MAX: i32 = 1 << 20;

/// The records of one stored batch.
pub(crate) struct DecodedBatch {
    pub(crate) compression: Compression,
    pub(crate) records: Vec<Record>,
}

/// Fetches records from the offset `from` on, and returns them with the offset of the next fetch.
/// That offset is `from` at the end of the partition.
pub(crate) async fn read(
    admin: &Admin,
    partition: &TopicPartition,
    from: Offset,
    isolation: IsolationLevel,
) -> Result<(Vec<DecodedBatch>, Offset), Failure> {
    let log = SharedLog::sharing(admin.client(), partition.clone(), FETCH_BYTES_MAX);
    decode(partition, from, log.stored_batches_for(from, isolation).await?)
}

/// Like [`read`] for committed records, but passes over those that retention has deleted.
pub(crate) async fn read_retained(
    admin: &Admin,
    partition: &TopicPartition,
    from: Offset,
) -> Result<(Vec<DecodedBatch>, Offset), Failure> {
    let log = SharedLog::sharing(admin.client(), partition.clone(), FETCH_BYTES_MAX);
    decode(partition, from, fetch_retained(admin, &log, partition, from).await?)
}

/// Fetches committed batches. If the log starts after `from`, returns none, and that start as the
/// next offset.
pub(crate) async fn fetch_retained(
    admin: &Admin,
    log: &SharedLog,
    partition: &TopicPartition,
    from: Offset,
) -> Result<StoredBatches, Failure> {
    match log.stored_batches_for(from, IsolationLevel::ReadCommitted).await {
        Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
            let next = Offset::new(log_start(admin, partition).await?);
            if next > from {
                Ok(StoredBatches { batches: Vec::new(), next })
            } else {
                Err(error.into())
            }
        }
        fetched => Ok(fetched?),
    }
}

pub(crate) async fn log_start(admin: &Admin, partition: &TopicPartition) -> Result<i64, Failure> {
    let partitions = std::slice::from_ref(partition);
    let starts =
        offsets(admin, partitions, OffsetSpec::Earliest, IsolationLevel::ReadUncommitted).await?;
    Ok(starts.get(partition).copied().unwrap_or(0))
}

fn decode(
    partition: &TopicPartition,
    from: Offset,
    stored: StoredBatches,
) -> Result<(Vec<DecodedBatch>, Offset), Failure> {
    let unreadable = |error: RecordError| Failure::failed(format!("{partition}: {error}"));
    let mut batches = Vec::new();
    for batch in stored.batches {
        let mut records = Vec::new();
        for record in batch.records().map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            if record.offset >= from {
                records.push(record);
            }
        }
        let compression = batch.header().compression().unwrap_or(Compression::None);
        batches.push(DecodedBatch { compression, records });
    }
    Ok((batches, stored.next))
}
