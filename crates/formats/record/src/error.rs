//! Errors from parsing batches and records.

use crate::compression::{Compression, OutputBound};

/// A batch's framing or checksum is invalid, so the following bytes cannot be trusted. Maps to
/// CORRUPT_MESSAGE.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BatchError {
    /// The input ends in the middle of a record batch.
    #[error("record batch is cut off: {available} bytes of {needed}")]
    Incomplete {
        /// The number of bytes of the truncated batch that are present.
        available: usize,
        /// The number of bytes required to parse the truncated record batch.
        needed: usize,
    },
    /// The batch's length field is below the minimum of every message format version (magic).
    #[error("Record size {size} is less than the minimum record overhead ({minimum})")]
    SizeTooSmall {
        /// The value of the batch's length field.
        size: i32,
        /// The smallest valid value of a batch's length field.
        minimum: i32,
    },
    /// The batch's length field is too small for the header of a magic 2 batch.
    #[error(
        "Record batch is corrupt (the size {size} is smaller than the minimum allowed overhead {minimum})"
    )]
    SizeBelowHeader {
        /// Size of the batch by its length field.
        size: i64,
        /// The size of a batch header in bytes, which is the minimum size of a batch.
        minimum: usize,
    },
    /// An unknown magic byte.
    #[error("Invalid magic found in record: {magic}")]
    InvalidMagic {
        /// The magic byte.
        magic: i8,
    },
    /// A legacy message (magic 0 or 1) where only magic 2 is accepted.
    #[error("record batch has the old magic {magic}, only 2 is supported")]
    OldMagic {
        /// The magic byte.
        magic: i8,
    },
    /// The content of a legacy message (magic 0 or 1) is malformed.
    #[error("a message of the old format {magic} cannot be read: {reason}")]
    OldRecords {
        /// The magic byte.
        magic: i8,
        /// Why the message is malformed.
        reason: String,
    },
    /// The CRC stored in the batch header does not match the batch's bytes.
    #[error("Record is corrupt (stored crc = {stored}, computed crc = {computed})")]
    Crc {
        /// The CRC stored in the record batch's header.
        stored: u32,
        /// The CRC computed from the batch's bytes.
        computed: u32,
    },
}

/// A batch has valid framing, but its records cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// The codec ID is one of the unassigned values 5 to 7.
    #[error("Unknown compression type id: {id}")]
    UnknownCompression {
        /// The codec ID in the attributes.
        id: u8,
    },
    /// Decompression failed.
    #[error("Failed to decompress record stream: {codec}: {reason}")]
    Decompress {
        /// The compression codec that failed.
        codec: Compression,
        /// The codec's error message.
        reason: String,
    },
    /// The decompressed records exceed the size limit.
    #[error("the records decompress to more than {bytes_max} bytes")]
    TooLarge {
        /// The limit on a batch's decompressed size, in bytes.
        bytes_max: u64,
    },
    /// The record count in the header is negative.
    #[error("Found invalid record count {count} in magic v2 batch")]
    InvalidCount {
        /// The negative record count in the batch header.
        count: i32,
    },
    /// Bytes remain after the number of records that the batch header declares.
    #[error("Incorrect declared batch size, records still remaining in file")]
    BytesLeft,
    /// The batch ends before the number of records that its header declares.
    #[error("Incorrect declared batch size, premature EOF reached")]
    Truncated,
    /// A record's length disagrees with its content.
    #[error(
        "Invalid record size: expected to read {expected} bytes in record payload, but instead read {read}"
    )]
    Size {
        /// The record's length field.
        expected: i64,
        /// The bytes that the record's fields occupy.
        read: i64,
    },
    /// A record's length exceeds the remaining bytes.
    #[error(
        "Invalid record size: expected {expected} bytes in record payload, but instead the buffer has only {available} remaining bytes."
    )]
    SizeBeyondEnd {
        /// The record's length field.
        expected: i64,
        /// The number of bytes left in the batch.
        available: usize,
    },
    /// A record declares a negative or impossibly large number of headers.
    #[error("Found invalid number of record headers {count}")]
    HeaderCount {
        /// The invalid number of headers that the record declares.
        count: i32,
    },
    /// A record header has a negative key length, although header keys cannot be null.
    #[error("Invalid negative header key size {size}")]
    HeaderKeySize {
        /// The negative key length that the record header declares.
        size: i32,
    },
    /// A varint is too long, or a field extends beyond its record.
    #[error("Found invalid record structure")]
    Structure,
}

impl RecordError {
    /// Converts a codec error, mapping an exceeded output limit to `TooLarge`.
    pub(crate) fn from_codec(codec: Compression, error: &std::io::Error) -> Self {
        let breach = error.get_ref().and_then(|inner| inner.downcast_ref::<OutputBound>());
        match breach {
            Some(bound) => Self::TooLarge { bytes_max: bound.bytes_max },
            None => Self::Decompress { codec, reason: error.to_string() },
        }
    }
}
