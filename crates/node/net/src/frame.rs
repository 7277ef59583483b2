//! Response frames, built from in-memory bytes and file ranges.

use bytes::Bytes;
use keld_env::File;
use smallvec::SmallVec;
use std::sync::Arc;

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

/// A response header and body, without the length prefix.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    parts: SmallVec<Part, 1>,
    length: usize,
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

    /// Appends a part to the response frame. Empty parts are skipped.
    pub fn push(&mut self, part: Part) {
        let length = part.length();
        if length > 0 {
            self.length += length;
            self.parts.push(part);
        }
    }

    /// Returns the frame as contiguous bytes, or `None` if it contains a file range.
    pub fn into_bytes(self) -> Option<Bytes> {
        let mut parts = Vec::with_capacity(self.parts.len());
        for part in self.parts {
            match part {
                Part::Bytes(bytes) => parts.push(bytes),
                Part::File { .. } => return None,
            }
        }
        Some(if parts.len() == 1 { parts.pop().unwrap_or_default() } else { parts.concat().into() })
    }

    /// Total length in bytes, without the length prefix.
    pub fn length(&self) -> usize {
        self.length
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
