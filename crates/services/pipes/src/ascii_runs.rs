//! Splits text after a run of ASCII bytes.
//!
//! The patterns of `str` decode each character, which was most of the cost of reading a log line.
//! Each `is_member` here must give one result for all bytes above 127.

/// The length of the run at the start of `text`.
pub(crate) fn length(text: &str, is_member: impl Fn(u8) -> bool) -> usize {
    let mut bytes = text.as_bytes();
    while let [byte, rest @ ..] = bytes
        && is_member(*byte)
    {
        bytes = rest;
    }
    text.len() - bytes.len()
}

/// The run at the start of `text`, and the text after it.
pub(crate) fn split(text: &str, is_member: impl Fn(u8) -> bool) -> (&str, &str) {
    match length(text, is_member) {
        0 => ("", text),
        length => text.split_at(length),
    }
}

/// The text before the run at the end of `text`, and that run.
pub(crate) fn split_end(text: &str, is_member: impl Fn(u8) -> bool) -> (&str, &str) {
    let mut bytes = text.as_bytes();
    while let [rest @ .., byte] = bytes
        && is_member(*byte)
    {
        bytes = rest;
    }
    if bytes.len() == text.len() { (text, "") } else { text.split_at(bytes.len()) }
}

/// Whether `text` is a single run.
pub(crate) fn all(text: &str, is_member: impl Fn(u8) -> bool) -> bool {
    length(text, is_member) == text.len()
}
