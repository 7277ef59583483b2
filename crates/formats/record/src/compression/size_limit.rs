//! The error for exceeding the decompressed size limit.

use std::fmt;

/// The error for decompressed output that exceeds its size limit. It is returned inside an
/// `io::Error`.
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
