//! Text encoding detection for user-written files.
//!
//! A byte-order mark, or the zero bytes of UTF-16 Latin text, determines the encoding. Anything
//! else is UTF-8. A line that is not valid UTF-8 is decoded as Windows-1252 and its number is
//! recorded, so that callers can accept it in a comment or log but reject it in a value.

/// The decoded content of a text file, and the numbers of the lines that were not UTF-8, whose
/// encoding had to be guessed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Text {
    /// The text, without a byte-order mark.
    pub text: String,
    /// The numbers of the lines that are not valid UTF-8, starting at 1. A line ends at `\n`, `\r`
    /// or `\r\n`.
    pub guessed_lines: Vec<usize>,
}

/// An error for input that is not text or whose encoding is uncertain.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidText {
    /// The file's first bytes identify a binary format or an unsupported text encoding, which the
    /// string describes.
    #[error("expected a text file, but the file is {0}")]
    Other(&'static str),
    /// The file's content is not valid in the encoding that its byte-order mark declares. The
    /// string names that encoding.
    #[error("the file has a {0} byte-order mark but is not valid {0}: save it as UTF-8")]
    Broken(&'static str),
    /// A line of the file is not valid UTF-8, so its encoding could only be guessed.
    #[error("line {line} is not valid UTF-8: save the file as UTF-8")]
    Guessed {
        /// The number of the line that is not valid UTF-8, starting at 1.
        line: usize,
    },
}

/// The magic bytes and descriptions of file formats that users may pass by mistake where a text
/// file is expected.
const NON_TEXT_FORMATS: [(&[u8], &str); 8] = [
    (b"\x1f\x8b", "compressed by gzip"),
    (b"\x28\xb5\x2f\xfd", "compressed by zstd"),
    (b"\xfd7zXZ\0", "compressed by xz"),
    (b"BZh", "compressed by bzip2"),
    (b"PK\x03\x04", "a zip archive or a spreadsheet"),
    (b"\xff\xfe\0\0", "in UTF-32"),
    (b"\0\0\xfe\xff", "in UTF-32"),
    (b"%PDF-", "a PDF document"),
];

/// The byte-order mark of UTF-8.
pub const UTF_8_MARK: [u8; 3] = [0xef, 0xbb, 0xbf];

impl Text {
    /// Detects a file's encoding and decodes it.
    pub fn decode(mut bytes: Vec<u8>) -> Result<Self, InvalidText> {
        if let Some(&(_, what)) = NON_TEXT_FORMATS.iter().find(|(head, _)| bytes.starts_with(head))
        {
            return Err(InvalidText::Other(what));
        }
        if let Some((order, length)) = ByteOrder::of_head(&bytes) {
            let text = order.decode(bytes.get(length..).unwrap_or_default());
            let text = text.ok_or(InvalidText::Broken("UTF-16"))?;
            return Ok(Self { text, guessed_lines: Vec::new() });
        }
        if bytes.starts_with(&UTF_8_MARK) {
            bytes.drain(..UTF_8_MARK.len());
        }
        Ok(Self::of_bytes(bytes))
    }

    /// Decodes a fragment of text in an ASCII-compatible encoding, without looking for a byte-order
    /// mark.
    pub fn of_bytes(bytes: Vec<u8>) -> Self {
        match String::from_utf8(bytes) {
            Ok(text) => Self { text, guessed_lines: Vec::new() },
            Err(error) => by_line(error.as_bytes()),
        }
    }

    /// Returns the decoded text. Fails if any line was not valid UTF-8, so that its encoding had to
    /// be guessed.
    pub fn certain(self) -> Result<String, InvalidText> {
        match self.guessed_lines.first() {
            None => Ok(self.text),
            Some(line) => Err(InvalidText::Guessed { line: *line }),
        }
    }
}

/// The byte order of UTF-16 text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ByteOrder {
    /// Little-endian, as written by Windows.
    Little,
    /// Big-endian.
    Big,
}

impl ByteOrder {
    /// Recognizes a UTF-16 byte-order mark.
    pub fn of_mark(bytes: [u8; 2]) -> Option<Self> {
        match bytes {
            [0xff, 0xfe] => Some(Self::Little),
            [0xfe, 0xff] => Some(Self::Big),
            _ => None,
        }
    }

    /// Detects UTF-16 from a file's first bytes. Returns the byte order and the mark's length.
    pub fn of_head(bytes: &[u8]) -> Option<(Self, usize)> {
        let head = bytes.first_chunk::<2>()?;
        if let Some(order) = Self::of_mark(*head) {
            return Some((order, 2));
        }
        // Without a mark, two Latin characters have their zero bytes on the same side.
        match bytes.first_chunk::<4>()? {
            [1..=255, 0, 1..=255, 0] => Some((Self::Little, 0)),
            [0, 1..=255, 0, 1..=255] => Some((Self::Big, 0)),
            _ => None,
        }
    }

    /// Decodes one UTF-16 code unit.
    pub fn unit(self, bytes: [u8; 2]) -> u16 {
        match self {
            Self::Little => u16::from_le_bytes(bytes),
            Self::Big => u16::from_be_bytes(bytes),
        }
    }

    fn decode(self, bytes: &[u8]) -> Option<String> {
        let (units, rest) = bytes.as_chunks::<2>();
        let units = units.iter().map(|unit| self.unit(*unit));
        rest.is_empty().then(|| char::decode_utf16(units).collect::<Result<_, _>>().ok())?
    }
}

fn by_line(bytes: &[u8]) -> Text {
    let mut read = Text { text: String::with_capacity(bytes.len()), guessed_lines: Vec::new() };
    let (mut number, mut after_return) = (1, false);
    for line in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        // `\r\n` ends one line, not two.
        if after_return && line == b"\n" {
            number -= 1;
        }
        match std::str::from_utf8(line) {
            Ok(line) => read.text.push_str(line),
            Err(_) => {
                read.guessed_lines.push(number);
                read.text.extend(line.iter().map(|byte| windows_1252(*byte)));
            }
        }
        after_return = line.ends_with(b"\r");
        number += 1;
    }
    read
}

/// Decodes a Windows-1252 byte: Latin-1, except for 0x80 to 0x9F.
fn windows_1252(byte: u8) -> char {
    const BETWEEN: [char; 32] = [
        '€', '\u{fffd}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{fffd}', 'Ž',
        '\u{fffd}', '\u{fffd}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ',
        '\u{fffd}', 'ž', 'Ÿ',
    ];
    let between = byte.checked_sub(0x80).and_then(|at| BETWEEN.get(usize::from(at)));
    between.copied().unwrap_or(char::from(byte))
}

/// Whether a character is invisible and not a plain space. Such characters come from text pasted
/// from web pages or documents, and silently change a name or path.
pub(crate) fn is_invisible(letter: char) -> bool {
    letter.is_control()
        || (letter.is_whitespace() && letter != ' ')
        || matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}')
        || matches!(letter, '\u{2060}'..='\u{206f}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, mark: &[u8], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = text.encode_utf16().flat_map(unit);
        mark.iter().copied().chain(units).collect()
    }

    #[test]
    fn utf_8_and_utf_16_decode_the_same_with_or_without_a_bom() {
        let text = "name=José 😀\nlast";
        for (how, bytes) in [
            ("UTF-8", text.as_bytes().to_vec()),
            ("UTF-8 with its mark", [&UTF_8_MARK, text.as_bytes()].concat()),
            ("UTF-16, little end first", utf_16(text, &[0xff, 0xfe], u16::to_le_bytes)),
            ("UTF-16, big end first", utf_16(text, &[0xfe, 0xff], u16::to_be_bytes)),
            ("UTF-16 without a mark", utf_16(text, &[], u16::to_le_bytes)),
            ("the same, big end first", utf_16(text, &[], u16::to_be_bytes)),
        ] {
            let read = Text::decode(bytes).and_then(Text::certain);
            assert_eq!(read.as_deref(), Ok(text), "{how}");
        }
        assert_eq!(Text::decode(Vec::new()), Ok(Text::default()));
    }

    #[test]
    fn windows_1252_lines_are_decoded_and_flagged_as_guessed() {
        let bytes = b"# Jos\xe9\r\nd=/\xc3\xa9\r\n\r# \x93so\x94\n".to_vec();
        let read = Text::decode(bytes).expect("text");
        assert_eq!(read.text, "# José\r\nd=/é\r\n\r# “so”\n");
        assert_eq!(read.guessed_lines, [1, 4]);
        assert_eq!(read.certain(), Err(InvalidText::Guessed { line: 1 }));
    }

    #[test]
    fn binary_files_and_unsupported_encodings_are_identified_in_the_error() {
        for (bytes, message) in [
            (&b"\x1f\x8b\x08\0"[..], "expected a text file, but the file is compressed by gzip"),
            (
                b"PK\x03\x04..",
                "expected a text file, but the file is a zip archive or a spreadsheet",
            ),
            (b"\xff\xfe\0\0a\0\0\0", "expected a text file, but the file is in UTF-32"),
            (
                b"\xff\xfea\0b",
                "the file has a UTF-16 byte-order mark but is not valid UTF-16: save it as UTF-8",
            ),
        ] {
            let error = Text::decode(bytes.to_vec()).expect_err("no text");
            assert_eq!(error.to_string(), message);
        }
    }
}
