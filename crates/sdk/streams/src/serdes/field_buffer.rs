//! Allocates the keys and values of output records from shared chunks.
//!
//! The producer copies a record at once, so one chunk is reused. An allocation for each key and
//! value costs more than the serialization of a small record.

use bytes::{Bytes, BytesMut};

/// The size of a chunk. Each task keeps one.
const CHUNK_BYTES: usize = 8 * 1024;

/// Larger fields get their own allocation, so that a chunk never grows.
const SHARED_BYTES_MAX: usize = 1024;

/// The unused rest of the current chunk.
#[derive(Debug, Default)]
pub(crate) struct FieldBuffer(BytesMut);

impl FieldBuffer {
    /// Returns a copy of `field`, which keeps its whole chunk alive.
    #[inline]
    pub(crate) fn copy(&mut self, field: &[u8]) -> Bytes {
        if field.len() > SHARED_BYTES_MAX {
            return Bytes::copy_from_slice(field);
        }
        if self.0.capacity() < field.len() {
            self.0.reserve(CHUNK_BYTES);
        }

        self.0.extend_from_slice(field);
        self.0.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_stay_intact_while_later_chunks_are_filled() {
        let mut buffer = FieldBuffer::default();
        let fields: Vec<Vec<u8>> =
            (0..=255).map(|byte| vec![byte; 5 * usize::from(byte)]).collect();

        let copies: Vec<Bytes> = fields.iter().map(|field| buffer.copy(field)).collect();
        assert_eq!(copies, fields);
        assert!(buffer.0.capacity() <= CHUNK_BYTES);
    }
}
