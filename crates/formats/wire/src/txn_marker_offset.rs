//! Keld's extension to WriteTxnMarkers: the response reports the offset of each marker, which lets a
//! restore keep transactions whole. The offset is an int64 in a tagged field of the partition's
//! result, which other implementations ignore.

use crate::messages::write_txn_markers_response::WritableTxnMarkerPartitionResult;
use bytes::Bytes;
use keld_types::Offset;

/// The number of the tagged field that carries a transaction marker's offset. It is far above
/// Kafka's own tags, which count up from 0.
const TAG: u32 = 27_500;

impl WritableTxnMarkerPartitionResult {
    /// Adds to this WriteTxnMarkers result the offset at which the transaction marker was written.
    pub fn set_marker_offset(&mut self, offset: Offset) {
        self.unknown_tagged_fields.insert(TAG, Bytes::copy_from_slice(&offset.get().to_be_bytes()));
    }

    /// Returns the offset at which the transaction marker was written, if the broker reported it.
    pub fn marker_offset(&self) -> Option<Offset> {
        let bytes = self.unknown_tagged_fields.get(TAG)?[..].try_into().ok()?;
        Some(Offset::new(i64::from_be_bytes(bytes)))
    }
}
