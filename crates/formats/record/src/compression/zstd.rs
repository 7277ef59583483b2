//! zstd decompression with a per-thread reusable decoder.
//!
//! A new decoder touches 160 KB of fresh memory, which costs more than decompressing a 16 KiB
//! Produce request. A small frame that declares its size is decompressed in one pass. Others go
//! through the decoder's own window.

use bytes::{Buf as _, Bytes};
use std::cell::Cell;
use std::io;
use zstd::zstd_safe::{DCtx, InBuffer, OutBuffer, ResetDirective, get_error_name};

/// The chunk size in bytes for zstd frames that are not decompressed in one pass.
const CHUNK_BYTES: usize = 128 << 10;
/// The largest decompressed size of a zstd frame that is decompressed in one pass instead of in
/// chunks.
const ONE_PASS_BYTES_MAX: u64 = 1 << 20;
/// The largest zstd decoder, in bytes, that is cached for reuse. A frame with a large window can
/// grow a decoder beyond this.
const CACHED_BYTES_MAX: usize = 4 << 20;

thread_local! {
    /// This thread's idle zstd decoder, reused across batches.
    static CACHED: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// A streaming decompressor for concatenated zstd frames.
pub(super) struct ZstdReader {
    /// The zstd decompression context. It is `None` only while the reader is being dropped.
    decoder: Option<DCtx<'static>>,
    input: Bytes,
    /// Whether the decoder is in the middle of a zstd frame.
    is_open: bool,
}

impl ZstdReader {
    pub(super) fn new(input: Bytes) -> Self {
        let decoder = CACHED.take().unwrap_or_else(DCtx::create);
        Self { decoder: Some(decoder), input, is_open: false }
    }

    /// Decompresses the next chunk into `out[at..]`, growing `out` as needed. Returns 0 at the end.
    pub(super) fn fill(&mut self, out: &mut Vec<u8>, at: usize) -> io::Result<usize> {
        let Some(decoder) = &mut self.decoder else { return Ok(0) };
        loop {
            if self.input.is_empty() && !self.is_open {
                return Ok(0);
            }
            super::ensure_len(out, at, piece(self.is_open, &self.input));
            let room = out.get_mut(at..).unwrap_or_default();
            let mut output = OutBuffer::around(room);
            let mut input = InBuffer::around(&self.input);
            let hint = decoder
                .decompress_stream(&mut output, &mut input)
                .map_err(|code| io::Error::other(get_error_name(code)))?;
            let (read, written) = (input.pos(), output.pos());
            self.input.advance(read);
            self.is_open = hint != 0;
            if written > 0 {
                return Ok(written);
            }
            if read == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "incomplete frame"));
            }
        }
    }
}

/// Returns how many bytes of output to reserve for the next chunk of zstd decompression: the whole
/// frame's size if a small frame of known size starts here, or else `CHUNK_BYTES`.
fn piece(is_open: bool, input: &[u8]) -> usize {
    if is_open {
        return CHUNK_BYTES;
    }
    match zstd::zstd_safe::get_frame_content_size(input) {
        Ok(Some(length @ 1..=ONE_PASS_BYTES_MAX)) => usize::try_from(length).unwrap_or(CHUNK_BYTES),
        Ok(_) | Err(_) => CHUNK_BYTES,
    }
}

impl Drop for ZstdReader {
    fn drop(&mut self) {
        let Some(mut decoder) = self.decoder.take() else { return };
        if decoder.sizeof() <= CACHED_BYTES_MAX
            && decoder.reset(ResetDirective::SessionOnly).is_ok()
        {
            CACHED.set(Some(decoder));
        }
    }
}
