//! What a group's configuration says of its records.

use std::time::Duration;

/// Pauses between deliveries grow no longer than this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3600);

/// The rules of one group, as they are now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rules {
    /// `share.record.lock.duration.ms`: how long a member has a record.
    pub lock: Duration,
    /// `share.delivery.count.limit`: how often a record is delivered.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: how many records may be outstanding.
    pub locks_max: i64,
    /// `share.retry.backoff.ms`: the pause after the first delivery that came to nothing; twice as
    /// long after each next one.
    pub retry_pause: Duration,
    /// Records that are given up go to a topic before they are archived (KIP-1191).
    pub has_dead_letters: bool,
}

impl Rules {
    /// How often a record may come back before it is set apart from others (KAFKA-19889): whoever
    /// cannot take one record must not use up the deliveries of those beside it.
    pub(crate) fn suspicious_from(&self) -> i16 {
        (self.deliveries_max / 2 + self.deliveries_max % 2).max(2)
    }

    /// From when on a record that comes back now may be delivered again; zero for at once.
    pub(crate) fn available_from(&self, deliveries: i16, now: Duration) -> Duration {
        if deliveries < 1 || self.retry_pause.is_zero() {
            return Duration::ZERO;
        }
        let doublings = u32::try_from(deliveries - 1).unwrap_or(0).min(20);
        let pause = self.retry_pause.saturating_mul(1 << doublings);
        now + pause.min(RETRY_PAUSE_MAX.max(self.retry_pause))
    }
}
