//! Configuration errors, with Kafka's message texts.

/// A configuration validation error. The message matches Kafka's where Kafka has one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// A value does not parse or lies outside its bounds.
    #[error("Invalid value {value} for configuration {name}{}", suffix(message))]
    InvalidValue {
        /// The option name.
        name: String,
        /// The value as given; `null` when there is none.
        value: String,
        /// An explanation of why the value is invalid.
        message: Option<String>,
    },
    /// An option without a default is not set.
    #[error("Missing required configuration \"{name}\" which has no default value.")]
    Missing {
        /// The option name.
        name: String,
    },
    /// Options conflict or a value is malformed. Holds the complete message.
    #[error("{0}")]
    Invalid(String),
    /// A rule that relates several options is violated. As in Kafka, the message is prefixed with
    /// "requirement failed".
    #[error("requirement failed: {0}")]
    Requirement(String),
    /// The request is invalid for the resource. Kafka returns `INVALID_REQUEST`.
    #[error("{0}")]
    InvalidRequest(String),
    /// The option is set to a value that Keld does not support.
    #[error("{name}={value} is not supported by Keld: {reason}")]
    Refused {
        /// The option name.
        name: String,
        /// The value as given (hidden when secret).
        value: String,
        /// The reason and the suggested alternative.
        reason: String,
    },
}

impl ConfigError {
    /// Creates an `InvalidValue` error.
    pub(crate) fn value(
        name: &str,
        value: impl std::fmt::Display,
        message: impl Into<String>,
    ) -> Self {
        Self::InvalidValue {
            name: name.to_owned(),
            value: value.to_string(),
            message: Some(message.into()),
        }
    }
}

fn suffix(message: &Option<String>) -> String {
    message.as_ref().map_or_else(String::new, |text| format!(": {text}"))
}
