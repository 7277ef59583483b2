//! Carries a value that is not UTF-8 to the dead-letter topic without loss.
//!
//! A `SQL_ASCII` database stores any bytes, and does not say which encoding they have. No text of
//! PostgreSQL contains NUL, so that character marks such a value until its event is built.

use std::fmt::Write as _;

const MARK: char = '\0';

/// Decodes a value from the server. If it is not UTF-8, the result is marked, and has `\xNN` for each
/// invalid byte and `\\` for each backslash.
pub fn decode_text(bytes: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.to_owned();
    }

    let mut text = String::from(MARK);
    for chunk in bytes.utf8_chunks() {
        text.push_str(&chunk.valid().replace('\\', r"\\"));
        for byte in chunk.invalid() {
            // Writing to memory does not fail.
            write!(text, r"\x{byte:02x}").ok();
        }
    }
    text
}

/// The escaped form of a result of [`decode_text`], if its value was not UTF-8.
pub fn invalid_text(text: &str) -> Option<&str> {
    text.strip_prefix(MARK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_bytes_differ_from_text_that_looks_like_their_escape() {
        assert_eq!(invalid_text(&decode_text(br"Ren\xe9")), None);
        assert_eq!(invalid_text(&decode_text(b"\\xe9 \xe9 \xc3\xab")), Some(r"\\xe9 \xe9 ë"));
    }
}
