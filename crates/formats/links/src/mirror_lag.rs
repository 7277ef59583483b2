//! Tracks how far one mirror partition is behind its source.
//!
//! A lag of some duration is a guarantee: every record that the source acknowledged longer ago than
//! that is committed in the mirror. The lag is computed only from end offsets that the other source
//! brokers have vouched for ([`Confirmation`]s). Fetch responses are not enough, because a replaced
//! leader also answers fetches. All times come from the broker's monotonic clock.

use keld_types::{LeaderEpoch, Offset};
use std::collections::VecDeque;
use std::time::Duration;

/// The maximum number of samples of the source's log end offset that a lagging mirror partition
/// keeps in order to compute its lag in time. Beyond this number, every second sample is dropped,
/// which only makes the reported lag coarser.
const PENDING_MAX: usize = 32;

/// A source partition's log end offset as its leader reported it to a cluster link. The other
/// source brokers have confirmed that this leader had not been replaced at that time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Confirmation {
    /// The time at which the source cluster's brokers were asked to confirm the partition's leader
    /// and log end offset. Every record that the source acknowledged before this time is below that
    /// offset.
    pub at: Duration,
    /// The time after which this reading of the source partition's log end offset is too old to be
    /// used, because the next reading is overdue.
    pub expires: Duration,
    /// The leader epoch of the source partition's confirmed leader.
    pub epoch: LeaderEpoch,
    /// The source partition leader's log end offset.
    pub end: Offset,
}

/// The replication progress of one mirror partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The source partition's high watermark, from the last fetch response that the mirror
    /// received.
    fetched_end: Option<Offset>,
    /// The source partition's leader epoch at the mirror's last fetch, if that fetch succeeded and
    /// found that the two logs do not diverge. Otherwise `None`.
    matched_epoch: Option<LeaderEpoch>,
    /// When the source cluster last answered the mirror's fetch. Before the first response, the
    /// time when progress tracking began.
    answered: Duration,
    /// The source partition's log end offset, from the last check in which the other source brokers
    /// agreed that its leader still leads. `None` if the last check failed.
    latest: Option<Confirmation>,
    /// Timestamped readings of the source partition's log end offset that the mirror's high
    /// watermark has not reached yet, oldest first.
    pending: VecDeque<Confirmation>,
    /// The time up to which the mirror partition is complete: it has every record that the source
    /// cluster acknowledged before this time.
    complete: Option<Duration>,
}

impl Progress {
    /// Starts tracking a mirror partition's progress, with nothing known about the source partition
    /// yet.
    pub fn new(now: Duration) -> Self {
        Self {
            fetched_end: None,
            matched_epoch: None,
            answered: now,
            latest: None,
            pending: VecDeque::new(),
            complete: None,
        }
    }

    /// Records a successful fetch by the mirror from the source partition's leader, which found
    /// that the two logs do not diverge. `epoch` and `high_watermark` are the source leader's.
    pub fn fetched(&mut self, now: Duration, epoch: LeaderEpoch, high_watermark: Offset) {
        self.answered = now;
        self.matched_epoch = Some(epoch);
        self.fetched_end = Some(high_watermark);
    }

    /// Records that the mirror's log may differ from the source's: a fetch failed or diverged.
    pub fn interrupted(&mut self) {
        self.matched_epoch = None;
    }

    /// Returns the source partition's high watermark from the last fetch response that the mirror
    /// received.
    pub fn fetched_end(&self) -> Option<Offset> {
        self.fetched_end
    }

    /// Records the result of asking the source cluster's brokers to confirm the partition's leader
    /// and end offset. `confirmation` is `None` if the attempt failed.
    pub fn confirmed(&mut self, confirmation: Option<Confirmation>) {
        self.latest = confirmation;
        let Some(new) = confirmation else { return };
        self.pending.retain(|old| old.epoch == new.epoch && old.end < new.end);
        if self.pending.len() >= PENDING_MAX {
            self.pending = self.pending.iter().step_by(2).copied().collect();
        }
        self.pending.push_back(new);
    }

    /// Updates the mirror partition's lag in time, given the partition's current `high_watermark`
    /// in this cluster.
    pub fn committed(&mut self, high_watermark: Offset) {
        while let Some(next) = self.pending.front()
            && Some(next.epoch) == self.matched_epoch
            && next.end <= high_watermark
        {
            self.complete = Some(next.at);
            self.pending.pop_front();
        }
    }

    /// Returns the highest end offset that the source cluster has reported for the mirrored
    /// partition. The real end offset may be higher.
    pub fn source_end(&self) -> Option<Offset> {
        self.fetched_end.max(self.latest.map(|latest| latest.end))
    }

    /// Returns how long ago the source cluster confirmed the end offset in
    /// [`source_end`](Self::source_end). Returns `None` if that confirmation has expired, or if the
    /// mirror is not currently fetching from the confirmed leader.
    pub fn confirmation_age(&self, now: Duration) -> Option<Duration> {
        let latest = self.latest?;
        let is_current = now <= latest.expires && Some(latest.epoch) == self.matched_epoch;
        is_current.then(|| now.saturating_sub(latest.at))
    }

    /// The mirror's lag in time: every record that the source acknowledged longer ago than this is
    /// committed in the mirror. `None` if unknown.
    pub fn lag(&self, now: Duration) -> Option<Duration> {
        self.complete.map(|complete| now.saturating_sub(complete))
    }

    /// Returns how long ago the source cluster last answered a fetch for this mirror partition.
    pub fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.answered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn confirmation(seconds: u64, epoch: i32, end: i64) -> Option<Confirmation> {
        let (epoch, end) = (LeaderEpoch::new(epoch), Offset::new(end));
        Some(Confirmation { at: at(seconds), expires: at(seconds + 3), epoch, end })
    }

    #[test]
    fn lag_counts_from_the_last_confirmed_end_that_is_committed_here() {
        let mut progress = Progress::new(at(10));
        progress.fetched(at(11), LeaderEpoch::new(1), Offset::new(9));
        progress.committed(Offset::new(9));
        assert_eq!(progress.lag(at(12)), None, "a fetch response alone proves nothing");
        progress.confirmed(confirmation(12, 1, 15));
        progress.confirmed(confirmation(13, 1, 20));
        progress.committed(Offset::new(14));
        assert_eq!(progress.lag(at(14)), None);
        progress.committed(Offset::new(19));
        assert_eq!(progress.lag(at(14)), Some(at(2)));
        assert_eq!(progress.confirmation_age(at(14)), Some(at(1)));
        progress.committed(Offset::new(20));
        assert_eq!(progress.lag(at(60)), Some(at(47)), "it grows while the source is silent");
        assert_eq!(progress.confirmation_age(at(60)), None);
        assert_eq!(progress.silence(at(60)), at(49));
    }

    #[test]
    fn a_longer_log_counts_only_after_a_fetch_in_the_confirmed_epoch() {
        let mut progress = Progress::new(at(0));
        progress.fetched(at(1), LeaderEpoch::new(1), Offset::new(50));
        progress.confirmed(confirmation(2, 2, 40));
        progress.committed(Offset::new(50));
        assert_eq!((progress.lag(at(3)), progress.confirmation_age(at(3))), (None, None));
        progress.fetched(at(3), LeaderEpoch::new(2), Offset::new(40));
        progress.committed(Offset::new(40));
        assert_eq!(progress.lag(at(3)), Some(at(1)));
        progress.interrupted();
        assert_eq!(progress.confirmation_age(at(3)), None);
    }

    #[test]
    fn pending_confirmations_stay_bounded_during_a_long_catch_up() {
        let mut progress = Progress::new(at(0));
        progress.fetched(at(0), LeaderEpoch::new(1), Offset::ZERO);
        for second in 1..=1000 {
            progress.confirmed(confirmation(second, 1, second.cast_signed()));
        }
        assert!(progress.pending.len() <= PENDING_MAX);
        progress.committed(Offset::new(1000));
        assert_eq!(progress.lag(at(1000)), Some(Duration::ZERO));
    }
}
