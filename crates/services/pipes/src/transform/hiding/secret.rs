//! A value that a transform has hidden, and the search for its copies in a text.

use std::ops::Range;

use serde_json::Value;

use crate::transform::mask::{Mask, masked};

/// The shortest number that cannot equal an unrelated one by chance: an ID card's or a phone's.
const NUMBER_DIGITS_MIN: usize = 9;

/// The same for a text with a digit or a symbol, such as an address or a token.
const TOKEN_CHARS_MIN: usize = 6;

/// The same for a word, if it is a whole key or has been masked.
const WORD_CHARS_MIN: usize = 3;

/// A hidden scalar.
#[derive(Debug)]
pub(super) struct Secret<'a> {
    /// The names that its field has had. Empty for a field inside a hidden object.
    pub(super) names: &'a [String],
    /// The name of its field inside a hidden object.
    pub(super) inner_name: Option<String>,
    pub(super) text: String,
    /// `text` with the hidden characters replaced, one for one.
    pub(super) hidden: String,
    /// `None` for `remove`.
    pub(super) mask: Option<&'a Mask>,
}

impl<'a> Secret<'a> {
    /// Adds the scalars of `value`, whose field has had `names`, to `secrets`.
    pub(super) fn collect(
        value: &Value,
        (names, inner_name): (&'a [String], Option<&String>),
        mask: Option<&'a Mask>,
        secrets: &mut Vec<Self>,
    ) {
        match value {
            Value::Array(items) => {
                items.iter().for_each(|it| Self::collect(it, (names, inner_name), mask, secrets));
            }
            Value::Object(fields) => {
                for (name, value) in fields {
                    Self::collect(value, (&[], Some(name)), mask, secrets);
                }
            }
            scalar => {
                let Some(text) = scalar_text(scalar) else { return };
                let hidden = hidden_text(mask, &text);
                if hidden != text {
                    secrets.push(Self {
                        names,
                        inner_name: inner_name.cloned(),
                        text,
                        hidden,
                        mask,
                    });
                }
            }
        }
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.iter().chain(&self.inner_name).any(|it| it == name)
    }

    /// The matches of the mask's pattern, or else the whole text.
    fn parts(&self) -> Vec<&str> {
        match self.mask.and_then(Mask::pattern) {
            Some(pattern) => pattern.find_iter(&self.text).map(|it| it.as_str()).collect(),
            None => vec![&self.text],
        }
    }

    /// Whether another field with `value`, from the same place of a text, shows the secret. A field
    /// that is only a piece of a hidden one does not: it has been parsed out of it to be kept.
    pub(super) fn is_shown_by(&self, value: &str) -> bool {
        match self.mask.and_then(Mask::pattern) {
            Some(_) => self.parts().iter().any(|it| value.contains(it) || it.contains(value)),
            None => value != self.text && value.contains(&self.text),
        }
    }

    /// Whether a key or a header that equals the secret is a copy of it.
    pub(super) fn is_whole_copy(&self, text: &str) -> bool {
        text == self.text && is_distinctive(text, true)
    }

    /// `text` without the occurrences that follow the field's name, or cannot be there by chance.
    pub(super) fn hidden_in(&self, text: &str) -> Option<String> {
        let mut changed: Option<String> = None;
        for part in self.parts().into_iter().filter(|part| text.contains(part)) {
            let current = changed.as_deref().unwrap_or(text);
            let is_copy = is_distinctive(part, self.mask.is_some());
            let names = || self.names.iter().chain(&self.inner_name);
            let found: Vec<_> = tokens(current, part)
                .filter(|at| is_copy || names().any(|name| follows_name(current, at, name)))
                .collect();

            let hidden = masked(part, self.mask.map_or(0, Mask::keep));
            for range in found.into_iter().rev() {
                changed.get_or_insert_with(|| text.to_owned()).replace_range(range, &hidden);
            }
        }
        changed.filter(|it| it != text)
    }
}

/// The text of a string, a number or a boolean.
pub(super) fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// The text that stands for `text` after `mask`, or after `remove` where it cannot be left out.
pub(super) fn hidden_text(mask: Option<&Mask>, text: &str) -> String {
    mask.map_or_else(|| masked(text, 0), |mask| mask.mask(text))
}

fn is_distinctive(text: &str, includes_words: bool) -> bool {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    if text.parse::<f64>().is_ok() {
        digits >= NUMBER_DIGITS_MIN
    } else if text.chars().all(|it| it.is_alphabetic() || it == ' ') {
        includes_words && text.len() >= WORD_CHARS_MIN && text.parse::<bool>().is_err()
    } else {
        text.len() >= TOKEN_CHARS_MIN
    }
}

/// The byte ranges at which `value` is in `text`, and is no piece of a longer word or number.
pub(super) fn tokens<'a>(text: &'a str, value: &'a str) -> impl Iterator<Item = Range<usize>> + 'a {
    let is_kind = |one: char, other: char| {
        one.is_alphanumeric() && other.is_alphanumeric() && one.is_numeric() == other.is_numeric()
    };
    let joins = move |one: Option<char>, other: Option<char>| {
        one.zip(other).is_some_and(|(one, other)| is_kind(one, other))
    };
    let ranges = text.match_indices(value).map(|(at, _)| at..at + value.len());
    ranges.filter(move |at| {
        !at.is_empty()
            && !joins(text[..at.start].chars().next_back(), value.chars().next())
            && !joins(value.chars().next_back(), text[at.end..].chars().next())
    })
}

/// Whether `text` has `name=` or `"name":` before the range `at`.
pub(super) fn follows_name(text: &str, at: &Range<usize>, name: &str) -> bool {
    let quotes = [' ', '"', '\'', '\\'];
    let before = text[..at.start].trim_end_matches(quotes).strip_suffix(['=', ':']);
    let before = before.and_then(|it| it.trim_end_matches(quotes).strip_suffix(name));
    before.is_some_and(|it| !it.ends_with(char::is_alphanumeric))
}
