//! Randomness.

use std::fmt::Debug;

/// A source of random bits for IDs, jitter and placement. Not for cryptographic keys.
pub trait Random: Send + Sync + Debug {
    /// Sixty-four random bits.
    fn next_u64(&self) -> u64;
}

impl dyn Random {
    /// Sixteen random bytes.
    pub fn bytes16(&self) -> [u8; 16] {
        ((u128::from(self.next_u64()) << 64) | u128::from(self.next_u64())).to_be_bytes()
    }

    /// A random version 4 UUID that follows Kafka's rules: not reserved, and without a leading
    /// dash.
    pub fn uuid(&self) -> keld_types::Uuid {
        loop {
            if let Some(uuid) = keld_types::Uuid::from_random(self.bytes16()) {
                return uuid;
            }
        }
    }

    /// Returns a random number in `0..bound`, or 0 if `bound` is 0. The bias is below 2⁻³² for
    /// bounds below 2³².
    pub fn below(&self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }
}
