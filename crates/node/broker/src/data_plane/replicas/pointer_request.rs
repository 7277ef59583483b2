//! The tagged field of Fetch with which a follower of object partitions asks for pointers to rounds
//! instead of records (`docs/design/object-topics.md`). It has one byte.

use bytes::Bytes;
use keld_wire::TaggedFields;

const TAG: u32 = 10_013;
const POINTERS: u8 = 0;
const ROUND_LOST: u8 = 1;

/// The form in which a follower wants records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PointerRequest {
    /// The request has no tagged field.
    Bytes,
    Pointers,
    /// Bytes, because a round that the leader pointed to is missing or damaged.
    RoundLost,
}

impl PointerRequest {
    pub(crate) fn read(fields: &TaggedFields) -> Self {
        match fields.get(TAG).map(|field| &field[..]) {
            Some([POINTERS]) => Self::Pointers,
            Some([ROUND_LOST]) => Self::RoundLost,
            Some(_) | None => Self::Bytes,
        }
    }

    pub(crate) fn write(self, fields: &mut TaggedFields) {
        match self {
            Self::Bytes => {}
            Self::Pointers => fields.insert(TAG, Bytes::from_static(&[POINTERS])),
            Self::RoundLost => fields.insert(TAG, Bytes::from_static(&[ROUND_LOST])),
        }
    }
}
