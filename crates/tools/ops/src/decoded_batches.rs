//! Reads a partition's records at an isolation level, one fetch at a time, without a consumer.

use keld_client::{Admin, SharedLog};
use keld_record::{Compression, Record, RecordError};
use keld_types::{IsolationLevel, Offset, TopicPartition};

use crate::command_error::Failure;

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
    let stored = log.stored_batches_for(from, isolation).await?;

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
