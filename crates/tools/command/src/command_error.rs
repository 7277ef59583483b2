//! Command errors and the hints shown with them.

use std::fmt::Display;

use keld_client::{ApiError, ClientError, SchemaFault, TransactionError};
use keld_types::ErrorCode;

/// The error of a failed command.
#[derive(Debug)]
pub enum Failure {
    /// The command line is invalid. The Kafka scripts, such as `kafka-topics`, print their help
    /// text after this message.
    Usage(String),
    /// The command line was valid, but the command failed while running.
    Failed {
        /// The error message.
        message: String,
        /// A suggestion for how the user can fix the error.
        hint: Option<String>,
        /// The Kafka error code that caused the failure, if one did and it is known.
        code: Option<ErrorCode>,
    },
    /// The command failed and has already printed its error, so nothing more is printed.
    Silent,
}

/// The result of a command.
pub type Outcome = Result<(), Failure>;

impl Failure {
    /// Creates the error for an operation that was requested correctly but failed.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::Failed { message: message.into(), hint: None, code: None }
    }

    /// Creates a usage error, for a command line or request that is itself invalid.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    /// The error for a topic that does not exist.
    pub fn unknown_topic(topic: impl Display) -> Self {
        Self::Failed {
            message: format!("topic {topic} does not exist"),
            hint: Some("check the name with `keld topic list`".to_owned()),
            code: Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        }
    }

    /// Creates a command error from an error that a broker returned for `topic`. The message names
    /// the topic.
    pub fn of_topic(topic: impl Display, error: &ApiError) -> Self {
        if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            return Self::unknown_topic(topic);
        }
        let reason = error.message.clone().unwrap_or_else(|| error.code.to_string());
        let hint = error.advice().map(str::to_owned);
        Self::Failed { message: format!("topic {topic}: {reason}"), hint, code: Some(error.code) }
    }

    /// The error for a blocking task that ended without a result.
    pub fn task_lost() -> Self {
        Self::failed("a background task ended unexpectedly")
    }

    /// Adds a suggested fix to a `Failed` error.
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        match self {
            Self::Failed { message, code, .. } => {
                Self::Failed { message, hint: Some(hint.into()), code }
            }
            other @ (Self::Usage(_) | Self::Silent) => other,
        }
    }

    /// Puts `context` and a colon before the message of a `Failed` error.
    pub fn with_context(self, context: impl Display) -> Self {
        match self {
            Self::Failed { message, hint, code } => {
                Self::Failed { message: format!("{context}: {message}"), hint, code }
            }
            other @ (Self::Usage(_) | Self::Silent) => other,
        }
    }

    /// Returns the error message without the suggested fix.
    pub fn message(&self) -> &str {
        match self {
            Self::Usage(message) | Self::Failed { message, .. } => message,
            Self::Silent => "",
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let code = match &error {
            ClientError::Topic { code, .. } => *code,
            other => other.code(),
        };
        Self::Failed { message: error.to_string(), hint: error.advice().map(str::to_owned), code }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let hint = error.advice().map(str::to_owned);
        Self::Failed { message: error.to_string(), hint, code: Some(error.code) }
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        let hint = match &error {
            // Either another producer has the same transactional ID, or the transaction timed out.
            TransactionError::Fenced(_) => Some(
                "give each producer its own transactional ID, and finish each transaction within \
                 transaction.timeout.ms",
            ),
            error => error.cause().and_then(ClientError::advice),
        };
        let code = error.cause().and_then(ClientError::code);
        Self::Failed { message: error.to_string(), hint: hint.map(str::to_owned), code }
    }
}

impl From<SchemaFault> for Failure {
    fn from(fault: SchemaFault) -> Self {
        match fault {
            SchemaFault::Client(error) => error.into(),
            SchemaFault::Value(reason) => Self::failed(reason),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::failed(error.to_string())
    }
}
