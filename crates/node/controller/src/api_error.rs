//! A Kafka error code with an optional message.

use keld_config::ConfigError;
use keld_types::ErrorCode;
use keld_wire::Str;

/// A Kafka error code and message to return in a response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{code}{}", message.as_ref().map_or_else(String::new, |text| format!(": {text}")))]
pub struct ApiError {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The error message, or `None` where Kafka sends none.
    pub message: Option<String>,
}

impl ApiError {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }

    /// Creates an error without a message.
    pub const fn bare(code: ErrorCode) -> Self {
        Self { code, message: None }
    }

    /// Returns the error message as the string type of the Kafka protocol, if there is a message.
    pub fn wire_message(&self) -> Option<Str> {
        self.message.as_deref().map(Str::from)
    }

    /// Converts a config validation error to the Kafka error code and message for a response.
    pub(crate) fn config(error: &ConfigError) -> Self {
        let code = match error {
            ConfigError::InvalidRequest(_) => ErrorCode::INVALID_REQUEST,
            ConfigError::InvalidValue { .. }
            | ConfigError::Missing { .. }
            | ConfigError::Invalid(_)
            | ConfigError::Requirement(_)
            | ConfigError::Refused { .. } => ErrorCode::INVALID_CONFIG,
        };
        Self::new(code, error.to_string())
    }
}

/// Converts a result to the error code and message of a response.
pub(crate) fn outcome(result: &Result<(), ApiError>) -> (ErrorCode, Option<Str>) {
    match result {
        Ok(()) => (ErrorCode::NONE, None),
        Err(error) => (error.code, error.wire_message()),
    }
}
