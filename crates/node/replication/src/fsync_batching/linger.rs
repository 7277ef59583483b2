//! Adaptive linger for group commit: how long a round waits for the clients that the previous round
//! acknowledged.
//!
//! Clients with a bounded number of in-flight requests send again soon after a response. If a round
//! starts without them, the clients split into two alternating groups and each round syncs half of
//! what it could. Lingering pays off as long as it is shorter than the round it saves. If the
//! clients do not arrive in time, because they are idle or slow, lingering backs off exponentially
//! and is retried later.

use std::time::Duration;

/// The longest that a group commit round waits for expected appends before it syncs.
const LINGER_MAX: Duration = Duration::from_millis(1);

/// The upper limit of the linger backoff, in rounds of disk syncs (group commits). After a round
/// has waited in vain for more appends, up to this many rounds start without waiting.
const BACKOFF_MAX: u32 = 64;

/// Limits outliers in the average duration of a group commit round: a measured duration is capped
/// at twice the average plus this time.
const SLACK: Duration = Duration::from_micros(30);

/// Decides how long a round of disk syncs (group commit) waits for more appends before it starts.
/// The wait depends on the average duration of a round, and is skipped for a while after a wait has
/// timed out.
#[derive(Debug)]
pub(super) struct Linger {
    /// The moving average of a group commit round's duration, from its first sync to its
    /// completion.
    of_round: Duration,
    /// The durations of the last three rounds.
    recent: [Duration; 3],
    /// The number of group commit rounds left before a round waits for expected appends again. It
    /// is set to `next_backoff` when such a wait times out.
    backoff: u32,
    next_backoff: u32,
}

impl Default for Linger {
    fn default() -> Self {
        Self { of_round: Duration::ZERO, recent: [Duration::ZERO; 3], backoff: 0, next_backoff: 1 }
    }
}

impl Linger {
    /// Returns how long the next group commit round may wait for expected appends. Call it only if
    /// some of those appends have not arrived.
    pub(super) fn linger_time(&mut self) -> Duration {
        if self.backoff > 0 {
            self.backoff -= 1;
            return Duration::ZERO;
        }
        self.of_round.min(LINGER_MAX)
    }

    /// The typical duration of a group commit round. The average alone needs dozens of rounds to
    /// show that a disk has become slow.
    pub(super) fn round(&self) -> Duration {
        self.of_round.max(self.recent.into_iter().min().unwrap_or_default())
    }

    /// Records whether all expected appends arrived while a group commit round waited for them.
    pub(super) fn note_wait(&mut self, all_came: bool) {
        if all_came {
            self.next_backoff = (self.next_backoff / 2).max(1);
        } else {
            self.backoff = self.next_backoff;
            self.next_backoff = (self.next_backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Adds a group commit round's duration to the moving average, capping outliers at about twice
    /// the average.
    pub(super) fn note_round(&mut self, took: Duration) {
        self.recent = [self.recent[1], self.recent[2], took];
        let took = took.min(self.of_round * 2 + SLACK);
        self.of_round = (self.of_round * 7 + took) / 8;
    }
}

#[cfg(test)]
mod tests;
