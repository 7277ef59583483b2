//! Record batches inside a message: opaque bytes, or ranges of files.

use bytes::Bytes;
use smallvec::SmallVec;

/// The encoded record batches of one partition in a request or response, as a sequence of byte
/// buffers and file ranges. After decoding there is a single buffer, which is a slice of the
/// received message.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Records {
    parts: SmallVec<RecordsPart, 1>,
}

/// A contiguous part of a partition's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordsPart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A file range that is sent without being read into memory.
    External {
        /// An identifier for the file range, which only the code that sends the message interprets.
        handle: u32,
        /// The length of the file range in bytes.
        length: usize,
    },
}

impl RecordsPart {
    /// The part's length in bytes.
    pub fn length(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::External { length, .. } => *length,
        }
    }
}

impl From<Bytes> for RecordsPart {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl Records {
    /// Creates an empty set of records.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the byte buffers and file ranges that make up the record data, in order. None of
    /// them is empty.
    pub fn parts(&self) -> &[RecordsPart] {
        &self.parts
    }

    /// Appends a byte buffer or file range to the record data. An empty one is dropped.
    pub fn push(&mut self, part: RecordsPart) {
        if part.length() > 0 {
            self.parts.push(part);
        }
    }

    /// The length in bytes of all parts.
    pub fn length(&self) -> usize {
        self.parts.iter().map(RecordsPart::length).sum()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the records as one buffer, or `None` if any part is a file range instead of bytes in
    /// memory. A single part is not copied.
    pub fn to_bytes(&self) -> Option<Bytes> {
        match self.parts.as_slice() {
            [] => Some(Bytes::new()),
            [RecordsPart::Bytes(bytes)] => Some(bytes.clone()),
            parts => {
                let mut all = Vec::with_capacity(self.length());
                for part in parts {
                    let RecordsPart::Bytes(bytes) = part else { return None };
                    all.extend_from_slice(bytes);
                }
                Some(all.into())
            }
        }
    }
}

impl From<Bytes> for Records {
    fn from(bytes: Bytes) -> Self {
        let mut records = Self::new();
        records.push(RecordsPart::Bytes(bytes));
        records
    }
}

impl From<RecordsPart> for Records {
    fn from(part: RecordsPart) -> Self {
        let mut records = Self::new();
        records.push(part);
        records
    }
}

impl FromIterator<RecordsPart> for Records {
    fn from_iter<I: IntoIterator<Item = RecordsPart>>(parts: I) -> Self {
        let mut records = Self::new();
        for part in parts {
            records.push(part);
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_parts_are_dropped_and_lengths_add_up() {
        let external = RecordsPart::External { handle: 1, length: 10 };
        let parts = [RecordsPart::Bytes(Bytes::new()), external, Bytes::from_static(b"abc").into()];
        let records: Records = parts.into_iter().collect();
        assert_eq!((records.parts().len(), records.length()), (2, 13));
        assert_eq!(records.to_bytes(), None, "a file range is not in memory");
        assert!(Records::from(Bytes::new()).is_empty());
    }

    #[test]
    fn to_bytes_shares_a_single_part_and_concatenates_several() {
        let bytes = Bytes::from_static(b"abc");
        let mut records = Records::from(bytes.clone());
        assert_eq!(records.to_bytes().map(|all| all.as_ptr()), Some(bytes.as_ptr()));
        records.push(bytes.into());
        assert_eq!(records.to_bytes().as_deref(), Some(&b"abcabc"[..]));
    }
}
