//! Gives clients' writes priority over the catch-up of replicas that a reassignment adds.
//!
//! A fetcher has one request in flight and syncs before the next, so a client's write waits for all
//! the catch-up data of that request. While clients write, moved replicas therefore catch up one at
//! a time, in small fetches with pauses. Other replicas are not paced, because their partitions lack
//! redundancy until they are in sync.

use crate::data_plane::replicas::fetchers::shared::Key;
use keld_env::Monotonic;
use keld_types::Offset;
use std::time::Duration;

/// The size of a paced fetch, until it proves too small.
pub(super) const FIRST_BYTES: i32 = 256 << 10;

/// A pause lasts this many times as long as the fetch and sync before it, up to `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 2;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long pacing lasts after a client's write, and how often a replica's progress is judged.
const PERIOD: Duration = Duration::from_secs(1);

/// How one replica fetcher paces its moved replicas.
#[derive(Debug, Default)]
pub(super) struct MovePacing {
    active_until: Monotonic,
    paused_until: Monotonic,
    /// When the pending paced fetch was planned.
    asked_at: Monotonic,
    /// Whether that fetch returned records, so that a pause follows their sync.
    owes_pause: bool,
    turn: Option<Turn>,
}

/// What a moved replica may do in the next fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    Fetch { bytes_max: i32 },
    Pause(Duration),
}

/// A replica's position and its leader's high watermark.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) fetch_offset: Offset,
    pub(super) high_watermark: Offset,
}

/// The replica that is catching up.
#[derive(Debug)]
struct Turn {
    key: Key,
    bytes_max: i32,
    since: Monotonic,
    from: Progress,
}

impl MovePacing {
    /// Records that a partition's high watermark has advanced on the leader.
    pub(super) fn note_client_write(&mut self, now: Monotonic) {
        self.active_until = now + PERIOD;
    }

    pub(super) fn is_active(&self, now: Monotonic) -> bool {
        now < self.active_until
    }

    /// Gives the next fetch to the moved replica `key`.
    pub(super) fn pace(&mut self, key: Key, progress: Progress, now: Monotonic) -> Pace {
        if std::mem::take(&mut self.owes_pause) {
            self.paused_until = now + ((now - self.asked_at) * PAUSE_FACTOR).min(PAUSE_MAX);
        }
        if now < self.paused_until {
            return Pace::Pause(self.paused_until - now);
        }

        self.turn.take_if(|turn| turn.key != key);
        let first = Turn { key, bytes_max: FIRST_BYTES, since: now, from: progress };
        let turn = self.turn.get_or_insert(first);
        if now >= turn.since + PERIOD {
            // A replica must read at least twice as fast as clients write, or its move drags on.
            let fetched = progress.fetch_offset - turn.from.fetch_offset;
            let written = progress.high_watermark - turn.from.high_watermark;
            if fetched / 2 < written {
                turn.bytes_max = turn.bytes_max.saturating_mul(2);
            }
            (turn.since, turn.from) = (now, progress);
        }

        self.asked_at = now;
        Pace::Fetch { bytes_max: turn.bytes_max }
    }

    /// Records that a fetch returned records for `key`, which is still behind. After its first
    /// increase, a replica no longer pauses.
    pub(super) fn note_fetched(&mut self, key: Key) {
        let turn = self.turn.as_ref().filter(|turn| turn.key == key);
        self.owes_pause |= turn.is_some_and(|turn| turn.bytes_max == FIRST_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::{PartitionIndex, TopicId};

    const FIRST: Pace = Pace::Fetch { bytes_max: FIRST_BYTES };

    fn key(index: i32) -> Key {
        (TopicId::ZERO, PartitionIndex::new(index))
    }

    fn at(ms: u64) -> Monotonic {
        Duration::from_millis(ms)
    }

    fn progress(fetch_offset: i64, high_watermark: i64) -> Progress {
        let high_watermark = Offset::new(high_watermark);
        Progress { fetch_offset: Offset::new(fetch_offset), high_watermark }
    }

    #[test]
    fn a_pause_follows_only_a_fetch_that_returned_records() {
        let mut pacing = MovePacing::default();
        assert_eq!(pacing.pace(key(0), progress(0, 900), at(10)), FIRST);
        assert_eq!(pacing.pace(key(0), progress(0, 900), at(12)), FIRST);

        pacing.note_fetched(key(0));
        assert_eq!(pacing.pace(key(0), progress(9, 900), at(15)), Pace::Pause(at(6)));
        assert_eq!(pacing.pace(key(0), progress(9, 900), at(21)), FIRST);

        pacing.note_fetched(key(0));
        assert_eq!(pacing.pace(key(0), progress(18, 900), at(500)), Pace::Pause(PAUSE_MAX));
    }

    #[test]
    fn fetches_grow_until_the_replica_reads_twice_as_fast_as_clients_write() {
        let mut pacing = MovePacing::default();
        let mut factor = |index, fetch_offset, high_watermark, ms| {
            let pace = pacing.pace(key(index), progress(fetch_offset, high_watermark), at(ms));
            [1, 2, 4].into_iter().find(|it| pace == Pace::Fetch { bytes_max: it * FIRST_BYTES })
        };

        assert_eq!(factor(0, 0, 1000, 0), Some(1));
        assert_eq!(factor(0, 90, 1100, 1000), Some(2));
        assert_eq!(factor(0, 270, 1200, 2000), Some(4));
        assert_eq!(factor(0, 630, 1300, 3000), Some(4));
        assert_eq!(factor(1, 0, 1000, 3001), Some(1));
    }
}
