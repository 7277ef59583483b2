//! Response frames, built from in-memory bytes and file ranges.

use bytes::Bytes;
use keld_env::File;
use smallvec::SmallVec;
use std::sync::Arc;

const PREFIX_BYTES: usize = size_of::<i32>();

/// A contiguous part of a response.
#[derive(Clone, Debug)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A part of a response that is a range of a file. Large ranges are sent with zero-copy I/O.
    File {
        /// The file that holds this part of the response, kept open until the response is sent.
        file: Arc<dyn File>,
        /// Byte offset of the range in the file.
        position: u64,
        /// Length of the range in bytes.
        length: usize,
    },
}

/// A response header and body. The connection adds the length prefix unless the frame has one.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    parts: SmallVec<Part, 1>,
    /// The bytes of all parts.
    length: usize,
    has_prefix: bool,
}

impl Part {
    /// Length of the part in bytes.
    pub fn length(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { length, .. } => *length,
        }
    }
}

impl Frame {
    /// Creates an empty frame.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty frame whose first part will begin with the length prefix. That saves an
    /// allocation and a `writev` slice.
    pub fn prefixed() -> Self {
        Self { has_prefix: true, ..Self::default() }
    }

    /// Appends a part to the response frame. Empty parts are skipped.
    pub fn push(&mut self, part: Part) {
        let length = part.length();
        if length > 0 {
            self.length += length;
            self.parts.push(part);
        }
    }

    /// Returns the frame as contiguous bytes without the length prefix, or `None` if it contains a
    /// file range.
    pub fn into_bytes(self) -> Option<Bytes> {
        let start = self.length - self.length();
        let mut parts = Vec::with_capacity(self.parts.len());
        for part in self.parts {
            match part {
                Part::Bytes(bytes) => parts.push(bytes),
                Part::File { .. } => return None,
            }
        }
        let all: Bytes =
            if parts.len() == 1 { parts.pop().unwrap_or_default() } else { parts.concat().into() };
        Some(all.slice(start..))
    }

    /// Total length in bytes, without the length prefix.
    pub fn length(&self) -> usize {
        self.length.saturating_sub(if self.has_prefix { PREFIX_BYTES } else { 0 })
    }

    pub(crate) fn has_prefix(&self) -> bool {
        self.has_prefix
    }

    pub(crate) fn into_parts(self) -> SmallVec<Part, 1> {
        self.parts
    }
}

impl From<Bytes> for Frame {
    fn from(bytes: Bytes) -> Self {
        let mut frame = Self::new();
        frame.push(Part::Bytes(bytes));
        frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_prefix_is_no_part_of_the_content() {
        let mut frame = Frame::prefixed();
        frame.push(Part::Bytes(Bytes::from_static(&[0, 0, 0, 3, 7])));
        frame.push(Part::Bytes(Bytes::from_static(&[8, 9])));

        assert_eq!(frame.length(), 3);
        assert_eq!(frame.into_bytes(), Some(Bytes::from_static(&[7, 8, 9])));
    }
}
