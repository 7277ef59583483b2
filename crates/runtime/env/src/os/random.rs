//! The machine's randomness.

use crate::random::Random;

/// A thread-local random number generator that is seeded by the operating system.
#[derive(Debug, Default)]
pub struct OsRandom;

impl Random for OsRandom {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}
