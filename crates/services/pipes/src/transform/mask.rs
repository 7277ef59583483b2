//! The `mask` transform: `mask .FIELD [keep N] ['PATTERN']`.
//!
//! A pattern may be unquoted, so a mistyped argument would be a pattern that hides nothing. The
//! parser refuses those that cannot have been meant as one.

use keld_filter::{InvalidCondition, JsonPathError, PathPattern};
use regex::{Captures, Regex};
use serde_json::Value;

/// The character that replaces each hidden character.
const MASK: char = '*';

#[derive(Clone, Debug)]
pub(super) struct Mask {
    path: PathPattern,
    /// The number of trailing characters that stay visible.
    keep: usize,
    pattern: Option<Regex>,
    is_pattern_quoted: bool,
    /// Finds the field in a line that is not valid JSON.
    in_text: Option<Regex>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidMask {
    #[error(transparent)]
    Path(#[from] JsonPathError),
    #[error(transparent)]
    Pattern(#[from] InvalidCondition),
    #[error("`keep` needs a number of characters")]
    Keep,
    #[error("each field needs its own `mask`")]
    SecondField,
    #[error("the pattern is empty, or its closing quote is missing")]
    Quotes,
    #[error("`{0}` is neither `keep N` nor a quoted pattern")]
    Unexpected(String),
}

impl Mask {
    /// Parses the field, and the `arguments` after it.
    pub(super) fn parse(path: &str, arguments: &str) -> Result<Self, InvalidMask> {
        let path = PathPattern::parse(path)?;
        let (keep, rest) = match split_word(arguments) {
            ("keep", after) => {
                let (number, rest) = split_word(after);
                (number.parse().map_err(|_| InvalidMask::Keep)?, rest)
            }
            _ => keep_after_pattern(arguments).unwrap_or((0, arguments)),
        };

        let quoted = unquote(rest);
        let text = match quoted {
            Some("") => return Err(InvalidMask::Quotes),
            Some(text) => text,
            None => check_unquoted(rest)?,
        };
        let pattern = (!text.is_empty()).then(|| Regex::new(text)).transpose();
        let pattern = pattern.map_err(|error| InvalidCondition::of_pattern(text, &error))?;

        let in_text = path.last_field().and_then(field_in_text);
        Ok(Self { path, keep, pattern, is_pattern_quoted: quoted.is_some(), in_text })
    }

    /// The pattern, if it is unquoted plain text, which may be the rest of a field name.
    pub(super) fn bare_word(&self) -> Option<&str> {
        let text = self.pattern.as_ref()?.as_str();
        (!self.is_pattern_quoted && is_plain(text)).then_some(text)
    }

    pub(super) fn apply(&self, event: &mut Value) {
        let is_found = self.path.change(event, &mut |value| match value {
            Value::Null => {}
            Value::String(text) => *text = self.mask(text),
            other => *other = self.mask(&other.to_string()).into(),
        });
        if is_found {
            return;
        }

        // A line that is not valid JSON is kept whole, as the value or the event's message.
        let line = if event.is_string() { Some(event) } else { event.get_mut("msg") };
        if let (Some(field), Some(Value::String(text))) = (&self.in_text, line) {
            let mask_value = |found: &Captures<'_>| {
                let (_, [name, value]) = found.extract();
                format!("{name}{}", self.mask(value))
            };
            *text = field.replace_all(text, mask_value).into_owned();
        }
    }

    fn mask(&self, text: &str) -> String {
        let Some(pattern) = &self.pattern else { return masked(text, self.keep) };
        let mask_match = |found: &Captures<'_>| masked(&found[0], self.keep);
        pattern.replace_all(text, mask_match).into_owned()
    }
}

fn split_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn unquote(text: &str) -> Option<&str> {
    ['\'', '"'].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote))
}

/// Parses `'PATTERN' keep N` to N and the quoted pattern.
fn keep_after_pattern(text: &str) -> Option<(usize, &str)> {
    let (before, number) = text.rsplit_once(char::is_whitespace)?;
    let pattern = before.trim_end().strip_suffix("keep")?.trim_end();
    unquote(pattern)?;
    Some((number.parse().ok()?, pattern))
}

/// Whether `text` has no syntax of regular expressions.
fn is_plain(text: &str) -> bool {
    !text.contains(|letter| r"\.+*?()[]{}|^$".contains(letter))
}

/// Returns `text` if it can have been meant as a pattern.
fn check_unquoted(text: &str) -> Result<&str, InvalidMask> {
    let is_name = |letter: char| letter.is_alphabetic() || "_\"'".contains(letter);
    if text.strip_prefix('.').is_some_and(|name| name.starts_with(is_name)) {
        return Err(InvalidMask::SecondField);
    }
    if text.starts_with('\'') {
        return Err(InvalidMask::Quotes);
    }

    let is_keep = |word: &str| {
        let name = word.trim_end_matches(|letter: char| !letter.is_alphabetic());
        name.eq_ignore_ascii_case("keep")
    };
    // Such as `last 4`.
    let last_word = text.split_whitespace().skip(1).last();
    let is_option = is_plain(text) && last_word.is_some_and(|word| word.parse::<u32>().is_ok());
    if is_option || text.split_whitespace().any(is_keep) {
        return Err(InvalidMask::Unexpected(text.to_owned()));
    }
    Ok(text)
}

/// Finds the field `name` in malformed JSON, also in single quotes as Python prints it. The value
/// extends to the next quote, and an array or an object to the end of the line.
fn field_in_text(name: &str) -> Option<Regex> {
    let name = regex::escape(name);
    let in_text = format!(
        r#"(["']{name}["']\s*:\s*)([\[{{].*)|(["']{name}["']\s*:\s*')((?:[^'\\]|\\.)*)|(["']{name}["']\s*:\s*"?)((?:[^"\\]|\\.)*)"#
    );
    // Also finds it in JSON that is escaped inside a string, and in logfmt's `name=value`.
    let in_text = format!(
        r#"{in_text}|(\\"{name}\\"\s*:\s*(?:\\")?)([^"\\]*)|(\b{name}=")((?:[^"\\]|\\.)*)|(\b{name}=')([^']*)|(\b{name}=)(\S*)"#
    );
    Regex::new(&in_text).ok()
}

fn masked(text: &str, keep: usize) -> String {
    let length = text.chars().count();
    let letters = text.chars().enumerate();
    letters.map(|(at, letter)| if at + keep < length { MASK } else { letter }).collect()
}
