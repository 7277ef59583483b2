//! The error of a running pipe, and the classification of the errors that cause it.
//!
//! A pipe retries after every error, because the user can correct the other system at any time.
//! The variant decides how the error is logged. The message is the same for every variant.

use std::fmt::{self, Display};
use std::io::{self, ErrorKind};
use std::time::Duration;

use keld_client::{ClientError, SchemaFault, TransactionError};
use keld_object_store::StoreError;
use keld_pipes::InputError;
use keld_tables::TableError;
use keld_types::ErrorCode;

/// The reason why a pipe cannot continue, by what must happen next.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PipeError {
    /// The pipe's settings or the set-up of the other system must change.
    #[error("{0}")]
    Config(ErrorReason),
    /// The credentials must be corrected, or a permission must be granted.
    #[error("{0}")]
    Denied(ErrorReason),
    /// A retry may succeed without any change.
    #[error("{reason}")]
    Unavailable {
        /// The failure.
        reason: ErrorReason,
        /// The minimum backoff that the other system has requested, or zero.
        retry_after: Duration,
    },
    /// A record or stored state cannot be used, and must be repaired or skipped.
    #[error("{0}")]
    Data(ErrorReason),
}

/// The message of a [`PipeError`], with PostgreSQL's error code if that server reported it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ErrorReason {
    text: String,
    sqlstate: Option<Box<str>>,
}

impl ErrorReason {
    fn new(text: impl Display) -> Self {
        Self { text: text.to_string(), sqlstate: None }
    }
}

impl Display for ErrorReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl PipeError {
    pub(crate) fn config(text: impl Display) -> Self {
        Self::Config(ErrorReason::new(text))
    }

    pub(crate) fn denied(text: impl Display) -> Self {
        Self::Denied(ErrorReason::new(text))
    }

    pub(crate) fn unavailable(text: impl Display) -> Self {
        Self::Unavailable { reason: ErrorReason::new(text), retry_after: Duration::ZERO }
    }

    pub(crate) fn data(text: impl Display) -> Self {
        Self::Data(ErrorReason::new(text))
    }

    /// Classifies an HTTP error response. A server that sends `Retry-After` expects a retry to
    /// succeed, whatever the status: some report a rate limit as 403.
    pub(crate) fn of_http(status: u16, retry_after: Duration, text: impl Display) -> Self {
        let reason = ErrorReason::new(text);
        match status {
            _ if !retry_after.is_zero() => Self::Unavailable { reason, retry_after },
            401 | 403 | 407 | 419 => Self::Denied(reason),
            408 | 409 | 425 | 429 => Self::Unavailable { reason, retry_after },
            300..500 => Self::Config(reason),
            _ => Self::Unavailable { reason, retry_after },
        }
    }

    /// Classifies a PostgreSQL error by its SQLSTATE.
    pub(crate) fn of_postgres(sqlstate: &str, message: &str) -> Self {
        let text = format!("PostgreSQL error: {message} ({sqlstate})");
        let reason = ErrorReason { text, sqlstate: Some(sqlstate.into()) };
        let is_in = |classes: &[&str]| classes.iter().any(|class| sqlstate.starts_with(class));
        // These types report an invalid value with the code of an SQL syntax error.
        let types = ["tsvector", "tsquery", "jsonpath", "ltree", "hstore"];
        let is_invalid_value = sqlstate == "42601" && types.iter().any(|it| message.contains(it));

        // A cardinality violation, data exception, constraint or check option violation, a value
        // too large for an index or nested too deeply, or a trigger's `RAISE` or `ASSERT`.
        if is_invalid_value || is_in(&["21", "22", "23", "44", "54000", "54001", "P0"]) {
            return Self::Data(reason);
        }
        if is_in(&["28", "42501"]) {
            return Self::Denied(reason);
        }
        // An unsupported feature, a missing or unsuitable object, a full disk or a configured limit.
        if is_in(&["0A", "3D", "3F", "42", "53100", "53400", "55000"]) {
            return Self::Config(reason);
        }
        Self::Unavailable { reason, retry_after: Duration::ZERO }
    }

    /// Classifies `cause`, and takes the message from `text`.
    fn of_client(cause: &ClientError, text: impl Display) -> Self {
        match cause {
            _ if cause.is_topic_denied() => Self::denied(text),
            ClientError::Api { error, .. } => match error.code {
                ErrorCode::GROUP_AUTHORIZATION_FAILED
                | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                | ErrorCode::SASL_AUTHENTICATION_FAILED => Self::denied(text),
                ErrorCode::INVALID_CONFIG
                | ErrorCode::INVALID_TOPIC_EXCEPTION
                | ErrorCode::POLICY_VIOLATION
                | ErrorCode::UNSUPPORTED_SASL_MECHANISM => Self::config(text),
                ErrorCode::INVALID_RECORD
                | ErrorCode::INVALID_TIMESTAMP
                | ErrorCode::MESSAGE_TOO_LARGE => Self::data(text),
                // Even errors that the client does not retry, such as fencing, end with a restart.
                _ => Self::unavailable(text),
            },
            ClientError::Unsupported { .. } | ClientError::Protocol { .. } => Self::config(text),
            ClientError::Record { .. } | ClientError::Records { .. } => Self::data(text),
            _ => Self::unavailable(text),
        }
    }

    /// Puts `context` and a colon before the message.
    pub(crate) fn context(self, context: impl Display) -> Self {
        self.map_text(|text| format!("{context}: {text}"))
    }

    /// Puts a colon and `advice` after the message. The SQLSTATE is removed, so that no caller adds
    /// further advice for it.
    pub(crate) fn with_advice(mut self, advice: impl Display) -> Self {
        self.reason_mut().sqlstate = None;
        self.map_text(|text| format!("{text}: {advice}"))
    }

    /// Changes only the message.
    pub(crate) fn map_text(mut self, change: impl FnOnce(&str) -> String) -> Self {
        let reason = self.reason_mut();
        reason.text = change(&reason.text);
        self
    }

    /// PostgreSQL's error code, or an empty string for any other error.
    pub(crate) fn sqlstate(&self) -> &str {
        let (Self::Config(reason)
        | Self::Denied(reason)
        | Self::Unavailable { reason, .. }
        | Self::Data(reason)) = self;
        reason.sqlstate.as_deref().unwrap_or_default()
    }

    /// Whether a retry may succeed without any change.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable { .. })
    }

    /// Whether PostgreSQL rejected a statement because of the values in it.
    pub(crate) fn is_rejected_value(&self) -> bool {
        matches!(self, Self::Data(reason) if reason.sqlstate.is_some())
    }

    /// The minimum backoff that the other system has requested, or zero.
    pub(crate) fn retry_after(&self) -> Duration {
        if let Self::Unavailable { retry_after, .. } = self { *retry_after } else { Duration::ZERO }
    }

    /// The value of the log field `cause`.
    pub(crate) fn cause_name(&self) -> &'static str {
        match self {
            Self::Config(_) => "config",
            Self::Denied(_) => "denied",
            Self::Unavailable { .. } => "unavailable",
            Self::Data(_) => "data",
        }
    }

    fn reason_mut(&mut self) -> &mut ErrorReason {
        let (Self::Config(reason)
        | Self::Denied(reason)
        | Self::Unavailable { reason, .. }
        | Self::Data(reason)) = self;
        reason
    }
}

impl From<ClientError> for PipeError {
    fn from(error: ClientError) -> Self {
        Self::of_client(&error, &error)
    }
}

impl From<TransactionError> for PipeError {
    fn from(error: TransactionError) -> Self {
        match error.cause() {
            Some(cause) => Self::of_client(cause, &error),
            None => Self::unavailable(&error),
        }
    }
}

impl From<SchemaFault> for PipeError {
    fn from(error: SchemaFault) -> Self {
        match error {
            SchemaFault::Client(error) => error.into(),
            SchemaFault::Value(_) => Self::data(error),
        }
    }
}

impl From<io::Error> for PipeError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::PermissionDenied => Self::denied(error),
            ErrorKind::NotFound
            | ErrorKind::NotADirectory
            | ErrorKind::IsADirectory
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::StorageFull
            | ErrorKind::QuotaExceeded
            | ErrorKind::AddrInUse
            | ErrorKind::AddrNotAvailable
            | ErrorKind::InvalidInput => Self::config(error),
            ErrorKind::InvalidData => Self::data(error),
            _ => Self::unavailable(error),
        }
    }
}

impl From<StoreError> for PipeError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Config(_) | StoreError::Full { .. } => Self::config(error),
            StoreError::Denied { .. } => Self::denied(error),
            StoreError::Timeout { .. } | StoreError::Failed { .. } => Self::unavailable(error),
        }
    }
}

impl From<TableError> for PipeError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Unsupported(_) => Self::config(error),
            TableError::Corrupt(_)
            | TableError::Encode(_)
            | TableError::Inexact(_)
            | TableError::Record { .. } => Self::data(error),
        }
    }
}

impl From<InputError> for PipeError {
    fn from(error: InputError) -> Self {
        Self::data(error)
    }
}

#[cfg(test)]
mod tests;
