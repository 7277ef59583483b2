//! Splits the start of a log line into columns. Text in brackets or quotes is one column, so a
//! thread name with spaces does not move the columns after it.

use std::ops::Range;

use crate::ascii_runs;

/// How many columns of a line can belong to its header.
pub(super) const COLUMNS_MAX: usize = 14;

/// One word, or one group in brackets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Column<'a> {
    pub(super) text: &'a str,
    /// The position in the line, in bytes.
    pub(super) start: usize,
    /// Whether more than a space follows: a tab, a bar, a closing bracket, a dash or padding.
    pub(super) is_delimited: bool,
}

impl<'a> Column<'a> {
    pub(super) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    pub(super) fn is_bracketed(&self) -> bool {
        matches!(self.text.as_bytes(), [b'[' | b'(' | b'<' | b'{', ..])
    }

    /// Whether the column is only punctuation between two others.
    pub(super) fn is_separator(&self) -> bool {
        self.text.bytes().all(|byte| matches!(byte, b'-' | b':' | b'>' | b'='))
    }

    pub(super) fn is_number(&self) -> bool {
        self.text.bytes().all(|byte| byte.is_ascii_digit())
    }

    /// Whether the column can be a word of a sentence.
    pub(super) fn is_prose(&self) -> bool {
        !self.is_delimited && self.text.chars().all(char::is_alphabetic)
    }

    /// The text without the punctuation around it.
    pub(super) fn content(&self) -> &'a str {
        let is_punctuation = |it| {
            matches!(it, b'[' | b']' | b'(' | b')' | b'<' | b'>' | b'{' | b'}')
                || matches!(it, b'"' | b' ' | b':' | b'*' | b'-' | b'=')
        };
        let (_, text) = ascii_runs::split(self.text, is_punctuation);
        ascii_runs::split_end(text, is_punctuation).0
    }
}

/// The first columns of `line`, without its time, which is at `time`.
pub(super) fn split(line: &str, time: Range<usize>) -> Vec<Column<'_>> {
    let mut columns = Vec::with_capacity(COLUMNS_MAX);
    for part in [0..time.start, time.end..line.len()] {
        let mut rest = line.as_bytes().get(part.clone()).unwrap_or_default();
        while let [_, after_delimiter @ ..] = rest
            && columns.len() < COLUMNS_MAX
        {
            let start = part.end - rest.len();
            rest = after_column(rest);
            let end = part.end - rest.len();
            if end == start {
                rest = after_no_break_space(rest).unwrap_or(after_delimiter);
                continue;
            }

            let is_delimited = matches!(
                rest,
                [b'\t' | b'|' | b']', ..]
                    | [b' ', b' ' | b'|', ..]
                    | [b' ', b'-' | b':', b' ', ..]
                    | [b' ', b'-', b'-', b' ', ..]
            );
            let Some(text) = line.get(start..end) else { break };
            columns.push(Column { text, start, is_delimited });
        }
    }
    columns
}

/// The text after a leading U+00A0 or U+202F.
fn after_no_break_space(text: &[u8]) -> Option<&[u8]> {
    match text {
        [0xc2, 0xa0, rest @ ..] | [0xe2, 0x80, 0xaf, rest @ ..] => Some(rest),
        _ => None,
    }
}

/// The text after the column at the start of `text`. A delimiter or an unmatched bracket starts none.
fn after_column(text: &[u8]) -> &[u8] {
    let mut rest = text;
    while let [byte, after @ ..] = rest {
        let close = match byte {
            b' ' | b'\t' | b'|' | b',' | b';' | b']' => break,
            0x80.. if after_no_break_space(rest).is_some() => break,
            b'[' => b']',
            b'(' => b')',
            b'{' => b'}',
            b'<' => b'>',
            b'"' => b'"',
            _ => {
                rest = after;
                continue;
            }
        };
        let group = after_group(after, *byte, close);
        if rest.len() == text.len() {
            // JSON that is longer than the header is still one column.
            return group.unwrap_or(if text.starts_with(b"{\"") { &[] } else { text });
        }
        rest = group.unwrap_or(after);
    }
    rest
}

/// The text after the bracket that closes the group inside which `text` starts.
fn after_group(mut text: &[u8], open: u8, close: u8) -> Option<&[u8]> {
    let mut depth = 1;
    while let [byte, after @ ..] = text {
        text = after;
        if *byte == close {
            depth -= 1;
            if depth == 0 {
                return Some(after);
            }
        } else if *byte == open {
            depth += 1;
        }
    }
    None
}
