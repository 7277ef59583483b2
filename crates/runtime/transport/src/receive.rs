//! The read buffer of a connection: frames are cut out of it without being copied.
//!
//! Invariants: all of `buffer` came from the peer. Its room grows to at most twice what is in it, to
//! the longest frame this peer has sent in full, or to twice what one read brought, whatever length
//! a frame announces.

use bytes::{Buf as _, Bytes, BytesMut};
use keld_wire::{FRAME_LENGTH_BYTES, FrameError, frame_length};

/// The first buffer of a connection; one that was quiet for a while has none.
const FIRST_BYTES: usize = 8 * 1024 - SPARE_BYTES;
/// How much many short frames may be read at once.
const BURST_BYTES: usize = 64 * 1024;
/// Buffers up to this size are kept when they run empty.
const KEPT_BYTES: usize = 1024 * 1024;
/// Room behind a frame that is read to its end: a read that leaves room tells that the socket is
/// empty, one that fills it would need another to learn so.
const SPARE_BYTES: usize = 512;

/// What came of a connection and is not taken yet.
#[derive(Debug, Default)]
pub struct Receive {
    buffer: BytesMut,
    longest_frame: usize,
    wanted: usize,
    /// What one read of short frames may bring; doubles while reads are full.
    burst: usize,
    limit: usize,
}

impl Receive {
    /// Cuts the next frame out, if all of it is here.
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

    /// The API key of the frame in front, before it is complete.
    #[inline]
    pub fn next_api_key(&self) -> Option<i16> {
        let key = self.buffer.get(FRAME_LENGTH_BYTES..FRAME_LENGTH_BYTES + 2)?;
        Some(i16::from_be_bytes([key[0], key[1]]))
    }

    /// How long the buffer is to be for the next read.
    #[inline]
    pub fn target(&self) -> usize {
        let filled = self.buffer.len();
        let target = if self.wanted > filled {
            // A known frame: to its end if that is allowed.
            let allowed = (filled * 2).max(self.longest_frame).max(FIRST_BYTES);
            self.wanted.min(allowed).max(filled + FRAME_LENGTH_BYTES)
        } else {
            let usual = self.longest_frame.min(KEPT_BYTES);
            filled + usual.max(self.burst).max(FIRST_BYTES)
        };
        target + SPARE_BYTES
    }

    /// Where the next bytes from the peer go, and at most how many; never none.
    #[inline]
    pub fn room(&mut self) -> (&mut BytesMut, usize) {
        self.room_up_to(self.target())
    }

    /// The same in a buffer that is as long as [`target`](Self::target) said.
    #[inline]
    pub fn room_up_to(&mut self, target: usize) -> (&mut BytesMut, usize) {
        self.limit = target.saturating_sub(self.buffer.len()).max(1);
        // This takes the old allocation back when no frame cut from it lives any more.
        self.buffer.reserve(self.limit);
        (&mut self.buffer, self.limit)
    }

    /// Learns from how much a read brought into the room.
    #[inline]
    pub fn received(&mut self, bytes: usize) {
        if bytes >= self.limit {
            self.burst = (self.limit * 2).min(BURST_BYTES);
        }
    }

    /// Gives a large buffer back when nothing is in it.
    #[inline]
    pub fn shrink(&mut self) {
        if self.buffer.is_empty() && self.buffer.capacity() > KEPT_BYTES {
            self.buffer = BytesMut::new();
        }
    }

    /// Gives the buffer back when nothing is in it.
    pub fn release(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }

    /// Bytes that came and are not taken yet.
    #[inline]
    pub fn filled(&self) -> usize {
        self.buffer.len()
    }

    /// How many bytes of the frame in front are still to come, where its length is known.
    #[inline]
    pub fn missing(&self) -> usize {
        self.wanted.saturating_sub(self.buffer.len())
    }

    /// How much memory it holds.
    pub fn held(&self) -> usize {
        self.buffer.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(receive: &mut Receive, mut data: &[u8]) {
        while !data.is_empty() {
            let (buffer, limit) = receive.room();
            let length = limit.min(data.len());
            buffer.extend_from_slice(&data[..length]);
            receive.received(length);
            data = &data[length..];
        }
    }

    #[test]
    fn frames_come_out_however_the_bytes_come_in() {
        let mut stream = Vec::new();
        for length in [0usize, 1, 3, 9000, 70_000, 2] {
            stream.extend_from_slice(&(length as i32).to_be_bytes());
            stream.extend((0..length).map(|i| (i % 251) as u8));
        }
        for chunk in [1, 2, 5, 4096, 100_000] {
            let mut receive = Receive::default();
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
        let mut receive = Receive::default();
        feed(&mut receive, &(-1i32).to_be_bytes());
        assert_eq!(receive.next_frame(100), Err(FrameError::Negative { length: -1 }));
        let mut receive = Receive::default();
        feed(&mut receive, &101i32.to_be_bytes());
        let too_long = FrameError::TooLong { length: 101, limit: 100 };
        assert_eq!(receive.next_frame(100), Err(too_long));
    }

    #[test]
    fn memory_follows_the_bytes_received_and_not_the_length_announced() {
        let mut receive = Receive::default();
        feed(&mut receive, &90_000_000i32.to_be_bytes());
        for sent in [100usize, 20_000, 100_000] {
            feed(&mut receive, &vec![0; sent]);
            assert_eq!(receive.next_frame(100_000_000), Ok(None));
            receive.room();
            assert!(receive.held() <= 4 * receive.filled() + 16 * 1024, "{}", receive.held());
        }
    }

    #[test]
    fn a_large_buffer_is_given_back() {
        let mut receive = Receive::default();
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
