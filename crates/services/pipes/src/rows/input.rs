//! Buffers the unread input of a CSV or JSON reader in an ASCII-compatible encoding, and tracks its
//! position in the original input.

use std::borrow::Cow;
use std::fmt;

use bytes::{Bytes, BytesMut};
use encoding_rs::{Decoder, UTF_16BE, UTF_16LE, WINDOWS_1252};
use keld_config::ByteOrder;
use serde::{Deserialize, Serialize};

use super::RowOptions;
use crate::line_framing::Encoding;

/// A position in CSV or JSON input, with the parser state that is needed to resume there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Cursor {
    /// The number of input bytes before the cursor, counted in the input's original encoding.
    pub(super) position: u64,
    /// The number of line breaks in the input before the cursor.
    pub(super) lines: u64,
    /// Whether the byte before the cursor is a carriage return. A line feed at the cursor then
    /// completes a CRLF, and is not counted as another line break.
    pub(super) is_after_return: bool,
    /// Whether the cursor is inside a CSV line whose first part was already returned.
    pub(super) is_in_row: bool,
    /// Whether the cursor is inside a top-level JSON array.
    pub(super) is_in_array: bool,
    /// The JSON scanner's nesting state, if the cursor is inside a value that is too large to
    /// buffer and whose first part was already returned.
    pub(super) in_item: Option<Nesting>,
}

/// The JSON scanner's state at one input position: the bracket depth, and whether it is inside a
/// string or an escape sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Nesting {
    pub(super) depth: u64,
    pub(super) is_in_string: bool,
    pub(super) is_escaped: bool,
}

pub(super) struct Input {
    pub(super) encoding: Encoding,
    /// Transcodes UTF-16 to UTF-8. Other input is buffered as it is.
    decoder: Option<Decoder>,
    pending: BytesMut,
    /// The input position of the first buffered byte that has not been consumed yet.
    pub(super) cursor: Cursor,
    read_position: u64,
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input").field("cursor", &self.cursor).finish_non_exhaustive()
    }
}

impl Input {
    pub(super) fn new(encoding: Encoding, cursor: Cursor) -> Self {
        let decoder = match encoding {
            Encoding::Utf8 => None,
            Encoding::Utf16(ByteOrder::Little) => Some(UTF_16LE.new_decoder_without_bom_handling()),
            Encoding::Utf16(ByteOrder::Big) => Some(UTF_16BE.new_decoder_without_bom_handling()),
        };
        Self { encoding, decoder, pending: BytesMut::new(), cursor, read_position: cursor.position }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.read_position += bytes.len() as u64;
        let Some(decoder) = &mut self.decoder else { return self.pending.extend_from_slice(bytes) };
        let mut text =
            String::with_capacity(decoder.max_utf8_buffer_length(bytes.len()).unwrap_or_default());
        // With this capacity, the decoder takes all bytes.
        let _ = decoder.decode_to_string(bytes, &mut text, false);
        self.pending.extend_from_slice(text.as_bytes());
    }

    pub(super) fn read_position(&self) -> u64 {
        self.read_position
    }

    pub(super) fn pending(&self) -> &[u8] {
        &self.pending
    }

    /// Returns the line number, starting at 1, of the first buffered byte that has not been
    /// consumed yet.
    pub(super) fn line(&self) -> u64 {
        self.cursor.lines + 1
    }

    /// Returns the number of buffered bytes before the first line break, or `None` if the buffer
    /// has no line break yet.
    pub(super) fn line_length(&self) -> Option<usize> {
        memchr::memchr2(b'\n', b'\r', &self.pending)
    }

    /// Returns the first UTF-8 character boundary in the buffered input at or after the byte index
    /// `length`.
    pub(super) fn boundary(&self, length: usize) -> usize {
        let rest = self.pending.get(length..).unwrap_or_default();
        length + rest.iter().take(3).take_while(|byte| is_continuation(**byte)).count()
    }

    /// Removes and returns the first `length` bytes of the buffered input, and advances the
    /// position and line count past them.
    pub(super) fn take(&mut self, length: usize) -> Bytes {
        let taken = self.pending.split_to(length).freeze();
        for &byte in taken.iter() {
            let is_break = byte == b'\r' || byte == b'\n' && !self.cursor.is_after_return;
            self.cursor.lines += u64::from(is_break);
            self.cursor.is_after_return = byte == b'\r';
            self.cursor.position += match byte {
                _ if self.decoder.is_none() => 1,
                _ if is_continuation(byte) => 0,
                // Four bytes of UTF-8 are a surrogate pair.
                0xf0.. => 4,
                _ => 2,
            };
        }
        taken
    }

    /// Removes the leading pending bytes for which `is_skipped` holds.
    pub(super) fn skip_while(&mut self, is_skipped: impl Fn(u8) -> bool) {
        self.take(self.pending.iter().take_while(|byte| is_skipped(**byte)).count());
    }
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

/// Decodes the bytes of a row, or of a part of one, to text. If the whole row is not valid UTF-8
/// (`is_utf_8` is false), it uses the configured fallback encoding, by default Windows-1252.
pub(super) fn decode<'a>(bytes: &'a [u8], is_utf_8: bool, options: &RowOptions) -> Cow<'a, str> {
    match is_utf_8 {
        true => String::from_utf8_lossy(bytes),
        false => options.fallback.unwrap_or(WINDOWS_1252).decode_without_bom_handling(bytes).0,
    }
}
