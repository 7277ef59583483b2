//! Splits standard input or a file into records, on a separate thread from the sender.
//!
//! Record bytes are passed through unchanged, except for a leading byte-order mark (BOM). A UTF-8
//! BOM is dropped. After a UTF-16 BOM, or with a named encoding, the input is transcoded to UTF-8.
//! Input with a UTF-32 BOM is refused.

use std::io::{self, BufRead, Read};

use bytes::{Bytes, BytesMut};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use keld_env::Env;
use tokio::sync::mpsc;

use keld_command::command_error::Failure;
use keld_command::shutdown_signal::Stop;

/// The maximum number of records that the reading thread hands over at once.
const CHUNK_PIECES_MAX: usize = 256;

/// The maximum number of chunks that are read ahead of the producer. This applies backpressure when
/// the broker is slower than the input.
const CHUNKS_AHEAD_MAX: usize = 4;

/// The size of one read of an input file, and the most bytes that are split at once.
pub const READ_BYTES: usize = 64 << 10;

/// The maximum size in bytes of one input record. It exceeds any broker's default limit and bounds
/// memory use.
const PIECE_BYTES_MAX: usize = 64 << 20;

/// The byte-order marks of UTF-8, UTF-16BE, UTF-32LE (which starts like UTF-16LE) and UTF-32BE.
const MARKS: [&[u8]; 4] = [b"\xef\xbb\xbf", b"\xfe\xff", b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

/// Consecutive records of the input.
type Chunk = Vec<Bytes>;

/// Reads a command's input and splits it into records at a delimiter. The delimiter is not part of
/// a record.
#[derive(Debug)]
pub struct InputRecords {
    receiver: mpsc::Receiver<io::Result<Chunk>>,
    /// The rest of the chunk that was received last.
    pieces: std::vec::IntoIter<Bytes>,
    /// The handle through which a stop signal ends the reading of input. It is `None` after that
    /// has happened, and from then on only records that were already read are returned.
    stop: Option<Stop>,
    is_cut: bool,
}

impl InputRecords {
    /// Starts reading `input` and splitting it into records at each `delimiter` byte.
    pub fn start(
        env: &Env,
        input: Box<dyn BufRead + Send>,
        delimiter: u8,
        named: Option<&'static Encoding>,
    ) -> Self {
        let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD_MAX);
        let work = move || {
            let mut input = match without_mark(input, named) {
                Ok(input) => input,
                Err(error) => {
                    // A send fails only if the receiver is gone.
                    sender.blocking_send(Err(error)).ok();
                    return;
                }
            };
            let mut partial = BytesMut::new();
            while let Some(chunk) = read_chunk(&mut *input, delimiter, &mut partial).transpose() {
                let is_last = chunk.is_err();
                // The receiver is gone if the command has ended.
                if sender.blocking_send(chunk).is_err() || is_last {
                    return;
                }
            }
        };
        // Dropping the handle detaches the work.
        drop(env.spawn.blocking("read input", Box::new(work)));
        Self {
            receiver,
            pieces: Vec::new().into_iter(),
            stop: Stop::on_signals(env).ok(),
            is_cut: false,
        }
    }

    /// Whether a stop was requested before the end of the input.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Returns the next record, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        if let Some(piece) = self.pieces.next() {
            return Ok(Some(piece));
        }

        // The producer's tasks share this thread, and must send while the input keeps up.
        tokio::task::yield_now().await;
        let chunk = match &mut self.stop {
            None => self.receiver.recv().await,
            Some(stop) => tokio::select! {
                biased;
                () = stop.requested() => {
                    self.stop = None;
                    self.is_cut = true;
                    self.receiver.close();
                    self.receiver.recv().await
                }
                chunk = self.receiver.recv() => chunk,
            },
        };
        match chunk {
            None => Ok(None),
            Some(Ok(chunk)) => {
                self.pieces = chunk.into_iter();
                Ok(self.pieces.next())
            }
            Some(Err(error)) => Err(Failure::failed(format!("cannot read the input: {error}"))),
        }
    }
}

/// Strips the byte-order mark, and transcodes input that it or `named` declares as text.
fn without_mark(
    mut input: Box<dyn BufRead + Send>,
    named: Option<&'static Encoding>,
) -> io::Result<Box<dyn BufRead + Send>> {
    // Read one byte at a time: input may be interactive, and its first line shorter than a BOM.
    let mut head = Vec::<u8>::new();
    while MARKS.iter().any(|mark| mark.len() > head.len() && mark.starts_with(&head)) {
        let Some(byte) = input.fill_buf()?.first().copied() else { break };
        input.consume(1);
        head.push(byte);
    }

    if let Some(error) = keld_config::other_format(&head, named) {
        return Err(io::Error::other(format!("{error}: save it as UTF-8")));
    }
    let (encoding, mark) = keld_config::encoding_of(&head, named);
    let input = Box::new(io::Cursor::new(head.split_off(mark)).chain(input));
    if encoding == UTF_8 && named.is_none() {
        return Ok(input);
    }
    let decoder = encoding.new_decoder_without_bom_handling();
    let transcoder = Transcoder { input, decoder, lines: 0, last: None };
    Ok(Box::new(io::BufReader::new(transcoder)))
}

/// A reader that converts its input to UTF-8, and fails at invalid bytes.
struct Transcoder {
    input: Box<dyn BufRead + Send>,
    decoder: Decoder,
    /// The number of line feeds that it has returned.
    lines: usize,
    /// Why the decoder has stopped, if it has.
    last: Option<DecoderResult>,
}

impl Read for Transcoder {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.last.is_none() {
            let bytes = self.input.fill_buf()?;
            let is_end = bytes.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, out, is_end);
            self.input.consume(read);
            self.last =
                Some(result).filter(|it| is_end || matches!(it, DecoderResult::Malformed(..)));

            // The text before invalid bytes is returned first.
            if written > 0 {
                self.lines += out[..written].split(|byte| *byte == b'\n').count() - 1;
                return Ok(written);
            }
        }

        if !matches!(self.last, Some(DecoderResult::Malformed(..))) {
            return Ok(0);
        }
        Err(io::Error::other(format!(
            "line {} is not valid {}: correct it or --encoding, or use -J for binary records",
            self.lines + 1,
            self.decoder.encoding().name()
        )))
    }
}

/// Reads at least one record, or returns `None` at the end. It never waits for more input once it
/// has a record. `partial` carries the start of an unfinished record from one call to the next.
fn read_chunk(
    input: &mut dyn BufRead,
    delimiter: u8,
    partial: &mut BytesMut,
) -> io::Result<Option<Chunk>> {
    let mut chunk = Chunk::with_capacity(CHUNK_PIECES_MAX);
    while chunk.is_empty() {
        let available = input.fill_buf()?;
        if available.is_empty() {
            return Ok((!partial.is_empty()).then(|| vec![take_piece(partial, delimiter)]));
        }

        // So only the first record can be too long, and its error discards no earlier one.
        let available = &available[..available.len().min(READ_BYTES)];
        // The records of one read share an allocation.
        partial.reserve(available.len());
        let mut used = 0;
        while used < available.len() && chunk.len() < CHUNK_PIECES_MAX {
            let rest = &available[used..];
            let end = memchr::memchr(delimiter, rest);
            let length = end.unwrap_or(rest.len());
            partial.extend_from_slice(&rest[..length]);
            if partial.len() > PIECE_BYTES_MAX {
                return Err(io::Error::other(format!(
                    "a record is longer than {PIECE_BYTES_MAX} bytes; is the delimiter right?"
                )));
            }
            used += length + usize::from(end.is_some());
            if end.is_some() {
                chunk.push(take_piece(partial, delimiter));
            }
        }
        input.consume(used);
    }
    Ok(Some(chunk))
}

/// Takes the complete record in `partial`, without the carriage return of a CRLF line end.
fn take_piece(partial: &mut BytesMut, delimiter: u8) -> Bytes {
    if delimiter == b'\n' && partial.last() == Some(&b'\r') {
        partial.truncate(partial.len() - 1);
    }
    partial.split().freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], delimiter: u8) -> io::Result<Vec<Vec<u8>>> {
        // One byte per read, like a slow pipe.
        Ok(chunks(bytes, delimiter, 1)?.into_iter().flatten().map(Vec::from).collect())
    }

    fn chunks(bytes: &[u8], delimiter: u8, read_bytes: usize) -> io::Result<Vec<Chunk>> {
        let input = io::BufReader::with_capacity(read_bytes, io::Cursor::new(bytes.to_vec()));
        let mut input = without_mark(Box::new(input), None)?;
        let mut partial = BytesMut::new();
        let mut all = Vec::new();
        while let Some(chunk) = read_chunk(&mut *input, delimiter, &mut partial)? {
            all.push(chunk);
        }
        Ok(all)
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
    fn records_do_not_depend_on_the_size_of_reads() {
        let text = "a\r\n\nbc\r\r\n".repeat(200) + "last\r";
        let expected = read(text.as_bytes(), b'\n').expect("memory");
        assert_eq!(expected.len(), 601);
        for read_bytes in [2, 7, READ_BYTES] {
            let found = chunks(text.as_bytes(), b'\n', read_bytes).expect("memory");
            assert_eq!(found.concat(), expected, "{read_bytes}");
            assert!(found.iter().all(|chunk| (1..=CHUNK_PIECES_MAX).contains(&chunk.len())));
        }
    }

    #[test]
    fn the_records_of_one_read_share_their_buffer() {
        let found = chunks(b"a\nbc\nd\n", b'\n', READ_BYTES).expect("memory").concat();
        assert_eq!(found[1].as_ptr_range().end, found[2].as_ptr());
    }

    #[test]
    fn complete_records_are_returned_without_another_read() {
        let mut input = io::Cursor::new("a\nb\nc").chain(io::Cursor::new("d\n"));
        let mut partial = BytesMut::new();
        let mut next = || read_chunk(&mut input, b'\n', &mut partial).expect("memory");
        assert_eq!(next(), Some(vec![Bytes::from("a"), Bytes::from("b")]));
        assert_eq!(next(), Some(vec![Bytes::from("cd")]));
        assert_eq!(next(), None);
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
        assert!(error.starts_with("line 1 is not valid UTF-16LE"), "{error}");
    }

    #[test]
    fn utf_32_is_refused() {
        for bytes in [b"\xff\xfe\0\0a\0\0\0", b"\0\0\xfe\xff\0\0\0a"] {
            let error = read(bytes, b'\n').expect_err("UTF-32").to_string();
            assert!(error.contains("in UTF-32"), "{error}");
        }
        assert_eq!(read(b"\xff\xfe\0\x01", b'\n').expect("UTF-16"), ["\u{100}".as_bytes()]);
    }

    #[test]
    fn a_named_encoding_is_decoded_up_to_its_first_invalid_line() {
        let bytes = io::Cursor::new(b"\xbf\xe2\n\xbf\n");
        let mut input = without_mark(Box::new(bytes), Some(encoding_rs::GBK)).expect("memory");

        let mut partial = BytesMut::new();
        let chunk = read_chunk(&mut *input, b'\n', &mut partial).expect("valid");
        assert_eq!(chunk.expect("a record"), [Bytes::from("库")]);
        let error = read_chunk(&mut *input, b'\n', &mut partial).expect_err("half a character");
        assert!(error.to_string().starts_with("line 2 is not valid GBK"), "{error}");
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
