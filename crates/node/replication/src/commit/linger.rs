//! Adaptive linger for group commit: how long a round waits for the clients that the previous round
//! acknowledged.
//!
//! Clients with a bounded number of in-flight requests send again soon after a response. If a round
//! starts without them, the clients split into two alternating groups and each round syncs half of
//! what it could. Lingering pays off as long as it is shorter than the round it saves. If the
//! clients do not arrive in time, because they are idle or slow, lingering backs off exponentially
//! and is retried later.

use std::time::Duration;

/// Upper limit of the linger time.
const LINGER_MAX: Duration = Duration::from_millis(1);

/// Maximum backoff, in rounds, after lingering timed out.
const BACKOFF_MAX: u32 = 64;

/// A measured round is capped at twice the average plus this.
const SLACK: Duration = Duration::from_micros(30);

/// The average round duration and the linger backoff state.
#[derive(Debug)]
pub(super) struct Linger {
    /// Moving average of a round's duration, from its first sync to its completion.
    of_round: Duration,
    /// Rounds left before lingering again. `next_backoff` is the backoff after the next timeout.
    backoff: u32,
    next_backoff: u32,
}

impl Default for Linger {
    fn default() -> Self {
        Self { of_round: Duration::ZERO, backoff: 0, next_backoff: 1 }
    }
}

impl Linger {
    /// Returns how long the next round may linger. Call it only if expected appends are missing.
    pub(super) fn linger_time(&mut self) -> Duration {
        if self.backoff > 0 {
            self.backoff -= 1;
            return Duration::ZERO;
        }
        self.of_round.min(LINGER_MAX)
    }

    /// The average duration of a round.
    pub(super) fn round(&self) -> Duration {
        self.of_round
    }

    /// Records whether all expected appends arrived while lingering.
    pub(super) fn note_wait(&mut self, all_came: bool) {
        if all_came {
            self.next_backoff = (self.next_backoff / 2).max(1);
        } else {
            self.backoff = self.next_backoff;
            self.next_backoff = (self.next_backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Records a round's duration, capping outliers at about twice the average.
    pub(super) fn note_round(&mut self, took: Duration) {
        let took = took.min(self.of_round * 2 + SLACK);
        self.of_round = (self.of_round * 7 + took) / 8;
    }
}

#[cfg(test)]
mod tests;
