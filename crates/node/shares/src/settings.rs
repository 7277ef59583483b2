//! A share group's delivery settings.

use keld_types::Backoff;
use std::time::Duration;

/// Upper limit of the exponential redelivery backoff.
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(3600);

/// The current delivery settings of one share group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeliverySettings {
    /// `share.record.lock.duration.ms`: how long a member may hold a record.
    pub lock: Duration,
    /// `share.delivery.count.limit`: maximum deliveries per record.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: maximum unfinished records per partition.
    pub locks_max: i64,
    /// `share.retry.backoff.ms`: how long a record waits to be redelivered after its first failed
    /// delivery. The delay doubles after each further failure.
    pub retry_pause: Duration,
    /// Whether failed records go to a dead-letter topic before they are archived (KIP-1191).
    pub has_dead_letters: bool,
}

impl DeliverySettings {
    /// Returns the delivery count at which the broker starts to redeliver fewer records at a time
    /// (KAFKA-19889). This keeps one poison record from using up its neighbours' delivery attempts.
    pub(crate) fn isolation_threshold(&self) -> i16 {
        (self.deliveries_max / 2 + self.deliveries_max % 2).max(2)
    }

    /// Returns the time at which a record may be redelivered if it is released at `now` after
    /// `deliveries` deliveries. Zero means immediately.
    pub(crate) fn available_from(&self, deliveries: i16, now: Duration) -> Duration {
        if deliveries < 1 || self.retry_pause.is_zero() {
            return Duration::ZERO;
        }
        let doublings = u32::try_from(deliveries - 1).unwrap_or(0);
        let backoff = Backoff::new(self.retry_pause, RETRY_BACKOFF_MAX.max(self.retry_pause));
        now + backoff.delay_after(doublings)
    }
}
