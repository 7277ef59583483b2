//! Reads batches into memory for a share fetch.
//!
//! A member receives only the batches with records acquired for it. So the bytes are inspected here
//! instead of being sent directly from the file to the socket.

use crate::common::error_codes::error_code;
use crate::tiering::reader::{Blocked, Deferred, RemoteReader};
use bytes::Bytes;
use keld_log::{AbortedTransaction, CacheMiss, FetchData, LogError};
use keld_record::{BatchHeader, stored_batches};
use keld_replication::{Blocking, ObservedState, Partition, PartitionError, ReadRequest, ServedBy};
use keld_shares::{Batch, BatchPayload};
use keld_types::{ErrorCode, Offset, ProducerId};
use std::io;

/// A record batch read from the log: its offset range, raw bytes and record count.
#[derive(Debug)]
pub(super) struct StoredBatch {
    pub(super) batch: Batch,
    pub(super) bytes: Bytes,
    pub(super) records: usize,
}

/// The result of one log read for a share fetch: the record batches from the requested offset on,
/// and the log's bounds at that time.
#[derive(Debug)]
pub(super) struct ReadBatches {
    pub(super) batches: Vec<StoredBatch>,
    /// The position up to which the partition was readable during this read. A share fetch that
    /// then waits for new records waits for the partition to advance beyond it.
    pub(super) seen: ObservedState,
    pub(super) log_start: Offset,
}

/// The reason why a log read for a share fetch returned no batches.
#[derive(Debug)]
pub(super) enum ReadError {
    /// The read would have to wait for the disk, because this file range is not in the page cache.
    Cold(CacheMiss),
    /// The records are in remote storage, and not in the cache.
    Remote(Deferred),
    /// The requested offset is outside the log, whose offsets range from `start` to `end`.
    OutOfRange {
        start: Offset,
        end: Offset,
    },
    Refused(ErrorCode),
}

/// Reads record batches from a partition's log for a share fetch. Fails instead of waiting for the
/// disk or for remote storage.
pub(super) fn read(
    partition: &Partition,
    remote: Option<&RemoteReader>,
    request: &ReadRequest,
) -> Result<ReadBatches, ReadError> {
    let read = match (partition.read(request, Blocking::Refused), remote) {
        (Err(PartitionError::Log(LogError::Remote { .. })), Some(reader)) => {
            match reader.read(partition, request, ServedBy::Leader) {
                Ok(read) => Ok(read),
                Err(Blocked::Refused(error)) => Err(error),
                Err(Blocked::Deferred(deferred)) => return Err(ReadError::Remote(deferred)),
            }
        }
        (read, _) => read,
    };
    let read = read.map_err(|error| match error {
        PartitionError::Log(LogError::Cold { spot, .. }) => ReadError::Cold(spot),
        PartitionError::Log(LogError::OffsetOutOfRange { start, end, .. }) => {
            ReadError::OutOfRange { start, end }
        }
        error => {
            let partition = partition.topic_partition();
            tracing::debug!(%partition, %error, "share fetch refused");
            ReadError::Refused(error_code(&error))
        }
    })?;
    let (seen, log_start) = (read.seen, read.offsets.log_start);
    let Some(data) = read.data.filter(|data| data.length > 0) else {
        return Ok(ReadBatches { batches: Vec::new(), seen, log_start });
    };
    let aborted = data.aborted_transactions.clone().unwrap_or_default();
    let mut aborting = AbortedFilter::new(aborted);
    let mut batches = Vec::new();
    for batch in stored_batches(bytes_of(&data)?) {
        let batch = batch.map_err(|error| {
            partition.report_damage(request.offset);
            let partition = partition.topic_partition();
            tracing::error!(%partition, offset = %request.offset, %error, "cannot read a batch");
            ReadError::Refused(ErrorCode::CORRUPT_MESSAGE)
        })?;
        let header = *batch.header();
        let holds = if aborting.has(&header) || header.is_control() {
            BatchPayload::Nothing
        } else {
            BatchPayload::Records
        };
        batches.push(StoredBatch {
            batch: Batch { first: header.base_offset, last: header.last_offset(), holds },
            bytes: batch.into_bytes(),
            records: usize::try_from(header.record_count).unwrap_or(0),
        });
    }
    Ok(ReadBatches { batches, seen, log_start })
}

fn bytes_of(data: &FetchData) -> Result<Bytes, ReadError> {
    if let Some(bytes) = &data.bytes {
        return Ok(bytes.clone());
    }
    let mut bytes = vec![0; data.length];
    let mut filled = 0;
    for range in &data.ranges {
        let slot = bytes.get_mut(filled..filled + range.length).unwrap_or_default();
        match range.file.read_at_now(slot, range.position) {
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let (position, length) = (range.position, range.length);
                return Err(ReadError::Cold(CacheMiss {
                    file: range.file.clone(),
                    position,
                    length,
                }));
            }
            // The log has already recorded the I/O error.
            Err(_) => return Err(ReadError::Refused(ErrorCode::KAFKA_STORAGE_ERROR)),
        }
    }
    bytes.truncate(filled);
    Ok(bytes.into())
}

/// Tracks the producers with an aborted transaction at the read position.
struct AbortedFilter {
    /// The aborted transactions that the read has not reached yet, sorted by first offset,
    /// descending.
    to_come: Vec<AbortedTransaction>,
    producers: Vec<ProducerId>,
}

impl AbortedFilter {
    fn new(mut transactions: Vec<AbortedTransaction>) -> Self {
        transactions.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { to_come: transactions, producers: Vec::new() }
    }

    /// Whether a record batch belongs to an aborted transaction. Must be called for the batches in
    /// offset order.
    fn has(&mut self, header: &BatchHeader) -> bool {
        while let Some(next) = self.to_come.pop_if(|it| it.first_offset <= header.last_offset()) {
            self.producers.push(next.producer_id);
        }
        let place = self.producers.iter().position(|producer| *producer == header.producer_id);
        match place {
            // The end of the transaction.
            Some(place) if header.is_control() => {
                self.producers.swap_remove(place);
                true
            }
            found => found.is_some() && header.is_transactional(),
        }
    }
}
