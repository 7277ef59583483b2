//! Removes listed records from batches, for local and for remote segments.
//!
//! A batch that loses all its records keeps its header. Offsets, producer sequences and the bounds
//! of transactions therefore stay as they were, and no index of aborted transactions changes.

use super::batch_retention::{FilterError, empty, write};
use super::record_parser::take_record;
use crate::config::LogConfig;
use crate::index::{Index, IndexEntry};
use crate::segment::Segment;
use bytes::Bytes;
use keld_record::{
    BatchError, BatchHeader, Compression, DECOMPRESSED_BYTES_MAX, RecordBatch, TimestampType,
    stored_batches,
};
use keld_types::{ErasedOffsets, Offset};
use std::sync::Arc;

/// A segment cannot be rewritten.
#[derive(Debug, thiserror::Error)]
pub enum EraseError {
    /// A batch is invalid, or does not match its checksum.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The records of the batch at this offset cannot be read or compressed.
    #[error("the records of the batch at offset {0} cannot be rewritten")]
    Records(Offset),
    /// The last batch is incomplete.
    #[error("the segment ends within a batch")]
    Truncated,
}

/// Rewrites a segment that arrives in pieces, without the listed records.
#[derive(Debug)]
pub struct SegmentEraser {
    offsets: Arc<ErasedOffsets>,
    config: LogConfig,
    built: Segment,
    /// The start of a batch that continues in the next piece.
    rest: Vec<u8>,
    is_changed: bool,
}

/// The size and the indexes of a segment that lost records.
#[derive(Clone, Debug)]
pub struct ErasedSegment {
    /// The new size in bytes.
    pub size: u64,
    /// The largest batch timestamp, or −1 if there is none.
    pub max_timestamp: i64,
    /// The content of the `.index` file.
    pub offset_index: Bytes,
    /// The content of the `.timeindex` file.
    pub time_index: Bytes,
}

impl SegmentEraser {
    /// Starts on the segment at `base_offset`.
    pub fn new(base_offset: Offset, offsets: Arc<ErasedOffsets>) -> Self {
        let built = Segment::empty(base_offset, 0, 0);
        Self { offsets, config: LogConfig::default(), built, rest: Vec::new(), is_changed: false }
    }

    /// Takes the segment's next bytes, and returns the next bytes of the new segment.
    pub fn push(&mut self, piece: &[u8]) -> Result<Vec<u8>, EraseError> {
        self.rest.extend_from_slice(piece);
        let input = Bytes::from(std::mem::take(&mut self.rest));
        let mut batches = stored_batches(input.clone());
        let mut output = Vec::with_capacity(input.len());
        for batch in batches.by_ref() {
            let batch = batch?;
            batch.verify_crc()?;
            let rewritten = self.rewrite(&batch, &mut output)?;
            if rewritten.is_none() {
                output.extend_from_slice(batch.bytes());
            }
            self.is_changed |= rewritten.is_some();
            self.built.push(rewritten.as_ref().unwrap_or(batch.header()), &self.config);
        }

        self.rest = input.slice(batches.consumed()..).to_vec();
        Ok(output)
    }

    /// Ends the segment. Returns `None` if it had no listed record.
    pub fn finish(mut self) -> Result<Option<ErasedSegment>, EraseError> {
        if !self.rest.is_empty() {
            return Err(EraseError::Truncated);
        }
        self.built.index_max_timestamp();
        Ok(self.is_changed.then(|| ErasedSegment {
            size: self.built.size,
            max_timestamp: self.built.max_timestamp.map_or(-1, |max| max.timestamp),
            offset_index: encode_index(&self.built.offsets),
            time_index: encode_index(&self.built.times),
        }))
    }

    fn rewrite(
        &self,
        batch: &RecordBatch,
        output: &mut Vec<u8>,
    ) -> Result<Option<BatchHeader>, EraseError> {
        let header = batch.header();
        if !may_hold_erased(header, &self.offsets) {
            return Ok(None);
        }

        let unreadable = || EraseError::Records(header.base_offset);
        let payload = batch.payload();
        let mut scratch = Vec::new();
        let records = match header.compression().ok_or_else(unreadable)? {
            Compression::None => &payload[..],
            codec => {
                let length = codec.decompress_over(&payload, &mut scratch, DECOMPRESSED_BYTES_MAX);
                scratch.get(..length.map_err(|_| unreadable())?).ok_or_else(unreadable)?
            }
        };
        write_without_erased(header, records, &self.offsets, output).map_err(|_| unreadable())
    }
}

/// Encodes an index that was built in memory.
pub(crate) fn encode_index<E: IndexEntry>(index: &Index<E>) -> Bytes {
    let mut bytes = Vec::new();
    if let Index::Memory(entries) = index {
        bytes.reserve(entries.len() * E::SIZE);
        entries.iter().for_each(|entry| entry.encode(&mut bytes));
    }
    bytes.into()
}

/// Whether the records of a batch must be read. Transaction markers are never erased.
pub(super) fn may_hold_erased(header: &BatchHeader, offsets: &ErasedOffsets) -> bool {
    !header.is_control()
        && header.record_count > 0
        && offsets.overlaps(&(header.base_offset..header.next_offset()))
}

/// Appends the batch without its listed records to `output`, and returns the new header. Appends
/// nothing if the decompressed `records` include no listed one.
pub(super) fn write_without_erased(
    header: &BatchHeader,
    mut records: &[u8],
    offsets: &ErasedOffsets,
    output: &mut Vec<u8>,
) -> Result<Option<BatchHeader>, FilterError> {
    let mut kept = Vec::new();
    let mut new = BatchHeader { record_count: 0, max_timestamp: i64::MIN, ..*header };
    for _ in 0..header.record_count {
        let record = take_record(&mut records)?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        if !offsets.contains(header.partition_leader_epoch, offset) {
            kept.extend_from_slice(record.bytes);
            new.record_count += 1;
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            new.max_timestamp = new.max_timestamp.max(timestamp);
        }
    }
    if !records.is_empty() {
        return Err(FilterError::Records);
    }

    if new.record_count == header.record_count {
        return Ok(None);
    }
    if new.record_count == 0 {
        let (bytes, emptied) = empty(header);
        output.extend_from_slice(&bytes);
        return Ok(Some(emptied));
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        new.max_timestamp = header.max_timestamp;
    }
    write(&mut new, &kept, output)?;
    Ok(Some(new))
}
