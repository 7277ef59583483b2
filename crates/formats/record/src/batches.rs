//! Splits a byte buffer into record batches.

use crate::batch::RecordBatch;
use crate::error::BatchError;
use crate::legacy_messages::convert_legacy;
use bytes::Bytes;

/// Iterates over the batches in `bytes`. A truncated last batch ends the iteration without an
/// error, because a Fetch response may end with one. Any other problem yields one error and then
/// ends.
pub fn batches(bytes: Bytes) -> Batches {
    Batches { rest: bytes, consumed: 0, failed: false, accepts_legacy: false }
}

/// Like [`batches`], but also accepts legacy messages (magic 0 and 1) and converts them to magic 2
/// batches. Use it for data read from a log.
pub fn stored_batches(bytes: Bytes) -> Batches {
    Batches { accepts_legacy: true, ..batches(bytes) }
}

/// An iterator over record batches, created by [`batches`] or [`stored_batches`].
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
    consumed: usize,
    failed: bool,
    /// Whether legacy messages are converted instead of rejected.
    accepts_legacy: bool,
}

impl Batches {
    /// Parses the next batch, and returns it with the number of input bytes that it occupied.
    fn parse_next(&self) -> Result<(RecordBatch, usize), BatchError> {
        match RecordBatch::parse(&self.rest) {
            Err(BatchError::OldMagic { .. }) if self.accepts_legacy => {
                convert_legacy(&self.rest, false)
            }
            parsed => parsed.map(|batch| {
                let size = batch.bytes().len();
                (batch, size)
            }),
        }
    }

    /// The bytes consumed by the batches returned so far. After the iteration, this is the position
    /// of the first byte that is not part of a complete batch.
    pub fn consumed(&self) -> usize {
        self.consumed
    }
}

impl Iterator for Batches {
    type Item = Result<RecordBatch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.rest.is_empty() {
            return None;
        }
        match self.parse_next() {
            Ok((batch, size)) => {
                self.rest = self.rest.slice(size..);
                self.consumed += size;
                Some(Ok(batch))
            }
            Err(BatchError::Incomplete { .. }) => {
                self.failed = true;
                None
            }
            Err(error) => {
                self.failed = true;
                Some(Err(error))
            }
        }
    }
}
