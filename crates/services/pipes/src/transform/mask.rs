//! The `mask` transform: `mask .FIELD [keep N] ['PATTERN']`.
//!
//! A pattern may be unquoted, so a mistyped argument would be a pattern that hides nothing. Stored
//! pipes must keep running, so such a pattern is parsed, and reported separately.

use keld_filter::{InvalidCondition, JsonPathError};
use regex::{Captures, Regex};

/// The character that replaces each hidden character.
const MASK: &str = "*";

#[derive(Clone, Debug)]
pub(super) struct Mask {
    /// The number of trailing characters that stay visible.
    keep: usize,
    pattern: Option<Regex>,
    is_pattern_quoted: bool,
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
    /// Parses the `arguments` after the field.
    pub(super) fn parse(arguments: &str) -> Result<Self, InvalidMask> {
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

        Ok(Self { keep, pattern, is_pattern_quoted: quoted.is_some() })
    }

    pub(super) fn keep(&self) -> usize {
        self.keep
    }

    pub(super) fn pattern(&self) -> Option<&Regex> {
        self.pattern.as_ref()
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

    /// `text` with each hidden character replaced.
    pub(super) fn mask(&self, text: &str) -> String {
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

/// `text` with all but the last `keep` characters replaced.
pub(super) fn masked(text: &str, keep: usize) -> String {
    let kept_from = text.char_indices().rev().take(keep).last().map_or(text.len(), |(at, _)| at);
    let (head, kept) = text.split_at(kept_from);
    let hidden = if head.is_ascii() { head.len() } else { head.chars().count() };

    let mut masked = MASK.repeat(hidden + kept.len());
    masked.truncate(hidden);
    masked + kept
}
