//! Keld's extension to Produce: a conditional append at an expected offset.
//!
//! A producer that acts on a log's content sends the offset up to which it has read. If another
//! producer has appended since, the batch is rejected with OFFSET_OUT_OF_RANGE. The offset is an
//! int64 in a tagged field of the partition data. Other brokers ignore it and append
//! unconditionally, which the response's base offset reveals.

use crate::messages::produce_request::PartitionProduceData;
use bytes::Bytes;
use keld_types::Offset;

/// The number of the tagged field that carries a produced batch's expected offset. It is far above
/// Kafka's own tags, which count up from 0.
const TAG: u32 = 27_500;

impl PartitionProduceData {
    /// Makes the broker append the batch only if it would get this base offset. Requires Produce
    /// version 9 or later.
    #[must_use]
    pub fn with_expected_offset(mut self, offset: Offset) -> Self {
        let value = Bytes::copy_from_slice(&offset.get().to_be_bytes());
        self.unknown_tagged_fields.insert(TAG, value);
        self
    }

    /// Returns the base offset that the producer requires for this batch, if it set one. A
    /// malformed value yields `Offset::NONE`, which never equals a log's end offset.
    pub fn expected_offset(&self) -> Option<Offset> {
        let value = self.unknown_tagged_fields.get(TAG)?;
        Some(
            value[..]
                .try_into()
                .map_or(Offset::NONE, |bytes| Offset::new(i64::from_be_bytes(bytes))),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_offset_round_trips() {
        let data = PartitionProduceData::default();
        assert_eq!(data.expected_offset(), None);
        let mut data = data.with_expected_offset(Offset::new(7));
        assert_eq!(data.expected_offset(), Some(Offset::new(7)));
        data.unknown_tagged_fields.insert(TAG, Bytes::from_static(b"short"));
        assert_eq!(data.expected_offset(), Some(Offset::NONE));
    }
}
