//! gzip decompression: in one pass for a small single member, otherwise as a stream.
//!
//! A batch is normally one member, whose last four bytes give its decompressed length. libdeflate
//! decompresses it for 1.0 CPU-s/GB, against 2.2 for the zlib-rs stream (1 KiB events, ratio 3.9).
//! If libdeflate rejects the input for any reason, the stream reads it from the start, so all error
//! messages come from the stream.

use super::ensure_len;
use bytes::buf::Reader;
use bytes::{Buf as _, Bytes};
use flate2::bufread::MultiGzDecoder;
use libdeflater::Decompressor;
use std::cell::Cell;
use std::io::{self, Read as _};

/// Chunk size of the streaming decompressor.
const CHUNK_BYTES: usize = 64 << 10;
/// The largest decompressed size of a gzip stream that is decompressed in one pass instead of in
/// chunks.
const ONE_PASS_BYTES_MAX: usize = 1 << 20;
/// The maximum expansion ratio of deflate.
const RATIO_MAX: usize = 1032;
/// The first bytes of every gzip member.
const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];

thread_local! {
    /// This thread's idle gzip decompressor, reused across batches.
    static CACHED: Cell<Option<Decompressor>> = const { Cell::new(None) };
}

/// A decompressor for one or more concatenated gzip members.
pub(super) enum GzipReader {
    /// The compressed input, before decompression has started.
    New(Bytes),
    Stream(Box<MultiGzDecoder<Reader<Bytes>>>),
    Ended,
}

impl GzipReader {
    pub(super) fn new(input: Bytes) -> Self {
        Self::New(input)
    }

    /// Decompresses the next chunk into `out[at..]`, growing `out` as needed. Returns 0 at the end.
    pub(super) fn fill(&mut self, out: &mut Vec<u8>, at: usize) -> io::Result<usize> {
        if let Self::New(input) = self {
            if let Some(length) = whole(input, out, at) {
                *self = Self::Ended;
                return Ok(length);
            }
            let stream = MultiGzDecoder::new(std::mem::take(input).reader());
            *self = Self::Stream(Box::new(stream));
        }
        let Self::Stream(stream) = self else { return Ok(0) };
        ensure_len(out, at, CHUNK_BYTES);
        stream.read(out.get_mut(at..).unwrap_or_default())
    }
}

/// Decompresses all of `input` into `out[at..]` in one pass and returns the output length. Returns
/// `None` unless the input is a single gzip member within the one-pass size limit.
fn whole(input: &[u8], out: &mut Vec<u8>, at: usize) -> Option<usize> {
    let (_, announced) = input.split_last_chunk::<4>()?;
    let length = usize::try_from(u32::from_le_bytes(*announced)).ok()?;
    if length == 0 || length > ONE_PASS_BYTES_MAX.min(input.len().saturating_mul(RATIO_MAX)) {
        return None;
    }
    // The input may have a second member, so leave it to the stream.
    if memchr::memmem::find(input.get(MAGIC.len()..)?, &MAGIC).is_some() {
        return None;
    }
    ensure_len(out, at, length);
    let mut decompressor = CACHED.take().unwrap_or_default();
    let written = decompressor.gzip_decompress(input, out.get_mut(at..at + length)?);
    CACHED.set(Some(decompressor));
    written.ok().filter(|written| *written == length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn member(input: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(6));
        encoder.write_all(input).unwrap();
        encoder.finish().unwrap()
    }

    /// Decompresses `input`. Also returns whether it was decompressed in one pass instead of in
    /// chunks.
    fn read(input: &[u8]) -> (io::Result<Vec<u8>>, bool) {
        let mut reader = GzipReader::new(Bytes::copy_from_slice(input));
        let (mut out, mut filled) = (Vec::new(), 0);
        loop {
            match reader.fill(&mut out, filled) {
                Ok(0) => break,
                Ok(length) => filled += length,
                Err(error) => return (Err(error), matches!(reader, GzipReader::Ended)),
            }
        }
        out.truncate(filled);
        (Ok(out), matches!(reader, GzipReader::Ended))
    }

    fn words(length: usize) -> Vec<u8> {
        (0..length).map(|index| b"one two three "[index * index % 14]).collect()
    }

    #[test]
    fn a_single_member_up_to_1_mib_decompresses_in_one_pass() {
        for (length, in_one_pass) in
            [(1, true), (70_000, true), (1 << 20, true), (1_048_577, false)]
        {
            let input = words(length);
            let (out, whole) = read(&member(&input));
            assert_eq!(out.unwrap(), input);
            assert_eq!(whole, in_one_pass, "{length}");
        }
        assert_eq!(read(&member(b"")).0.unwrap(), b"");
    }

    #[test]
    fn identical_concatenated_members_are_all_decompressed() {
        let one = member(&words(5000));
        let (out, whole) = read(&[&one[..], &one[..]].concat());
        assert_eq!(out.unwrap(), [words(5000), words(5000)].concat());
        assert!(!whole);
    }

    #[test]
    fn corrupt_input_gives_the_same_result_as_the_streaming_decoder() {
        let good = member(&words(5000));
        let mut refused = 0;
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x41;
            let mut expected = Vec::new();
            let by_stream = MultiGzDecoder::new(&bad[..]).read_to_end(&mut expected);
            match (read(&bad).0, by_stream) {
                (Ok(out), Ok(_)) => assert_eq!(out, expected, "byte {at}"),
                (Err(ours), Err(theirs)) => {
                    assert_eq!(ours.to_string(), theirs.to_string(), "byte {at}");
                    refused += 1;
                }
                (ours, theirs) => panic!("byte {at}: {ours:?}, but the stream {theirs:?}"),
            }
        }
        assert!(refused > good.len() / 2, "{refused} of {}", good.len());
        for length in 0..good.len() {
            assert!(read(&good[..length]).0.map_or(true, |out| length == 0 && out.is_empty()));
        }
    }

    #[test]
    fn an_impossible_size_in_the_trailer_causes_no_large_allocation() {
        let mut liar = member(b"short");
        let end = liar.len();
        liar[end - 4..].copy_from_slice(&(1u32 << 20).to_le_bytes());
        let mut out = Vec::new();
        assert!(GzipReader::new(liar.into()).fill(&mut out, 0).is_ok_and(|length| length == 5));
        assert!(out.capacity() <= 128 << 10, "{}", out.capacity());
    }
}
