//! The errors of reading and encoding table files.

/// The reason why a table cannot be read or written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TableError {
    /// A metadata file, manifest list or manifest is malformed.
    #[error("{0}")]
    Corrupt(String),
    /// The table is valid, but was moved or uses a feature that Keld cannot write.
    #[error("{0}")]
    Unsupported(String),
    /// Rows cannot be encoded as a data file.
    #[error("cannot encode a Parquet file: {0}")]
    Encode(String),
}

impl From<TableError> for String {
    fn from(error: TableError) -> Self {
        error.to_string()
    }
}
