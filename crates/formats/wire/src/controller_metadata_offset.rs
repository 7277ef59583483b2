//! Keld's extension of the Envelope response: the metadata offset at which the controller answered.
//!
//! The forwarding broker waits for that offset before it responds, so that a client sees its own
//! change on that broker. Apache Kafka neither sends nor reads the field.

use crate::messages::EnvelopeResponse;
use bytes::Bytes;
use keld_types::Offset;

/// The number of the tagged field that carries the controller's applied metadata offset in an
/// Envelope response. It is one above the tag of the audit report extension.
const TAG: u32 = 10_001;

impl EnvelopeResponse {
    /// Attaches the offset of the metadata that the controller had applied when it answered.
    pub fn set_applied_offset(&mut self, offset: Offset) {
        self.unknown_tagged_fields.insert(TAG, Bytes::copy_from_slice(&offset.get().to_be_bytes()));
    }

    /// The offset of the metadata that the controller had applied when it answered, if it sent one.
    pub fn applied_offset(&self) -> Option<Offset> {
        let bytes = <[u8; 8]>::try_from(&self.unknown_tagged_fields.get(TAG)?[..]).ok()?;
        Some(Offset::new(i64::from_be_bytes(bytes)))
    }
}
