//! Escapes control characters, so that names and messages from users cannot drive the terminal.
//!
//! The escape is `\u001b`, which is also valid inside a JSON string.

use std::borrow::Cow;

/// Escapes all control characters except tabs and line endings.
pub(crate) fn multiline(text: &str) -> Cow<'_, str> {
    escape(text, |rest| rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n"))
}

/// Escapes all control characters, for a table cell or a status line.
pub fn single_line(text: &str) -> Cow<'_, str> {
    escape(text, |_| false)
}

/// Replaces control characters with `\uXXXX` escapes, except where `is_kept` returns true.
/// `is_kept` receives the text from the control character onwards.
fn escape(text: &str, is_kept: fn(&str) -> bool) -> Cow<'_, str> {
    let (mut escaped, mut copied) = (String::new(), 0);
    for (at, letter) in text.char_indices() {
        if letter.is_control() && !is_kept(&text[at..]) {
            escaped.push_str(&text[copied..at]);
            escaped.push_str(&format!("\\u{:04x}", u32::from(letter)));
            copied = at + letter.len_utf8();
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(escaped + &text[copied..]) }
}
