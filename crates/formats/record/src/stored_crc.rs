//! The checksum of a batch of any format, as logs have stored it.

use crate::crc::{crc32, crc32c};
use crate::header::{CRC_START, MAGIC, MAGIC_POSITION};
use crate::old::OLD_CRC_START;
use crc_fast::{CrcAlgorithm, Digest};

/// The checksum of a whole batch as a log has stored it, of any magic.
pub fn stored_crc(batch: &[u8]) -> u32 {
    if is_old(batch) {
        crc32(batch.get(OLD_CRC_START..).unwrap_or_default())
    } else {
        crc32c(batch.get(CRC_START..).unwrap_or_default())
    }
}

/// The same of a batch that comes in pieces.
#[derive(Debug)]
pub struct StoredCrc(Digest);

impl StoredCrc {
    /// Takes the first piece, which has at least the bytes that no checksum covers.
    pub fn of(head: &[u8]) -> Self {
        let (algorithm, start) = if is_old(head) {
            (CrcAlgorithm::Crc32IsoHdlc, OLD_CRC_START)
        } else {
            (CrcAlgorithm::Crc32Iscsi, CRC_START)
        };
        let mut crc = Self(Digest::new(algorithm));
        crc.update(head.get(start..).unwrap_or_default());
        crc
    }

    /// Takes the next piece.
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// The checksum of all pieces.
    pub fn finish(self) -> u32 {
        // A 32-bit algorithm: the upper half is zero.
        (self.0.finalize() & u64::from(u32::MAX)) as u32
    }
}

fn is_old(batch: &[u8]) -> bool {
    batch.get(MAGIC_POSITION).is_some_and(|magic| i8::from_be_bytes([*magic]) < MAGIC)
}
