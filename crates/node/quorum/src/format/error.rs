//! Errors from formatting log directories.

use std::io;

/// The log directories cannot be formatted. The messages match Kafka's.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Formatting failed for the given reason.
    #[error("{0}")]
    Refused(String),
    /// The format command cannot print its output.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl StorageError {
    /// Creates a `Refused` error with `reason`.
    pub fn refused(reason: impl Into<String>) -> Self {
        Self::Refused(reason.into())
    }
}
