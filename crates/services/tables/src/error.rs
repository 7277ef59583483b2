//! The errors of reading and encoding table files.

/// The reason why a table cannot be read or written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TableError {
    /// A metadata file, manifest list, manifest or data file is malformed.
    #[error("{0}")]
    Corrupt(String),
    /// The table is valid, but was moved or uses a feature that Keld cannot write.
    #[error("{0}")]
    Unsupported(String),
    /// Rows cannot be encoded as a data file.
    #[error("cannot encode a Parquet file: {0}")]
    Encode(String),
    /// A column cannot be changed to a new type, because that type cannot represent one of its
    /// stored values exactly. Holds the column's name.
    #[error("a stored value does not fit the new type of column `{0}`")]
    Inexact(String),
    /// A record can neither be stored nor left out.
    #[error("cannot store offset {offset}: {error}")]
    Record {
        /// The record's offset.
        offset: i64,
        /// The reason.
        error: RecordError,
    },
}

impl From<TableError> for String {
    fn from(error: TableError) -> Self {
        error.to_string()
    }
}

/// The reason why a record cannot become a row. It goes to the dead-letter topic, unless it
/// [stops the table](crate::Layout::must_stop).
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// A value does not fit its column, and the column cannot be widened.
    #[error(
        "field `{field}` does not fit its {column_type} column: {advice}, or set \
         sink.mismatch=other to store such values in the column _other"
    )]
    Mismatch {
        /// The name of the top-level field.
        field: String,
        /// The Iceberg type of the column.
        column_type: String,
        /// The suggested fix.
        advice: String,
    },
    /// Like [`Self::Mismatch`], but the column cannot be null, so `sink.mismatch` does not help.
    #[error("column `{field}` is required, but the record has no value that fits it: {advice}")]
    RequiredMismatch {
        /// The name of the top-level field.
        field: String,
        /// The suggested fix.
        advice: String,
    },
    /// The record lacks a value that the table requires.
    #[error("column `{0}` is required, but the record has no value that fits it")]
    Required(String),
    /// The record cannot be applied in upsert mode: it is neither a Debezium change event nor a row
    /// with a key.
    #[error("cannot apply the record with sink.mode=upsert: {0}")]
    NotAChange(&'static str),
    /// An update or a delete does not say which row it changes.
    #[error(
        "the change has no key and no old row: give the source table a primary key or REPLICA \
         IDENTITY FULL, or add a `key` transform"
    )]
    UnknownRow,
    /// A number has no known unit, or another one than its column.
    #[error("field `{field}`: {reason}")]
    Unit {
        /// The dotted path of the field.
        field: String,
        /// The cause and the suggested fix.
        reason: String,
    },
    /// The column with this name must be widened, but the table is too large to be rewritten.
    #[error("field `{0}` needs a wider column: raise sink.rewrite.bytes to rewrite the table")]
    RewriteLimit(String),
}
