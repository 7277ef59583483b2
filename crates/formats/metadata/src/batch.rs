//! Encodes and decodes record batches of metadata records.

use crate::record::{RecordFrameError, VersionedRecord};
use bytes::Bytes;
use keld_record::{
    BatchBuilder, BatchError, BuildError, Compression, ControlRecord, ControlRecordError,
    RecordBatch, RecordError,
};
use keld_types::{LeaderEpoch, Offset};
use keld_wire::EncodeError;

/// The decoded contents of a metadata log batch.
#[derive(Clone, PartialEq, Debug)]
pub enum BatchContent {
    /// Metadata records.
    Data(Vec<VersionedRecord>),
    /// Raft control records.
    Control(Vec<ControlRecord>),
}

/// A metadata batch could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum BatchReadError {
    /// The batch is corrupt.
    #[error("metadata batch at offset {offset}: {source}")]
    Batch {
        /// The batch's base offset.
        offset: Offset,
        /// The underlying error.
        source: BatchError,
    },
    /// A record in the batch is corrupt.
    #[error("metadata batch at offset {offset}: {source}")]
    Record {
        /// The batch's base offset.
        offset: Offset,
        /// The underlying error.
        source: RecordError,
    },
    /// A metadata record cannot be decoded.
    #[error("metadata record at offset {offset}: {source}")]
    Frame {
        /// The record's offset.
        offset: Offset,
        /// The underlying error.
        source: RecordFrameError,
    },
    /// A control record cannot be decoded.
    #[error("control record at offset {offset}: {source}")]
    Control {
        /// The record's offset.
        offset: Offset,
        /// The underlying error.
        source: ControlRecordError,
    },
}

/// Verifies a batch's checksum and decodes its records.
pub fn read_batch(batch: &RecordBatch) -> Result<BatchContent, BatchReadError> {
    let offset = batch.header().base_offset;
    batch.verify_crc().map_err(|source| BatchReadError::Batch { offset, source })?;
    let is_control = batch.header().attributes.is_control();
    let records = batch.records().map_err(|source| BatchReadError::Record { offset, source })?;
    let (mut data, mut control) = (Vec::new(), Vec::new());
    for record in records {
        let record = record.map_err(|source| BatchReadError::Record { offset, source })?;
        let at = record.offset;
        if is_control {
            let record = ControlRecord::from_record(&record)
                .map_err(|source| BatchReadError::Control { offset: at, source })?;
            control.push(record);
        } else {
            let value = record.value.unwrap_or_default();
            let record = VersionedRecord::decode(&value)
                .map_err(|source| BatchReadError::Frame { offset: at, source })?;
            data.push(record);
        }
    }
    Ok(if is_control { BatchContent::Control(control) } else { BatchContent::Data(data) })
}

/// Metadata records could not be encoded.
#[derive(Debug, thiserror::Error)]
pub enum BatchWriteError {
    /// A record cannot be represented in its schema version.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The batch cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// The base offset, epoch and timestamp to give a new batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchPosition {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// The leader epoch of the KRaft quorum, to be written in the batch header.
    pub epoch: LeaderEpoch,
    /// The batch's timestamp in Unix milliseconds.
    pub timestamp_ms: i64,
}

/// Encodes the metadata `records` as consecutive record batches, starting at the log position
/// `place`. Each batch has at most about `bytes_max` bytes, unless a single record is larger.
pub fn data_batches(
    records: &[VersionedRecord],
    place: BatchPosition,
    bytes_max: usize,
) -> Result<Vec<Bytes>, BatchWriteError> {
    let mut batches = Vec::new();
    let mut offset = place.base_offset;
    let start =
        |offset| BatchBuilder::new(Compression::None).base_offset(offset).leader_epoch(place.epoch);
    let mut builder = start(offset);
    for record in records {
        let value = record.encode()?;
        if !builder.is_empty() && builder.size() + value.len() > bytes_max {
            batches.push(std::mem::replace(&mut builder, start(offset)).finish()?);
        }
        builder.append(place.timestamp_ms, None, Some(&value), &[])?;
        offset = offset.next();
    }
    if !builder.is_empty() {
        batches.push(builder.finish()?);
    }
    Ok(batches)
}

/// Encodes control records as one batch.
pub fn control_batch(
    records: &[ControlRecord],
    place: BatchPosition,
) -> Result<Bytes, BatchWriteError> {
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(place.base_offset)
        .leader_epoch(place.epoch)
        .control(true);
    for record in records {
        builder.append_control(place.timestamp_ms, record)?;
    }
    Ok(builder.finish()?)
}
