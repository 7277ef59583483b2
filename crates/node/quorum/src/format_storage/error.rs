//! Errors from formatting log directories.

use std::io;

/// The log directories cannot be formatted. The messages match Kafka's.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The storage directories were not formatted. Holds the message that explains why.
    #[error("{0}")]
    Refused(String),
    /// The format command cannot print its output.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl StorageError {
    /// Creates the error that says that the storage directories were not formatted, with `reason`
    /// as its message.
    pub fn refused(reason: impl Into<String>) -> Self {
        Self::Refused(reason.into())
    }
}
