//! A connection's read buffer, from which frames are split without copying.
//!
//! Invariant: `buffer` holds only bytes received from the peer. Whatever length a frame announces,
//! the capacity grows to at most twice the buffered bytes, the largest complete frame from this
//! peer, or twice the size of one read.

use bytes::{Buf as _, Bytes, BytesMut};
use keld_wire::{FRAME_LENGTH_BYTES, FrameError, frame_length};

/// The initial size of a connection's read buffer in bytes. An idle connection has no buffer.
const FIRST_BYTES: usize = 8 * 1024 - SPARE_BYTES;
/// The maximum number of bytes per socket read while many small frames arrive in a row.
const BURST_BYTES: usize = 64 * 1024;
/// The largest capacity in bytes at which an empty read buffer is kept for reuse instead of being
/// freed.
const KEPT_BYTES: usize = 1024 * 1024;
/// The extra bytes of read buffer beyond the end of the expected frame. They let a short read show
/// that the socket is drained. A read that fills the buffer needs another system call to find out.
const SPARE_BYTES: usize = 512;

/// A read buffer that splits received bytes into length-prefixed frames.
#[derive(Debug, Default)]
pub struct ReadBuffer {
    buffer: BytesMut,
    longest_frame: usize,
    wanted: usize,
    /// The number of bytes per socket read while frames are small. Doubles while reads fill the
    /// buffer.
    burst: usize,
    limit: usize,
}

impl ReadBuffer {
    /// Removes and returns the next frame if it is complete.
    #[inline]
    pub fn next_frame(&mut self, limit: usize) -> Result<Option<Bytes>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<FRAME_LENGTH_BYTES>() else {
            return Ok(None);
        };
        let length = frame_length(*prefix, limit)?;
        let total = FRAME_LENGTH_BYTES + length;
        if self.buffer.len() < total {
            self.wanted = total;
            return Ok(None);
        }
        self.wanted = 0;
        self.longest_frame = self.longest_frame.max(total);
        let mut frame = self.buffer.split_to(total).freeze();
        frame.advance(FRAME_LENGTH_BYTES);
        Ok(Some(frame))
    }

    /// The API key of the next request frame, which may still be incomplete.
    #[inline]
    pub fn next_api_key(&self) -> Option<i16> {
        let key = self.buffer.get(FRAME_LENGTH_BYTES..FRAME_LENGTH_BYTES + 2)?;
        Some(i16::from_be_bytes([key[0], key[1]]))
    }

    /// The size in bytes that the read buffer should have for the next socket read, including the
    /// data that it already holds.
    #[inline]
    pub fn target(&self) -> usize {
        let filled = self.buffer.len();
        let target = if self.wanted > filled {
            // The frame length is known: read to its end, within the growth limit.
            let allowed = (filled * 2).max(self.longest_frame).max(FIRST_BYTES);
            self.wanted.min(allowed).max(filled + FRAME_LENGTH_BYTES)
        } else {
            let usual = self.longest_frame.min(KEPT_BYTES);
            filled + usual.max(self.burst).max(FIRST_BYTES)
        };
        target + SPARE_BYTES
    }

    /// Returns the buffer to read into and the maximum bytes to read, which is at least one.
    #[inline]
    pub fn room(&mut self) -> (&mut BytesMut, usize) {
        self.room_up_to(self.target())
    }

    /// Like [`room`](Self::room), returns the buffer to read into and the maximum bytes to read.
    /// The caller passes the desired buffer size, which it got from [`target`](Self::target).
    #[inline]
    pub fn room_up_to(&mut self, target: usize) -> (&mut BytesMut, usize) {
        let desired = target.saturating_sub(self.buffer.len()).max(1);
        let left = self.buffer.capacity() - self.buffer.len();
        // While a frame references the allocation, more room needs a new one. The rest will do if
        // it holds any frame so far, and half a read, so that `burst` does not shrink.
        let suffices = left >= (self.longest_frame.max(self.wanted) + SPARE_BYTES).max(desired / 2);
        self.limit = if suffices && !self.buffer.try_reclaim(desired) { left } else { desired };

        // Reuses the old allocation if no frame still references it.
        self.buffer.reserve(self.limit);
        (&mut self.buffer, self.limit)
    }

    /// Records that a socket read returned `bytes` bytes. If the read filled the buffer, later
    /// reads are made larger, up to a limit.
    #[inline]
    pub fn received(&mut self, bytes: usize) {
        if bytes >= self.limit {
            self.burst = (self.limit * 2).min(BURST_BYTES);
        }
    }

    /// Frees the buffer if it is empty and large.
    #[inline]
    pub fn shrink(&mut self) {
        if self.buffer.is_empty() && self.buffer.capacity() > KEPT_BYTES {
            self.buffer = BytesMut::new();
        }
    }

    /// Frees the buffer if it is empty.
    pub fn release(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }

    /// Bytes received but not yet returned as frames.
    #[inline]
    pub fn filled(&self) -> usize {
        self.buffer.len()
    }

    /// The number of bytes that must still arrive to complete the next frame. Zero if the frame's
    /// length is not known yet.
    #[inline]
    pub fn missing(&self) -> usize {
        self.wanted.saturating_sub(self.buffer.len())
    }

    /// The buffer's capacity in bytes.
    pub fn held(&self) -> usize {
        self.buffer.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(receive: &mut ReadBuffer, mut data: &[u8]) {
        while !data.is_empty() {
            let (buffer, limit) = receive.room();
            let length = limit.min(data.len());
            buffer.extend_from_slice(&data[..length]);
            receive.received(length);
            data = &data[length..];
        }
    }

    #[test]
    fn frames_are_reassembled_from_chunks_of_any_size() {
        let mut stream = Vec::new();
        for length in [0usize, 1, 3, 9000, 70_000, 2] {
            stream.extend_from_slice(&(length as i32).to_be_bytes());
            stream.extend((0..length).map(|i| (i % 251) as u8));
        }
        for chunk in [1, 2, 5, 4096, 100_000] {
            let mut receive = ReadBuffer::default();
            let mut lengths = Vec::new();
            for piece in stream.chunks(chunk) {
                feed(&mut receive, piece);
                while let Some(frame) = receive.next_frame(100_000).unwrap() {
                    assert!(frame.iter().enumerate().all(|(i, byte)| *byte == (i % 251) as u8));
                    lengths.push(frame.len());
                }
            }
            assert_eq!(lengths, [0, 1, 3, 9000, 70_000, 2], "chunks of {chunk}");
            assert_eq!(receive.filled(), 0);
        }
    }

    #[test]
    fn lengths_below_zero_and_above_the_limit_are_refused() {
        let mut receive = ReadBuffer::default();
        feed(&mut receive, &(-1i32).to_be_bytes());
        assert_eq!(receive.next_frame(100), Err(FrameError::Negative { length: -1 }));
        let mut receive = ReadBuffer::default();
        feed(&mut receive, &101i32.to_be_bytes());
        let too_long = FrameError::TooLong { length: 101, limit: 100 };
        assert_eq!(receive.next_frame(100), Err(too_long));
    }

    #[test]
    fn memory_follows_the_bytes_received_and_not_the_length_announced() {
        let mut receive = ReadBuffer::default();
        feed(&mut receive, &90_000_000i32.to_be_bytes());
        for sent in [100usize, 20_000, 100_000] {
            feed(&mut receive, &vec![0; sent]);
            assert_eq!(receive.next_frame(100_000_000), Ok(None));
            receive.room();
            assert!(receive.held() <= 4 * receive.filled() + 16 * 1024, "{}", receive.held());
        }
    }

    #[test]
    fn a_frame_that_is_still_in_use_causes_no_new_buffer() {
        let request = [&100i32.to_be_bytes()[..], &[7; 100][..]].concat();
        let mut receive = ReadBuffer::default();
        let start = receive.room().0.as_ptr();
        for _ in 0..200 {
            feed(&mut receive, &request);
            let frame = receive.next_frame(100).unwrap().unwrap();
            assert_eq!(frame.as_ptr(), start.wrapping_add(FRAME_LENGTH_BYTES));

            let (buffer, limit) = receive.room();
            assert_eq!(buffer.as_ptr(), start.wrapping_add(request.len()));
            assert_eq!(limit, buffer.capacity());
        }
    }

    #[test]
    fn a_large_buffer_shrinks_after_its_frame_is_read() {
        let mut receive = ReadBuffer::default();
        let length = 3 * 1024 * 1024;
        feed(&mut receive, &(length as i32).to_be_bytes());
        assert_eq!(receive.next_frame(usize::MAX), Ok(None));
        feed(&mut receive, &vec![0; length]);
        assert!(receive.next_frame(usize::MAX).unwrap().is_some());
        receive.room();
        receive.shrink();
        assert!(receive.held() < KEPT_BYTES);
    }
}
