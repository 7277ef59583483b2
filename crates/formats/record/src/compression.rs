//! Compression and decompression for Kafka's four codecs.
//!
//! The output formats are those of Kafka's Java client: gzip, Snappy with Xerial framing, LZ4
//! frames of independent 64 KiB blocks, and zstd. Raw Snappy is also accepted as input. A
//! [`Decoder`] streams chunks and holds at most one codec block besides its input. It fails once
//! the output exceeds a limit, which stops decompression bombs. Chunks are decompressed directly
//! into the destination.

mod gzip;
mod lz4;
mod size_limit;
mod snappy;
mod zstd;

pub(crate) use size_limit::OutputBound;

use bytes::{Buf, Bytes};
use std::fmt;
use std::io::{self, Write as _};
use std::ops::RangeInclusive;

/// A compression codec, as identified in a batch's attributes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Compression {
    /// No compression (ID 0).
    #[default]
    None,
    /// gzip (ID 1).
    Gzip,
    /// Snappy (ID 2).
    Snappy,
    /// LZ4 (ID 3).
    Lz4,
    /// Zstandard (ID 4).
    Zstd,
}

impl Compression {
    /// Every codec, in ID order.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Looks up a codec by its ID in the batch attributes.
    pub const fn from_id(id: u8) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// The codec's ID in the batch attributes.
    pub const fn id(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// The name in configurations (`compression.type`).
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Looks up a codec by its `compression.type` name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// The level used when none is configured; 0 for codecs without levels.
    pub const fn level_default(self) -> i32 {
        match self {
            Self::None | Self::Snappy => 0,
            Self::Gzip => -1,
            Self::Lz4 => 9,
            Self::Zstd => 3,
        }
    }

    /// Returns the range of compression levels that the codec accepts in addition to its default
    /// level, or `None` if the codec has no levels.
    pub const fn levels(self) -> Option<RangeInclusive<i32>> {
        match self {
            Self::None | Self::Snappy => None,
            Self::Gzip => Some(1..=9),
            Self::Lz4 => Some(1..=17),
            Self::Zstd => Some(-131_072..=22),
        }
    }

    /// Repairs the LZ4 frame header checksum of a magic 0 message. Old writers computed it over the
    /// wrong byte range.
    pub(crate) fn repair_legacy_lz4(frame: &[u8]) -> Vec<u8> {
        lz4::with_fixed_header_checksum(frame)
    }

    /// Creates a streaming decoder that fails after `bytes_max` bytes of output.
    pub(crate) fn decoder(self, input: Bytes, bytes_max: u64) -> io::Result<Decoder> {
        let codec = match self {
            Self::None => Codec::None(input),
            Self::Gzip => Codec::Gzip(gzip::GzipReader::new(input)),
            Self::Snappy => Codec::Snappy(snappy::SnappyReader::new(input)),
            Self::Lz4 => Codec::Lz4(lz4::Lz4Reader::new(input)?),
            Self::Zstd => Codec::Zstd(zstd::ZstdReader::new(input)),
        };
        Ok(Decoder { codec, left: bytes_max, bytes_max })
    }

    /// Decompresses a whole payload. Fails if the output exceeds `bytes_max`.
    pub fn decompress(self, input: Bytes, bytes_max: u64) -> io::Result<Bytes> {
        if self == Self::None {
            return Ok(input);
        }
        let mut out = Vec::new();
        let length = self.decoder(input, bytes_max)?.fill_all(&mut out)?;
        out.truncate(length);
        Ok(out.into())
    }

    /// Decompresses a whole payload into the start of `scratch` and returns its length. Fails if
    /// the output exceeds `bytes_max`. `scratch` grows as needed and is not cleared, so reusing it
    /// avoids allocations.
    pub fn decompress_over(
        self,
        input: &[u8],
        scratch: &mut Vec<u8>,
        bytes_max: u64,
    ) -> io::Result<usize> {
        self.decompress_over_in_pieces(input, scratch, bytes_max, &mut Vec::new())
    }

    /// Decompresses a whole batch payload like [`decompress_over`](Self::decompress_over), and
    /// writes to `ends` where each compression block ends in the output.
    /// [`decompress_pieces_over`](Self::decompress_pieces_over) can later skip individual blocks.
    /// Only LZ4 payloads are split into several blocks.
    pub fn decompress_over_in_pieces(
        self,
        input: &[u8],
        scratch: &mut Vec<u8>,
        bytes_max: u64,
        ends: &mut Vec<usize>,
    ) -> io::Result<usize> {
        ends.clear();
        let length = match self {
            Self::Lz4 => return lz4::decompress_over(input, scratch, bytes_max, ends),
            Self::None => {
                scratch.clear();
                scratch.extend_from_slice(input);
                input.len()
            }
            Self::Gzip | Self::Snappy | Self::Zstd => {
                self.decoder(Bytes::copy_from_slice(input), bytes_max)?.fill_all(scratch)?
            }
        };
        ends.push(length);
        Ok(length)
    }

    /// Decompresses only selected compression blocks of a batch payload into `scratch`, each at its
    /// position in the full output. The bytes of `scratch` at skipped blocks are unspecified. The
    /// block boundaries must be those that
    /// [`decompress_over_in_pieces`](Self::decompress_over_in_pieces) reported for this payload. A
    /// length mismatch is an error.
    pub fn decompress_pieces_over(
        self,
        input: &[u8],
        scratch: &mut Vec<u8>,
        pieces: impl IntoIterator<Item = Piece>,
    ) -> io::Result<()> {
        let mut pieces = pieces.into_iter();
        match (self, pieces.next()) {
            (_, None) => Ok(()),
            (Self::Lz4, Some(first)) => {
                let pieces = std::iter::once(first).chain(pieces);
                lz4::decompress_pieces_over(input, scratch, pieces)
            }
            (Self::None | Self::Gzip | Self::Snappy | Self::Zstd, Some(whole)) => {
                let length = self.decompress_over(input, scratch, whole.end as u64)?;
                if length == whole.end && pieces.next().is_none() {
                    Ok(())
                } else {
                    Err(invalid(format!(
                        "{self} data decompressed to a different length than before"
                    )))
                }
            }
        }
    }
}

/// One block of a record batch's compressed data, and whether
/// [`Compression::decompress_pieces_over`] should decompress it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Piece {
    /// The position in the decompressed payload at which this compression block ends. The block
    /// starts where the previous block ends.
    pub end: usize,
    /// Whether to decompress this block of the batch's compressed data. If not, it is skipped.
    pub is_wanted: bool,
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An error for a compression level that the codec does not support.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{codec} has no compression level {level}")]
pub struct CompressionLevel {
    /// The codec that does not support the requested compression level.
    pub codec: Compression,
    /// The unsupported compression level.
    pub level: i32,
}

/// A codec and its compression level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompressionWithLevel {
    codec: Compression,
    level: i32,
}

impl CompressionWithLevel {
    /// Pairs `codec` with a compression level. Fails unless `level` is the codec's default or
    /// within its range. Codecs without levels accept any level.
    pub fn new(codec: Compression, level: i32) -> Result<Self, CompressionLevel> {
        let fits = match codec.levels() {
            Some(levels) => levels.contains(&level) || level == codec.level_default(),
            None => true,
        };
        if fits { Ok(Self { codec, level }) } else { Err(CompressionLevel { codec, level }) }
    }

    /// The compression codec, without its level.
    pub const fn codec(self) -> Compression {
        self.codec
    }

    /// Compresses `input` and appends the result to `out`.
    ///
    /// LZ4 levels are accepted but have no effect, because the compressor has only its fast mode.
    pub fn compress(self, input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match self.codec {
            Compression::None => out.extend_from_slice(input),
            Compression::Gzip => {
                let level = match u32::try_from(self.level) {
                    Ok(level) => flate2::Compression::new(level),
                    Err(_) => flate2::Compression::default(),
                };
                let mut encoder = flate2::write::GzEncoder::new(out, level);
                encoder.write_all(input)?;
                encoder.finish()?;
            }
            Compression::Snappy => snappy::compress(input, out)?,
            Compression::Lz4 => lz4::compress(input, out)?,
            Compression::Zstd => {
                out.extend_from_slice(&::zstd::bulk::compress(input, self.level)?);
            }
        }
        Ok(())
    }
}

impl From<Compression> for CompressionWithLevel {
    fn from(codec: Compression) -> Self {
        Self { codec, level: codec.level_default() }
    }
}

/// A streaming decompressor with an output size limit.
pub(crate) struct Decoder {
    codec: Codec,
    left: u64,
    bytes_max: u64,
}

enum Codec {
    None(Bytes),
    Gzip(gzip::GzipReader),
    Snappy(snappy::SnappyReader),
    Lz4(lz4::Lz4Reader),
    Zstd(zstd::ZstdReader),
}

/// Chunk size for copying uncompressed data.
const CHUNK_BYTES: usize = 64 << 10;

impl Decoder {
    /// Decompresses the next chunk into `out[at..]`, growing `out` as needed. Returns the chunk's
    /// length, or 0 at the end.
    pub(crate) fn fill(&mut self, out: &mut Vec<u8>, at: usize) -> io::Result<usize> {
        let filled = match &mut self.codec {
            Codec::None(input) => {
                let length = input.len().min(CHUNK_BYTES);
                ensure_len(out, at, length);
                let room = out.get_mut(at..at + length).unwrap_or_default();
                input.copy_to_slice(room);
                length
            }
            Codec::Gzip(codec) => codec.fill(out, at)?,
            Codec::Snappy(codec) => codec.fill(out, at)?,
            Codec::Lz4(codec) => codec.fill(out, at)?,
            Codec::Zstd(codec) => codec.fill(out, at)?,
        };
        match self.left.checked_sub(filled as u64) {
            Some(left) => self.left = left,
            None => return Err(io::Error::other(OutputBound { bytes_max: self.bytes_max })),
        }
        Ok(filled)
    }

    /// Decompresses everything into the start of `out` and returns the length.
    fn fill_all(&mut self, out: &mut Vec<u8>) -> io::Result<usize> {
        let mut filled = 0;
        loop {
            match self.fill(out, filled)? {
                0 => return Ok(filled),
                length => filled += length,
            }
        }
    }
}

/// Makes `out` at least `at + length` long.
fn ensure_len(out: &mut Vec<u8>, at: usize, length: usize) {
    if out.len() < at + length {
        out.resize(at + length, 0);
    }
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let codec = match &self.codec {
            Codec::None(_) => Compression::None,
            Codec::Gzip(_) => Compression::Gzip,
            Codec::Snappy(_) => Compression::Snappy,
            Codec::Lz4(_) => Compression::Lz4,
            Codec::Zstd(_) => Compression::Zstd,
        };
        f.debug_struct("Decoder").field("codec", &codec).field("left", &self.left).finish()
    }
}

/// Builds an `io::Error` for malformed compressed data.
fn invalid(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

#[cfg(test)]
mod tests;
