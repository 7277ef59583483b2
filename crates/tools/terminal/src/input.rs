//! Splits standard input or a file into records, on a separate thread from the sender.
//!
//! Record bytes are passed through unchanged, except for a leading byte-order mark (BOM). A UTF-8
//! BOM is dropped. After a UTF-16 BOM the whole input is transcoded to UTF-8.

use std::io::{self, BufRead, Read};

use keld_config::{ByteOrder, UTF_8_MARK};
use keld_env::Env;
use tokio::sync::mpsc;

use keld_command::command_error::Failure;
use keld_command::shutdown_signal::Stop;

/// The maximum number of input records that are read ahead of the producer. This applies
/// backpressure when the broker is slower than the input.
const PIECES_AHEAD_MAX: usize = 1024;

/// The maximum size in bytes of one input record. It exceeds any broker's default limit and bounds
/// memory use.
const PIECE_BYTES_MAX: usize = 64 << 20;

/// Reads a command's input and splits it into records at a delimiter. The delimiter is not part of
/// a record.
#[derive(Debug)]
pub struct InputRecords {
    receiver: mpsc::Receiver<std::io::Result<Vec<u8>>>,
    /// The handle through which a stop signal ends the reading of input. It is `None` after that
    /// has happened, and from then on only records that were already read are returned.
    stop: Option<Stop>,
    is_cut: bool,
}

impl InputRecords {
    /// Starts reading `input` and splitting it into records at each `delimiter` byte.
    pub fn start(env: &Env, input: Box<dyn BufRead + Send>, delimiter: u8) -> Self {
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD_MAX);
        let work = move || {
            let mut input = match without_mark(input) {
                Ok(input) => input,
                Err(error) => {
                    // A send fails only if the receiver is gone.
                    sender.blocking_send(Err(error)).ok();
                    return;
                }
            };
            loop {
                let mut piece = Vec::new();
                let read = read_piece(&mut *input, delimiter, &mut piece);
                let (piece, is_last) = match read {
                    Ok(0) => return,
                    Ok(_) => (Ok(piece), false),
                    Err(error) => (Err(error), true),
                };
                // The receiver is gone if the command has ended.
                if sender.blocking_send(piece).is_err() || is_last {
                    return;
                }
            }
        };
        // Dropping the handle detaches the work.
        drop(env.spawn.blocking("read input", Box::new(work)));
        Self { receiver, stop: Stop::on_signals(env).ok(), is_cut: false }
    }

    /// Whether a stop was requested before the end of the input.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Returns the next record, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let piece = match &mut self.stop {
            None => self.receiver.recv().await,
            Some(stop) => tokio::select! {
                biased;
                () = stop.requested() => {
                    self.stop = None;
                    self.is_cut = true;
                    self.receiver.close();
                    self.receiver.recv().await
                }
                piece = self.receiver.recv() => piece,
            },
        };
        match piece {
            None => Ok(None),
            Some(Ok(piece)) => Ok(Some(piece)),
            Some(Err(error)) => Err(Failure::failed(format!("cannot read the input: {error}"))),
        }
    }
}

/// Strips the byte-order mark and transcodes UTF-16 input.
fn without_mark(mut input: Box<dyn BufRead + Send>) -> io::Result<Box<dyn BufRead + Send>> {
    const MARKS: [&[u8]; 3] = [&UTF_8_MARK, &[0xff, 0xfe], &[0xfe, 0xff]];
    let mut head = Vec::new();
    // Read one byte at a time: input may be interactive, and its first line shorter than a BOM.
    while MARKS.iter().any(|mark| mark.len() > head.len() && mark.starts_with(&head)) {
        let Some(byte) = input.fill_buf()?.first().copied() else { break };
        input.consume(1);
        head.push(byte);
    }
    if head == UTF_8_MARK {
        return Ok(input);
    }
    match <[u8; 2]>::try_from(&*head).ok().and_then(ByteOrder::of_mark) {
        Some(order) => Ok(Box::new(Utf16 { input, order, ready: Vec::new(), at: 0 })),
        None => Ok(Box::new(io::Cursor::new(head).chain(input))),
    }
}

/// A reader that transcodes UTF-16 to UTF-8.
struct Utf16 {
    input: Box<dyn BufRead + Send>,
    order: ByteOrder,
    /// The input transcoded to UTF-8. The bytes before the index `at` have been consumed.
    ready: Vec<u8>,
    at: usize,
}

impl Utf16 {
    /// The number of UTF-8 bytes after which one round of transcoding UTF-16 input stops. A round
    /// also stops at the end of a line.
    const TURNED: usize = 8 * 1024;

    /// Reads a UTF-16 code unit, or `None` at the end.
    fn unit(&mut self) -> io::Result<Option<u16>> {
        let mut bytes = [0; 2];
        let Some(first) = self.input.fill_buf()?.first().copied() else { return Ok(None) };
        self.input.consume(1);
        bytes[0] = first;
        self.input.read_exact(&mut bytes[1..]).map_err(|_| not_utf_16())?;
        Ok(Some(self.order.unit(bytes)))
    }

    /// Reads a character, or `None` at the end.
    fn letter(&mut self) -> io::Result<Option<char>> {
        let Some(first) = self.unit()? else { return Ok(None) };
        let second = if (0xd800..0xdc00).contains(&first) { self.unit()? } else { None };
        let mut letters = char::decode_utf16([first].into_iter().chain(second));
        letters.next().transpose().map_err(|_| not_utf_16())
    }
}

fn not_utf_16() -> io::Error {
    io::Error::other(
        "the input has a UTF-16 byte order mark but is not valid UTF-16; use -J to produce binary \
         records",
    )
}

impl BufRead for Utf16 {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.at == self.ready.len() {
            self.ready.clear();
            self.at = 0;
            let mut buffer = [0; 4];
            // Return each line immediately, because the next may arrive much later.
            while self.ready.len() < Self::TURNED && !self.ready.ends_with(b"\n") {
                let Some(letter) = self.letter()? else { break };
                self.ready.extend_from_slice(letter.encode_utf8(&mut buffer).as_bytes());
            }
        }
        Ok(self.ready.get(self.at..).unwrap_or_default())
    }

    fn consume(&mut self, amount: usize) {
        self.at = (self.at + amount).min(self.ready.len());
    }
}

impl Read for Utf16 {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(out)?;
        self.consume(read);
        Ok(read)
    }
}

/// Reads up to the delimiter and discards it. Returns the bytes consumed, or 0 at the end.
fn read_piece(
    input: &mut dyn BufRead,
    delimiter: u8,
    piece: &mut Vec<u8>,
) -> std::io::Result<usize> {
    let mut consumed = 0;
    loop {
        let available = input.fill_buf()?;
        if available.is_empty() {
            break;
        }
        let end = available.iter().position(|byte| *byte == delimiter);
        let taken = end.unwrap_or(available.len());
        piece.extend_from_slice(&available[..taken]);
        let used = taken + usize::from(end.is_some());
        input.consume(used);
        consumed += used;
        if piece.len() > PIECE_BYTES_MAX {
            return Err(std::io::Error::other(format!(
                "a record is longer than {PIECE_BYTES_MAX} bytes; is the delimiter right?"
            )));
        }
        if end.is_some() {
            break;
        }
    }
    if delimiter == b'\n' && piece.last() == Some(&b'\r') {
        piece.pop();
    }
    Ok(consumed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], delimiter: u8) -> io::Result<Vec<Vec<u8>>> {
        // One byte per read, like a slow pipe.
        let slow = io::BufReader::with_capacity(1, io::Cursor::new(bytes.to_vec()));
        let mut input = without_mark(Box::new(slow))?;
        let mut pieces = Vec::new();
        loop {
            let mut piece = Vec::new();
            if read_piece(&mut *input, delimiter, &mut piece)? == 0 {
                return Ok(pieces);
            }
            pieces.push(piece);
        }
    }

    fn pieces(text: &str, delimiter: u8) -> Vec<String> {
        let pieces = read(text.as_bytes(), delimiter).expect("memory").into_iter();
        pieces.map(|piece| String::from_utf8(piece).expect("text")).collect()
    }

    #[test]
    fn input_is_split_at_the_delimiter() {
        assert_eq!(pieces("a\nb\r\n\nc", b'\n'), ["a", "b", "", "c"]);
        assert_eq!(pieces("a;b;", b';'), ["a", "b"]);
        assert_eq!(pieces("", b'\n'), [""; 0]);
    }

    #[test]
    fn a_byte_order_mark_is_stripped_from_the_first_record() {
        assert_eq!(pieces("\u{feff}k:v\r\n\u{feff}w\n", b'\n'), ["k:v", "\u{feff}w"]);
        assert_eq!(pieces("\u{feff}", b'\n'), [""; 0]);
        let text = "\u{feff}k:ä😀\r\nw";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
            let read = read(&bytes, b'\n').expect("UTF-16");
            assert_eq!(read, ["k:ä😀".as_bytes(), b"w"]);
        }
        let error = read(b"\xff\xfea", b'\n').expect_err("half a letter").to_string();
        assert!(error.starts_with("the input has a UTF-16 byte order mark"), "{error}");
    }

    #[test]
    fn input_without_a_byte_order_mark_is_unchanged() {
        for bytes in
            [&b"\xfe"[..], b"\xef\xbb", b"\xef\xbbx", b"\xff", b"a\0b\0", b"\0", b"Jos\xe9"]
        {
            assert_eq!(read(bytes, b'\n').expect("memory"), [bytes]);
        }
        assert_eq!(read(b"\xfe\n\xff\n", b'\n').expect("memory"), [b"\xfe", b"\xff"]);
    }
}
