//! The `mask` transform: `mask .FIELD [keep N] ['PATTERN']`.
//!
//! A pattern may be unquoted, so a mistyped argument would be a pattern that hides nothing. Stored
//! pipes must keep running, so such a pattern is parsed, and reported separately.

use keld_filter::{InvalidCondition, JsonPathError, PathPattern};
use keld_schemas::unchanged_toast::is_unchanged;
use keld_schemas::{NodeMut, TypeTree};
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
}

/// The reason why an unquoted pattern cannot have been meant as one.
#[derive(Debug, thiserror::Error)]
pub(super) enum Mistake<'a> {
    #[error("each field needs its own `mask`")]
    SecondField,
    #[error("the pattern's closing quote is missing")]
    Quotes,
    #[error("`{0}` is neither `keep N` nor a quoted pattern")]
    Unexpected(&'a str),
}

impl Mask {
    /// Parses the field, and the `arguments` after it.
    pub(super) fn parse(path: &str, arguments: &str) -> Result<Self, InvalidMask> {
        let path = PathPattern::parse(path)?;
        let (keep, rest) = match split_word(arguments) {
            ("keep", after) if !after.is_empty() => {
                let (number, rest) = split_word(after);
                (number.parse().map_err(|_| InvalidMask::Keep)?, rest)
            }
            _ => keep_after_pattern(arguments).unwrap_or((0, arguments)),
        };

        let quoted = unquote(rest);
        let text = quoted.unwrap_or(rest);
        let pattern = (!rest.is_empty()).then(|| Regex::new(text)).transpose();
        let pattern = pattern.map_err(|error| InvalidCondition::of_pattern(text, &error))?;

        let in_text = path.last_field().and_then(field_in_text);
        Ok(Self { path, keep, pattern, is_pattern_quoted: quoted.is_some(), in_text })
    }

    fn unquoted_pattern(&self) -> Option<&str> {
        self.pattern.as_ref().filter(|_| !self.is_pattern_quoted).map(Regex::as_str)
    }

    /// The pattern, if it is probably meant as something else: plain text may be the rest of a
    /// field name, and double quotes are a part of the pattern.
    pub(super) fn doubtful_pattern(&self) -> Option<&str> {
        self.unquoted_pattern().filter(|text| is_plain(text) || text.starts_with('"'))
    }

    pub(super) fn mistake(&self) -> Option<Mistake<'_>> {
        let text = self.unquoted_pattern()?;
        let is_keep = |word: &str| {
            let name = word.trim_end_matches(|letter: char| !letter.is_alphabetic());
            name.eq_ignore_ascii_case("keep")
        };
        let is_name = |letter: char| letter.is_alphanumeric() || "_.,\"".contains(letter);
        let first = split_word(text).0;
        if first.starts_with('.')
            && first.contains(char::is_alphabetic)
            && first.chars().all(is_name)
        {
            Some(Mistake::SecondField)
        } else if text.starts_with('\'') {
            Some(Mistake::Quotes)
        } else {
            text.split_whitespace().any(is_keep).then_some(Mistake::Unexpected(text))
        }
    }

    /// Masks the field. Returns whether a character was hidden.
    pub(super) fn apply(&self, root: &mut NodeMut<'_>) -> bool {
        let mut is_changed = false;
        let mut mask = |text: &str| {
            let hidden = self.mask(text);
            is_changed |= hidden != text;
            hidden
        };
        let is_found = self.path.change(root, &mut |node| {
            // A masked placeholder would overwrite the large value that it stands for.
            if node.value.is_null() || is_unchanged(node.value) {
                return;
            }
            let hidden = match (node.as_node().decimal(), &*node.value) {
                (Some(digits), _) => mask(&digits),
                (None, Value::String(text)) => mask(text),
                (None, other) => mask(&other.to_string()),
            };
            // Only bytes that are untouched keep their type.
            if *node.value != hidden || node.as_node().scale().is_some() {
                *node.value = hidden.into();
                *node.types = TypeTree::Plain;
            }
        });
        if is_found {
            return is_changed;
        }

        // A line that is not valid JSON is kept whole, as the value or the event's message.
        let event = &mut *root.value;
        let line = if event.is_string() { Some(event) } else { event.get_mut("msg") };
        if let (Some(field), Some(Value::String(text))) = (&self.in_text, line) {
            let mask_value = |found: &Captures<'_>| {
                let (_, [name, value]) = found.extract();
                format!("{name}{}", mask(value))
            };
            *text = field.replace_all(text, mask_value).into_owned();
        }
        is_changed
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
    text.strip_prefix('\'')?.strip_suffix('\'')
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
    let kept_from = text.char_indices().rev().take(keep).last().map_or(text.len(), |(at, _)| at);
    let (head, kept) = text.split_at(kept_from);
    let hidden = if head.is_ascii() { head.len() } else { head.chars().count() };

    let mut masked = String::with_capacity(hidden + kept.len());
    masked.extend(std::iter::repeat_n(MASK, hidden));
    masked + kept
}
