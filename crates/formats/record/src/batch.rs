//! A batch as a view over bytes.

use crate::crc::crc32c;
use crate::error::BatchError;
use crate::header::{BatchHeader, CRC_START, HEADER_LENGTH};
use bytes::Bytes;

/// A record batch: its raw bytes and parsed header.
///
/// Invariant: `bytes.len() == header.size() >= HEADER_LENGTH` and the magic is 2. The CRC and the
/// records are checked only on request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordBatch {
    header: BatchHeader,
    bytes: Bytes,
}

impl RecordBatch {
    /// Parses the first batch in `bytes`, ignoring what follows it.
    pub fn parse(bytes: &Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        let size = header.size();
        if bytes.len() < size {
            return Err(BatchError::Incomplete { available: bytes.len(), needed: size });
        }
        Ok(Self { header, bytes: bytes.slice(..size) })
    }

    /// The parsed header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// All bytes of the batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Converts the batch into its raw bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Returns the bytes after the batch header: the batch's records, which may be compressed.
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(HEADER_LENGTH..)
    }

    /// Computes the CRC-32C of the batch's bytes.
    pub fn computed_crc(&self) -> u32 {
        crc32c(&self.bytes[CRC_START..])
    }

    /// Compares the stored checksum with the bytes.
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        let computed = self.computed_crc();
        if computed == self.header.crc {
            Ok(())
        } else {
            Err(BatchError::Crc { stored: self.header.crc, computed })
        }
    }
}
