//! Tracks how much of an incomplete TLS record has arrived. A record has a five-byte header whose
//! last two bytes are the payload length.

const HEADER_BYTES: usize = 5;

/// Tracks TLS record boundaries in the received bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct RecordTracker {
    /// How many bytes of the current, incomplete TLS record have been received.
    begun: usize,
    /// The payload length of the current TLS record in bytes, known once its header is complete.
    length: usize,
}

impl RecordTracker {
    /// Updates the position within the current TLS record for the newly received `bytes`.
    pub(super) fn received(&mut self, mut bytes: &[u8]) {
        while let Some(byte) = bytes.first() {
            let taken = if self.begun < HEADER_BYTES {
                if self.begun + 2 >= HEADER_BYTES {
                    self.length = (self.length << 8) | usize::from(*byte);
                }
                1
            } else {
                bytes.len().min(HEADER_BYTES + self.length - self.begun)
            };
            self.begun += taken;
            bytes = bytes.get(taken..).unwrap_or_default();
            if self.begun >= HEADER_BYTES && self.begun == HEADER_BYTES + self.length {
                *self = Self::default();
            }
        }
    }

    /// Returns how many bytes have been received of an incomplete TLS record, which cannot be
    /// decrypted yet.
    pub(super) fn begun(self) -> usize {
        self.begun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_an_incomplete_record_are_counted_for_any_chunk_size() {
        let lengths = [1, 300, 0, 16_000];
        let mut stream = Vec::new();
        for length in lengths {
            stream.extend_from_slice(&[23, 3, 3]);
            stream.extend_from_slice(&(length as u16).to_be_bytes());
            stream.resize(stream.len() + length, 255);
        }
        for chunk in [1, 4, 7, 1000, 20_000] {
            let (mut records, mut received) = (RecordTracker::default(), 0);
            for piece in stream.chunks(chunk) {
                records.received(piece);
                received += piece.len();
                let ends = lengths.iter().scan(0, |end, length| {
                    *end += HEADER_BYTES + length;
                    Some(*end)
                });
                let whole = ends.take_while(|end| *end <= received).last().unwrap_or_default();
                assert_eq!(records.begun(), received - whole, "chunks of {chunk}");
            }
        }
    }
}
