//! Why directories cannot be formatted.

use std::io;

/// The directories cannot be formatted; the text is Kafka's.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Refused, with the reason.
    #[error("{0}")]
    Refused(String),
    /// The output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl StorageError {
    /// Refused, with the reason.
    pub fn refused(reason: impl Into<String>) -> Self {
        Self::Refused(reason.into())
    }
}
