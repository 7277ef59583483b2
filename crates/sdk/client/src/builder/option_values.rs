//! Parses the values of options that are set by their Kafka names.

use crate::error::ClientError;
use std::str::FromStr;
use std::time::Duration;

/// An option as the application gave it.
#[derive(Clone, Copy, Debug)]
pub(super) struct OptionValue<'a> {
    pub(super) name: &'a str,
    pub(super) text: &'a str,
}

impl OptionValue<'_> {
    pub(super) fn number<T: FromStr>(self) -> Result<T, ClientError> {
        self.text.trim().parse().map_err(|_| self.invalid("a whole number in its range"))
    }

    pub(super) fn millis(self) -> Result<Duration, ClientError> {
        let millis = self.text.trim().parse::<u64>();
        millis.map(Duration::from_millis).map_err(|_| self.invalid("a number of milliseconds"))
    }

    pub(super) fn boolean(self) -> Result<bool, ClientError> {
        self.one_of(&[("true", true), ("false", false)])
    }

    pub(super) fn one_of<T: Copy>(self, choices: &[(&str, T)]) -> Result<T, ClientError> {
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(self.text.trim()));
        found.map(|(_, value)| *value).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            self.invalid(&format!("one of {}", names.join(", ")))
        })
    }

    pub(super) fn invalid(self, expected: &str) -> ClientError {
        ClientError::Misuse(format!("`{}` must be {expected}, but is `{}`", self.name, self.text))
    }

    /// The error for a name that `builder` lacks. It omits the value, which may be a secret.
    pub(super) fn unknown(self, builder: &str) -> ClientError {
        ClientError::Misuse(format!(
            "`{builder}` has no option `{}`: check the spelling, and set connection options on the \
             client and the others on the producer or consumer",
            self.name
        ))
    }
}
