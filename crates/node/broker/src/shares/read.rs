//! Reads batches into memory for a share fetch.
//!
//! A member receives only the batches with records acquired for it. So the bytes are inspected here
//! instead of being sent directly from the file to the socket.

use crate::refusal::error_code;
use bytes::Bytes;
use keld_log::{AbortedTransaction, ColdSpot, FetchData, LogError};
use keld_record::{BatchHeader, stored_batches};
use keld_replication::{Partition, PartitionError, ReadRequest, Seen, Waiting};
use keld_shares::{Batch, Holds};
use keld_types::{ErrorCode, Offset, ProducerId};
use std::io;

/// A batch and its bytes.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) batch: Batch,
    pub(super) bytes: Bytes,
    pub(super) records: usize,
}

/// The batches read from an offset on.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) batches: Vec<Stored>,
    /// The readable range at the time of the read, for registering a waiter.
    pub(super) seen: Seen,
    pub(super) log_start: Offset,
}

/// Why nothing was read.
#[derive(Debug)]
pub(super) enum NotRead {
    /// The range is not in the page cache.
    Cold(ColdSpot),
    /// The offset is outside the log.
    OutOfRange {
        start: Offset,
        end: Offset,
    },
    Refused(ErrorCode),
}

/// Reads without waiting for the disk.
pub(super) fn read(partition: &Partition, request: &ReadRequest) -> Result<Found, NotRead> {
    let read = partition.read(request, Waiting::Refused).map_err(|error| match error {
        PartitionError::Log(LogError::Cold { spot, .. }) => NotRead::Cold(spot),
        PartitionError::Log(LogError::OffsetOutOfRange { start, end, .. }) => {
            NotRead::OutOfRange { start, end }
        }
        error => {
            let partition = partition.topic_partition();
            tracing::debug!(%partition, %error, "share fetch refused");
            NotRead::Refused(error_code(&error))
        }
    })?;
    let (seen, log_start) = (read.seen, read.offsets.log_start);
    let Some(data) = read.data.filter(|data| data.length > 0) else {
        return Ok(Found { batches: Vec::new(), seen, log_start });
    };
    let aborted = data.aborted_transactions.clone().unwrap_or_default();
    let mut aborting = Aborting::new(aborted);
    let mut batches = Vec::new();
    for batch in stored_batches(bytes_of(&data)?) {
        let batch = batch.map_err(|error| {
            let partition = partition.topic_partition();
            tracing::error!(%partition, offset = %request.offset, %error, "a batch cannot be read");
            NotRead::Refused(ErrorCode::CORRUPT_MESSAGE)
        })?;
        let header = *batch.header();
        let holds = if aborting.has(&header) || header.is_control() {
            Holds::Nothing
        } else {
            Holds::Records
        };
        batches.push(Stored {
            batch: Batch { first: header.base_offset, last: header.last_offset(), holds },
            bytes: batch.into_bytes(),
            records: usize::try_from(header.record_count).unwrap_or(0),
        });
    }
    Ok(Found { batches, seen, log_start })
}

fn bytes_of(data: &FetchData) -> Result<Bytes, NotRead> {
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
                return Err(NotRead::Cold(ColdSpot { file: range.file.clone(), position, length }));
            }
            // The log has already recorded the I/O error.
            Err(_) => return Err(NotRead::Refused(ErrorCode::KAFKA_STORAGE_ERROR)),
        }
    }
    bytes.truncate(filled);
    Ok(bytes.into())
}

/// Tracks the producers with an aborted transaction at the read position.
struct Aborting {
    /// Sorted by first offset, descending.
    to_come: Vec<AbortedTransaction>,
    producers: Vec<ProducerId>,
}

impl Aborting {
    fn new(mut transactions: Vec<AbortedTransaction>) -> Self {
        transactions.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { to_come: transactions, producers: Vec::new() }
    }

    /// Whether a batch belongs to an aborted transaction. Batches must be passed in order.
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
