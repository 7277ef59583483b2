//! Config value types, parsing and Kafka-compatible formatting.

use std::fmt;

use crate::error::ConfigError;

/// The type of a config option's value, as in Kafka's `ConfigDef.Type`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The config type for `true` or `false`, in upper or lower case.
    Boolean,
    /// The config type for text. Surrounding whitespace is trimmed.
    String,
    /// The config type for a 32-bit integer.
    Int,
    /// The config type for a 16-bit integer.
    Short,
    /// The config type for a 64-bit integer.
    Long,
    /// The config type for a floating-point number.
    Double,
    /// The config type for a comma-separated list of strings.
    List,
    /// The config type for the name of a Java class.
    Class,
    /// The config type for a secret, whose value is never shown.
    Password,
}

impl Kind {
    /// The name of this config type as Kafka writes it in error messages and documentation.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }

    /// The code that represents this config value type in a DescribeConfigs response.
    pub fn response_id(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }
}

/// A value of one of Kafka's config types.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// A config value that is `true` or `false`.
    Boolean(bool),
    /// A config value that is text.
    String(String),
    /// A config value that is a 32-bit integer.
    Int(i32),
    /// A config value that is a 16-bit integer.
    Short(i16),
    /// A config value that is a 64-bit integer.
    Long(i64),
    /// A config value that is a floating-point number.
    Double(f64),
    /// A config value that is a list of strings.
    List(Vec<String>),
    /// A config value that is the name of a Java class.
    Class(String),
    /// A config value that is a secret, such as a password.
    Password(String),
}

impl Value {
    /// Parses `text` as Kafka's `ConfigDef.parseType` does: trimmed, lists split at commas.
    pub fn parse(name: &str, text: &str, kind: Kind) -> Result<Self, ConfigError> {
        let trimmed = text.trim();
        let not_a_number =
            || ConfigError::value(name, text, format!("Not a number of type {}", kind.name()));
        Ok(match kind {
            Kind::Boolean if trimmed.eq_ignore_ascii_case("true") => Self::Boolean(true),
            Kind::Boolean if trimmed.eq_ignore_ascii_case("false") => Self::Boolean(false),
            Kind::Boolean => {
                return Err(ConfigError::value(
                    name,
                    text,
                    "Expected value to be either true or false",
                ));
            }
            Kind::String => Self::String(trimmed.to_owned()),
            Kind::Class => Self::Class(trimmed.to_owned()),
            Kind::Password => Self::Password(trimmed.to_owned()),
            Kind::Int => Self::Int(trimmed.parse().map_err(|_| not_a_number())?),
            Kind::Short => Self::Short(trimmed.parse().map_err(|_| not_a_number())?),
            Kind::Long => Self::Long(trimmed.parse().map_err(|_| not_a_number())?),
            Kind::Double => Self::Double(trimmed.parse().map_err(|_| not_a_number())?),
            Kind::List if trimmed.is_empty() => Self::List(Vec::new()),
            Kind::List => {
                Self::List(trimmed.split(',').map(|item| item.trim().to_owned()).collect())
            }
        })
    }

    /// The value as an `f64` for range checks, or `None` if it is not a number.
    pub(crate) fn as_number(&self) -> Option<f64> {
        match self {
            Self::Int(number) => Some(f64::from(*number)),
            Self::Short(number) => Some(f64::from(*number)),
            // Rounding above 2^53 is Kafka's own: it compares `doubleValue()`.
            #[allow(clippy::cast_precision_loss, reason = "Kafka compares doubles too")]
            Self::Long(number) => Some(*number as f64),
            Self::Double(number) => Some(*number),
            Self::Boolean(_)
            | Self::String(_)
            | Self::List(_)
            | Self::Class(_)
            | Self::Password(_) => None,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => value.fmt(f),
            Self::String(value) | Self::Class(value) => f.write_str(value),
            Self::Password(_) => f.write_str("[hidden]"),
            Self::Int(value) => value.fmt(f),
            Self::Short(value) => value.fmt(f),
            Self::Long(value) => value.fmt(f),
            Self::Double(value) => f.write_str(&java_double(*value)),
            Self::List(items) => f.write_str(&items.join(",")),
        }
    }
}

/// Prints a double as Java's `Double.toString` does: plain between 10^-3 and 10^7, else scientific
/// with at least one digit after the point.
fn java_double(value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity".to_owned() } else { "-Infinity".to_owned() };
    }
    let magnitude = value.abs();
    if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((mantissa, exponent)) if !mantissa.contains('.') => format!("{mantissa}.0E{exponent}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_print_as_java_prints_them() {
        for (value, text) in [
            (0.5, "0.5"),
            (1.0, "1.0"),
            (0.0, "0.0"),
            (f64::MAX, "1.7976931348623157E308"),
            (2_147_483_647.0, "2.147483647E9"),
            (1e7, "1.0E7"),
            (0.0001, "1.0E-4"),
            (123_456.75, "123456.75"),
        ] {
            assert_eq!(java_double(value), text);
        }
    }

    #[test]
    fn values_parse_and_print_in_normal_form() {
        let print = |text, kind| Value::parse("x", text, kind).map(|value| value.to_string());
        assert_eq!(print(" TRUE ", Kind::Boolean).as_deref(), Ok("true"));
        assert_eq!(print("+010", Kind::Int).as_deref(), Ok("10"));
        assert_eq!(print("a , b,c", Kind::List).as_deref(), Ok("a,b,c"));
        assert_eq!(print("  ", Kind::List).as_deref(), Ok(""));
        assert_eq!(print("secret", Kind::Password).as_deref(), Ok("[hidden]"));
        let message = |text, kind| Value::parse("x", text, kind).map_err(|error| error.to_string());
        assert_eq!(
            message("1x", Kind::Int),
            Err("Invalid value 1x for configuration x: Not a number of type INT".to_owned())
        );
        assert_eq!(
            message("yes", Kind::Boolean),
            Err("Invalid value yes for configuration x: Expected value to be either true or false"
                .to_owned())
        );
        assert!(message("99999999999", Kind::Int).is_err());
    }
}
