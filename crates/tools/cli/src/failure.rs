//! Why a command ended early, and what to tell the user.

use keld_client::{ApiError, ClientError, TransactionError};

/// A command that did not do what was asked.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command line makes no sense; help follows.
    Usage(String),
    /// Something failed; the text says what, the hint what to do.
    Failed {
        /// What failed.
        message: String,
        /// What to do about it.
        hint: Option<String>,
    },
    /// Everything was said already.
    Silent,
}

/// What a command gives.
pub(crate) type Outcome = Result<(), Failure>;

impl Failure {
    /// Something failed.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::Failed { message: message.into(), hint: None }
    }

    /// The command line makes no sense.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    /// Adds what to do.
    pub(crate) fn with_hint(self, hint: impl Into<String>) -> Self {
        match self {
            Self::Failed { message, .. } => Self::Failed { message, hint: Some(hint.into()) },
            other @ (Self::Usage(_) | Self::Silent) => other,
        }
    }

    /// The text alone.
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Usage(message) | Self::Failed { message, .. } => message,
            Self::Silent => "",
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Failed { message: error.to_string(), hint: error.advice().map(str::to_owned) }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self::Failed { message: error.to_string(), hint: error.advice().map(str::to_owned) }
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        let hint = match &error {
            // Without another producer of the name it was the clock.
            TransactionError::Fenced(_) => Some(
                "give each producer a transactional id of its own; one that takes longer than \
                 transaction.timeout.ms is fenced, too",
            ),
            error => error.cause().and_then(ClientError::advice),
        };
        Self::Failed { message: error.to_string(), hint: hint.map(str::to_owned) }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::failed(error.to_string())
    }
}

/// Why something was not done, for programs in this process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refused {
    /// What failed.
    pub message: String,
    /// What to do about it.
    pub hint: Option<String>,
    /// The question makes no sense, whatever the cluster is like.
    pub is_misuse: bool,
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        let is_misuse = matches!(failure, Failure::Usage(_));
        match failure {
            Failure::Failed { message, hint } => Self { message, hint, is_misuse },
            Failure::Usage(message) => Self { message, hint: None, is_misuse },
            Failure::Silent => {
                Self { message: "it was not done".to_owned(), hint: None, is_misuse }
            }
        }
    }
}
