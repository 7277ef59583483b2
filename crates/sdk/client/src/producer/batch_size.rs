//! Chooses the size at which a batch is full.
//!
//! ```text
//! starting   `BULK_AFTER_BYTES` of records are acknowledged -> bulk
//! any        a broker rejects a batch for good              -> fixed
//! ```

use super::ProducerConfig;
use keld_types::RequiredAcks;

/// The acknowledged bytes after which batches grow. Less input keeps small batches, which spread
/// over more partitions and fail with fewer records.
const BULK_AFTER_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct BatchSize {
    base_bytes: usize,
    bulk_bytes: usize,
    written_bytes: usize,
    is_fixed: bool,
}

impl BatchSize {
    pub(super) fn new(config: &ProducerConfig) -> Self {
        // Without acks, a batch above the topic's `max.message.bytes` would be lost silently.
        let wanted = config.bulk_batch_bytes.filter(|_| config.acks != RequiredAcks::None);
        let bulk_bytes = wanted.unwrap_or(0).min(config.request_bytes_max).max(config.batch_bytes);
        Self { base_bytes: config.batch_bytes, bulk_bytes, written_bytes: 0, is_fixed: false }
    }

    /// The current size of a full batch.
    pub(super) fn bytes(&self) -> usize {
        if self.has_grown() && !self.is_fixed { self.bulk_bytes } else { self.base_bytes }
    }

    /// Whether any batch may be larger than `batch.size` asks for.
    pub(super) fn has_grown(&self) -> bool {
        self.bulk_bytes > self.base_bytes && self.written_bytes >= BULK_AFTER_BYTES
    }

    pub(super) fn note_written(&mut self, bytes: usize) {
        if !self.is_fixed {
            self.written_bytes = self.written_bytes.saturating_add(bytes);
        }
    }

    /// Returns to `batch.size` for good.
    pub(super) fn note_rejected(&mut self) {
        self.is_fixed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_grow_only_while_brokers_acknowledge_them() {
        let bulk = ProducerConfig { bulk_batch_bytes: Some(100_000), ..ProducerConfig::default() };
        let mut size = BatchSize::new(&bulk);
        size.note_written(BULK_AFTER_BYTES - 1);
        assert_eq!(size.bytes(), 16_384);
        size.note_written(1);
        assert_eq!(size.bytes(), 100_000);
        size.note_rejected();
        size.note_written(BULK_AFTER_BYTES);
        assert_eq!(size.bytes(), 16_384);

        for (config, expected) in [
            (ProducerConfig::default(), 16_384),
            (ProducerConfig { acks: RequiredAcks::None, ..bulk.clone() }, 16_384),
            (ProducerConfig { request_bytes_max: 50_000, ..bulk }, 50_000),
        ] {
            let mut size = BatchSize::new(&config);
            size.note_written(BULK_AFTER_BYTES);
            assert_eq!(size.bytes(), expected);
        }
    }
}
