//! Splits a byte stream into decoded lines, each with its end position, and joins multiline events.
//!
//! A line over the size limit is emitted in parts, so nothing is lost and memory stays bounded.

use bytes::{Buf as _, BytesMut};
use keld_config::{ByteOrder, Text};
use regex::Regex;

const LF: u16 = 0x0a;
const CR: u16 = 0x0d;

/// The text encoding of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    /// UTF-8, with a fallback to Windows-1252 for invalid lines.
    Utf8,
    /// UTF-16 text in the given byte order.
    Utf16(ByteOrder),
}

impl Encoding {
    /// Detects the encoding from a file's first bytes. Also returns the length of the byte order
    /// mark.
    pub fn of_head(head: &[u8]) -> (Self, usize) {
        match ByteOrder::of_head(head) {
            Some((order, mark)) => (Self::Utf16(order), mark),
            None if head.starts_with(&keld_config::UTF_8_MARK) => (Self::Utf8, 3),
            None => (Self::Utf8, 0),
        }
    }

    const fn width(self) -> usize {
        match self {
            Self::Utf8 => 1,
            Self::Utf16(_) => 2,
        }
    }

    /// The index of the first line feed or carriage return.
    fn end(self, bytes: &[u8]) -> Option<usize> {
        match self {
            Self::Utf8 => memchr::memchr2(b'\n', b'\r', bytes),
            Self::Utf16(order) => {
                let (units, _) = bytes.as_chunks::<2>();
                units.iter().position(|unit| matches!(order.unit(*unit), LF | CR)).map(|at| at * 2)
            }
        }
    }

    /// Returns the UTF-8 or UTF-16 code unit at the byte index `at`, or `None` if `bytes` is too
    /// short.
    fn unit(self, bytes: &[u8], at: usize) -> Option<u16> {
        match self {
            Self::Utf8 => bytes.get(at).copied().map(u16::from),
            Self::Utf16(order) => Some(order.unit(*bytes.get(at..)?.first_chunk()?)),
        }
    }

    /// The last character boundary at or before `length`.
    fn boundary(self, bytes: &[u8], length: usize) -> usize {
        match self {
            Self::Utf8 => {
                let is_inner = |at: &usize| bytes.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
                (length.saturating_sub(3)..=length).rev().find(|at| !is_inner(at)).unwrap_or(length)
            }
            Self::Utf16(order) => {
                let length = length & !1;
                let last =
                    bytes.get(length.saturating_sub(2)..length).and_then(|it| it.first_chunk());
                let is_half =
                    last.is_some_and(|unit| (0xd800..0xdc00).contains(&order.unit(*unit)));
                if is_half { length - 2 } else { length }
            }
        }
    }

    fn decode(self, bytes: &[u8]) -> (String, bool) {
        match self {
            Self::Utf8 => {
                let Text { text, guessed_lines } = Text::of_bytes(bytes.to_vec());
                (text, !guessed_lines.is_empty())
            }
            Self::Utf16(order) => {
                let (units, _) = bytes.as_chunks::<2>();
                let letters = char::decode_utf16(units.iter().map(|unit| order.unit(*unit)));
                let mut is_guessed = false;
                let text = letters.map(|letter| {
                    is_guessed |= letter.is_err();
                    letter.unwrap_or(char::REPLACEMENT_CHARACTER)
                });
                (text.collect(), is_guessed)
            }
        }
    }
}

/// A line, a multiline event, or a part of an oversized line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TextSegment {
    /// The text of the line or multiline event, without its final line terminator.
    pub text: String,
    /// The byte position in the input after this text and its line terminator.
    pub end: u64,
    /// Whether the text's encoding had to be guessed, because its bytes were invalid in the
    /// encoding detected for the input.
    pub is_guessed: bool,
    /// If this text is one part of a line that was split for being too long, the number of the
    /// part, starting at 1. It is 0 for a complete line.
    pub part: u32,
}

/// Splits pushed bytes into lines.
#[derive(Debug)]
pub struct LineFramer {
    encoding: Encoding,
    bytes_max: usize,
    pending: BytesMut,
    /// How many bytes at the start of the `pending` buffer have already been searched and contain
    /// no newline.
    searched: usize,
    /// The position in the input, in bytes, of the first byte in the `pending` buffer.
    position: u64,
    /// How many parts of the current line have been emitted. A line is emitted in parts if it
    /// exceeds the size limit.
    parts: u32,
}

impl LineFramer {
    /// Creates a line splitter that starts at byte `position` of its input, which must be the start
    /// of a line.
    pub fn new(position: u64, encoding: Encoding, bytes_max: usize) -> Self {
        let pending = BytesMut::new();
        Self { encoding, bytes_max: bytes_max.max(8), pending, searched: 0, position, parts: 0 }
    }

    /// Returns the byte position in the input at which the next pushed bytes start.
    pub fn position(&self) -> u64 {
        self.position + self.pending.len() as u64
    }

    /// Appends the next bytes of the input to the buffer that is split into lines.
    pub fn push(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
    }

    /// The next complete line, or the next part of an oversized line.
    pub fn next_piece(&mut self) -> Option<TextSegment> {
        self.skip_hole();
        // Include the terminator of a line that has exactly the maximum length.
        let limit = self.bytes_max + self.encoding.width();
        let window = self.pending.len().min(limit);
        let found =
            self.pending.get(self.searched..window).and_then(|left| self.encoding.end(left));
        if let Some(at) = found {
            let (at, width) = (self.searched + at, self.encoding.width());
            let unit = |at| self.encoding.unit(&self.pending, at);
            return match (unit(at), unit(at + width)) {
                (Some(CR), Some(LF)) => Some(self.cut(at, 2 * width)),
                // A line feed may still follow.
                (Some(CR), None) => None,
                _ => Some(self.cut(at, width)),
            };
        }
        if self.pending.len() >= limit {
            self.parts += 1;
            let length = self.encoding.boundary(&self.pending, self.bytes_max);
            return Some(self.cut(length, 0));
        }
        self.searched = window - window % self.encoding.width();
        None
    }

    /// Skips the NUL bytes that precede a line. They appear when a file is truncated while its
    /// writer keeps its old position. The last buffered byte is kept, so that [`Self::rest`] can
    /// report the end of the file.
    fn skip_hole(&mut self) {
        if self.encoding == Encoding::Utf8 && self.parts == 0 {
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
        Some(rest)
    }

    fn cut(&mut self, length: usize, end: usize) -> TextSegment {
        let bytes = self.pending.split_to(length);
        self.pending.advance(end);
        self.position += (length + end) as u64;
        self.searched = 0;
        let (mut text, is_guessed) = self.encoding.decode(&bytes);
        if text.ends_with('\r') {
            text.pop();
        }
        // The part with the terminator is the last one.
        let part = if end > 0 && self.parts > 0 { self.parts + 1 } else { self.parts };
        if end > 0 {
            self.parts = 0;
        }
        TextSegment { text, end: self.position, is_guessed, part }
    }
}

/// Which lines start a new multiline event.
#[derive(Clone, Debug)]
pub enum MultilineStart {
    /// Every line starts a new event, so no lines are joined.
    Each,
    /// A line starts a new event unless it is indented or continues a Java or Python stack trace.
    Unindented,
    /// A line starts a new event if it matches this regular expression.
    Matching(Regex),
}

impl MultilineStart {
    fn is_begun_by(&self, line: &str) -> bool {
        match self {
            Self::Each => true,
            Self::Unindented => {
                !line.is_empty()
                    && !line.starts_with([' ', '\t'])
                    && !line.starts_with("Caused by: ")
                    && !line.starts_with("Traceback (")
            }
            Self::Matching(pattern) => pattern.is_match(line),
        }
    }
}

/// Joins continuation lines into multiline events.
#[derive(Debug)]
pub struct MultilineAggregator {
    begins: MultilineStart,
    bytes_max: usize,
    held: Option<TextSegment>,
}

impl MultilineAggregator {
    /// An aggregator whose joined events are at most `bytes_max` long.
    pub fn new(begins: MultilineStart, bytes_max: usize) -> Self {
        Self { begins, bytes_max, held: None }
    }

    /// Adds a line to the multiline aggregator. Returns a multiline event if this line shows that
    /// the event is complete.
    pub fn push(&mut self, piece: TextSegment) -> Option<TextSegment> {
        if matches!(self.begins, MultilineStart::Each) {
            return Some(piece);
        }
        match &mut self.held {
            Some(held)
                if piece.part == 0
                    && held.part == 0
                    && held.text.len() + piece.text.len() < self.bytes_max
                    && !self.begins.is_begun_by(&piece.text) =>
            {
                held.text.push('\n');
                held.text.push_str(&piece.text);
                held.end = piece.end;
                held.is_guessed |= piece.is_guessed;
                None
            }
            held => held.replace(piece),
        }
    }

    /// Flushes the buffered event. Call it after the input has been idle for a while.
    pub fn take(&mut self) -> Option<TextSegment> {
        self.held.take()
    }
}

#[cfg(test)]
mod tests {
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
        for (encoding, bytes) in
            [(Encoding::Utf8, text.as_bytes().to_vec()), (Encoding::Utf16(ByteOrder::Little), wide)]
        {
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
        for (encoding, bytes) in [(Encoding::Utf8, narrow), (Encoding::Utf16(ByteOrder::Big), wide)]
        {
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
    fn windows_1252_is_decoded_and_marked() {
        let mut framer = LineFramer::new(0, Encoding::Utf8, 100);
        framer.push(b"Jos\xe9\n");
        let piece = framer.next_piece().expect("a line");
        assert_eq!((&*piece.text, piece.is_guessed), ("José", true));
        assert_eq!(Encoding::of_head(b"\xff\xfea\0"), (Encoding::Utf16(ByteOrder::Little), 2));
        assert_eq!(Encoding::of_head(b"\xef\xbb\xbfa"), (Encoding::Utf8, 3));
    }

    #[test]
    fn stack_traces_are_joined_to_their_first_line() {
        let mut aggregator = MultilineAggregator::new(MultilineStart::Unindented, 1000);
        let lines = ["ERROR x", "java.lang.E: y", "\tat a", "Caused by: z", "\tat b", "INFO"];
        let mut found = Vec::new();
        for (at, line) in lines.iter().enumerate() {
            let piece =
                TextSegment { text: (*line).to_owned(), end: at as u64, ..TextSegment::default() };
            found.extend(aggregator.push(piece));
        }
        found.extend(aggregator.take());
        let texts: Vec<&str> = found.iter().map(|piece| &*piece.text).collect();
        assert_eq!(texts, ["ERROR x", "java.lang.E: y\n\tat a\nCaused by: z\n\tat b", "INFO"]);
        assert_eq!(found[1].end, 4);
    }

    #[test]
    fn the_hole_of_a_truncated_file_is_skipped() {
        let bytes = [&[0; 500][..], b"after\n"].concat();
        for chunk in [7, 100, 1000] {
            let found = pieces(&mut LineFramer::new(0, Encoding::Utf8, 100), &bytes, chunk);
            assert_eq!(found, [("after".to_owned(), 506, 0)], "{chunk}");
        }
    }
}
