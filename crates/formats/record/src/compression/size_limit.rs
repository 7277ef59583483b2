//! The error for exceeding the decompressed size limit.

use std::fmt;

/// Wrapped in an `io::Error` when a codec's output exceeds the limit.
#[derive(Debug)]
pub(crate) struct OutputBound {
    pub(crate) bytes_max: u64,
}

impl fmt::Display for OutputBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "more than {} bytes", self.bytes_max)
    }
}

impl std::error::Error for OutputBound {}
