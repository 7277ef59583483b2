//! The reasons why a comparison ends without a verdict.

use keld_client::ClientError;

use crate::postgres::{is_data_error, sqlstate};
use crate::sinks::iceberg::table_reader::IcebergReadError;
use crate::sources::mysql::MySqlError;

/// Its text is the `reason` of a report, and contains no values.
#[derive(Debug, thiserror::Error)]
pub(super) enum VerifyError {
    #[error(
        "the source table no longer exists: to retire it, delete its topic, and remove it from `from`"
    )]
    SourceGone,
    #[error("cannot reach the database of pipe {pipe} from this machine: {reason}")]
    Unreachable { pipe: String, reason: String },
    #[error("a key or a value does not fit the copy's types (SQLSTATE {0})")]
    Unfit(String),
    #[error("a row of the source is too large to read")]
    Oversized,
    #[error("{0}")]
    Postgres(String),
    #[error(transparent)]
    MySql(#[from] MySqlError),
    #[error(transparent)]
    Iceberg(#[from] IcebergReadError),
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl From<String> for VerifyError {
    /// Takes an error of a PostgreSQL connection. That of a data error would quote the value.
    fn from(error: String) -> Self {
        match is_data_error(&error) {
            true => Self::Unfit(sqlstate(&error).to_owned()),
            false => Self::Postgres(error),
        }
    }
}
