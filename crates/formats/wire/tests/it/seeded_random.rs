//! A small random source: the same seed gives the same values on every machine.
//!
//! `KELD_FUZZ_SEED` gives all tests other values; `cargo xtask fuzz` sets it.

use std::sync::LazyLock;

/// The random seed of this test run: the environment variable `KELD_FUZZ_SEED`, or 0.
static RUN: LazyLock<u64> = LazyLock::new(|| {
    std::env::var("KELD_FUZZ_SEED").map_or(0, |seed| seed.parse().expect("KELD_FUZZ_SEED"))
});

/// A seeded pseudo-random number generator (SplitMix64).
pub(crate) struct Seeded(u64);

impl Seeded {
    /// Seeds from a name and a number, so that each case gets its own values.
    pub(crate) fn of(text: &str, number: u64) -> Self {
        let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        let run = RUN.wrapping_mul(0xd134_2543_de82_ef95);
        Self(hash ^ run ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// The next pseudo-random 64-bit number.
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % bound as u64).expect("below a usize")
    }

    /// Returns `true` with a probability of 1 in `n`.
    pub(crate) fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }
}
