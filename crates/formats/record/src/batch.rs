//! A batch as a view over bytes.

use crate::crc::crc32c;
use crate::error::BatchError;
use crate::header::{BatchHeader, CRC_START, HEADER_LENGTH};
use bytes::Bytes;

/// One batch: exactly its bytes, and its header parsed.
///
/// Invariant: `bytes.len() == header.size() >= HEADER_LENGTH` and the magic is 2. The CRC and the
/// records are not checked until asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordBatch {
    header: BatchHeader,
    bytes: Bytes,
}

impl RecordBatch {
    /// Takes the first batch of `bytes`; what follows is left out.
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

    /// All bytes of the batch, without keeping the view.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The bytes after the header: records, compressed or not.
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(HEADER_LENGTH..)
    }

    /// The checksum of the bytes as they are.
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
