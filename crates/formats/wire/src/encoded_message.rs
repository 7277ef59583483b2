//! An encoded message: byte ranges and file ranges, in order.

use bytes::Bytes;

/// An encoded message: the output of an [`crate::Encoder`].
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Encoded {
    /// The parts in order; none is empty.
    pub parts: Vec<EncodedPart>,
}

/// One part of an encoded message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EncodedPart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A part of the message that is a range of a file and is not held in memory. The code that
    /// sends the message identifies the range by `handle` (see [`crate::RecordsPart::External`]).
    External {
        /// The identifier by which the code that sends the message finds the file range.
        handle: u32,
        /// The length of the file range in bytes.
        length: usize,
    },
}

impl EncodedPart {
    /// The part's length in bytes.
    pub fn length(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::External { length, .. } => *length,
        }
    }
}

impl Encoded {
    /// The length in bytes of all parts.
    pub fn length(&self) -> usize {
        self.parts.iter().map(EncodedPart::length).sum()
    }

    /// Returns the message as one buffer, or `None` if any part is a file range instead of bytes in
    /// memory. A single part is not copied.
    pub fn to_bytes(&self) -> Option<Bytes> {
        match self.parts.as_slice() {
            [] => Some(Bytes::new()),
            [EncodedPart::Bytes(bytes)] => Some(bytes.clone()),
            parts => {
                let mut all = Vec::with_capacity(self.length());
                for part in parts {
                    let EncodedPart::Bytes(bytes) = part else { return None };
                    all.extend_from_slice(bytes);
                }
                Some(all.into())
            }
        }
    }
}
