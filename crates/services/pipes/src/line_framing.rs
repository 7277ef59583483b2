//! Splits a byte stream into decoded lines, each with its end position.
//!
//! A line over the size limit is emitted in parts, so nothing is lost and memory stays bounded.

use std::borrow::Cow;

use bytes::{Buf as _, Bytes, BytesMut};
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};

use crate::log_layout::entry_start::{START_BYTES, has_leading_header};
use crate::log_layout::wrappers::cri_header;

const LF: u16 = 0x0a;
const CR: u16 = 0x0d;

/// The most bytes that a character has in any encoding.
const CHARACTER_BYTES_MAX: usize = 4;

/// A line, a multiline event, or a part of an oversized line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TextSegment {
    /// The text of the line or multiline event, without its final line terminator.
    pub text: String,
    /// The byte position in the input after this text and its line terminator.
    pub end: u64,
    /// The number of the line on which the text starts, from 1, if it is known.
    pub line: Option<u64>,
    /// The number of the line at `end`, if it is known.
    pub end_line: Option<u64>,
    /// The line's bytes, if they are not text in the input's encoding. `text` is then empty.
    pub invalid: Option<Bytes>,
    /// If this text is one part of a line that was split for being too long, the number of the
    /// part, starting at 1. It is 0 for a complete line.
    pub part: u32,
    /// Whether the text may lack the start or the end of its line for another reason.
    pub completeness: Completeness,
}

/// How much of its line a [`TextSegment`] has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Completeness {
    /// Nothing is known to be missing.
    #[default]
    Whole,
    /// The input ends without a line break, as many complete files do.
    Unterminated,
    /// The start of a line that a container runtime has split.
    Start,
    /// The rest of such a line.
    Rest,
}

/// Splits pushed bytes into lines.
#[derive(Clone, Debug)]
pub struct LineFramer {
    encoding: &'static Encoding,
    bytes_max: usize,
    pending: BytesMut,
    /// How many bytes at the start of the `pending` buffer have already been searched and contain
    /// no newline.
    searched: usize,
    /// The position in the input, in bytes, of the first byte in the `pending` buffer.
    position: u64,
    /// The number of the line at `position`, if it is known.
    line: Option<u64>,
    /// How many parts of the current line have been emitted. A line is emitted in parts if it
    /// exceeds the size limit.
    parts: u32,
    /// Whether the input has had a line feed, so that its lines do not end with carriage returns.
    has_line_feed: bool,
}

impl LineFramer {
    /// Creates a line splitter that starts at byte `position` of its input, which must be the start
    /// of a line.
    pub fn new(position: u64, encoding: &'static Encoding, bytes_max: usize) -> Self {
        let pending = BytesMut::new();
        Self {
            encoding,
            bytes_max: bytes_max.max(8),
            pending,
            searched: 0,
            position,
            line: None,
            parts: 0,
            has_line_feed: false,
        }
    }

    /// Numbers the lines, starting with `line`.
    #[must_use]
    pub fn with_line(self, line: Option<u64>) -> Self {
        Self { line, ..self }
    }

    /// Returns the byte position in the input at which the next pushed bytes start.
    pub fn position(&self) -> u64 {
        self.position + self.pending.len() as u64
    }

    /// Appends the next bytes of the input to the buffer that is split into lines.
    pub fn push(&mut self, bytes: &[u8]) {
        self.has_line_feed = self.has_line_feed || bytes.contains(&b'\n');
        self.pending.extend_from_slice(bytes);
    }

    /// The next complete line, or the next part of an oversized line.
    pub fn next_piece(&mut self) -> Option<TextSegment> {
        self.skip_hole();
        // Include the terminator of a line that has exactly the maximum length.
        let limit = self.bytes_max + self.width();
        let window = self.pending.len().min(limit);
        while let Some(at) =
            self.pending.get(self.searched..window).and_then(|it| self.line_end(it))
        {
            let (at, width) = (self.searched + at, self.width());
            let unit = |at| self.unit(&self.pending, at);
            match (unit(at), unit(at + width)) {
                (Some(CR), Some(LF)) => return Some(self.cut(at, 2 * width)),
                // A line feed may still follow.
                (Some(CR), None) => return None,
                (Some(CR), _) if self.is_inside_entry(at)? => self.searched = at + 1,
                _ => return Some(self.cut(at, width)),
            }
        }
        if self.pending.len() >= limit {
            self.parts += 1;
            let length = self.part_length();
            return Some(self.cut(length, 0));
        }
        self.searched = window - window % self.width();
        None
    }

    /// Whether the carriage return at the index `at` is a character of a log entry's message, and no
    /// line break. `None` until more bytes show that.
    fn is_inside_entry(&self, at: usize) -> Option<bool> {
        let (before, after) = self.pending.split_at(at);
        let start = |bytes: &[u8]| {
            String::from_utf8_lossy(bytes.get(..START_BYTES).unwrap_or(bytes)).into_owned()
        };
        if self.width() > 1 || !self.has_line_feed || !has_leading_header(&start(before)) {
            return Some(false);
        }

        let next = start(after.get(1..)?);
        let is_known = next.len() >= START_BYTES || next.contains('\n');
        is_known.then(|| cri_header(before).is_some() || !has_leading_header(&next))
    }

    /// Skips the NUL bytes that precede a line. They appear when a file is truncated while its
    /// writer keeps its old position. The last buffered byte is kept, so that [`Self::rest`] can
    /// report the end of the file.
    fn skip_hole(&mut self) {
        if self.width() == 1 && self.parts == 0 {
            let zeros = self.pending.iter().take_while(|byte| **byte == 0).count();
            let zeros = zeros.min(self.pending.len().saturating_sub(1));
            self.pending.advance(zeros);
            self.position += zeros as u64;
            self.searched = self.searched.saturating_sub(zeros);
        }
    }

    /// Removes and returns the last line if it has no line terminator. Called at the end of the
    /// input.
    pub fn rest(&mut self) -> Option<TextSegment> {
        if self.pending.is_empty() {
            return None;
        }
        self.parts += u32::from(self.parts > 0);
        let rest = self.cut(self.pending.len(), 0);
        self.parts = 0;
        Some(TextSegment { completeness: Completeness::Unterminated, ..rest })
    }

    fn cut(&mut self, length: usize, end: usize) -> TextSegment {
        self.position += (length + end) as u64;
        self.searched = 0;
        let (bytes, _) = self.pending.split_at(length);
        let text = self.encoding.decode_without_bom_handling_and_without_replacement(bytes);
        let text = text.filter(|text| !has_scattered_zeros(text)).map(Cow::into_owned);
        let invalid = text.is_none().then(|| Bytes::copy_from_slice(bytes));
        self.pending.advance(length + end);
        let mut text = text.unwrap_or_default();
        if text.ends_with('\r') {
            text.pop();
        }
        // The part with the terminator is the last one.
        let part = if end > 0 && self.parts > 0 { self.parts + 1 } else { self.parts };
        let line = self.line;
        if end > 0 {
            self.parts = 0;
            self.line = line.map(|line| line.saturating_add(1));
        }
        let completeness = Completeness::Whole;
        TextSegment {
            text,
            end: self.position,
            line,
            end_line: self.line,
            invalid,
            part,
            completeness,
        }
    }

    /// The number of bytes in a line break.
    fn width(&self) -> usize {
        if self.encoding.is_ascii_compatible() { 1 } else { 2 }
    }

    /// The code unit at the index `at`, or `None` if `bytes` is too short.
    fn unit(&self, bytes: &[u8], at: usize) -> Option<u16> {
        let rest = bytes.get(at..)?;
        match self.encoding {
            encoding if encoding == UTF_16LE => rest.first_chunk().copied().map(u16::from_le_bytes),
            encoding if encoding == UTF_16BE => rest.first_chunk().copied().map(u16::from_be_bytes),
            _ => rest.first().copied().map(u16::from),
        }
    }

    /// The index of the first line feed or carriage return.
    fn line_end(&self, bytes: &[u8]) -> Option<usize> {
        match self.width() {
            1 => memchr::memchr2(b'\n', b'\r', bytes),
            _ => (0..bytes.len())
                .step_by(2)
                .find(|at| matches!(self.unit(bytes, *at), Some(LF | CR))),
        }
    }

    /// The length of the next part of an oversized line, which ends between two characters.
    fn part_length(&self) -> usize {
        let longest = self.bytes_max - self.bytes_max % self.width();
        let is_text = |length: &usize| {
            let part = &self.pending[..*length];
            self.encoding.decode_without_bom_handling_and_without_replacement(part).is_some()
        };
        (0..CHARACTER_BYTES_MAX).map(|cut| longest - cut).find(is_text).unwrap_or(longest)
    }
}

/// Whether zeros alternate with other characters, as in UTF-16 that is read in another encoding. A
/// run of zeros is only what a crash leaves in a log.
fn has_scattered_zeros(text: &str) -> bool {
    memchr::memchr(0, text.as_bytes()).is_some()
        && text.as_bytes().windows(3).any(|bytes| matches!(bytes, [0, 1..=255, 0]))
}

#[cfg(test)]
mod tests {
    use encoding_rs::{GBK, UTF_8};

    use super::*;

    fn pieces(framer: &mut LineFramer, bytes: &[u8], chunk: usize) -> Vec<(String, u64, u32)> {
        let mut found = Vec::new();
        for chunk in bytes.chunks(chunk) {
            framer.push(chunk);
            while let Some(piece) = framer.next_piece() {
                found.push((piece.text, piece.end, piece.part));
            }
        }
        found
    }

    #[test]
    fn lines_are_framed_from_chunks_of_any_size() {
        let text = "one\r\nzażółć 😀\r\r\nhalf";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (encoding, bytes) in [(UTF_8, text.as_bytes().to_vec()), (UTF_16LE, wide)] {
            for chunk in 1..9 {
                let mut framer = LineFramer::new(100, encoding, 1000);
                let found = pieces(&mut framer, &bytes, chunk);
                let texts: Vec<&str> = found.iter().map(|(text, ..)| &**text).collect();
                assert_eq!(texts, ["one", "zażółć 😀", ""], "{encoding:?} by {chunk}");
                assert_eq!(framer.position(), 100 + bytes.len() as u64);
                let rest = framer.rest().expect("half a line");
                assert_eq!((&*rest.text, rest.end), ("half", 100 + bytes.len() as u64));
            }
        }
    }

    #[test]
    fn long_lines_are_split_at_character_boundaries() {
        let line = "ż😀".repeat(9);
        let wide: Vec<u8> = line.encode_utf16().chain([10]).flat_map(u16::to_be_bytes).collect();
        let narrow = format!("{line}\n").into_bytes();
        let chinese = encoding_rs::GB18030.encode(&format!("{line}\n")).0.into_owned();
        for (encoding, bytes) in [(UTF_8, narrow), (UTF_16BE, wide), (GBK, chinese)] {
            let mut framer = LineFramer::new(0, encoding, 11);
            let found = pieces(&mut framer, &[&bytes[..], &bytes[..]].concat(), 1000);
            let joined: String = found.iter().map(|(text, ..)| &**text).collect();
            assert_eq!(joined, line.repeat(2), "{encoding:?}");
            let parts: Vec<u32> = found.iter().map(|(.., part)| *part).collect();
            assert_eq!(parts[..parts.len() / 2], parts[parts.len() / 2..]);
            assert_eq!((parts[0], parts[1]), (1, 2));
        }
    }

    #[test]
    fn a_carriage_return_ends_a_line_unless_it_is_inside_a_log_entry() {
        let cri = "2026-12-24T12:00:00Z stdout F a\r12:00:01 b";
        let input = format!("10%\r20%\n12:00:00 a\rb\r12:00:01 c\n{cri}\n");
        for chunk in [1, 1000] {
            let found = pieces(&mut LineFramer::new(0, UTF_8, 100), input.as_bytes(), chunk);
            let texts: Vec<&str> = found.iter().map(|(text, ..)| &**text).collect();
            assert_eq!(texts, ["10%", "20%", "12:00:00 a\rb", "12:00:01 c", cri]);
        }
    }

    #[test]
    fn the_hole_of_a_truncated_file_is_skipped() {
        let bytes = [&[0; 500][..], b"after\n"].concat();
        for chunk in [7, 100, 1000] {
            let found = pieces(&mut LineFramer::new(0, UTF_8, 100), &bytes, chunk);
            assert_eq!(found, [("after".to_owned(), 506, 0)], "{chunk}");
        }
    }
}
