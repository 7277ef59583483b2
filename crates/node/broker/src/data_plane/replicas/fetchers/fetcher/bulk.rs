//! Decides when a partition with large fetches moves to a fetcher for bulk writes, and back.
//!
//! Such a fetch is too large for the journal, so its sync takes two or three disk writes. A small
//! write that shares the fetcher would wait for them before it is even fetched.

use keld_env::Monotonic;
use std::time::Duration;

/// The journal takes a partition's fetch of up to this size on any disk.
const SMALL_BYTES_MAX: usize = 192 << 10;
/// A partition leaves after this many large fetches in a row, and returns after this long without
/// one. Each move makes a fetcher reconnect, so they must be rare.
const LARGE_FETCHES_MIN: u32 = 4;
const RETURN_DELAY: Duration = Duration::from_secs(30);

/// The sizes of a partition's recent fetches.
#[derive(Clone, Copy)]
pub(super) struct FetchSizes {
    large_in_a_row: u32,
    last_large: Monotonic,
}

impl FetchSizes {
    pub(super) fn new(now: Monotonic) -> Self {
        Self { large_in_a_row: 0, last_large: now }
    }

    /// Records a fetch of `bytes`, and returns whether the partition should leave its fetcher.
    pub(super) fn note(&mut self, bytes: usize, is_bulk_fetcher: bool, now: Monotonic) -> bool {
        if bytes > SMALL_BYTES_MAX {
            self.large_in_a_row = self.large_in_a_row.saturating_add(1);
            self.last_large = now;
            return !is_bulk_fetcher && self.large_in_a_row >= LARGE_FETCHES_MIN;
        }

        if bytes > 0 {
            self.large_in_a_row = 0;
        }
        is_bulk_fetcher && now >= self.last_large + RETURN_DELAY
    }
}
