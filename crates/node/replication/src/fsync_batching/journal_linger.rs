//! How long a journal round waits for the clients that the previous round acknowledged.
//!
//! On a slow disk, a round that starts with the first of five pipelined requests makes the other four
//! wait for two writes. On a fast one, the write is about as short as the wait and overlaps with the
//! clients' work: five requests in flight reach 120 MB/s without lingering, and 80 MB/s with it.

use std::time::Duration;

/// The write latency from which rounds linger and overlap.
pub(super) const LATENCY_MIN: Duration = Duration::from_micros(800);
/// The duration of a larger write shows the disk's bandwidth more than its latency.
const RECORD_BYTES_MAX: u64 = 128 << 10;
/// A round lingers for at most this part of a write's latency.
const LATENCY_DIVISOR: u32 = 4;
const LINGER_MAX: Duration = Duration::from_millis(20);
/// The longest backoff after lingering in vain, in rounds.
const BACKOFF_MAX: u32 = 64;

#[derive(Debug, Default)]
pub(super) struct JournalLinger {
    last_latency: Duration,
    /// The lower latency of the last two writes, so that one outlier has no effect.
    latency: Duration,
    backoff: u32,
    /// The rounds left that start without lingering.
    suspended_rounds: u32,
    /// The latency at the last timeout. The backoff ends once a round could linger much longer.
    failed_latency: Duration,
}

impl JournalLinger {
    pub(super) fn note_write(&mut self, bytes: u64, latency: Duration) {
        if bytes <= RECORD_BYTES_MAX {
            self.latency = latency.min(std::mem::replace(&mut self.last_latency, latency));
        } else {
            self.latency = self.latency.min(latency);
        }

        self.suspended_rounds = self.suspended_rounds.saturating_sub(1);
        if self.latency > self.failed_latency * LATENCY_DIVISOR {
            self.suspended_rounds = 0;
            self.backoff = 0;
        }
    }

    pub(super) fn linger_time(&self) -> Option<Duration> {
        let is_worthwhile = self.latency >= LATENCY_MIN && self.suspended_rounds == 0;
        is_worthwhile.then(|| (self.latency / LATENCY_DIVISOR).min(LINGER_MAX))
    }

    /// Records whether all expected appends arrived while a round lingered.
    pub(super) fn note_wait(&mut self, all_came: bool) {
        if all_came {
            self.backoff /= 2;
        } else {
            self.suspended_rounds = self.backoff;
            self.failed_latency = self.latency;
            self.backoff = (self.backoff * 2).clamp(1, BACKOFF_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_linger_only_on_a_slow_disk_and_while_clients_come() {
        let ms = Duration::from_millis;
        let mut linger = JournalLinger::default();
        linger.note_write(4096, Duration::from_micros(200));
        linger.note_write(4096, ms(4));
        assert_eq!(linger.linger_time(), None, "one outlier");

        linger.note_write(4096, ms(4));
        assert_eq!(linger.linger_time(), Some(ms(1)));

        (0..20).for_each(|_| linger.note_wait(false));
        assert_eq!(linger.linger_time(), None);
        (0..BACKOFF_MAX).for_each(|_| linger.note_write(4096, ms(4)));
        assert_eq!(linger.linger_time(), Some(ms(1)));
    }
}
