//! Keld's own addition to Produce: a batch that may be appended at one offset only.
//!
//! A writer that decides by what a log holds names the offset up to which it has read. If anybody
//! else has written since, the batch is refused with OFFSET_OUT_OF_RANGE and nothing is written. The
//! offset is an int64 in a tagged field of the partition's data, which brokers that do not know it
//! ignore: they append anywhere, and the answer's base offset shows it.

use crate::messages::produce_request::PartitionProduceData;
use bytes::Bytes;
use keld_types::Offset;

/// Far from the tags that Kafka gives out from 0 up.
const TAG: u32 = 27_500;

impl PartitionProduceData {
    /// Makes the broker append the batch at this offset or not at all; from version 9.
    #[must_use]
    pub fn with_expected_offset(mut self, offset: Offset) -> Self {
        let value = Bytes::copy_from_slice(&offset.get().to_be_bytes());
        self.unknown_tagged_fields.insert(TAG, value);
        self
    }

    /// The only offset at which the batch may be appended, if the writer named one. A value that is
    /// no offset is one that no log ends at.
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
    fn the_offset_is_read_as_it_was_written() {
        let data = PartitionProduceData::default();
        assert_eq!(data.expected_offset(), None);
        let mut data = data.with_expected_offset(Offset::new(7));
        assert_eq!(data.expected_offset(), Some(Offset::new(7)));
        data.unknown_tagged_fields.insert(TAG, Bytes::from_static(b"short"));
        assert_eq!(data.expected_offset(), Some(Offset::NONE));
    }
}
