//! Cutting bytes into batches.

use crate::batch::RecordBatch;
use crate::error::BatchError;
use crate::old::batch_of_old;
use bytes::Bytes;

/// Cuts `bytes` into batches. A batch cut off at the end ends the iteration silently, as a Fetch
/// response may end with one; anything else wrong is one error, then the end.
pub fn batches(bytes: Bytes) -> Batches {
    Batches { rest: bytes, consumed: 0, failed: false, takes_old: false }
}

/// Cuts what a log has stored into batches; messages of old formats come as batches of magic 2 that
/// have the same records. Otherwise as [`batches`].
pub fn stored_batches(bytes: Bytes) -> Batches {
    Batches { takes_old: true, ..batches(bytes) }
}

/// See [`batches`].
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
    consumed: usize,
    failed: bool,
    /// Messages of old formats are made batches, not refused.
    takes_old: bool,
}

impl Batches {
    /// The next batch, and how many bytes it took.
    fn parse_next(&self) -> Result<(RecordBatch, usize), BatchError> {
        match RecordBatch::parse(&self.rest) {
            Err(BatchError::OldMagic { .. }) if self.takes_old => batch_of_old(&self.rest, false),
            parsed => parsed.map(|batch| {
                let size = batch.bytes().len();
                (batch, size)
            }),
        }
    }

    /// How many bytes the batches so far took: the position of the first byte that is no whole
    /// batch once the iteration has ended.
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
