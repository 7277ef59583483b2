//! Checksums of stored batches in any message format.

use crate::crc::{crc32, crc32c};
use crate::header::{CRC_START, MAGIC, MAGIC_POSITION};
use crate::legacy_messages::LEGACY_CRC_START;
use crc_fast::{CrcAlgorithm, Digest};

/// Computes the checksum of a complete stored batch or legacy message.
pub fn stored_crc(batch: &[u8]) -> u32 {
    if is_legacy(batch) {
        crc32(batch.get(LEGACY_CRC_START..).unwrap_or_default())
    } else {
        crc32c(batch.get(CRC_START..).unwrap_or_default())
    }
}

/// An incremental version of [`stored_crc`].
#[derive(Debug)]
pub struct StoredCrc(Digest);

impl StoredCrc {
    /// Starts an incremental checksum with the first chunk of a stored batch. `head` must include
    /// all leading header bytes that the checksum does not cover.
    pub fn of(head: &[u8]) -> Self {
        let (algorithm, start) = if is_legacy(head) {
            (CrcAlgorithm::Crc32IsoHdlc, LEGACY_CRC_START)
        } else {
            (CrcAlgorithm::Crc32Iscsi, CRC_START)
        };
        let mut crc = Self(Digest::new(algorithm));
        crc.update(head.get(start..).unwrap_or_default());
        crc
    }

    /// Adds the next chunk of the batch to the checksum.
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// Returns the checksum of all chunks.
    pub fn finish(self) -> u32 {
        // A 32-bit algorithm: the upper half is zero.
        (self.0.finalize() & u64::from(u32::MAX)) as u32
    }
}

fn is_legacy(batch: &[u8]) -> bool {
    batch.get(MAGIC_POSITION).is_some_and(|magic| i8::from_be_bytes([*magic]) < MAGIC)
}
