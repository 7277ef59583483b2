//! Reads logfmt: `level=info msg="card declined" order=7`.

use std::borrow::Cow;

use crate::ascii_runs;

/// The keys and values of `line`, with the values' escapes. `None` unless it has only such pairs.
pub(crate) fn pairs(line: &str) -> Option<Vec<(&str, &str)>> {
    let (_, after_key) = ascii_runs::split(line, |it| !matches!(it, b'=' | b' '));
    if !matches!(after_key.as_bytes(), [b'=', ..]) {
        return None;
    }

    let is_key = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.' | '-' | '@' | '/');
    let mut pairs = Vec::new();
    let mut rest = line.trim_end();
    while !rest.is_empty() {
        let (key, after) = rest.split_at(rest.find(|it| !is_key(it)).filter(|at| *at > 0)?);
        let after = after.strip_prefix('=')?;
        let length = quoted(after).map(|(text, _)| text.len() + 2);
        let (value, after) =
            after.split_at(length.or_else(|| after.find([' ', '\t'])).unwrap_or(after.len()));

        pairs.push((key, value));
        rest = after.trim_start();
    }
    (!pairs.is_empty()).then_some(pairs)
}

/// The text between the double quotes at the start of `text`, and the text after them.
pub(super) fn quoted(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('"')?;
    let mut at = 0;
    loop {
        at += memchr::memchr2(b'"', b'\\', text.as_bytes().get(at..)?)?;
        if let Some(rest) = text.get(at..)?.strip_prefix('"') {
            return Some((text.get(..at)?, rest));
        }
        at += 2;
    }
}

/// A value without its quotes. Escapes that JSON lacks stay as they are written.
pub(crate) fn unquoted(value: &str) -> Cow<'_, str> {
    match quoted(value) {
        Some((text, _)) if text.contains('\\') => {
            serde_json::from_str::<String>(value).map_or(Cow::Borrowed(text), Cow::Owned)
        }
        Some((text, _)) => Cow::Borrowed(text),
        None => Cow::Borrowed(value),
    }
}
