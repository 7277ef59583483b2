//! The error of a statement.

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use keld_client::{ClientError, ErrorCode};

/// DataFusion's messages can quote a whole statement or list every column.
const MESSAGE_CHARS_MAX: usize = 2000;

/// How DataFusion reports a subquery that it could not turn into a join, before a dump of its plan.
const UNPLANNED_SUBQUERY: &str = "Physical plan does not support logical expression";

/// A result whose error is a [`SqlError`].
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

/// Why a statement failed, and what the user can do about it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    /// The class of the error.
    pub kind: ErrorKind,
    /// The description for the user.
    pub message: String,
    /// The next step for the user.
    pub hint: Option<String>,
}

/// A class of errors. Each has a PostgreSQL error code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The statement cannot be parsed.
    Syntax,
    /// The statement has an unknown column, a type mismatch or an invalid option.
    Invalid,
    /// The statement uses a feature that Keld lacks.
    Unsupported,
    /// No table has that name.
    UnknownTable,
    /// The name is in use.
    AlreadyExists,
    /// An ACL or the read-only mode forbids the statement.
    Denied,
    /// A record cannot be decoded, or an expression failed on its value.
    Data,
    /// The statement exceeds a limit of size, nesting or memory.
    Limit,
    /// The statement timed out or was canceled.
    Canceled,
    /// The cluster or the registry failed, or records were deleted during the statement.
    Cluster,
}

impl ErrorKind {
    /// The SQLSTATE code.
    pub fn code(self) -> &'static str {
        match self {
            Self::Syntax => "42601",
            Self::Invalid => "42000",
            Self::Unsupported => "0A000",
            Self::UnknownTable => "42P01",
            Self::AlreadyExists => "42P07",
            Self::Denied => "42501",
            Self::Data => "22000",
            Self::Limit => "54000",
            Self::Canceled => "57014",
            Self::Cluster => "58000",
        }
    }

    /// Creates an error of this class.
    pub fn error(self, message: impl Into<String>) -> SqlError {
        let mut message = message.into();
        if let Some((end, _)) = message.char_indices().nth(MESSAGE_CHARS_MAX) {
            message.replace_range(end.., "…");
        }
        SqlError { kind: self, message, hint: None }
    }
}

impl SqlError {
    /// Adds the next step for the user.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }
}

impl From<ClientError> for SqlError {
    fn from(error: ClientError) -> Self {
        let is_denied = error.is_topic_denied()
            || matches!(
                error.code(),
                Some(
                    ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                )
            );
        let kind = if is_denied { ErrorKind::Denied } else { ErrorKind::Cluster };
        Self { hint: error.advice().map(str::to_owned), ..kind.error(error.to_string()) }
    }
}

impl From<ParserError> for SqlError {
    fn from(error: ParserError) -> Self {
        match error {
            ParserError::TokenizerError(reason) | ParserError::ParserError(reason) => {
                let hint = reason
                    .contains("found: - ")
                    .then(|| "a name with a dash needs double quotes".to_owned());
                Self { hint, ..ErrorKind::Syntax.error(format!("syntax error: {reason}")) }
            }
            ParserError::RecursionLimitExceeded => {
                ErrorKind::Limit.error("the statement is nested too deeply to be parsed")
            }
        }
    }
}

impl From<ArrowError> for SqlError {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<SqlError> for DataFusionError {
    fn from(error: SqlError) -> Self {
        Self::External(Box::new(error))
    }
}

impl From<DataFusionError> for SqlError {
    fn from(error: DataFusionError) -> Self {
        let root = error.find_root();
        if let DataFusionError::External(inner) = root
            && let Some(own) = inner.downcast_ref::<Self>()
        {
            return own.clone();
        }
        let message = root.message().into_owned();
        match root {
            DataFusionError::SQL(error, _) => (**error).clone().into(),
            DataFusionError::SchemaError(..) => ErrorKind::Invalid.error(message).with_hint(
                "DESCRIBE lists a table's columns. If the sample missed a field, declare it with \
                 CREATE TABLE, or read it as _value->>'name'",
            ),
            DataFusionError::Plan(_) if message.contains("'to_char(Interval") => ErrorKind::Invalid
                .error("to_char cannot apply this format to an interval")
                .with_hint(crate::semantics::time_formats::TO_CHAR_HINT),
            // DataFusion starts the message for a wrong argument by asking for a bug report.
            DataFusionError::Plan(_) => ErrorKind::Invalid
                .error(&message[message.find("No function matches").unwrap_or(0)..]),
            DataFusionError::NotImplemented(text) if text.starts_with(UNPLANNED_SUBQUERY) => {
                ErrorKind::Unsupported.error("this kind of subquery is not supported").with_hint(
                    "use IN and EXISTS only in WHERE, correlate only by comparing columns and \
                     without LIMIT, or write a join",
                )
            }
            DataFusionError::NotImplemented(_) => ErrorKind::Unsupported.error(message),
            DataFusionError::ResourcesExhausted(_) => ErrorKind::Limit
                .error("the running queries need more memory than the limit")
                .with_hint("select fewer rows or columns, or raise --memory-limit"),
            _ => ErrorKind::Data.error(message),
        }
    }
}
