//! Moves partitions with large fetches to a fetcher of their own, and back.
//!
//! Such a fetch is too large for the journal, so its sync takes two or three disk writes. A small
//! write that shares the fetcher would wait for them before it is even fetched.

use super::Task;
use keld_env::Monotonic;
use keld_replication::AckPolicy;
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

impl Task {
    /// Hands over the partitions that the last response showed to be in the wrong fetcher. Their log
    /// start offsets must be durable, because the other fetcher reports them at once.
    pub(super) fn hand_over_misplaced(&mut self) {
        let keys = std::mem::take(&mut self.misplaced);
        let is_enabled = self.node_context.config().replication.scales_replica_fetchers;
        let Some(fetchers) = self.fetchers.upgrade().filter(|_| is_enabled) else { return };

        // A replica that is catching up stays, because its throttle and pacing are kept here.
        let partitions: Vec<_> = keys
            .iter()
            .filter_map(|key| Some(&self.tracked.get(key)?.partition))
            .filter(|it| it.settings().ack_policy == AckPolicy::Durable && !it.is_out_of_sync())
            .collect();
        fetchers.switch_bulk(&self.fetcher, &partitions);
    }
}
