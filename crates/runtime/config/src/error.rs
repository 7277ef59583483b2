//! Configuration errors, with Kafka's message texts.

/// A configuration validation error. The message matches Kafka's where Kafka has one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// A config option's value cannot be parsed, or is outside the allowed range.
    #[error("Invalid value {value} for configuration {name}{}", suffix(message))]
    InvalidValue {
        /// The option name.
        name: String,
        /// The invalid value as it was given, or the text `null` if there was none.
        value: String,
        /// An explanation of why the value is invalid.
        message: Option<String>,
    },
    /// A required option, which has no default, is not set.
    #[error("Missing required configuration \"{name}\" which has no default value.")]
    Missing {
        /// The option name.
        name: String,
    },
    /// Config options conflict, or an option's value is malformed. The string is the complete error
    /// message.
    #[error("{0}")]
    Invalid(String),
    /// A rule that relates several options is violated. As in Kafka, the message is prefixed with
    /// "requirement failed".
    #[error("requirement failed: {0}")]
    Requirement(String),
    /// The config change request is invalid for its resource. Kafka returns `INVALID_REQUEST` in
    /// this case.
    #[error("{0}")]
    InvalidRequest(String),
    /// The option is set to a value that Keld does not support.
    #[error("{name}={value} is not supported by Keld: {reason}")]
    Refused {
        /// The option name.
        name: String,
        /// The unsupported value as it was given, or a placeholder if it is a secret.
        value: String,
        /// Why Keld does not support the value, and what to use instead.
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
