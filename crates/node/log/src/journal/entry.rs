//! A journal entry: the description of one byte range of a segment file.
//!
//! | bytes | field (big-endian) |
//! |---|---|
//! | 8 | lease ID |
//! | 8 | base offset of the segment |
//! | 8 | position of the range in the segment file |
//! | 8 | offset after the range's last record |
//! | 4 | length of the range |
//! | 4 | CRC-32C of the range |

use super::lease::LeaseId;
use bytes::{Buf, BufMut};
use keld_types::Offset;

/// The size of an encoded journal entry in bytes.
pub(super) const ENTRY_BYTES: usize = 40;

/// An entry of a write-ahead journal record. It locates the whole record batches that were copied
/// into the journal: their segment, file position and length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) lease: LeaseId,
    pub(crate) base: Offset,
    pub(crate) position: u64,
    pub(crate) end: Offset,
    pub(crate) length: u32,
    /// The CRC-32C of the segment bytes that this journal entry describes. It is computed when the
    /// entry is added to a journal record.
    pub(crate) crc: u32,
}

impl Entry {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.lease.0);
        out.put_i64(self.base.get());
        out.put_u64(self.position);
        out.put_i64(self.end.get());
        out.put_u32(self.length);
        out.put_u32(self.crc);
    }

    /// Decodes `table`, the fixed-size entries of a journal record. Each entry describes one byte
    /// range of a segment file.
    pub(super) fn decode_all(table: &[u8]) -> impl Iterator<Item = Self> {
        table.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| &entry[..]).map(|mut bytes| Self {
            lease: LeaseId(bytes.get_u64()),
            base: Offset::new(bytes.get_i64()),
            position: bytes.get_u64(),
            end: Offset::new(bytes.get_i64()),
            length: bytes.get_u32(),
            crc: bytes.get_u32(),
        })
    }
}
