//! Gives clients' writes priority over the catch-up of replicas that a reassignment adds.
//!
//! A fetcher has one request in flight and syncs before the next, so a client's write waits for all
//! the catch-up data of that request. While clients write, moved replicas therefore take turns, with
//! one small fetch each and a pause after it.

use crate::data_plane::replicas::fetchers::shared::Key;
use keld_env::Monotonic;
use keld_metadata::PartitionRegistration;
use keld_types::BrokerId;
use std::time::Duration;

/// The size of a paced fetch, until it proves too small.
pub(super) const FIRST_BYTES: i32 = 256 << 10;

/// A pause lasts this many times as long as the fetch and sync before it, up to `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 2;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long pacing lasts after a client's write, how long a turn without records lasts, and how
/// often the moves' progress is judged.
const PERIOD: Duration = Duration::from_secs(1);

/// How one replica fetcher paces its moved replicas.
#[derive(Debug, Default)]
pub(super) struct MovePacing {
    active_until: Monotonic,
    /// `None` while no replica is paced.
    moves: Option<Moves>,
}

/// The moved replicas' part in the next fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    /// Only this one is fetched.
    Fetch(Key, i32),
    Pause(Duration),
}

/// A replica's progress with one response, in records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) fetched: i64,
    /// How far the leader's high watermark has advanced since the previous response.
    pub(super) written: i64,
    /// Whether a throttle applies, which makes its own pauses.
    pub(super) is_throttled: bool,
}

#[derive(Debug)]
struct Moves {
    turn: Key,
    turn_until: Monotonic,
    /// When the pending fetch was planned.
    asked_at: Monotonic,
    /// Whether that fetch returned records, so that a pause follows their sync.
    owes_pause: bool,
    paused_until: Monotonic,
    bytes_max: i32,
    judged_at: Monotonic,
    /// The records fetched since then, less twice those written.
    gain: i64,
}

/// Whether a reassignment adds the replica on `broker` while all original replicas are in sync.
/// Otherwise the partition lacks redundancy, which is more urgent than latency.
pub(super) fn is_moved(partition: &PartitionRegistration, broker: BrokerId) -> bool {
    let is_added = |id: &BrokerId| partition.adding_replicas.contains(id);
    let is_in_sync = |id: &BrokerId| partition.isr.contains(id);
    is_added(&broker)
        && !is_in_sync(&broker)
        && partition.replicas.iter().all(|id| is_added(id) || is_in_sync(id))
}

impl MovePacing {
    pub(super) fn is_active(&self, now: Monotonic) -> bool {
        now < self.active_until
    }

    /// Plans the next fetch for the replicas `waiting`, which are sorted. `None` if there are none.
    pub(super) fn pace(&mut self, waiting: &[Key], now: Monotonic) -> Option<Pace> {
        let Some(first) = waiting.first() else {
            self.moves = None;
            return None;
        };
        let moves = self.moves.get_or_insert_with(|| Moves::new(*first, now));

        if std::mem::take(&mut moves.owes_pause) {
            moves.paused_until = now + ((now - moves.asked_at) * PAUSE_FACTOR).min(PAUSE_MAX);
        }
        if now < moves.paused_until {
            return Some(Pace::Pause(moves.paused_until - now));
        }

        if now >= moves.judged_at + PERIOD {
            // The replicas must read at least twice as fast as clients write, or the move drags on.
            if std::mem::take(&mut moves.gain) < 0 {
                moves.bytes_max = moves.bytes_max.saturating_mul(2);
            }
            moves.judged_at = now;
        }

        // A replica keeps its turn until it gets records, because a leader sends a batch that is
        // larger than the limit only to the first partition of the session.
        if now >= moves.turn_until || waiting.binary_search(&moves.turn).is_err() {
            let next = waiting.partition_point(|key| *key <= moves.turn);
            moves.turn = *waiting.get(next).unwrap_or(first);
            moves.turn_until = now + PERIOD;
        }
        moves.asked_at = now;
        Some(Pace::Fetch(moves.turn, moves.bytes_max))
    }

    /// Records a response for any of the fetcher's replicas.
    pub(super) fn note_response(&mut self, key: Key, progress: Progress, now: Monotonic) {
        if progress.written > 0 {
            self.active_until = now + PERIOD;
        }

        let Some(moves) = self.moves.as_mut().filter(|moves| moves.turn == key) else { return };
        let gain = progress.fetched.saturating_sub(progress.written.saturating_mul(2));
        moves.gain = moves.gain.saturating_add(gain);
        if progress.fetched > 0 {
            moves.turn_until = now;
            moves.owes_pause = moves.bytes_max == FIRST_BYTES && !progress.is_throttled;
        }
    }
}

impl Moves {
    fn new(turn: Key, now: Monotonic) -> Self {
        Self {
            turn,
            turn_until: now + PERIOD,
            asked_at: now,
            owes_pause: false,
            paused_until: now,
            bytes_max: FIRST_BYTES,
            judged_at: now,
            gain: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_metadata::LeaderRecoveryState;
    use keld_types::{LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId};

    fn key(index: i32) -> Key {
        (TopicId::ZERO, PartitionIndex::new(index))
    }

    fn at(ms: u64) -> Monotonic {
        Duration::from_millis(ms)
    }

    fn progress(fetched: i64, written: i64) -> Progress {
        Progress { fetched, written, is_throttled: false }
    }

    #[test]
    fn replicas_take_turns_with_a_pause_after_each_fetch_that_returned_records() {
        let mut pacing = MovePacing::default();
        let waiting = [key(0), key(1)];
        let fetch = |index| Some(Pace::Fetch(key(index), FIRST_BYTES));
        assert_eq!(pacing.pace(&waiting, at(10)), fetch(0));
        assert_eq!(pacing.pace(&waiting, at(12)), fetch(0));

        pacing.note_response(key(0), progress(9, 0), at(13));
        assert_eq!(pacing.pace(&waiting, at(15)), Some(Pace::Pause(at(6))));
        assert_eq!(pacing.pace(&waiting, at(21)), fetch(1));

        pacing.note_response(key(1), progress(9, 0), at(400));
        assert_eq!(pacing.pace(&waiting, at(500)), Some(Pace::Pause(PAUSE_MAX)));
        assert_eq!(pacing.pace(&waiting, at(600)), fetch(0));
        assert_eq!(pacing.pace(&waiting, at(1600)), fetch(1), "one that gets nothing gives way");
    }

    #[test]
    fn fetches_grow_until_the_replicas_read_twice_as_fast_as_clients_write() {
        let mut pacing = MovePacing::default();
        pacing.pace(&[key(0)], at(0));

        for (second, fetched, factor) in [(1, 90, 2), (2, 180, 4), (3, 360, 4)] {
            let throttled = Progress { is_throttled: true, ..progress(fetched, 100) };
            pacing.note_response(key(0), throttled, at(second * 1000));
            let pace = pacing.pace(&[key(0)], at(second * 1000));
            assert_eq!(pace, Some(Pace::Fetch(key(0), factor * FIRST_BYTES)));
        }

        assert_eq!(pacing.pace(&[], at(4000)), None);
        assert_eq!(pacing.pace(&[key(1)], at(4000)), Some(Pace::Fetch(key(1), FIRST_BYTES)));
    }

    #[test]
    fn a_replica_that_restores_redundancy_is_not_paced() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId::new).collect::<Vec<_>>();
        let partition = |isr: &[i32]| PartitionRegistration {
            directories: Vec::new(),
            isr: ids(isr),
            replicas: ids(&[1, 2, 3]),
            removing_replicas: ids(&[2]),
            adding_replicas: ids(&[3]),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: BrokerId::new(1),
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: LeaderEpoch::new(0),
            partition_epoch: PartitionEpoch::new(0),
        };

        assert!(is_moved(&partition(&[1, 2]), BrokerId::new(3)));
        assert!(!is_moved(&partition(&[1]), BrokerId::new(3)));
        assert!(!is_moved(&partition(&[1]), BrokerId::new(2)));
        assert!(!is_moved(&partition(&[1, 2, 3]), BrokerId::new(3)));
    }
}
